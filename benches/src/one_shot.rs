//! Events that are timed as a whole: a burst of registrations, and a change that wakes many
//! blocking reads.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::dns_of;
use crate::data::wait_for_dns;
use crate::deadline::with_timeout;
use crate::figures::spread;
use crate::http::{Connection, request};
use crate::rows::service;

/// Simulated agents of a burst. Each has its own node and connection.
const AGENTS: u32 = 50;
/// Number of the first service of a burst. The services of the data set have lower numbers.
const BURST_FIRST: u32 = 900_000;
/// Most services of a burst: a service's number has six digits.
pub(crate) const BURST_MAX: u32 = 1_000_000 - BURST_FIRST;
/// Number of the service that the blocking reads watch.
const AWAITED: u32 = BURST_FIRST - 1;
/// Most blocking reads. Each needs a connection.
pub(crate) const WAITERS_MAX: u32 = 10_000;
/// How many changes are timed. The result is their median.
const CHANGES: u16 = 5;
/// Pause before a change, so that every blocking read has reached its server.
const WAITER_SETUP: Duration = Duration::from_secs(1);
/// Longest time from a change to the last answer.
const WAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// Registers `services` services. Returns the seconds until every server's DNS has the last service
/// of each agent, and so all of them.
pub(crate) async fn burst(apis: &[SocketAddr], services: u32) -> anyhow::Result<f64> {
    let begin = Instant::now();
    let mut agents = JoinSet::new();
    for agent in 0..AGENTS.min(services) {
        agents.spawn(register(apis.to_vec(), agent, services));
    }
    while let Some(done) = agents.join_next().await {
        done.context("an agent failed")??;
    }
    Ok(begin.elapsed().as_secs_f64())
}

/// Registers one agent's part of a burst, one service after another.
async fn register(apis: Vec<SocketAddr>, agent: u32, services: u32) -> anyhow::Result<()> {
    let api = apis[agent as usize % apis.len()];
    let mut connection = Connection::open(api).await?;
    let step = usize::try_from(AGENTS).expect("50");
    let mut last = BURST_FIRST;
    for number in (BURST_FIRST + agent..BURST_FIRST + services).step_by(step) {
        put(&mut connection, api, &registration(agent, number, 80)).await?;
        last = number;
    }
    for api in apis {
        wait_for_dns(dns_of(api), last, 1).await?;
    }
    Ok(())
}

/// Source: Consul HTTP API, Catalog, "Register Entity".
fn registration(agent: u32, number: u32, port: u16) -> String {
    let service = service(number);
    format!(
        r#"{{"Node":"bench-agent-{agent}","Address":"10.78.0.{agent}","Service":{{"Service":"{service}","Port":{port}}}}}"#
    )
}

async fn put(connection: &mut Connection, api: SocketAddr, body: &str) -> anyhow::Result<()> {
    let registration = request("PUT", "/v1/catalog/register", api, body.as_bytes());
    with_timeout(async {
        let response = connection.exchange(&registration).await?;
        let text = String::from_utf8_lossy(response.body);
        anyhow::ensure!(response.status == 200, "{api}: status {}: {text}", response.status);
        Ok(())
    })
    .await
}

/// Returns the milliseconds from a change of a service until the last of `waiters` blocking reads
/// has its response, as the median of several changes.
pub(crate) async fn wake(apis: &[SocketAddr], waiters: u32) -> anyhow::Result<f64> {
    let mut writer = Connection::open(apis[0]).await?;
    put(&mut writer, apis[0], &registration(0, AWAITED, 1)).await?;
    let mut all = Vec::new();
    for api in apis.iter().cycle().take(waiters as usize) {
        let mut waiter = Waiter { connection: Connection::open(*api).await?, api: *api, index: 0 };
        waiter.read().await?;
        all.push(waiter);
    }
    let mut times = Vec::new();
    for change in 2..2 + CHANGES {
        let mut waiting: JoinSet<_> = all.drain(..).map(Waiter::wait).collect();
        sleep(WAITER_SETUP).await;
        let begin = Instant::now();
        put(&mut writer, apis[0], &registration(0, AWAITED, change)).await?;
        let mut last = begin;
        while let Some(woken) = timeout(WAKE_TIMEOUT, waiting.join_next()).await? {
            let (waiter, at) = woken.context("a waiter failed")??;
            anyhow::ensure!(at > begin, "{}: answered before the change", waiter.api);
            last = last.max(at);
            all.push(waiter);
        }
        times.push((last - begin).as_secs_f64() * 1e3);
    }
    Ok(spread(times).context("no change")?.median)
}

/// A client that watches one service with blocking reads.
#[derive(Debug)]
struct Waiter {
    connection: Connection,
    api: SocketAddr,
    /// The index of the last response.
    index: u64,
}

impl Waiter {
    /// Waits for the next change, and returns the time at which the response arrived.
    async fn wait(mut self) -> anyhow::Result<(Self, Instant)> {
        let seen = self.index;
        self.read().await?;
        let at = Instant::now();
        anyhow::ensure!(self.index > seen, "{}: answered without a change", self.api);
        Ok((self, at))
    }

    /// Sends one blocking read. With the index 0 it returns at once. Source: Consul HTTP API,
    /// Blocking Queries.
    async fn read(&mut self) -> anyhow::Result<()> {
        let (service, index) = (service(AWAITED), self.index);
        let path = format!("/v1/health/service/{service}?index={index}&wait=60s");
        let response = self.connection.exchange(&request("GET", &path, self.api, b"")).await?;
        anyhow::ensure!(response.status == 200, "{}: status {}", self.api, response.status);
        self.index = response.index.context("an answer without an index")?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_is_one_json_object() {
        let service = r#""Service":{"Service":"bench-900007","Port":80}}"#;
        let node = r#"{"Node":"bench-agent-7","Address":"10.78.0.7","#;
        assert_eq!(registration(7, BURST_FIRST + 7, 80), format!("{node}{service}"));
    }
}
