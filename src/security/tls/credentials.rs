//! [`Credentials`]: the certificates that one protocol uses at the moment.
//!
//! New files replace the old ones only as a whole, and only if all of them can be used. Open connections
//! keep what they began with.

use std::fmt::Display;
use std::sync::Arc;

use base::time;
use parking_lot::{Mutex, RwLock};
use rustls::client::Resumption;
use rustls::crypto::ring::{Ticketer, sign};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};

use super::admission::Admission;
use super::client::{Expect, configure};
use super::explain::{FailureLog, date};
use super::files::{Stamp, TlsError, parse};
use super::protocol::{Protocol, Usage};
use super::settings::Settings;
use super::signature::Signature;
use super::trust::{Clients, Servers, Trust, validity};

/// A warning begins so long before a certificate expires, or at the last fifth of a shorter life.
const WARNING_SECONDS: u64 = 30 * 24 * 3600;

/// The certificates of one protocol. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Credentials(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    usage: Usage,
    loaded: RwLock<Arc<Loaded>>,
    /// It is locked during each change.
    followed: Mutex<Followed>,
    failures: FailureLog,
}

#[derive(Debug, Default)]
struct Followed {
    /// The files at the last attempt to read them.
    stamp: Stamp,
    /// Why that attempt has failed.
    problem: Option<String>,
    /// The certificate that is served if the settings name none.
    own: Option<Arc<CertifiedKey>>,
}

#[derive(Debug)]
struct Loaded {
    settings: Settings,
    trust: Arc<Trust>,
    pair: Option<Arc<CertifiedKey>>,
    server: Option<Arc<ServerConfig>>,
}

/// Files that have been read, and are not in use yet.
#[derive(Debug)]
pub struct Prepared(Credentials, Loaded, Stamp);

impl Prepared {
    /// Uses the files for all new connections.
    pub fn apply(self) {
        let Self(Credentials(inner), loaded, stamp) = self;
        let mut followed = inner.followed.lock();
        (followed.stamp, followed.problem) = (stamp, None);
        inner.install(loaded, &followed);
    }
}

impl Loaded {
    fn read(settings: Settings, usage: &Usage) -> Result<Self, TlsError> {
        let (pair, admission) = (settings.read_pair(usage)?, Admission::read(&settings)?);
        if admission.names_clients() && !settings.verify_incoming {
            return Err(TlsError::UnverifiedNames);
        }
        let trust = Trust::new(settings.read_authorities(usage)?, admission);
        if settings.verify_incoming && Clients::new(&trust, true).is_none() {
            return Err(TlsError::NoAuthority);
        }
        let mut loaded = Self { settings, trust, pair, server: None };
        let server = loaded.pair.clone().map(|pair| loaded.serve(pair, usage));
        loaded.server = server.transpose()?;
        Ok(loaded)
    }

