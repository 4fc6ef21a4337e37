//! A client of an agent's HTTP API. Its errors are those of Consul's command line.

use std::error::Error as _;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use base::admin_socket::NEEDED_HEADER;
use base::proxy::Proxies;
use config::os_error_text;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{CONNECTION, CONTENT_TYPE, LOCATION, UPGRADE};
use reqwest::{Client, Method, Proxy, RequestBuilder, Response, Url, redirect};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tls::{Expect, Settings};

use super::answer::{Answer, ERROR_BYTES_MAX, foreign};
use super::failover::Failover;
use super::hints::Cause;
use super::learner::Learner;
use super::path::ApiPath;
use super::payload::Payload;
use super::remote::{Cluster, Tunnel};

/// Maximum length of an answer that is read into memory, in bytes.
const ANSWER_BYTES_MAX: usize = 1 << 30;

/// Maximum time for connecting to the agent. There is no time limit for the answer, because a
/// blocking query takes long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The characters that are escaped in the value of a query parameter.
const QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Whether this process has got an empty list that access control may have emptied.
pub static MAY_LACK_RIGHTS: AtomicBool = AtomicBool::new(false);

/// How the client authenticates itself, and which agents it trusts.
#[derive(Clone, Debug, Default)]
pub(super) struct Login {
    pub(super) token: Option<String>,
    pub(super) basic: Option<String>,
    pub(super) ca_file: Option<String>,
    pub(super) ca_path: Option<String>,
    pub(super) client_cert: Option<String>,
    pub(super) client_key: Option<String>,
    pub(super) any_certificate: bool,
    pub(super) server_name: Option<String>,
    /// Whether ssh fails where it would ask for a password, or about a host's key.
    pub(super) is_batch: bool,
}

impl Login {
    fn tls(&self) -> Result<rustls::ClientConfig> {
        if self.client_cert.is_some() != self.client_key.is_some() {
            bail!("both client cert and client key must be provided");
        }
        let [ca_file, ca_path, cert_file, key_file] =
            [&self.ca_file, &self.ca_path, &self.client_cert, &self.client_key]
                .map(|path| path.as_ref().map(Into::into));
        let settings = Settings { ca_file, ca_path, cert_file, key_file, ..Settings::default() };
        let expect = match &self.server_name {
            _ if self.any_certificate => Expect::Anything,
            None => Expect::DialledName,
            Some(name) => {
                // As in Consul, the name may have a port.
                let host = name.split_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
                let host = host.map_or(name.as_str(), |(host, _)| host).to_owned();
                Expect::Name(host.try_into().context("invalid value of --tls-server-name")?)
            }
        };
        Ok(tls::client_config(&settings, webpki_root_certs::TLS_SERVER_ROOT_CERTS, expect)?)
    }
}

/// A client of one agent, or of the servers of a context. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Api {
    client: Client,
    base: String,
    /// The Unix socket or the proxy to which the client connects, as errors name it.
    detour: Option<String>,
    has_proxy: bool,
    tunnel: Option<Arc<Tunnel>>,
    token: Option<String>,
    basic: Option<String>,
    query: Vec<(&'static str, String)>,
    /// If there are several servers, this sends all requests.
    failover: Option<Arc<Failover>>,
    /// If a context has only this server, this asks it for others before the first request.
    learner: Option<Arc<Learner>>,
    /// The cluster's name, until the first request that changes something has printed it.
    announcement: Arc<Mutex<Option<String>>>,
}

/// A request that got no answer.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct ConnectionError {
    text: String,
    /// `None` unless the connection was refused or had no route, or ssh has failed.
    pub(super) cause: Option<Cause>,
}

impl ConnectionError {
    pub(super) fn silent(address: &str) -> Self {
        Self { text: format!("{address} no longer answers"), cause: None }
    }
}

/// The query parameters of a request.
pub type Query<'a> = &'a [(&'a str, &'a str)];

