//! The three calls of a provider, and its errors.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use fleet_types::ingress::{Provider, Zone};
use fleet_types::limits::ERROR_CHARS_MAX;
use tokio::time::timeout;

use super::cloudflare::Cloudflare;
use super::program::Program;
use super::rfc2136::NameServer;

/// How long one call may take.
const CALL_MAX: Duration = Duration::from_secs(30);

/// The content of a record of one of the types that matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Data {
    Address(IpAddr),
    Text(String),
    Alias(String),
}

impl Data {
    /// Reads a record as the API of a provider has it. `None` for other types. The strings of a long text are joined.
    pub(super) fn parse(kind: &str, content: &str) -> Result<Option<Self>, ZoneError> {
        let invalid = |_| ZoneError::failed(format!("{content:?} is no address"));
        Ok(match kind.to_ascii_uppercase().as_str() {
            "A" | "AAAA" => Some(Self::Address(content.parse().map_err(invalid)?)),
            "TXT" => Some(Self::Text(content.trim_matches('"').replace("\" \"", ""))),
            "CNAME" => Some(Self::Alias(content.trim_end_matches('.').to_ascii_lowercase())),
            _ => None,
        })
    }

    /// The type of the record.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Address(IpAddr::V4(_)) => "A",
            Self::Address(IpAddr::V6(_)) => "AAAA",
            Self::Text(_) => "TXT",
            Self::Alias(_) => "CNAME",
        }
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Text(text) | Self::Alias(text) => f.write_str(text),
        }
    }
}

/// A record of one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub data: Data,
    /// Cloudflare's id of the record.
    pub id: String,
    /// Whether visitors go through Cloudflare's proxy.
    pub is_proxied: bool,
}

impl Record {
    pub(crate) fn address(&self) -> Option<IpAddr> {
        if let Data::Address(address) = self.data { Some(address) } else { None }
    }

    /// The target, if this is a CNAME.
    pub(crate) fn alias(&self) -> Option<&str> {
        if let Data::Alias(target) = &self.data { Some(target) } else { None }
    }
}

impl From<Data> for Record {
    fn from(data: Data) -> Self {
        Self { data, id: String::new(), is_proxied: false }
    }
}

/// Why a zone was not read or changed. No text has its key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ZoneError {
    /// The provider has refused, or can't be reached.
    #[error("{0}")]
    Failed(String),
    /// It wants a pause.
    #[error("the provider limits the number of requests, and asks for a pause")]
    Busy(Duration),
}

impl ZoneError {
    pub(crate) fn failed(why: impl fmt::Display) -> Self {
        Self::Failed(why.to_string())
    }
}

