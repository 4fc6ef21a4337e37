//! TLS on the servers' port with the certificates of Consul's options, for hosts that have no identity yet.
//!
//! Such a certificate takes the place of the join secret: its holder gets an identity, and uses that from
//! then on. Servers also run Raft with it until their first leader has made the cluster's authority.
//!
//! After the handshake each side sends one [`Greeting`], the client first. It proves the gossip key, so that
//! these options only add to the protection of that key. It also carries what TLS can't: the token for
//! `auto_encrypt`, and the reason for a refusal.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use ::client::{Role, Secret};
use base::seal::Keyring;
use rustls::ConnectionCommon;
use rustls::pki_types::{CertificateDer, ServerName};
use serde::{Deserialize, Serialize};
use tls::{Credentials, Expect, Peer};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::{StartHandshake, TlsConnector, client, server};

use super::keys::Statement;
use super::registry::Presented;

/// Names the keying material to which the proofs of a connection are bound. Source: RFC 5705.
const BINDING: &[u8] = b"EXPERIMENTAL portolan gossip key";
/// Maximum number of gossip keys that a greeting proves.
const PROOFS_MAX: usize = 16;

/// What a host takes from the options for TLS.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    /// The options for the servers' port, if they name any file.
    pub configured: Option<Configured>,
    /// The names and addresses that its certificate needs for HTTPS.
    pub names: Vec<String>,
}

/// The options for TLS between nodes.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
pub struct Configured {
    /// The authorities, and this host's certificate if it has one.
    pub credentials: Credentials,
    /// The name in the certificates of servers.
    pub server_name: ServerName<'static>,
    /// Whether only a certificate with that name is a server's. Otherwise each one of the authority is.
    pub requires_name: bool,
    /// Whether this server refuses callers that have no certificate.
    pub verify_incoming: bool,
    /// Whether this host never calls a server without TLS.
    pub verify_outgoing: bool,
    /// Whether an agent asks for an identity without a certificate, or a server allows that.
    pub auto_encrypt: bool,
    /// Returns the token with which an agent asks.
    pub token: Arc<dyn Fn() -> Option<Secret> + Send + Sync>,
}

impl fmt::Debug for Configured {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Configured")
            .field("server_name", &self.server_name)
            .finish_non_exhaustive()
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Greeting {
    proofs: Vec<String>,
    token: Option<Secret>,
    refusal: Option<String>,
}

impl Greeting {
    fn proving(keyring: &Keyring, statement: Statement<'_>) -> Self {
        let keys = keyring.keys().into_iter().take(PROOFS_MAX);
        Self { proofs: keys.map(|key| statement.prove(&Secret(key))).collect(), ..Self::default() }
    }

    fn proves(&self, keyring: &Keyring, statement: Statement<'_>) -> bool {
        let is_proved = |key: Secret| {
            self.proofs.iter().take(PROOFS_MAX).any(|proof| statement.is_proved(&key, proof))
        };
        !keyring.is_required() || keyring.keys().into_iter().map(Secret).any(is_proved)
    }

    async fn send(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let text = serde_json::to_vec(self)?;
        let length = u16::try_from(text.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &text].concat()).await?;
        stream.flush().await
    }

    async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut text = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut text).await?;
        // The parser's error could quote a token.
        serde_json::from_slice(&text).map_err(|_error| ErrorKind::InvalidData.into())
    }
}

/// A text that only the two ends of this connection know.
fn binding<T>(session: &ConnectionCommon<T>) -> io::Result<String> {
    let bytes = session.export_keying_material([0; 32], BINDING, None).map_err(io::Error::other)?;
    Ok(format!("{bytes:?}"))
}

impl Configured {
    /// Whether a server with these options gives identities to the hosts that they admit.
    pub(super) fn vouches(&self) -> bool {
        self.verify_incoming || self.auto_encrypt
    }