impl Api {
    /// Creates a client without sending a request.
    pub(super) fn new(
        address: &str,
        login: &Login,
        query: Vec<(&'static str, String)>,
    ) -> Result<Self> {
        let mut builder = base::http_client::builder()
            .user_agent("portolan")
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(redirect::Policy::none());
        let tunnel = address.strip_prefix("ssh://").map(|rest| Tunnel::open(rest, login.is_batch));
        let tunnel = tunnel.transpose()?.map(Arc::new);
        let socket = address.strip_prefix("unix://").map(std::path::PathBuf::from);
        let base = match socket.or_else(|| tunnel.as_deref().map(Tunnel::socket)) {
            Some(path) => {
                builder = builder.unix_socket(path);
                "http://localhost".to_owned()
            }
            None if address.starts_with("http://") || address.starts_with("https://") => {
                address.trim_end_matches('/').to_owned()
            }
            None if address.contains("://") => bail!("Unknown protocol scheme: {address}"),
            None => format!("http://{}", address.trim_end_matches('/')),
        };
        if base.contains(['?', '#']) {
            bail!("the address of an agent cannot contain ? or #: {address}");
        }
        let mut detour = address.strip_prefix("unix://").map(|path| format!("dial unix {path}"));
        let proxies = Proxies::from_environment();
        let proxy = Url::parse(&base).ok().and_then(|url| proxies.of(&url));
        let has_proxy = proxy.is_some();
        if let Some(proxy) = proxy {
            // The URL of a proxy may contain a password.
            let host = proxy.host_str().unwrap_or_default();
            let port = proxy.port_or_known_default().unwrap_or_default();
            detour = Some(format!("proxyconnect tcp: dial tcp {host}:{port}"));
            builder = builder.proxy(Proxy::custom(move |url| proxies.of(url).cloned()));
        }
        let client = builder.tls_backend_preconfigured(login.tls()?).build()?;
        let (token, basic) = (login.token.clone(), login.basic.clone());
        Ok(Self {
            client,
            base,
            detour,
            has_proxy,
            tunnel,
            token,
            basic,
            query,
            failover: None,
            learner: None,
            announcement: Arc::default(),
        })
    }

    /// Makes the client choose among the servers of a cluster, if they are more than one.
    pub(super) fn or_any_of(mut self, cluster: &Cluster, login: &Login) -> Result<Self> {
        if cluster.addresses.len() > 1 {
            let open = |address: &str, is_batch| {
                Self::new(address, &Login { is_batch, ..login.clone() }, self.query.clone())
            };
            self.failover = Some(Arc::new(Failover::new(cluster, open)?));
        } else if let Some(address) = cluster.addresses.first() {
            self.learner = Learner::of(cluster, address, &self).map(Arc::new);
        }
        Ok(self)
    }

    /// The same connections, with the rights of the admin socket, and without parameters such as a datacenter.
    pub(super) fn without_login(&self) -> Self {
        Self { token: None, query: Vec::new(), ..self.clone() }
    }

    /// Lets the context learn the servers again, after a command has changed them. The next command does that too.
    pub async fn learn_servers(&self) {
        if let Some(failover) = &self.failover {
            failover.learn().await;
        } else if let Some(learner) = &self.learner {
            drop(learner.ask().await);
        }
    }

    /// Whether this is a client of the several servers of a context, or of one behind ssh.
    pub fn has_remote_servers(&self) -> bool {
        self.failover.is_some() || self.tunnel.is_some()
    }

    /// The addresses of the context that refuse this machine, each with the reason.
    pub async fn refusing_servers(&self) -> Vec<(String, String)> {
        match &self.failover {
            Some(failover) => Box::pin(failover.refusals()).await,
            None => Vec::new(),
        }
    }

    /// Sends a request and reads the whole answer.
    pub async fn send(
        &self,
        method: Method,
        path: impl Into<ApiPath>,
        query: Query<'_>,
        body: impl Into<Payload>,
    ) -> Result<Answer> {
        let response = self.open(method, path, query, body).await?;
        let url = response.url().to_string();
        let status = response.status().as_u16();
        let index = response.headers().get("x-consul-index");
        let index = index.and_then(|value| value.to_str().ok()?.parse().ok());
        let header = |name| response.headers().get(name);
        // As in Consul, a port doesn't tell a caller without a token that there is more.
        let is_anonymous = self.token.is_none() && !url.starts_with("http://localhost/v1/");
        let may_lack = header("x-consul-results-filtered-by-acls").is_some()
            || (is_anonymous
                && header("x-consul-default-acl-policy").is_some_and(|it| it == "deny"));
        let needs_admin_socket = header(NEEDED_HEADER).is_some();
        let body = read_body(response, ANSWER_BYTES_MAX).await?;
        if may_lack && (matches!(body.trim_ascii(), b"[]" | b"{}") || status == 404) {
            MAY_LACK_RIGHTS.store(true, Ordering::Relaxed);
        }
        Ok(Answer { url, status, index, needs_admin_socket, body })
    }

    /// Sends a request and returns when the headers of the answer have arrived. The caller reads
    /// the body.
    ///
    /// Redirects are not followed, because the request could then read or write another key or
    /// service than the one that the user named. The only exception is a read that a proxy
    /// redirects to the same URL over TLS.
    pub async fn open(
        &self,
        method: Method,
        path: impl Into<ApiPath>,
        query: Query<'_>,
        body: impl Into<Payload>,
    ) -> Result<Response> {
        let path = path.into();
        let body = body.into();
        if method != Method::GET {
            self.announce();
        }
        if let Some(failover) = &self.failover {
            return failover.open(method, path, query, body).await;
        }
        if let Some(learner) = &self.learner {
            learner.ask_once().await?;
        }

        let mut response = self.request(&method, &self.url(&path, query), body).await?;
        if method == Method::GET
            && let Some(url) = same_with_tls(&response)
        {
            response = self.request(&method, url.as_str(), Payload::default()).await?;
        }
        if response.status().is_redirection() {
            return Err(redirected(&path, &response));
        }
        let kind = response.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        if response.status() == 200 && kind.is_some_and(|kind| kind.starts_with("text/html")) {
            return Err(foreign(response.url().as_str(), 200, "the answer is a web page"));
        }
        Ok(response)
    }

    /// Sets the name of the cluster that is printed before the first change. With `None`, nothing is.
    #[must_use]
    pub fn announcing(self, cluster: Option<String>) -> Self {
        Self { announcement: Arc::new(Mutex::new(cluster)), ..self }
    }

    fn announce(&self) {
        if let Some(cluster) = self.announcement.lock().take() {
            drop(writeln!(std::io::stderr(), "Cluster: {cluster}"));
        }
    }

    /// Opens a connection, and changes it from HTTP to another protocol.
    pub(super) async fn upgrade(&self, path: &str, protocol: &str) -> Result<reqwest::Upgraded> {
        if let Some(failover) = &self.failover {
            return failover.upgrade(path, protocol).await;
        }
        let url = self.url(&ApiPath::named("", path), &[]);
        let request = self.client.post(&url).header(CONNECTION, "upgrade");
        let sent = self.authenticated(request.header(UPGRADE, protocol)).send().await;
        let response = sent.map_err(|error| self.connection_error(&Method::POST, &url, &error))?;
        let status = response.status().as_u16();
        if status == 101 {
            return Ok(response.upgrade().await?);
        }
        let body = read_body(response, ERROR_BYTES_MAX).await?;
        Err(Answer { url, status, index: None, needs_admin_socket: false, body }
            .expect_ok()?
            .foreign("there is no upgrade"))
    }

    async fn request(&self, method: &Method, url: &str, body: Payload) -> Result<Response> {
        let request = body.add_to(self.client.request(method.clone(), url));
        let sent = self.authenticated(request).send().await;
        sent.map_err(|error| self.connection_error(method, url, &error).into())
    }

    fn connection_error(
        &self,
        method: &Method,
        url: &str,
        error: &reqwest::Error,
    ) -> ConnectionError {
        if let Some(tunnel) = &self.tunnel {
            return ConnectionError { text: tunnel.failure(), cause: Some(Cause::NoServer) };
        }
        let mut sources = std::iter::successors(error.source(), |source| (*source).source());
        let is_of_system = sources.any(|source| {
            source.downcast_ref::<std::io::Error>().is_some_and(|io| io.raw_os_error().is_some())
        });
        let cause = if self.has_proxy { Cause::NoProxy } else { Cause::NoAgent };
        ConnectionError {
            text: connection_error(method, url, self.detour.as_deref(), error),
            cause: (error.is_connect() && is_of_system).then_some(cause),
        }
    }

    /// Sends a GET request. A status other than 200 is an error with the agent's text.
    pub async fn get(&self, path: impl Into<ApiPath>, query: Query<'_>) -> Result<Answer> {
        self.send(Method::GET, path, query, Vec::new()).await?.expect_ok()
    }

    /// Reads JSON with data that the agent itself has, and not the servers. Such an answer needs no
    /// index.
    pub async fn get_json<T: DeserializeOwned>(
        &self,
        path: impl Into<ApiPath>,
        query: Query<'_>,
    ) -> Result<T> {
        self.get(path, query).await?.json()
    }

    /// Reads JSON with data that the servers store. An answer without an index is an error.
    pub async fn get_stored<T: DeserializeOwned>(
        &self,
        path: impl Into<ApiPath>,
        query: Query<'_>,
    ) -> Result<T> {
        self.get(path, query).await?.stored()
    }

    /// Sends a PUT request. A status other than 200 is an error with the agent's text.
    pub async fn put(
        &self,
        path: impl Into<ApiPath>,
        query: Query<'_>,
        body: Vec<u8>,
    ) -> Result<Answer> {
        self.send(Method::PUT, path, query, body).await?.expect_ok()
    }

    /// Sends a DELETE request. A status other than 200 is an error with the agent's text.
    pub async fn delete(&self, path: impl Into<ApiPath>, query: Query<'_>) -> Result<Answer> {
        self.send(Method::DELETE, path, query, Vec::new()).await?.expect_ok()
    }

    fn url(&self, path: &ApiPath, query: Query<'_>) -> String {
        let mut url = format!("{}/v1/{}", self.base, path.encoded());
        let fixed = self.query.iter().map(|(name, value)| (*name, value.as_str()));
        for (at, (name, value)) in query.iter().copied().chain(fixed).enumerate() {
            url.push(if at == 0 { '?' } else { '&' });
            url.push_str(name);
            if !value.is_empty() {
                url.push('=');
                url.extend(utf8_percent_encode(value, QUERY));
            }
        }
        url
    }

    fn authenticated(&self, request: RequestBuilder) -> RequestBuilder {
        let request = match &self.token {
            // Without the second header, the admin socket would use its own rights and not the token's.
            Some(token) if !token.is_empty() => {
                request.header("X-Consul-Token", token).header("X-Portolan-Only-Token", "true")
            }
            _ => request,
        };
        match self.basic.as_ref().map(|basic| basic.split_once(':').unwrap_or((basic, ""))) {
            Some((user, password)) => request.basic_auth(user, Some(password)),
            None => request,
        }
    }
}

/// The target of a redirect if it differs from the request's URL only by using TLS, otherwise
/// `None`.
fn same_with_tls(response: &Response) -> Option<Url> {
    location(response).filter(|to| is_same_with_tls(response.url(), to))
}

fn is_same_with_tls(from: &Url, to: &Url) -> bool {
    (from.scheme(), to.scheme()) == ("http", "https")
        && from.host_str() == to.host_str()
        && (from.path(), from.query()) == (to.path(), to.query())
}

/// The URL to which a response redirects, or `None` if it is not a redirect to a URL.
fn location(response: &Response) -> Option<Url> {
    let header = response.headers().get(LOCATION).filter(|_| response.status().is_redirection())?;
    response.url().join(header.to_str().ok()?).ok()
}

/// The error for a redirect. If the name in the path has empty, `.` or `..` parts, a Consul server
/// redirects the request to the path without these parts.
fn redirected(path: &ApiPath, response: &Response) -> anyhow::Error {
    let to = location(response)
        .map_or_else(|| "an address that is not a URL".to_owned(), |url| url.to_string());
    match path.fragile_name() {
        Some(name) => anyhow!(
            "the server does not take the name {name:?} as it is, but redirects to {to}. Nothing \
             was done; a name without empty, \".\" and \"..\" parts would work"
        ),
        None => foreign(
            response.url().as_str(),
            response.status().as_u16(),
            &format!("it redirects to {to}"),
        ),
    }
}

/// Reads a body of at most `limit` bytes.
pub async fn read_body(mut response: Response, limit: usize) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            bail!("the answer of the agent is longer than {limit} bytes");
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The error for an agent that cannot be reached, in Go's form.
fn connection_error(
    method: &Method,
    url: &str,
    detour: Option<&str>,
    error: &reqwest::Error,
) -> String {
    let name = method.as_str();
    let (first, rest) = name.split_at(1.min(name.len()));
    let host = url.split('/').nth(2).unwrap_or(url);
    let dial = detour.map_or_else(|| format!("dial tcp {host}"), str::to_owned);
    let mut source = error.source();
    let mut deepest = error.to_string();
    while let Some(inner) = source {
        deepest = match inner.downcast_ref::<std::io::Error>() {
            Some(io) if error.is_connect() && io.raw_os_error().is_some() => {
                format!("{dial}: connect: {}", os_error_text(io))
            }
            _ => inner.to_string(),
        };
        source = inner.source();
    }
    let deepest =
        tls::explain(error, tls::Peer::Server).map_or(deepest, |why| format!("tls: {why}"));
    format!("{first}{} \"{url}\": {deepest}", rest.to_lowercase())
}

/// Reads the agent's own configuration and member entry.
pub async fn agent_self(api: &Api) -> Result<Value> {
    let answer = api.get("agent/self", &[]).await?;
    let own = answer.json::<Value>()?;
    if own["Config"]["NodeName"].is_string() {
        return Ok(own);
    }
    Err(answer.foreign("the answer names no node"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_built_from_addresses_and_names() {
        let api =
            |address| Api::new(address, &Login::default(), vec![("dc", "d 1".to_owned())]).unwrap();
        let key = ApiPath::named("kv/", "a/b c%?é");
        let url = api("127.0.0.1:1").url(&key, &[("recurse", ""), ("separator", "/")]);
        let query = "recurse&separator=%2F&dc=d%201";
        assert_eq!(url, format!("http://127.0.0.1:1/v1/kv/a/b%20c%25%3F%C3%A9?{query}"));
        let route = ApiPath::from("a");
        for (address, url) in [
            ("https://h:1/", "https://h:1/v1/a?dc=d%201"),
            ("h:1/", "http://h:1/v1/a?dc=d%201"),
            ("http://h/consul/", "http://h/consul/v1/a?dc=d%201"),
            ("unix:///run/x", "http://localhost/v1/a?dc=d%201"),
        ] {
            assert_eq!(api(address).url(&route, &[]), url);
        }
        for wrong in ["ftp://x", "http://h/?x=1", "h/ui#a"] {
            assert!(Api::new(wrong, &Login::default(), Vec::new()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_redirects_to_tls_are_followed() {
        let from = Url::parse("http://h:8500/v1/kv/a%2F%2Fb?recurse").unwrap();
        for (to, same) in [
            ("https://h/v1/kv/a%2F%2Fb?recurse", true),
            ("https://h/v1/kv/a/b?recurse", false),
            ("https://h/v1/kv/a%2F%2Fb", false),
            ("https://other/v1/kv/a%2F%2Fb?recurse", false),
            ("http://h/v1/kv/a%2F%2Fb?recurse", false),
        ] {
            assert_eq!(is_same_with_tls(&from, &Url::parse(to).unwrap()), same, "{to}");
        }
    }
}
