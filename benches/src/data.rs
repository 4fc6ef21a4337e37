//! The data set: the same keys and the same services for every system.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Kind, dns_of};
use crate::consul;
use crate::dns::DnsClient;
use crate::generator::{Random, key, random_bytes};
use crate::rows::{SERVICE_INSTANCES, Workload, service};
use crate::steps::Size;

/// Writes in one transaction. Source: Consul HTTP API, Transactions: at most 64 operations; etcd
/// takes 128.
const BATCH_KEYS: u32 = 64;
/// Concurrent transactions while the data set is loaded.
const LOADERS: u32 = 8;
/// Concurrent registrations while the data set is loaded.
const REGISTRARS: u32 = 32;
/// Nodes that instances are spread over.
pub(crate) const NODES: u32 = 1_000;
/// Longest time from the registrations until every server's DNS answers have all instances.
const DNS_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two DNS queries while waiting for that.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Adds data until the size is `to`. If the system has DNS, waits until every server resolves the
/// last service, so that all systems have done the same work when their memory is read.
pub(crate) async fn grow(
    cluster: &Cluster,
    from: Size,
    to: Size,
    value_bytes: usize,
) -> anyhow::Result<()> {
    let (kind, apis) = (cluster.kind(), cluster.apis());
    let mut loaders = JoinSet::new();
    for loader in (0..LOADERS).filter(|_| kind.is_store()) {
        let api = apis[loader as usize % apis.len()];
        loaders.spawn(fill_part(kind, api, loader, from.keys..to.keys, value_bytes));
    }
    for registrar in (0..REGISTRARS).filter(|_| kind == Kind::Consul) {
        let api = apis[registrar as usize % apis.len()];
        loaders.spawn(register_part(api, registrar, from.instances..to.instances));
    }
    while let Some(done) = loaders.join_next().await {
        done.context("a loader failed")?.context("cannot load the data")?;
    }
    if kind.supports(Workload::Srv) {
        for api in apis {
            wait_for_dns(dns_of(api), to.services() - 1, SERVICE_INSTANCES).await?;
        }
    }
    Ok(())
}

/// Writes every [`LOADERS`]th batch of keys, starting at batch number `loader`.
async fn fill_part(
    kind: Kind,
    api: SocketAddr,
    loader: u32,
    keys: Range<u32>,
    value_bytes: usize,
) -> anyhow::Result<()> {
    let mut random = Random::new(u64::from(loader));
    let step = usize::try_from(BATCH_KEYS * LOADERS).expect("512");
    for first in (keys.start + loader * BATCH_KEYS..keys.end).step_by(step) {
        let last = (first + BATCH_KEYS).min(keys.end);
        let batch: Vec<_> = (first..last)
            .map(|number| (key(number), random_bytes(&mut random, value_bytes)))
            .collect();
        kind.write_all(api, &batch).await?;
    }
    Ok(())
}

/// Registers every [`REGISTRARS`]th instance, starting at offset `registrar`.
async fn register_part(
    api: SocketAddr,
    registrar: u32,
    instances: Range<u32>,
) -> anyhow::Result<()> {
    let step = usize::try_from(REGISTRARS).expect("32");
    for number in (instances.start + registrar..instances.end).step_by(step) {
        let body = instance(number);
        consul::send(api, "PUT", "/v1/catalog/register", body.as_bytes()).await?;
    }
    Ok(())
}

/// The body that registers one instance. The instances of a service are on different nodes.
/// Source: Consul HTTP API, Catalog, "Register Entity".
fn instance(number: u32) -> String {
    let (service, Node { name, address }) = (service(number / SERVICE_INSTANCES), node(number));
    let port = port(number);
    let id = format!(r#""ID":"{service}-{number}","Service":"{service}""#);
    format!(r#"{{"Node":"{name}","Address":"{address}","Service":{{{id},"Port":{port}}}}}"#)
}

/// A node of the catalog.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    /// Its name.
    pub(crate) name: String,
    /// Its address.
    pub(crate) address: Ipv4Addr,
}

/// The node of the instance with this number.
pub(crate) fn node(instance: u32) -> Node {
    let number = instance % NODES;
    let address = Ipv4Addr::from_bits(Ipv4Addr::new(10, 77, 0, 0).to_bits() + number);
    Node { name: format!("bench-node-{number}"), address }
}

/// The port of the instance with this number.
pub(crate) fn port(instance: u32) -> u32 {
    20_000 + instance / NODES
}

/// Waits until a DNS server returns `instances` records for the service with this number.
pub(crate) async fn wait_for_dns(
    server: SocketAddr,
    number: u32,
    instances: u32,
) -> anyhow::Result<()> {
    let mut client = DnsClient::open(server).await?;
    let begin = Instant::now();
    loop {
        let found = match client.send(number).await {
            Ok(answer) if u32::from(answer.records) == instances => return Ok(()),
            Ok(answer) => format!("{} records instead of {instances}", answer.records),
            Err(error) => error,
        };
        let late = begin.elapsed() > DNS_TIMEOUT;
        anyhow::ensure!(!late, "SRV {}.service.consul at {server}: {found}", service(number));
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_is_one_json_object() {
        let node = r#"{"Node":"bench-node-7","Address":"10.77.0.7","#;
        let service = r#""Service":{"ID":"bench-000000-7","Service":"bench-000000","Port":20000}}"#;
        assert_eq!(instance(7), format!("{node}{service}"));
        let node = r#"{"Node":"bench-node-999","Address":"10.77.3.231","#;
        let service =
            r#""Service":{"ID":"bench-000199-1999","Service":"bench-000199","Port":20001}}"#;
        assert_eq!(instance(1_999), format!("{node}{service}"));
    }
}