    /// The role that a certificate of the authority stands for.
    pub(super) fn role_of(&self, certificate: &CertificateDer<'_>) -> Role {
        let is_server = !self.requires_name || tls::is_valid_for(certificate, &self.server_name);
        if is_server { Role::Server } else { Role::Agent }
    }

    /// Opens a connection to a server. An error names the cause.
    pub(super) async fn call(
        &self,
        stream: TcpStream,
        keyring: &Keyring,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let address = stream.peer_addr()?;
        self.greet(stream, keyring).await.map_err(|error| {
            let cause = tls::explain(&error, Peer::Server).unwrap_or_else(|| match error.kind() {
                ErrorKind::PermissionDenied => error.to_string(),
                _ => "the server has closed the connection, and may have no cert_file".to_owned(),
            });
            if self.verify_outgoing {
                self.credentials.log_failure(address, &cause);
            }
            io::Error::other(cause)
        })
    }

    async fn greet(
        &self,
        stream: TcpStream,
        keyring: &Keyring,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let expect = if self.requires_name { Expect::DialledName } else { Expect::AnyName };
        let config = Arc::new(self.credentials.client(expect).map_err(io::Error::other)?);
        let mut stream =
            TlsConnector::from(config).connect(self.server_name.clone(), stream).await?;
        let binding = &binding(stream.get_ref().1)?;
        let own = Greeting::proving(keyring, Statement::GossipKey { binding, is_client: true });
        let token = self.auto_encrypt.then(|| (self.token)().unwrap_or_default());
        Greeting { token, ..own }.send(&mut stream).await?;
        let answer = Greeting::receive(&mut stream).await?;
        let why = match &answer.refusal {
            Some(why) => format!("the server refuses this host: {}", why.escape_debug()),
            None if answer.proves(keyring, Statement::GossipKey { binding, is_client: false }) => {
                return Ok(stream);
            }
            None => "the server does not have the gossip key".to_owned(),
        };
        Err(io::Error::new(ErrorKind::PermissionDenied, why))
    }

    /// Accepts a connection. `number` is that of [`Presented::GossipKey`].
    pub(super) async fn answer(
        &self,
        start: StartHandshake<TcpStream>,
        keyring: &Keyring,
        number: u64,
    ) -> io::Result<(server::TlsStream<TcpStream>, Presented)> {
        let config = self.credentials.server().ok_or(ErrorKind::Unsupported)?;
        let mut stream = start.into_stream(config).await?;
        let greeting = Greeting::receive(&mut stream).await?;
        let (socket, session) = stream.get_ref();
        let (from, binding) = (socket.peer_addr()?.ip(), &binding(session)?);
        let presented = match session.peer_certificates().and_then(<[_]>::first) {
            _ if !greeting.proves(keyring, Statement::GossipKey { binding, is_client: true }) => {
                Err("the caller does not have the gossip key")
            }
            Some(own) if self.vouches() => Ok(Presented::Vouched(self.role_of(own))),
            None if self.auto_encrypt && greeting.token.is_some() => {
                Ok(Presented::Applicant { token: greeting.token.unwrap_or_default() })
            }
            None if self.verify_incoming && greeting.token.is_some() => {
                Err("the caller has no certificate, and auto_encrypt.allow_tls is off")
            }
            None if self.verify_incoming => {
                Err("the caller has no certificate, and verify_incoming requires one")
            }
            _ => Ok(Presented::GossipKey { number }),
        };
        match presented {
            Ok(presented) => {
                let statement = Statement::GossipKey { binding, is_client: false };
                Greeting::proving(keyring, statement).send(&mut stream).await?;
                Ok((stream, presented))
            }
            Err(why) => {
                self.credentials.log_failure(from, why);
                let refusal = Greeting { refusal: Some(why.to_owned()), ..Greeting::default() };
                refusal.send(&mut stream).await?;
                Err(ErrorKind::PermissionDenied.into())
            }
        }
    }
}
