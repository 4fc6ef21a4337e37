//! The servers, as the clients are configured with them.

use crate::harness::Cluster;
use crate::zookeeper::ensemble::address_of;

/// Returns `HOST:PORT` of all servers. The leader comes first, so that a client loses its connection with it.
pub(super) async fn leader_first(cluster: &Cluster) -> Vec<String> {
    let mut hosts: Vec<_> =
        cluster.servers.iter().map(|server| address_of(server).to_string()).collect();
    hosts.swap(0, cluster.leader().await);
    hosts
}
