//! The HTTP clients of the watches.

use std::error::Error;
use std::sync::Arc;

use base::proxy::Proxies;
use reqwest::redirect::Policy;
use reqwest::{Client, Proxy};

use super::http_exchange::root_cause;
use super::lookup;
use super::tls::Tls;
use super::words::dial_failed;

/// Maximum number of redirects that the client follows. Source: Go's HTTP client.
const REDIRECTS_MAX: usize = 10;

/// An HTTP client that uses these proxies and the trusted certificates of this host, and reuses no
/// connection.
///
/// # Errors
///
/// A text that says why no client can be built.
pub(in super::super) fn client(skip_verify: bool, proxies: Proxies) -> Result<Client, String> {
    let tls = Tls::new()?;
    let builder = base::http_client::builder()
        .proxy(Proxy::custom(move |url| proxies.of(url).cloned()))
        .pool_max_idle_per_host(0)
        .redirect(Policy::limited(REDIRECTS_MAX))
        .dns_resolver(Arc::new(lookup::Resolver))
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_ignore_invalid_headers_in_responses(true)
        .tls_backend_preconfigured(rustls::ClientConfig::clone(tls.config(skip_verify)));
    builder.build().map_err(|error| root_cause(&error))
}

/// A client for the HTTP API of this agent, which may be at a Unix socket.
pub(in super::super) fn own_client(socket: Option<&str>) -> Result<Client, String> {
    let mut builder = base::http_client::builder().pool_max_idle_per_host(0);
    if let Some(path) = socket {
        builder = builder.unix_socket(path);
    }
    builder.build().map_err(|error| root_cause(&error))
}

/// Why a request has failed, without the outer errors, which only repeat the request.
pub(in super::super) fn request_error(error: &reqwest::Error) -> String {
    let mut deepest: &(dyn Error + 'static) = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    let place = error.url().filter(|_| error.is_connect());
    let place = place.and_then(|url| Some((url.host_str()?, url.port_or_known_default()?)));
    match (deepest.downcast_ref(), place) {
        (Some(io), Some((host, port))) => dial_failed("tcp", &format!("{host}:{port}"), io),
        _ => root_cause(error),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_proxy_gets_the_request() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("http://u:p@{}", listener.local_addr().unwrap());
        let proxies = Proxies::new(|name| (name == "HTTP_PROXY").then(|| proxy.clone()));
        let client = client(false, proxies).unwrap();
        let answer = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            String::from_utf8(request).unwrap()
        };
        let (sent, request) = tokio::join!(client.get("http://web.example/up").send(), answer);
        assert_eq!(sent.unwrap().status(), 204);
        assert!(request.starts_with("GET http://web.example/up HTTP/1.1\r\n"), "{request}");
        assert!(
            request.to_lowercase().contains("\r\nproxy-authorization: basic dtpw\r\n"),
            "{request}"
        );
    }
}