enum Backend<'a> {
    Cloudflare(Cloudflare<'a>),
    NameServer(NameServer<'a>),
    Program(Program<'a>),
}

/// The records of one zone.
pub(crate) struct Editor<'a> {
    backend: Backend<'a>,
    zone: &'a Zone,
}

impl<'a> Editor<'a> {
    /// Sends no request yet.
    pub(crate) async fn open(name: &'a str, zone: &'a Zone) -> Result<Self, ZoneError> {
        let key = zone.key.0.as_str();
        let backend = match &zone.provider {
            Provider::Cloudflare { endpoint, id } => {
                Backend::Cloudflare(Cloudflare::new(endpoint, id, key).await?)
            }
            Provider::Rfc2136 { server, key_name, algorithm } => {
                Backend::NameServer(NameServer::new(server, name, (key_name, algorithm, key))?)
            }
            Provider::Exec { program } => {
                Backend::Program(Program { path: program, zone: name, key })
            }
        };
        Ok(Self { backend, zone })
    }

    /// The records of exactly this name. Those of a wildcard that covers it are not among them.
    pub(crate) async fn list(&self, name: &str) -> Result<Vec<Record>, ZoneError> {
        self.call(async {
            match &self.backend {
                Backend::Cloudflare(api) => api.list(name).await,
                Backend::NameServer(server) => server.list(name).await,
                Backend::Program(program) => program.list(name).await,
            }
        })
        .await
    }

    pub(crate) async fn add(&self, name: &str, record: &Record) -> Result<(), ZoneError> {
        let ttl = self.zone.ttl;
        self.call(async {
            match &self.backend {
                Backend::Cloudflare(api) => api.add(name, record, ttl).await,
                Backend::NameServer(server) => server.add(name, &record.data, ttl).await,
                Backend::Program(program) => program.add(name, &record.data, ttl).await,
            }
        })
        .await
    }

    /// Gives a record of [`Self::list`] the zone's TTL.
    pub(crate) async fn renew_ttl(&self, name: &str, record: &Record) -> Result<(), ZoneError> {
        match &self.backend {
            Backend::Cloudflare(api) => self.call(api.set_ttl(record, self.zone.ttl)).await,
            Backend::NameServer(server) => {
                self.call(server.replace(name, &record.data, &record.data, self.zone.ttl)).await
            }
            Backend::Program(_) => self.add(name, record).await,
        }
    }

    /// Gives a TXT record another text, in one step if the provider can. The name never has neither of them.
    pub(crate) async fn replace(
        &self,
        name: &str,
        record: &Record,
        text: &Data,
    ) -> Result<(), ZoneError> {
        match &self.backend {
            // A record that was added just now has no id yet.
            Backend::Cloudflare(api) if record.id.is_empty() => {
                let listed =
                    self.list(name).await?.into_iter().find(|listed| listed.data == record.data);
                let missing =
                    || ZoneError::failed(format!("a new TXT record of {name} is not listed"));
                self.call(api.set_text(&listed.ok_or_else(missing)?, text)).await
            }
            Backend::Cloudflare(api) => self.call(api.set_text(record, text)).await,
            Backend::NameServer(server) => {
                self.call(server.replace(name, &record.data, text, self.zone.ttl)).await
            }
            Backend::Program(_) => {
                self.add(name, &text.clone().into()).await?;
                self.remove(name, record).await
            }
        }
    }

    /// `record` comes from [`Self::list`].
    pub(crate) async fn remove(&self, name: &str, record: &Record) -> Result<(), ZoneError> {
        self.call(async {
            match &self.backend {
                Backend::Cloudflare(api) => api.remove(record).await,
                Backend::NameServer(server) => server.remove(name, &record.data).await,
                Backend::Program(program) => program.remove(name, &record.data).await,
            }
        })
        .await
    }

    /// Removes the TXT record with this text, if there is one. Others may have records of the same name.
    pub(super) async fn remove_text(&self, name: &str, text: &str) -> Result<(), ZoneError> {
        let data = Data::Text(text.to_owned());
        for record in self.list(name).await?.iter().filter(|record| record.data == data) {
            self.remove(name, record).await?;
        }
        Ok(())
    }

    async fn call<T>(
        &self,
        call: impl Future<Output = Result<T, ZoneError>>,
    ) -> Result<T, ZoneError> {
        match timeout(CALL_MAX, Box::pin(call)).await {
            Ok(Err(ZoneError::Failed(why))) => {
                Err(ZoneError::Failed(without_key(&why, &self.zone.key.0)))
            }
            Ok(result) => result,
            Err(_late) => Err(ZoneError::failed(format!("{} does not answer", self.zone.provider))),
        }
    }
}

/// Makes one short line of a provider's text. A program may print its key, which may have several lines.
pub(super) fn without_key(text: &str, key: &str) -> String {
    let words = key.split(|sign: char| sign.is_whitespace() || "\"'=,:".contains(sign));
    let parts = [key].into_iter().chain(words.filter(|word| word.len() >= 8));
    let hidden = parts
        .filter(|part| !part.is_empty())
        .fold(text.to_owned(), |text, part| text.replace(part, "***"));
    let line = hidden.trim().chars().map(|sign| if sign.is_control() { ' ' } else { sign });
    line.take(ERROR_CHARS_MAX).collect()
}