    fn serve(&self, pair: Arc<CertifiedKey>, usage: &Usage) -> Result<Arc<ServerConfig>, TlsError> {
        let builder = ServerConfig::builder_with_provider(self.settings.provider());
        let builder = builder.with_protocol_versions(self.settings.versions())?;
        let builder = match Clients::new(&self.trust, !usage.wants_certificate()) {
            Some(mut clients) if self.settings.verify_incoming || usage.wants_certificate() => {
                if let Usage::Other(_) = usage {
                    // Java's clients choose among the keys of their store by these names.
                    clients.name_authorities();
                }
                builder.with_client_cert_verifier(Arc::new(clients))
            }
            _ => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
        if let Usage::Other(_) = usage {
            config.session_storage = Arc::new(NoServerSessionStorage {});
        }
        config.send_tls13_tickets = 0;
        if let Usage::Https = usage {
            config.send_tls13_tickets = 1;
            // The keys of tickets are new too, so no session outlives the authority that allowed it.
            config.ticketer = Ticketer::new()?;
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        Ok(Arc::new(config))
    }
}

impl Inner {
    fn install(&self, mut loaded: Loaded, followed: &Followed) {
        if loaded.pair.is_none() {
            let own = followed.own.clone();
            loaded.server = own.and_then(|own| loaded.serve(own, &self.usage).ok());
        }
        *self.loaded.write() = Arc::new(loaded);
    }
}

impl Credentials {
    /// Reads the files for HTTPS.
    ///
    /// # Errors
    ///
    /// If a file can't be used.
    pub fn for_clients(settings: Settings) -> Result<Self, TlsError> {
        Self::load(settings, Usage::Https)
    }

    /// Reads the files for the servers' port. Its handshake verifies a client's certificate if there is
    /// one, and the caller decides about clients without.
    ///
    /// # Errors
    ///
    /// If a file can't be used.
    pub fn between_nodes(settings: Settings) -> Result<Self, TlsError> {
        Self::load(settings, Usage::BetweenNodes)
    }

    /// Reads the files for another protocol.
    ///
    /// # Errors
    ///
    /// If a file can't be used.
    pub fn for_protocol(settings: Settings, protocol: Arc<dyn Protocol>) -> Result<Self, TlsError> {
        Self::load(settings, Usage::Other(protocol))
    }

    fn load(settings: Settings, usage: Usage) -> Result<Self, TlsError> {
        let followed = Mutex::new(Followed { stamp: settings.stamp(), ..Followed::default() });
        let loaded = RwLock::new(Arc::new(Loaded::read(settings, &usage)?));
        let failures = FailureLog::default();
        Ok(Self(Arc::new(Inner { usage, loaded, followed, failures })))
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.loaded.read())
    }

    /// Reads the files of new settings. `verify_incoming` keeps its value.
    ///
    /// # Errors
    ///
    /// If a file can't be used.
    pub fn prepare(&self, mut settings: Settings) -> Result<Prepared, TlsError> {
        settings.verify_incoming = self.loaded().settings.verify_incoming;
        let stamp = settings.stamp();
        Ok(Prepared(self.clone(), Loaded::read(settings, &self.0.usage)?, stamp))
    }

    /// Reads the files again if they have changed. This blocks.
    pub fn refresh(&self) {
        let mut followed = self.0.followed.lock();
        let settings = self.loaded().settings.clone();
        let stamp = settings.stamp();
        if stamp == followed.stamp {
            return;
        }
        (followed.stamp, followed.problem) = (stamp, None);
        match Loaded::read(settings, &self.0.usage) {
            Ok(loaded) => {
                tracing::info!(file = ?loaded.settings.cert_file, "the certificates were read again");
                self.0.install(loaded, &followed);
            }
            Err(error) => {
                followed.problem = Some(format!("the previous certificates stay in use: {error}"));
            }
        }
    }

    /// Serves this certificate as long as the settings name none.
    pub fn set_own(&self, certificate: CertificateDer<'static>, key: &PrivateKeyDer<'_>) {
        let mut followed = self.0.followed.lock();
        let key = sign::any_supported_type(key).ok();
        followed.own = key.map(|key| Arc::new(CertifiedKey::new(vec![certificate], key)));
        let Loaded { settings, trust, pair: None, .. } = &*self.loaded() else { return };
        let (settings, trust) = (settings.clone(), Arc::clone(trust));
        self.0.install(Loaded { settings, trust, pair: None, server: None }, &followed);
    }

    /// The settings for a connection that this host has accepted; `None` if it has no certificate.
    pub fn server(&self) -> Option<Arc<ServerConfig>> {
        self.0.loaded.read().server.clone()
    }

    /// The settings for a connection that this host opens.
    ///
    /// # Errors
    ///
    /// If the allowed versions have no cipher suite.
    pub fn client(&self, expect: Expect) -> Result<ClientConfig, rustls::Error> {
        let Loaded { settings, trust, pair, .. } = &*self.loaded();
        configure(settings, Servers { trust: Arc::clone(trust), expect }, pair.clone())
    }

    /// Makes a client present the configured certificate. If it `verifies` servers, it trusts the
    /// configured authorities instead of its own, provided that there are some.
    pub fn lend(&self, client: &mut ClientConfig, verifies: bool) {
        let Loaded { trust, pair, .. } = &*self.loaded();
        client.resumption = Resumption::disabled();
        if let Some(pair) = pair {
            client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(Arc::clone(pair)));
        }
        if verifies && !trust.certificates.is_empty() {
            let servers = Servers { trust: Arc::clone(trust), expect: Expect::DialledName };
            client.dangerous().set_certificate_verifier(Arc::new(servers));
        }
    }

