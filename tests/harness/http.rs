//! A small HTTP client. It doesn't follow redirects or decompress, and it buffers the whole reply.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use reqwest::{Method, redirect};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// Longer than any blocking read that the tests start.
const ANSWER_LIMIT: Duration = Duration::from_mins(1);

/// A client of one agent's HTTP API.
#[derive(Clone)]
pub(crate) struct Http {
    at: SocketAddr,
    client: reqwest::Client,
    token: Option<&'static str>,
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    /// The status code.
    pub(crate) status: u16,
    /// Headers with names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    /// The raw body.
    pub(crate) body: Vec<u8>,
    /// The time from sending the request to the end of the body.
    pub(crate) took: Duration,
}

impl Http {
    /// Opens a connection of the user 65534, which needs root. The kernel names the owner of a socket as its user.
    pub(crate) async fn connect_as_nobody(&self) -> Option<TcpStream> {
        let stream = TcpStream::connect(self.address()).await.ok()?;
        std::os::unix::fs::fchown(&stream, Some(65534), Some(65534)).unwrap();
        Some(stream)
    }

    /// A client that keeps its connections open between requests.
    pub(crate) fn new(at: SocketAddr) -> Self {
        Self::with_limit(at, ANSWER_LIMIT)
    }

    /// A client that gives up after `limit`.
    pub(crate) fn with_limit(at: SocketAddr, limit: Duration) -> Self {
        let client = base::http_client::builder()
            .redirect(redirect::Policy::none())
            .timeout(limit)
            .build()
            .expect("a client without TLS can be built");
        Self { at, client, token: None }
    }

    /// The same client, which sends this token with each request of [`Http::send`].
    pub(crate) fn with_token(self, token: Option<&'static str>) -> Self {
        Self { token, ..self }
    }

    /// The address of the agent.
    pub(crate) fn address(&self) -> SocketAddr {
        self.at
    }

    /// Sends a request and reads the whole reply.
    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Reply, reqwest::Error> {
        let method = Method::from_bytes(method.as_bytes()).expect("the HTTP method is valid");
        let mut request = self.client.request(method, format!("http://{}{path}", self.at));
        // `X-Consul-Token` in `headers` takes precedence over this.
        if let Some(token) = self.token {
            request = request.bearer_auth(token);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Self::received(request.body(body.to_owned())).await
    }

    async fn received(request: reqwest::RequestBuilder) -> Result<Reply, reqwest::Error> {
        let began = Instant::now();
        let response = request.send().await?;
        let status = response.status().as_u16();
        let text = |value: &reqwest::header::HeaderValue| {
            String::from_utf8_lossy(value.as_bytes()).into_owned()
        };
        let headers = response.headers().iter();
        let headers = headers.map(|(name, value)| (name.to_string(), text(value))).collect();
        let body = response.bytes().await?.to_vec();
        Ok(Reply { status, headers, body, took: began.elapsed() })
    }

    /// Sends a GET to a server that may be down.
    pub(crate) async fn try_get(&self, path: &str) -> Result<Reply, reqwest::Error> {
        self.send("GET", path, &[], "").await
    }

    /// Sends a PUT to a server that may be down.
    pub(crate) async fn try_put(&self, path: &str, body: &str) -> Result<Reply, reqwest::Error> {
        self.send("PUT", path, &[], body).await
    }

    /// Sends a GET. Panics if there is no response, but accepts any status.
    pub(crate) async fn get(&self, path: &str) -> Reply {
        let reply = self.try_get(path).await;
        reply.unwrap_or_else(|error| panic!("GET {path} at {}: {error}", self.at))
    }

    /// Sends a PUT. Panics if there is no response, but accepts any status.
    pub(crate) async fn put(&self, path: &str, body: &str) -> Reply {
        let reply = self.try_put(path, body).await;
        reply.unwrap_or_else(|error| panic!("PUT {path} at {}: {error}", self.at))
    }

    /// Sends a PUT and asserts status 200. Returns the JSON body, or null if it is empty.
    pub(crate) async fn put_ok(&self, path: &str, body: &str) -> Value {
        let reply = self.put(path, body).await;
        assert_eq!(reply.status, 200, "PUT {path} at {}: {}", self.at, reply.text());
        if reply.body.is_empty() { Value::Null } else { reply.json() }
    }

    /// Sends a binary body. Panics if there is no response, but accepts any status.
    pub(crate) async fn send_bytes(&self, method: &str, path: &str, body: Vec<u8>) -> Reply {
        let method = Method::from_bytes(method.as_bytes()).expect("the HTTP method is valid");
        let request = self.client.request(method, format!("http://{}{path}", self.at));
        let reply = Self::received(request.body(body)).await;
        reply.unwrap_or_else(|error| panic!("{path} at {}: {error}", self.at))
    }

    /// Sends a body with chunked encoding (one chunk, no `Content-Length`) on a new connection.
    pub(crate) async fn send_chunked(&self, method: &str, path: &str, body: &str) -> Reply {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
             Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
            body.len()
        );
        let began = Instant::now();
        let answer = self.raw(request.as_bytes()).await;
        let answer = answer.unwrap_or_else(|error| panic!("{method} {path}: {error}"));
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
        let mut lines = head.lines();
        let status = lines.next().and_then(|line| line.split(' ').nth(1));
        let headers = lines.filter_map(|line| line.split_once(": "));
        Reply {
            status: status.and_then(|text| text.parse().ok()).expect("a status line"),
            headers: headers.map(|(name, value)| (name.to_lowercase(), value.into())).collect(),
            body: body.as_bytes().to_vec(),
            took: began.elapsed(),
        }
    }

    /// Sends raw bytes on a new connection, and reads until the server closes it.
    pub(crate) async fn raw(&self, bytes: &[u8]) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.at).await?;
        stream.write_all(bytes).await?;
        let mut answer = Vec::new();
        timeout(ANSWER_LIMIT, stream.read_to_end(&mut answer)).await??;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }
}

impl Reply {
    /// The body as text.
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).trim_end_matches('\n').to_owned()
    }

    /// The body as JSON; panics if it is not.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("not JSON ({error}), {}: {}", self.status, self.text()))
    }

    /// A header by its name in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// Returns `X-Consul-Index`. Panics if the header is missing.
    pub(crate) fn index(&self) -> u64 {
        let index = self.header("x-consul-index").and_then(|text| text.parse().ok());
        index.unwrap_or_else(|| panic!("no X-Consul-Index: {} {:?}", self.status, self.headers))
    }
}
