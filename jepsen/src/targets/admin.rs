//! Maps administrative actions to each system's API.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use hyper::Method;

use super::system::{Kind, System};
use crate::clients::Connection;
use crate::nemesis::AdminAction;

/// The timeout of an action. It is long because a snapshot contains the whole state.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The first bytes of a Consul or Portolan snapshot.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

impl System {
    /// Performs an action through the node `via`. Returns `None` if the system doesn't support it,
    /// or if the history could not be checked afterwards: restoring a snapshot discards
    /// acknowledged writes by design.
    pub(super) async fn administer(
        &self,
        via: Ipv4Addr,
        action: AdminAction,
    ) -> Option<Result<(), String>> {
        let (port, method, path) = match (self.kind, action) {
            (Kind::Ours | Kind::Consul, AdminAction::Snapshot) => {
                (8500, Method::GET, "/v1/snapshot")
            }
            (Kind::Ours | Kind::OursEtcd, AdminAction::TransferLeader) => {
                (8500, Method::PUT, "/v1/operator/raft/transfer-leader")
            }
            (Kind::Etcd | Kind::OursEtcd, AdminAction::Snapshot) => {
                (2379, Method::POST, "/v3/maintenance/snapshot")
            }
            _ => return None,
        };
        let body = if method == Method::POST { b"{}".to_vec() } else { Vec::new() };
        let mut http = Connection::new(SocketAddr::from((IpAddr::V4(via), port)), TIMEOUT);
        Some(match http.request(method, path, body).await {
            Ok(response) if !response.status.is_success() => Err(response.summary()),
            Ok(response) if port == 8500 && action == AdminAction::Snapshot => {
                let is_archive = response.body.starts_with(&GZIP_MAGIC);
                is_archive
                    .then_some(())
                    .ok_or_else(|| "the response is not a gzip archive".to_owned())
            }
            Ok(_) => Ok(()),
            Err(failure) => Err(format!("{failure:?}")),
        })
    }
}
