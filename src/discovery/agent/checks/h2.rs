//! HTTP/2 for checks: opening a connection, and the check that sends a ping.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Connection, SendRequest};
use h2::{Ping, client};
use tokio::time::timeout;

use super::super::disk::CheckResult;
use super::super::spec::CheckSpec;
use super::tcp::{dial, tls_options};
use super::tls::{Stream, Tls};
use super::words::{critical, passing, plain};

/// An HTTP/2 connection: the sender of requests, and the connection itself, which must be polled
/// while a request waits for its answer.
pub(super) type Connected = (SendRequest<Bytes>, Connection<Box<dyn Stream>, Bytes>);

/// Why a connection could not be opened.
pub(super) enum ConnectError {
    /// The TCP connection has failed, with the same text as in Consul.
    Dial(String),
    /// The TLS handshake has failed.
    Tls(String),
    /// The server does not support HTTP/2.
    Http2(String),
}

/// Opens an HTTP/2 connection to `address` (`host:port`), with TLS if the check requests it.
///
/// # Errors
///
/// [`ConnectError`], which says what has failed and why.
pub(super) async fn connect(
    address: &str,
    spec: &CheckSpec,
    tls: &Tls,
) -> Result<Connected, ConnectError> {
    let stream = dial(address).await.map_err(ConnectError::Dial)?;
    let stream: Box<dyn Stream> = if spec.how.tls {
        let stream = tls.handshake(stream, address, tls_options(spec), true).await;
        stream.map_err(|error| ConnectError::Tls(plain(&error)))?
    } else {
        Box::new(stream)
    };
    client::handshake(stream).await.map_err(|error| ConnectError::Http2(error.to_string()))
}

/// Sends a ping and waits for the answer, within `time_limit`.
///
/// Source: Consul 1.10, "H2ping checks".
pub(super) async fn ping(spec: &CheckSpec, tls: &Tls, time_limit: Duration) -> CheckResult {
    let address = &spec.how.h2ping;
    let failed = |why: &str| critical(format!("HTTP2 ping failed: {why}"));
    let pinged = async {
        let (_ask, mut connection) = match connect(address, spec, tls).await {
            Ok(connected) => connected,
            Err(ConnectError::Dial(why) | ConnectError::Tls(why)) => {
                return critical(format!("Failed to dial to {address}: {why}"));
            }
            Err(ConnectError::Http2(why)) => {
                return critical(format!("Failed to create client connection {why}"));
            }
        };
        let mut pings = connection.ping_pong().expect("a new connection has its ping handle");
        if let Err(error) = pings.send_ping(Ping::opaque()) {
            return failed(&error.to_string());
        }
        // Both branches may be dropped, because the connection ends with the check.
        tokio::select! {
            pong = poll_fn(|context| pings.poll_pong(context)) => match pong {
                Ok(_) => passing("HTTP2 ping was successful"),
                Err(error) => failed(&error.to_string()),
            },
            ended = connection => failed(&ended.err().map_or_else(
                || "the connection was closed".to_owned(),
                |error| error.to_string(),
            )),
        }
    };
    let elapsed = |_elapsed| failed("context deadline exceeded");
    timeout(time_limit, pinged).await.unwrap_or_else(elapsed)
}

#[cfg(test)]
mod tests {
    use base::lifecycle::Tasks;
    use base::model::CheckStatus;
    use tokio::net::TcpListener;

    use super::*;

    fn spec(address: &str) -> CheckSpec {
        let mut spec = CheckSpec::default();
        address.clone_into(&mut spec.how.h2ping);
        spec
    }

    #[tokio::test]
    async fn only_an_http2_server_answers_a_ping() {
        let tasks = Tasks::new();
        let tls = Tls::new().unwrap();
        let time_limit = Duration::from_secs(20);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tasks.spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let mut server = h2::server::handshake(stream).await.unwrap();
            while server.accept().await.is_some() {}
        });
        let result = ping(&spec(&address), &tls, time_limit).await;
        assert_eq!(result, passing("HTTP2 ping was successful"));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let hang_up = async { drop(listener.accept().await.unwrap()) };
        let spec_there = spec(&address);
        let (result, ()) = tokio::join!(ping(&spec_there, &tls, time_limit), hang_up);
        assert_eq!(result.status, CheckStatus::Critical, "{}", result.output);
        let result = ping(&spec_there, &tls, Duration::from_millis(20)).await;
        assert_eq!(result.output, "HTTP2 ping failed: context deadline exceeded");
        drop(listener);
        let result = ping(&spec_there, &tls, time_limit).await;
        let refused = format!("dial tcp {address}: connect: connection refused");
        assert_eq!(result, critical(format!("Failed to dial to {address}: {refused}")));
    }
}
