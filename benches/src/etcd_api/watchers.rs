//! Times one event on its way to many watchers.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::stream::{Answers, Channel};
use crate::deadline::with_timeout;
use crate::etcd;
use crate::figures::spread;
use crate::grpc::framed;

const KEY: &str = "watched";
/// How many changes are timed. The result is their median.
const CHANGES: u8 = 9;
/// The pause before each change.
const PAUSE: Duration = Duration::from_millis(300);

/// The watchers of one connection. As in etcd's client, they share a stream.
struct Watchers {
    answers: Answers,
    count: usize,
    _channel: Channel,
}

impl Watchers {
    async fn open(api: SocketAddr, count: usize) -> anyhow::Result<Self> {
        let channel = Channel::open(api).await?;
        let answers =
            channel.call(etcd::WATCH, framed(&etcd::watch(KEY)).repeat(count), false).await?;
        Self { answers, count, _channel: channel }.receive(&[]).await
    }

    /// Waits for one answer for each watcher. An event ends with its value.
    async fn receive(mut self, end: &[u8]) -> anyhow::Result<Self> {
        for _ in 0..self.count {
            anyhow::ensure!(self.answers.message().await?.ends_with(end), "an unexpected answer");
        }
        Ok(self)
    }
}

/// Returns the milliseconds from the start of a put until the last of `count` watchers has its event.
pub(super) async fn wake(
    apis: &[SocketAddr],
    leader: SocketAddr,
    count: usize,
    connections: usize,
) -> anyhow::Result<f64> {
    let mut all = Vec::new();
    for (number, api) in apis.iter().cycle().take(connections.min(count)).enumerate() {
        all.push(with_timeout(Watchers::open(*api, (count - number).div_ceil(connections))).await?);
    }
    let (writer, mut times) = (Channel::open(leader).await?, Vec::new());
    for change in 0..CHANGES {
        let value = [change; 128];
        let receive =
            |watchers: Watchers| async move { with_timeout(watchers.receive(&value)).await };
        let waiting: JoinSet<_> = all.into_iter().map(receive).collect();
        sleep(PAUSE).await;
        let begin = Instant::now();
        writer.call(etcd::PUT, framed(&etcd::put(KEY, &value)), true).await?.discard().await?;
        all = waiting.join_all().await.into_iter().collect::<Result<_, _>>()?;
        times.push(begin.elapsed().as_secs_f64() * 1e3);
    }
    Ok(spread(times).context("no change")?.median)
}
