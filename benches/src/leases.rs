//! Sessions like the leases of hosts, which have to survive a load.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::consul;

/// The session that a host holds as its lease.
const LEASE: &[u8] = br#"{"TTL":"3s","Behavior":"delete","NodeChecks":[]}"#;
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// Holds a lease at each server of ours until `end`. Returns the longest renewal in milliseconds, and fails
/// if a lease ends.
pub(crate) async fn hold_leases(apis: &[SocketAddr], end: Instant) -> anyhow::Result<f64> {
    let hosts: JoinSet<_> =
        apis.iter().map(|api| hold((api.ip(), consul::HTTP_PORT).into(), end)).collect();
    hosts.join_all().await.into_iter().try_fold(0.0, |longest, took| Ok(took?.max(longest)))
}

async fn hold(api: SocketAddr, end: Instant) -> anyhow::Result<f64> {
    let created = String::from_utf8(consul::send(api, "PUT", "/v1/session/create", LEASE).await?)?;
    let path = format!("/v1/session/renew/{}", created.split('"').nth(3).context("no id")?);
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        sleep(RENEWAL_PAUSE).await;
        let begin = Instant::now();
        consul::send(api, "PUT", &path, b"").await.context("a host has lost its lease")?;
        longest = longest.max(begin.elapsed());
    }
    Ok(longest.as_secs_f64() * 1e3)
}
