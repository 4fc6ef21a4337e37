//! Clients that list many keys in a loop, and the leases that have to survive them.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::stream::Channel;
use crate::generator::key;
use crate::grpc::framed;
use crate::rows::VALUE_BYTES;
use crate::{consul, etcd};

const CLIENTS: usize = 10;
/// The session that a host holds as its lease.
const LEASE: &[u8] = br#"{"TTL":"3s","Behavior":"delete","NodeChecks":[]}"#;
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// Lists the first `keys` keys until `end`, and returns the lists a second. The clients have a thread of
/// their own, so that reading the lists does not delay the client that measures puts.
pub(super) async fn list_until(
    apis: Vec<SocketAddr>,
    keys: u32,
    end: Instant,
) -> anyhow::Result<f64> {
    let lists = async move {
        let begin = Instant::now();
        let clients: JoinSet<_> =
            apis.iter().cycle().take(CLIENTS).map(|api| client(*api, keys, end)).collect();
        let count = clients.join_all().await.into_iter().sum::<anyhow::Result<f64>>()?;
        Ok(count / begin.elapsed().as_secs_f64())
    };
    let run =
        || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(lists);
    tokio::task::spawn_blocking(run).await?
}

async fn client(api: SocketAddr, keys: u32, end: Instant) -> anyhow::Result<f64> {
    let (channel, mut count) = (Channel::open(api).await?, 0.0);
    while Instant::now() < end {
        let request = framed(&etcd::list(&key(0), &key(keys)));
        let bytes = channel.call(etcd::RANGE, request, true).await?.discard().await?;
        anyhow::ensure!(bytes > keys as usize * VALUE_BYTES, "a list has only {bytes} bytes");
        count += 1.0;
    }
    Ok(count)
}

/// Holds a lease at each server of ours until `end`. Returns the longest renewal in milliseconds, and fails
/// if a lease ends.
pub(super) async fn hold_leases(apis: &[SocketAddr], end: Instant) -> anyhow::Result<f64> {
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
