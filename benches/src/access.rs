//! Tokens and HTTPS: the settings of the servers, and what a client presents.
//!
//! Each kind of access has a port of its own, so the address of an API is all that a client needs.
//! The servers listen on loopback, so the secrets are public.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use anyhow::Context as _;
use rcgen::{CertifiedKey, KeyPair};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::consul::HTTP_PORT;
use crate::deadline::with_timeout;
use crate::http::{Connection, request_as};

/// Most further tokens.
pub(crate) const TOKENS_MAX: u32 = 1_000_000;
/// Concurrent requests while the further tokens are created.
const CREATORS: u32 = 32;
/// The name in the servers' certificate.
const SERVER_NAME: &str = "localhost";

/// The token with all rights, which only prepares a measurement.
const MANAGEMENT: &str = "be000000-0000-4000-8000-000000000001";
/// The token of all measured requests.
const LOAD: Holder = Holder {
    name: "load",
    secret: "be000000-0000-4000-8000-000000000002",
    rules: r#"key_prefix "bench" { policy = "write" } key_prefix "large/" { policy = "write" }
        key_prefix "bench/private/" { policy = "deny" } key_prefix "" { policy = "read" }
        service_prefix "bench-" { policy = "write" } node_prefix "bench-" { policy = "write" }"#,
};
/// The token of DNS. Consul 1.8 uses an agent's default token for that.
const DNS: Holder = Holder {
    name: "dns",
    secret: "be000000-0000-4000-8000-000000000003",
    rules: r#"service_prefix "bench-" { policy = "read" } node_prefix "bench-" { policy = "read" }"#,
};

/// The certificate of all servers, with an ECDSA P-256 key like those that Consul makes.
static IDENTITY: LazyLock<CertifiedKey<KeyPair>> = LazyLock::new(|| {
    rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).expect("the name is valid")
});

static CONNECTOR: LazyLock<TlsConnector> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add(IDENTITY.cert.der().clone()).expect("the certificate is valid");
    #[expect(deprecated, reason = "the servers use ring too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().expect("ring has these versions");
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth()).into()
});

/// How clients reach the HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// Plain HTTP without access control.
    Open,
    /// Plain HTTP with a token. What no rule allows is denied.
    Token,
    /// The same over HTTPS.
    TokenAndTls,
}

/// A token with a policy of its own.
struct Holder {
    name: &'static str,
    secret: &'static str,
    rules: &'static str,
}

impl Access {
    /// The port of the API.
    pub(crate) fn port(self) -> u16 {
        match self {
            Self::Open => HTTP_PORT,
            Self::Token => 8510,
            Self::TokenAndTls => 8501,
        }
    }

    /// How the API at this address is reached.
    pub(crate) fn of(api: SocketAddr) -> Self {
        let guarded = [Self::Token, Self::TokenAndTls];
        guarded.into_iter().find(|access| access.port() == api.port()).unwrap_or(Self::Open)
    }

    /// The token of the measured requests.
    pub(crate) fn token(self) -> Option<&'static str> {
        (self != Self::Open).then_some(LOAD.secret)
    }

    /// Further arguments of a server, the same for Portolan and Consul. Files are written beside `data`.
    pub(crate) fn arguments(self, data: &Path) -> anyhow::Result<Vec<String>> {
        let port = self.port();
        let listener = match self {
            Self::Open => return Ok(Vec::new()),
            Self::Token => format!("-hcl=ports {{ http = {port} }}"),
            Self::TokenAndTls => {
                let (cert, key) = (data.with_extension("pem"), data.with_extension("key"));
                std::fs::write(&cert, IDENTITY.cert.pem())?;
                std::fs::write(&key, IDENTITY.signing_key.serialize_pem())?;
                let (cert, key) = (cert.display(), key.display());
                format!(
                    r#"-hcl=ports {{ https = {port} }} cert_file = "{cert}" key_file = "{key}""#
                )
            }
        };
        let dns = DNS.secret;
        let tokens = format!(r#"master = "{MANAGEMENT}" agent = "{MANAGEMENT}" default = "{dns}""#);
        let acl = format!(r#"enabled = true default_policy = "deny" tokens {{ {tokens} }}"#);
        Ok(vec![listener, format!(r#"-hcl=primary_datacenter = "dc1" acl {{ {acl} }}"#)])
    }
}

/// Starts TLS on a connection to a server.
pub(crate) async fn handshake(stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(SERVER_NAME).expect("the name is valid");
    CONNECTOR.connect(name, stream).await
}

/// Creates the tokens of the load and of DNS unless they exist, and checks that the server enforces rules.
pub(crate) async fn prepare(api: SocketAddr) -> anyhow::Result<()> {
    let mut client = Client::open(api).await?;
    for Holder { name, secret, rules } in [LOAD, DNS] {
        let path = format!("/v1/acl/policy/name/{name}");
        if client.send("GET", &path, MANAGEMENT, "").await?.0 != 200 {
            let body = format!(r#"{{"Name":"{name}","Rules":{rules:?}}}"#);
            client.create("/v1/acl/policy", &body).await?;
        }
        if client.send("GET", "/v1/acl/token/self", secret, "").await?.0 != 200 {
            let body = format!(r#"{{"SecretID":"{secret}","Policies":[{{"Name":"{name}"}}]}}"#);
            client.create("/v1/acl/token", &body).await?;
        }
    }
    let (status, _) = client.send("PUT", "/v1/kv/bench/private/key", LOAD.secret, "").await?;
    anyhow::ensure!(status == 403, "{api} answers a forbidden write with status {status}");
    Ok(())
}

/// Creates tokens that no request uses. Each has a shared policy, and the rights of one service.
pub(crate) async fn add_tokens(api: SocketAddr, count: u32) -> anyhow::Result<()> {
    let mut creators = JoinSet::new();
    for first in 0..CREATORS.min(count) {
        creators.spawn(async move {
            let mut client = Client::open(api).await?;
            for number in (first..count).step_by(CREATORS as usize) {
                let identity = format!(r#""ServiceIdentities":[{{"ServiceName":"app-{number}"}}]"#);
                let body = format!(r#"{{"Policies":[{{"Name":"{}"}}],{identity}}}"#, DNS.name);
                client.create("/v1/acl/token", &body).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = creators.join_next().await {
        done.context("a task failed")?.context("cannot create the tokens")?;
    }
    Ok(())
}

/// A connection for requests that are not measured.
struct Client {
    api: SocketAddr,
    connection: Connection,
}

impl Client {
    async fn open(api: SocketAddr) -> anyhow::Result<Self> {
        let connection = with_timeout(async { Ok(Connection::open(api).await?) }).await?;
        Ok(Self { api, connection })
    }

    /// Returns the status and the body of the response.
    async fn send(
        &mut self,
        method: &str,
        path: &str,
        token: &str,
        body: &str,
    ) -> anyhow::Result<(u16, String)> {
        let request = request_as(Some(token), method, path, self.api, body.as_bytes());
        with_timeout(async {
            let response = self.connection.exchange(&request).await?;
            Ok((response.status, String::from_utf8_lossy(response.body).into_owned()))
        })
        .await
    }

    async fn create(&mut self, path: &str, body: &str) -> anyhow::Result<()> {
        let (status, text) = self.send("PUT", path, MANAGEMENT, body).await?;
        anyhow::ensure!(status == 200, "PUT {path} at {}: status {status}: {text}", self.api);
        Ok(())
    }
}
