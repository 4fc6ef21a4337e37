//! `etcd import`: sends a snapshot of etcd to the port for etcd's clients, with the flags of `etcdctl`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use base::environment::all_variables;
use base::go_format::{parse_bool, parse_duration_nanos};
use cli_base::console::{Console, DONE};
use etcd_api::transfer::{Channel, SnapshotFile, Upload};
use hyper::Uri;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tls::{Expect, Settings};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two pings, which notice a lost server.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// Imports an etcd snapshot.
///
/// The file comes from "etcdctl snapshot save". The command imports keys with their history, leases, users and roles.
///
/// The cluster gets all of it or nothing. With authentication on, only a user with the role root may
/// import. The flags for the connection are those of etcdctl, and so are their variables, such as ETCDCTL_ENDPOINTS.
#[derive(Debug, clap::Args)]
pub(super) struct Import {
    /// The client URLs of the cluster, separated by commas. The default is 127.0.0.1:2379.
    #[arg(long, value_name = "URLS")]
    endpoints: Option<String>,
    /// The certificate of the servers' authority.
    #[arg(long, value_name = "FILE")]
    cacert: Option<String>,
    /// The certificate of this client.
    #[arg(long, value_name = "FILE")]
    cert: Option<String>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// Accept any certificate of the server.
    #[arg(long)]
    insecure_skip_tls_verify: bool,
    /// The user, as NAME or NAME:PASSWORD.
    #[arg(long)]
    user: Option<String>,
    /// The user's password.
    #[arg(long)]
    password: Option<String>,
    /// How long the connection to one server may take. The default is 10s.
    #[arg(long, value_name = "DURATION")]
    dial_timeout: Option<String>,
    /// How long the import may take. The default is no limit.
    #[arg(long, value_name = "DURATION")]
    command_timeout: Option<String>,
    /// Replace the keys, leases and users that the cluster has.
    #[arg(long)]
    overwrite: bool,
    /// Accept a file without a checksum, such as member/snap/db of a stopped etcd.
    #[arg(long)]
    skip_hash_check: bool,
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl Import {
    pub(super) async fn run(mut self, console: &mut Console<'_>) -> Result<u8> {
        self.read_variables()?;
        let (login, limit) =
            (self.login()?, duration(self.command_timeout.as_deref(), Duration::MAX)?);
        ensure!(
            !is_taken_over(&self.file),
            "{} lacks all writes since Portolan took over that folder. \"portolan etcd snapshot\" saves its \
            present data. To import the old data anyway, copy the file to another folder",
            self.file.display()
        );
        let file = SnapshotFile::open(&self.file, !self.skip_hash_check);
        let file = file.with_context(|| format!("Error reading {}", self.file.display()))?;
        let upload =
            Upload { channel: self.connect_to_any().await?, login, overwrite: self.overwrite };
        let sent = timeout(limit, Box::pin(upload.send(file))).await;
        let sent = sent.context("The import has timed out, and may still take effect")?;
        let summary = sent.with_context(|| format!("Error importing {}", self.file.display()))?;
        console.print(format_args!("Imported {summary}."))?;
        summary.notes.iter().try_for_each(|note| console.print(note))?;
        Ok(DONE)
    }

    fn read_variables(&mut self) -> Result<()> {
        for (name, value) in all_variables().filter(|(_, value)| !value.is_empty()) {
            let flag = match name.strip_prefix("ETCDCTL_").unwrap_or_default() {
                "ENDPOINTS" => &mut self.endpoints,
                "CACERT" => &mut self.cacert,
                "CERT" => &mut self.cert,
                "KEY" => &mut self.key,
                "USER" => &mut self.user,
                "PASSWORD" => &mut self.password,
                "DIAL_TIMEOUT" => &mut self.dial_timeout,
                "COMMAND_TIMEOUT" => &mut self.command_timeout,
                "INSECURE_SKIP_TLS_VERIFY" => {
                    self.insecure_skip_tls_verify |= parse_bool(&value)
                        .with_context(|| format!("{name} must be true or false"))?;
                    continue;
                }
                "DISCOVERY_SRV" | "INSECURE_TRANSPORT" => {
                    bail!("{name} is not supported. Name the URLs with --endpoints")
                }
                _ => continue,
            };
            flag.get_or_insert(value);
        }
        Ok(())
    }

    fn login(&self) -> Result<Option<(String, String)>> {
        let (name, password) = match (self.user.as_deref(), self.password.as_deref()) {
            (None, None) => return Ok(None),
            (None, Some(_)) => bail!("--password needs --user"),
            (Some(name), Some(password)) => (name, password),
            (Some(both), None) => both.split_once(':').context(
                "--user needs a password: after a colon, in --password, or in ETCDCTL_PASSWORD",
            )?,
        };
        Ok(Some((name.to_owned(), password.to_owned())))
    }

    async fn connect_to_any(&self) -> Result<Channel> {
        let (limit, mut failures) =
            (duration(self.dial_timeout.as_deref(), DIAL_TIMEOUT)?, Vec::new());
        for endpoint in
            self.endpoints.as_deref().unwrap_or("127.0.0.1:2379").split(',').map(str::trim)
        {
            match timeout(limit, Box::pin(self.connect(endpoint)))
                .await
                .context("no answer")
                .flatten()
            {
                Ok(channel) => return Ok(channel),
                Err(error) => failures.push(format!("{endpoint}: {error:#}")),
            }
        }
        bail!("Error connecting to {}", failures.join("; "))
    }

    async fn connect(&self, endpoint: &str) -> Result<Channel> {
        let wants_tls = self.cacert.is_some()
            || self.cert.is_some()
            || self.key.is_some()
            || self.insecure_skip_tls_verify;
        let (scheme, address) = endpoint
            .split_once("://")
            .unwrap_or((if wants_tls { "https" } else { "http" }, endpoint));
        if let Some(secure @ ("" | "s")) = scheme.strip_prefix("unix") {
            return self
                .open(
                    UnixStream::connect(address).await?,
                    format!("http{secure}://localhost").parse()?,
                )
                .await;
        }
        ensure!(
            matches!(scheme, "http" | "https"),
            "the scheme must be http, https, unix or unixs"
        );
        let address = address.trim_end_matches('/');
        self.open(TcpStream::connect(address).await?, format!("{scheme}://{address}").parse()?)
            .await
    }

    async fn open(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        origin: Uri,
    ) -> Result<Channel> {
        if origin.scheme_str() == Some("http") {
            return handshake(stream, origin).await;
        }
        ensure!(self.cert.is_some() == self.key.is_some(), "--cert and --key need each other");
        let [ca_file, cert_file, key_file] =
            [&self.cacert, &self.cert, &self.key].map(|path| path.as_ref().map(Into::into));
        let settings = Settings { ca_file, cert_file, key_file, ..Settings::default() };
        let expect =
            if self.insecure_skip_tls_verify { Expect::Anything } else { Expect::DialledName };
        let mut config =
            tls::client_config(&settings, webpki_root_certs::TLS_SERVER_ROOT_CERTS, expect)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let name =
            origin.host().unwrap_or_default().trim_matches(['[', ']']).to_owned().try_into()?;
        handshake(
            tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await?,
            origin,
        )
        .await
    }
}

/// Whether this is etcd's database in a data folder in which `portolan etcd` has run.
fn is_taken_over(file: &Path) -> bool {
    file.canonicalize().is_ok_and(|file| {
        file.with_extension("").ends_with("snap/db")
            && file.with_file_name("../portolan/member.json").exists()
    })
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    origin: Uri,
) -> Result<Channel> {
    let mut builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    builder.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
    let (mut sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
    hyper::rt::Executor::execute(&TokioExecutor::new(), connection);
    // Only an answer shows that the server accepts the protocol and the certificate. Any status will do.
    let mut probe = hyper::Request::default();
    *probe.uri_mut() = format!("{origin}version").parse()?;
    sender.send_request(probe).await.context(
        "the server has closed the connection. It must be the port for etcd's clients, and may need https, --cacert, --cert and --key",
    )?;
    Ok(Channel { sender, origin })
}

fn duration(text: Option<&str>, default: Duration) -> Result<Duration> {
    let Some(text) = text else { return Ok(default) };
    let nanos = parse_duration_nanos(text).ok().and_then(|nanos| nanos.try_into().ok());
    nanos.map(Duration::from_nanos).with_context(|| format!("{text:?} is no duration, such as 30s"))
}
