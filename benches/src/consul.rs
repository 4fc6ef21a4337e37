//! The command line of Portolan and Consul, and the requests that prepare a measurement.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::deadline::with_timeout;
use crate::http::{Connection, request};

/// Port of the HTTP API.
pub(crate) const HTTP_PORT: u16 = 8500;
/// Settings for both systems. Consul's default of 200 connections for each client would refuse the
/// load.
const SETTINGS: &str = "performance { raft_multiplier = 1 } \
     limits { http_max_conns_per_client = 10000 } disable_update_check = true";

/// The command line of one of three servers. All join the first two.
pub(crate) fn arguments(ips: &[Ipv4Addr], ip: Ipv4Addr, data: &Path) -> Vec<String> {
    let mut line = ["agent", "-server", "-bootstrap-expect=3"].map(str::to_owned).to_vec();
    line.push(format!("-node=server{}", ip.octets()[3]));
    line.push(format!("-bind={ip}"));
    line.push(format!("-client={ip}"));
    line.push(format!("-data-dir={}", data.display()));
    line.extend(ips.iter().take(2).map(|ip| format!("-retry-join={ip}")));
    line.extend(["-hcl", SETTINGS].map(str::to_owned));
    line
}

/// What makes a server of Portolan start a secure cluster. It listens on loopback, so the secrets are public.
pub(crate) fn secure_arguments(data: &Path) -> anyhow::Result<Vec<String>> {
    let file = data.with_extension("secret");
    std::fs::write(&file, "the-authority-of-the-benchmark-cluster")?;
    let section = format!("-hcl=secure {{ authority_file = \"{}\" }}", file.display());
    Ok(vec![format!("-encrypt={}", STANDARD.encode([7; 32])), section])
}

/// The address of the leader's API. Fails unless all servers report the same leader.
pub(crate) async fn leader(apis: &[SocketAddr]) -> anyhow::Result<SocketAddr> {
    let mut leader = None;
    for api in apis {
        let other = reported_leader(*api).await?;
        let leader = *leader.get_or_insert(other);
        anyhow::ensure!(other == leader, "{api} reports {other} as leader, not {leader}");
    }
    let leader = leader.context("no servers")?;
    apis.iter().copied().find(|api| api.ip() == leader).context("the leader is unknown")
}

/// Writes one key.
pub(crate) async fn write(api: SocketAddr, key: &str, value: &[u8]) -> anyhow::Result<()> {
    send(api, "PUT", &format!("/v1/kv/{key}"), value).await.map(drop)
}

/// Writes several keys in one transaction.
pub(crate) async fn write_all(api: SocketAddr, batch: &[(String, Vec<u8>)]) -> anyhow::Result<()> {
    let sets = batch.iter().map(|(key, value)| {
        let value = STANDARD.encode(value);
        format!(r#"{{"KV":{{"Verb":"set","Key":"{key}","Value":"{value}"}}}}"#)
    });
    let body = format!("[{}]", sets.collect::<Vec<_>>().join(","));
    send(api, "PUT", "/v1/txn", body.as_bytes()).await.map(drop)
}

/// Sends one unmeasured request on a new connection. Fails unless the response has status 200 and
/// arrives within ten seconds.
pub(crate) async fn send(
    api: SocketAddr,
    method: &str,
    path: &str,
    body: &[u8],
) -> anyhow::Result<Vec<u8>> {
    let exchange = async {
        let mut connection = Connection::open(api).await?;
        let response = connection.exchange(&request(method, path, api, body)).await?;
        let text = String::from_utf8_lossy(response.body);
        anyhow::ensure!(response.status == 200, "status {}: {text}", response.status);
        Ok(response.body.to_vec())
    };
    with_timeout(exchange).await.with_context(|| format!("{method} http://{api}{path}"))
}

/// The address of the leader that a server reports.
async fn reported_leader(api: SocketAddr) -> anyhow::Result<Ipv4Addr> {
    let body = send(api, "GET", "/v1/status/leader", b"").await?;
    let text = String::from_utf8_lossy(&body);
    let leader: SocketAddr = text
        .trim()
        .trim_matches('"')
        .parse()
        .with_context(|| format!("{api} reports no leader: {text}"))?;
    match leader {
        SocketAddr::V4(leader) => Ok(*leader.ip()),
        SocketAddr::V6(leader) => {
            anyhow::bail!("{leader}: the leader is not a server of this cluster")
        }
    }
}
