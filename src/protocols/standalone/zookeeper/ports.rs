//! Opens a port whose host may be a name. In a container, the own name often resolves only after the start.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base::limits::LATE_ENDPOINTS_MAX;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use super::error::MemberError;
use super::line::Endpoint;
use super::local::LocalServer;
use crate::member::open_port;

/// How often a name is resolved before its port is open, and after that.
const CLOSED_PAUSE: Duration = Duration::from_millis(500);
const OPEN_PAUSE: Duration = Duration::from_secs(10);

/// Passes a listener on `runtime` to `serve` for each address of the endpoint. For a name this never ends,
/// unless the first port can't be opened.
pub(super) async fn keep_open(
    local: &LocalServer,
    endpoint: &Endpoint,
    runtime: &Handle,
    serve: impl Fn(TcpListener),
) -> Result<(), MemberError> {
    let listen = |address: IpAddr| -> io::Result<()> {
        let at = SocketAddr::new(address, endpoint.port);
        let listener = {
            let _entered = runtime.enter();
            open_port(at, false)?
        };
        SockRef::from(&listener).listen(local.options.backlog)?;
        serve(listener);
        tracing::info!("binding to port {at}");
        Ok(())
    };
    let failure = |error| MemberError::Listen(endpoint.clone(), error);
    if let Ok(address) = endpoint.host.parse() {
        return listen(address).map_err(failure);
    }
    let mut open = BTreeSet::new();
    while open.len() < LATE_ENDPOINTS_MAX {
        let (found, is_first) = (
            BTreeSet::from_iter(local.addresses.resolve(&endpoint.host).await.unwrap_or_default()),
            open.is_empty(),
        );
        for address in &found - &open {
            match listen(address) {
                Ok(()) => open.extend([address]),
                Err(error)
                    if is_first
                        && matches!(
                            error.kind(),
                            ErrorKind::AddrInUse | ErrorKind::PermissionDenied
                        ) =>
                {
                    return Err(failure(error));
                }
                Err(error) => {
                    tracing::debug!(%address, %error, "cannot listen on an address of {endpoint}");
                }
            }
        }
        if open.is_empty() {
            local.warn(&format!(
                "cannot listen on {endpoint} until that name leads to an address of this host"
            ));
        }
        tokio::time::sleep(if open.is_empty() { CLOSED_PAUSE } else { OPEN_PAUSE }).await;
    }
    Ok(())
}