    /// The configured certificate of this host.
    pub fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.loaded().pair.as_ref()?.cert.first().cloned()
    }

    /// Signs a text with the key of the configured certificate; `None` if there is none. The text must
    /// begin with a label of its protocol, so that the signature is of no use in another.
    pub fn sign(&self, text: &[u8]) -> Option<Signature> {
        Signature::new(self.loaded().pair.as_ref()?, text)
    }

    /// Checks that a server with a certificate of the configured authorities has signed a text.
    ///
    /// # Errors
    ///
    /// If the certificate doesn't count, or the signature is wrong.
    pub fn verify(
        &self,
        text: &[u8],
        signature: &Signature,
        expect: Expect,
    ) -> Result<(), rustls::Error> {
        signature.verify(text, &Servers { trust: Arc::clone(&self.loaded().trust), expect })
    }

    /// Logs why a handshake has failed. Each cause is logged at most once a minute.
    pub fn log_failure(&self, peer: impl Display, cause: &str) {
        self.0.failures.note(self.0.usage.port(), &peer, cause);
    }

    /// What an administrator should know: files that can't be used, and certificates near their end.
    pub fn warnings(&self) -> Vec<String> {
        let (loaded, now) = (self.loaded(), time::wall_seconds());
        let Settings { cert_file, ca_file, ca_path, .. } = &loaded.settings;
        let span = |it: &CertificateDer<'_>| parse(it).map(|parsed| validity(&parsed));
        let chain = loaded.pair.iter().flat_map(|pair| &pair.cert).filter_map(span);
        // An authority that has been replaced may stay in its file.
        let authorities = loaded.trust.certificates.iter().filter_map(span);
        let ends = [
            (cert_file.as_ref(), chain.min_by_key(|span| span.1)),
            (ca_file.as_ref().or(ca_path.as_ref()), authorities.max_by_key(|span| span.1)),
        ];
        let ends = ends.into_iter().filter_map(|(file, span)| {
            Some(format!("the certificate in {} {}", file?.display(), near_end(span?, now)?))
        });
        self.0.followed.lock().problem.clone().into_iter().chain(ends).collect()
    }
}

fn near_end((first, last): (u64, u64), now: u64) -> Option<String> {
    if now > last {
        Some(format!("has expired at {}", date(last)))
    } else if now < first {
        Some(format!("is not valid before {}", date(first)))
    } else {
        let is_near = last - now < WARNING_SECONDS.min((last - first) / 5);
        is_near.then(|| format!("expires at {}", date(last)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_begins_a_month_or_a_fifth_before_the_end() {
        let day = 24 * 3600;
        for (span, now, want) in [
            ((0, 365 * day), 334 * day, None),
            ((0, 365 * day), 336 * day, Some("expires at 1971-01-01 00:00 UTC")),
            ((0, 5 * day), 3 * day, None),
            ((0, 5 * day), 4 * day + 1, Some("expires at 1970-01-06 00:00 UTC")),
            ((0, day), day + 1, Some("has expired at 1970-01-02 00:00 UTC")),
            ((day, 2 * day), 0, Some("is not valid before 1970-01-02 00:00 UTC")),
        ] {
            assert_eq!(near_end(span, now).as_deref(), want);
        }
    }
}
