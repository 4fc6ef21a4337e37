//! A TCP check opens a connection, performs a TLS handshake if the check requests it, and closes
//! the connection.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select_ok;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::super::disk::CheckResult;
use super::super::spec::CheckSpec;
use super::lookup;
use super::tls::{Tls, TlsOptions};
use super::words::{critical, dial_failed, passing, plain};

/// Connects to the address of a TCP check within `time_limit`.
///
/// Source: Consul, "TCP checks".
pub(super) async fn run(spec: &CheckSpec, tls: &Tls, time_limit: Duration) -> CheckResult {
    let address = &spec.check.definition.tcp;
    let connect = async {
        let stream = dial(address).await?;
        if !spec.how.tls {
            return Ok("TCP");
        }
        let connected = tls.handshake(stream, address, tls_options(spec), false).await;
        connected.map(|_hangs_up| "TCP+TLS").map_err(|error| plain(&error))
    };
    match timeout(time_limit, connect).await {
        Ok(Ok(how)) => passing(format!("{how} connect {address}: Success")),
        Ok(Err(why)) => critical(why),
        Err(_elapsed) => critical(format!("dial tcp {address}: i/o timeout")),
    }
}

/// How a check validates the certificate of the server.
pub(super) fn tls_options(spec: &CheckSpec) -> TlsOptions<'_> {
    let skip_verify = spec.check.definition.tls_skip_verify;
    TlsOptions { server_name: &spec.how.tls_server_name, skip_verify }
}

/// How long the first kind of addresses of a host has to itself. Source: Go, `net.Dialer`.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);

/// Connects to `host:port`.
///
/// # Errors
///
/// A text that says why the connection has failed, as in Consul.
pub(super) async fn dial(address: &str) -> Result<TcpStream, String> {
    if address.rsplit_once(':').is_none_or(|(_, port)| port.contains(']')) {
        return Err(format!("dial tcp: address {address}: missing port in address"));
    }
    let connect = async { connect(&lookup::resolve(address).await?).await };
    connect.await.map_err(|error| dial_failed("tcp", address, &error))
}

/// Connects to one of the addresses of a host. If those of the first kind, IPv6 or IPv4, refuse or don't
/// answer soon, it tries the others too. Source: RFC 8305; Go, `net.Dialer.FallbackDelay`.
async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let is_first =
        |one: &SocketAddr| addresses.first().is_some_and(|it| it.is_ipv4() == one.is_ipv4());
    let (first, others): (Vec<_>, Vec<_>) = addresses.iter().copied().partition(is_first);
    if others.is_empty() {
        return TcpStream::connect(&*first).await;
    }
    let mut connected = TcpStream::connect(&*first).boxed();
    let others = TcpStream::connect(&*others).boxed();
    match timeout(FALLBACK_DELAY, &mut connected).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(_refused)) => others.await,
        Err(_elapsed) => select_ok([connected, others]).await.map(|(stream, _)| stream),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use base::model::CheckStatus;
    use tokio::net::TcpListener;

    use super::*;

    async fn run_at(address: &str, with_tls: bool) -> CheckResult {
        let mut spec = CheckSpec::default();
        address.clone_into(&mut spec.check.definition.tcp);
        spec.how.tls = with_tls;
        run(&spec, &Tls::new().unwrap(), Duration::from_secs(5)).await
    }

    #[tokio::test]
    async fn a_listening_server_passes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let result = run_at(&address, false).await;
        assert_eq!(result, passing(format!("TCP connect {address}: Success")));
        let only_port = address.trim_start_matches("127.0.0.1");
        let result = run_at(only_port, false).await;
        assert_eq!(result, passing(format!("TCP connect {only_port}: Success")));
        drop(listener);
        let result = run_at(&address, false).await;
        let refused = format!("dial tcp {address}: connect: connection refused");
        assert_eq!(result, critical(refused));
        let result = run_at("127.0.0.1", false).await;
        let nowhere = "dial tcp: address 127.0.0.1: missing port in address";
        assert_eq!(result, critical(nowhere));
    }

    #[tokio::test]
    async fn after_a_refusal_the_other_kind_of_address_is_tried_at_once() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = listener.local_addr().unwrap();
        let refusing = SocketAddr::new(Ipv6Addr::LOCALHOST.into(), own.port());
        let connected = timeout(FALLBACK_DELAY, connect(&[refusing, own])).await;
        assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), own);
    }

    #[tokio::test]
    async fn a_server_without_tls_fails_a_tls_check() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let hang_up = async { drop(listener.accept().await.unwrap()) };
        let (result, ()) = tokio::join!(run_at(&address, true), hang_up);
        assert_eq!(result.status, CheckStatus::Critical, "{}", result.output);
    }
}
