//! The connection to the ZooKeeper whose tree is imported.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cli_base::input::read_input;
use tls::{Expect, Peer, Settings};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use zookeeper_proto::{Client, ClientError, ConnectRequest, Request};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const SESSION_TIMEOUT_MS: i32 = 40_000;
/// How long the answer to `conf` may take, and how many of its bytes are read.
const WORD_TIMEOUT: Duration = Duration::from_secs(10);
const WORD_BYTES_MAX: u64 = 64 * 1024;

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub(super) type Connection = Client<Box<dyn Stream>>;

/// The flags for the connection to ZooKeeper.
#[derive(Debug, clap::Args)]
pub(super) struct Source {
    /// Credentials for ZooKeeper as USER:PASSWORD, or @FILE with one such pair in each line. May be repeated.
    #[arg(long, value_name = "credentials")]
    digest: Vec<String>,
    /// Connect to ZooKeeper with TLS. The flags for certificates imply it.
    #[arg(long = "source-tls")]
    uses_tls: bool,
    /// Certificate of ZooKeeper's authority, in PEM.
    #[arg(long = "source-ca-file", value_name = "path")]
    authority: Option<PathBuf>,
    /// Client certificate for ZooKeeper, in PEM.
    #[arg(long = "source-cert", value_name = "path")]
    certificate: Option<PathBuf>,
    /// Key of that certificate, in PEM.
    #[arg(long = "source-key", value_name = "path")]
    key: Option<PathBuf>,
    /// The name in ZooKeeper's certificate, if it is not the HOST.
    #[arg(long = "source-server-name", value_name = "name")]
    certified_name: Option<String>,
}

impl Source {
    /// Opens a session at the first server that answers. Commas separate the addresses.
    pub(super) async fn connect(&self, addresses: &str) -> Result<Connection> {
        ensure!(
            !addresses.contains('/'),
            "The whole tree is imported, so the address must be HOST:PORT without a path"
        );
        let (logins, connector) = (self.logins()?, self.connector()?);
        let mut failures = Vec::new();
        for address in addresses.split(',').map(str::trim) {
            let opening = Box::pin(open(
                address,
                connector.as_ref(),
                self.certified_name.as_deref(),
                &logins,
            ));
            match timeout(CONNECT_TIMEOUT, opening).await.ok().context("no answer").flatten() {
                Ok(client) => return Ok(client),
                Err(error) => failures.push(format!("{address}: {}", cause(&error))),
            }
        }
        bail!("Error connecting to ZooKeeper at {}", failures.join("; "))
    }

    /// The folders that the servers name in their answers to `conf`, if that word is allowed.
    pub(super) async fn folders(&self, addresses: &str) -> Vec<PathBuf> {
        let mut answers = String::new();
        for address in addresses.split(',').map(str::trim) {
            let ask = async {
                let mut stream =
                    dial(address, self.connector()?.as_ref(), self.certified_name.as_deref())
                        .await?;
                stream.write_all(b"conf").await?;
                stream.flush().await?;
                anyhow::Ok(stream.take(WORD_BYTES_MAX).read_to_string(&mut answers).await?)
            };
            drop(timeout(WORD_TIMEOUT, Box::pin(ask)).await);
        }
        let settings = answers.lines().filter_map(|line| line.split_once('='));
        settings
            .filter(|(key, _)| matches!(*key, "dataDir" | "dataLogDir"))
            .map(|(_, path)| path.into())
            .collect()
    }

    /// Ends the session. If that fails, it expires by itself.
    pub(super) async fn close(mut client: Connection) {
        client.send(&Request::CloseSession);
        drop(timeout(Duration::from_secs(2), client.reply()).await);
    }

    fn logins(&self) -> Result<Vec<String>> {
        let mut logins = Vec::new();
        for flag in &self.digest {
            let text = base::encoding::decode_text(read_input(flag)?)
                .map_err(|why| anyhow!("--digest: {why}"))?;
            logins.extend(text.lines().filter(|line| !line.is_empty()).map(str::to_owned));
        }
        ensure!(
            logins.iter().all(|login| login.contains(':')),
            "--digest must be USER:PASSWORD or @FILE"
        );
        Ok(logins)
    }

    fn connector(&self) -> Result<Option<TlsConnector>> {
        ensure!(
            self.certificate.is_some() == self.key.is_some(),
            "--source-cert and --source-key need each other"
        );
        if !self.uses_tls
            && self.authority.is_none()
            && self.certificate.is_none()
            && self.certified_name.is_none()
        {
            return Ok(None);
        }
        let [ca_file, cert_file, key_file] =
            [&self.authority, &self.certificate, &self.key].map(Clone::clone);
        let settings = Settings { ca_file, cert_file, key_file, ..Settings::default() };
        // `open` checks the name, by ZooKeeper's rules.
        let mut config = tls::client_config(
            &settings,
            webpki_root_certs::TLS_SERVER_ROOT_CERTS,
            Expect::AnyName,
        )?;
        config.alpn_protocols.clear();
        Ok(Some(Arc::new(config).into()))
    }
}

fn cause(error: &anyhow::Error) -> String {
    let explained = match error.downcast_ref() {
        Some(ClientError::Io(inner)) => tls::explain(inner, Peer::Server),
        _ => tls::explain(&**error, Peer::Server),
    };
    explained.unwrap_or_else(|| format!("{error:#}"))
}

async fn dial(
    address: &str,
    connector: Option<&TlsConnector>,
    certified_name: Option<&str>,
) -> Result<Box<dyn Stream>> {
    let (host, _) = address.rsplit_once(':').context("the address needs a port, such as 2181")?;
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let stream: Box<dyn Stream> = if let Some(connector) = connector {
        let name = certified_name.unwrap_or_else(|| host.trim_matches(['[', ']']));
        let stream = connector.connect(name.to_owned().try_into()?, socket).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        ensure!(
            certificate.is_some_and(|certificate| zookeeper_api::names_host(certificate, name)),
            "the server's certificate is not for {name}; give its name with --source-server-name"
        );
        Box::new(stream)
    } else {
        Box::new(socket)
    };
    Ok(stream)
}

async fn open(
    address: &str,
    connector: Option<&TlsConnector>,
    certified_name: Option<&str>,
    logins: &[String],
) -> Result<Connection> {
    let stream = dial(address, connector, certified_name).await?;
    let opened = Client::handshake(stream, &ConnectRequest::new(SESSION_TIMEOUT_MS)).await;
    let mut client = opened.context(
        "no session (it must be the client port of an ensemble with a leader, and may need TLS)",
    )?;
    for login in logins {
        client.add_auth("digest", login.as_bytes()).await?;
    }
    Ok(client)
}
