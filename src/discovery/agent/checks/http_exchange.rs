//! Sends one HTTP request over a new connection, directly or through a proxy, and receives the
//! response.
//!
//! This module uses hyper's connection and not reqwest, because a check must accept every response
//! that Go's client accepts. reqwest refuses a response with more than 100 headers.

use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::Context;

use base::proxy::Proxies;
use bytes::Bytes;
use http_crate::Response;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{Builder, Connection, SendRequest};
use hyper_util::rt::TokioIo;
use reqwest::Url;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::super::bounds;
use super::super::spec::CheckSpec;
use super::http_head::with_corrected_head;
use super::http_request::{HttpRequest, credentials};
use super::mark::mark;
use super::tcp::{dial, tls_options};
use super::tls::{Stream, Tls, TlsOptions};
use super::words::{plain, reason};

/// A response whose body has not been read yet.
pub(super) struct HttpAnswer {
    pub(super) response: Response<Incoming>,
    connection: Driven,
    /// hyper closes the connection when this is dropped.
    _sender: SendRequest<String>,
}

/// A connection that works only while it is polled. `None` when it has ended.
struct Driven(Option<Connection<TokioIo<Box<dyn Stream>>, String>>);

impl Driven {
    /// Sends and receives until the connection has to wait. Its errors reach the waiting response.
    fn poll(&mut self, context: &mut Context<'_>) {
        if let Some(connection) = &mut self.0
            && Pin::new(connection).poll(context).is_ready()
        {
            self.0 = None;
        }
    }
}

impl HttpAnswer {
    /// The next part of the body. `None` at its end, and if the connection fails.
    pub(super) async fn chunk(&mut self) -> Option<Bytes> {
        let Self { response, connection, .. } = self;
        loop {
            let frame = poll_fn(|context| {
                connection.poll(context);
                Pin::new(response.body_mut()).poll_frame(context)
            });
            if let Ok(data) = frame.await?.ok()?.into_data() {
                return Some(data);
            }
        }
    }
}

/// Sends a request and waits for the head of the response.
///
/// # Errors
///
/// A text that says why there is no response, as in Consul.
pub(super) async fn exchange(
    request: &HttpRequest,
    spec: &CheckSpec,
    tls: &Tls,
    proxies: &Proxies,
) -> Result<HttpAnswer, String> {
    let url = &request.url;
    let with_tls = match url.scheme() {
        "http" => false,
        "https" => true,
        other => return Err(format!("unsupported protocol scheme \"{other}\"")),
    };
    let address = address(url)?;
    let proxy = proxies.of(url).filter(|_| !spec.how.is_direct);
    let mut stream: Box<dyn Stream> = match proxy {
        Some(proxy) => {
            let connected = connect_to_proxy(proxy, spec, tls).await;
            connected.map_err(|why| format!("proxyconnect tcp: {why}"))?
        }
        None => Box::new(dial(&address).await?),
    };
    if with_tls {
        if let Some(proxy) = proxy {
            open_tunnel(&mut stream, &address, proxy).await?;
        }
        let stream_with_tls = tls.handshake(stream, &address, tls_options(spec), false).await;
        stream = stream_with_tls.map_err(|error| plain(&error))?;
    }
    let mut message = request.message(proxy.filter(|_| !with_tls))?;
    mark(message.headers_mut(), url.path(), spec);
    let mut builder = Builder::new();
    builder
        .title_case_headers(true)
        .max_headers(bounds::CHECK_HEADERS_MAX)
        .allow_obsolete_multiline_headers_in_responses(true)
        .allow_spaces_after_header_name_in_responses(true)
        .ignore_invalid_headers_in_responses(true);
    let connected = builder.handshake(TokioIo::new(with_corrected_head(stream))).await;
    let (mut sender, connection) = connected.map_err(|error| root_cause(&error))?;
    let mut connection = Driven(Some(connection));
    let response = {
        let mut response = pin!(sender.send_request(message));
        poll_fn(|context| {
            connection.poll(context);
            response.as_mut().poll(context)
        })
        .await
    };
    let response = response.map_err(|error| root_cause(&error))?;
    Ok(HttpAnswer { response, connection, _sender: sender })
}

/// The host and the port in a URL.
fn address(url: &Url) -> Result<String, String> {
    let parts = url.host_str().zip(url.port_or_known_default());
    let (host, port) = parts.ok_or("no Host in request URL")?;
    Ok(format!("{host}:{port}"))
}

async fn connect_to_proxy(
    proxy: &Url,
    spec: &CheckSpec,
    tls: &Tls,
) -> Result<Box<dyn Stream>, String> {
    let with_tls = match proxy.scheme() {
        "http" => false,
        "https" => true,
        other => return Err(format!("proxies with the scheme \"{other}\" are not supported")),
    };
    let address = address(proxy)?;
    let stream = dial(&address).await?;
    if !with_tls {
        return Ok(Box::new(stream));
    }
    let options = TlsOptions { server_name: "", ..tls_options(spec) };
    tls.handshake(stream, &address, options, false).await.map_err(|error| plain(&error))
}

/// Makes a proxy connect `stream` to `address` (`host:port`). Source: RFC 9110, section 9.3.6.
async fn open_tunnel(
    stream: &mut Box<dyn Stream>,
    address: &str,
    proxy: &Url,
) -> Result<(), String> {
    let mut request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n").into_bytes();
    if let Some(credentials) = credentials(proxy) {
        request.extend([b"Proxy-Authorization: ", credentials.as_bytes(), b"\r\n"].concat());
    }
    request.extend(b"\r\n");
    let head = async {
        stream.write_all(&request).await?;
        stream.flush().await?;
        // Read single bytes, because what follows the head belongs to the tunnel.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == bounds::PROXY_HEAD_BYTES_MAX {
                return Err(io::Error::other("the answer of the proxy is too long"));
            }
            head.push(stream.read_u8().await?);
        }
        Ok(head)
    };
    let head = head.await.map_err(|error| plain(&error))?;
    let head = String::from_utf8_lossy(&head);
    let status = head.lines().next().and_then(|line| line.split_once(' '));
    let (_, status) = status.ok_or("malformed HTTP response of the proxy")?;
    match status.split_once(' ').unwrap_or((status, "unknown status code")) {
        ("200", _) => Ok(()),
        (_, why) => Err(why.to_owned()),
    }
}

/// The innermost cause of an error. The outer layers only repeat the request.
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    let mut deepest = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    deepest.downcast_ref::<io::Error>().map_or_else(|| deepest.to_string(), reason)
}
