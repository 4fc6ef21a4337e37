//! A persistent HTTP/1.1 connection that tracks whether a request was sent.
//!
//! It never retries a request that may have been sent, because one operation in the history could
//! then take effect twice.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderMap};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The maximum number of characters of a response body that a history stores.
const SUMMARY_CHARS_MAX: usize = 200;

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HttpError {
    /// No part of the request was sent, so it will never take effect.
    NotSent(String),
    /// The request may have been sent, so its outcome is unknown.
    NoResponse(String),
}

/// A complete response.
#[derive(Debug)]
pub(crate) struct Response {
    /// The status code.
    pub(crate) status: StatusCode,
    /// The headers.
    pub(crate) headers: HeaderMap,
    /// The body.
    pub(crate) body: Bytes,
}

impl Response {
    /// Returns the status and the start of the body, for error messages in a history.
    pub(crate) fn summary(&self) -> String {
        let text: String =
            String::from_utf8_lossy(&self.body).chars().take(SUMMARY_CHARS_MAX).collect();
        format!("{}: {}", self.status.as_u16(), text.trim())
    }

    /// Parses the body as JSON.
    pub(crate) fn json(&self) -> Result<Value, String> {
        serde_json::from_slice(&self.body).map_err(|error| format!("no JSON: {error}"))
    }

    /// Parses a header as a number.
    pub(crate) fn number(&self, header: &str) -> Option<u64> {
        self.headers.get(header)?.to_str().ok()?.parse().ok()
    }
}

type Body = UnsyncBoxBody<Bytes, std::io::Error>;
/// The future of a [`Handler`]'s response.
pub type HandlerFuture = Pin<Box<dyn Future<Output = hyper::Response<Body>> + Send>>;

/// A server that takes requests without a socket, as in the simulation.
pub trait Handler: std::fmt::Debug + Send + Sync {
    /// Answers one request.
    fn call(&self, request: Request<Full<Bytes>>) -> HandlerFuture;
}

#[derive(Debug)]
enum Server {
    Remote(SocketAddr),
    InProcess(Box<dyn Handler>),
}

/// A connection to one server. It is opened on demand and closed after any error.
#[derive(Debug)]
pub(crate) struct Connection {
    server: Server,
    limit: Duration,
    open: Option<OpenConnection>,
}

#[derive(Debug)]
struct OpenConnection {
    sender: SendRequest<Full<Bytes>>,
    /// The task that drives the connection. Dropping this value aborts it.
    _task: JoinSet<()>,
}

impl Connection {
    /// Creates a connection to `server`. Each request times out after `limit`, including the time
    /// to connect.
    pub(crate) fn new(server: SocketAddr, limit: Duration) -> Self {
        Self { server: Server::Remote(server), limit, open: None }
    }

    pub(crate) fn in_process(handler: Box<dyn Handler>, limit: Duration) -> Self {
        Self { server: Server::InProcess(handler), limit, open: None }
    }

    /// Returns the timeout of one request.
    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }

    /// Sends a request and waits for the complete response.
    pub(crate) async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<Response, HttpError> {
        let deadline = Instant::now() + self.limit;
        let response = self.send(method, path, body, deadline).await?;
        let (head, body) = response.into_parts();
        let body = match timeout_at(deadline, body.collect()).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(error)) => {
                return Err(self.close_with_error(&format!("the response was cut short: {error}")));
            }
            Err(_) => return Err(self.close_with_error("the response body timed out")),
        };
        Ok(Response { status: head.status, headers: head.headers, body })
    }

    /// Sends a request with a streaming response, and reads until `parse` returns a value. Returns
    /// `None` if `wait` passes first. The connection is closed afterwards.
    pub(crate) async fn request_until<T>(
        &mut self,
        path: &str,
        body: Vec<u8>,
        wait: Duration,
        mut parse: impl FnMut(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, HttpError> {
        let deadline = Instant::now() + wait;
        let response = self.send(Method::POST, path, body, deadline).await?;
        let mut stream = response.into_body();
        let mut text = BytesMut::new();
        let found = loop {
            match timeout_at(deadline, stream.frame()).await {
                Err(_) => break None,
                Ok(None) => return Err(self.close_with_error("the stream ended")),
                Ok(Some(Err(error))) => {
                    return Err(self.close_with_error(&format!("the stream: {error}")));
                }
                Ok(Some(Ok(frame))) => text.extend(frame.into_data().ok()),
            }
            if let Some(found) = parse(&text) {
                break Some(found);
            }
        };
        self.open = None;
        Ok(found)
    }

    async fn send(
        &mut self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        deadline: Instant,
    ) -> Result<hyper::Response<Body>, HttpError> {
        let mut request = Request::builder().method(method).uri(path);
        if let Server::Remote(server) = &self.server {
            request = request.header(HOST, server.to_string());
        }
        let request = request.body(Full::new(Bytes::from(body)));
        let mut request =
            request.map_err(|error| HttpError::NotSent(format!("{path}: {error}")))?;
        let timed_out = || HttpError::NoResponse("no answer in time".to_owned());
        let server = match &self.server {
            Server::Remote(server) => *server,
            Server::InProcess(handler) => {
                return timeout_at(deadline, handler.call(request))
                    .await
                    .map_err(|_elapsed| timed_out());
            }
        };
        // An idle connection may have been closed. If the request wasn't sent, retry on a new one.
        loop {
            let mut open = match self.open.take() {
                Some(open) if !open.sender.is_closed() => open,
                Some(_) | None => Self::connect(server, deadline).await?,
            };
            match timeout_at(deadline, open.sender.try_send_request(request)).await {
                Ok(Ok(response)) => {
                    self.open = Some(open);
                    return Ok(
                        response.map(|body| body.map_err(std::io::Error::other).boxed_unsync())
                    );
                }
                Ok(Err(mut error)) => match error.take_message() {
                    Some(unsent) if Instant::now() < deadline => request = unsent,
                    Some(_) => return Err(HttpError::NotSent("closed before it was sent".into())),
                    None => {
                        return Err(HttpError::NoResponse(format!("no answer: {}", error.error())));
                    }
                },
                Err(_) => return Err(timed_out()),
            }
        }
    }

    async fn connect(server: SocketAddr, deadline: Instant) -> Result<OpenConnection, HttpError> {
        let not_sent =
            |reason: String| HttpError::NotSent(format!("connecting to {server}: {reason}"));
        let stream = match timeout_at(deadline, TcpStream::connect(server)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return Err(not_sent(error.to_string())),
            Err(_) => return Err(not_sent("no connection in time".to_owned())),
        };
        stream.set_nodelay(true).map_err(|error| not_sent(error.to_string()))?;
        let (sender, connection) =
            handshake(TokioIo::new(stream)).await.map_err(|error| not_sent(error.to_string()))?;
        let mut task = JoinSet::new();
        // The caller that waits for a response sees any connection error.
        task.spawn(async move { drop(connection.await) });
        Ok(OpenConnection { sender, _task: task })
    }

    fn close_with_error(&mut self, reason: &str) -> HttpError {
        self.open = None;
        HttpError::NoResponse(reason.to_owned())
    }
}
