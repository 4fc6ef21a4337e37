//! Clients that list many keys in a loop.

use std::net::SocketAddr;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::stream::Channel;
use crate::etcd;
use crate::generator::key;
use crate::grpc::framed;
use crate::rows::VALUE_BYTES;

const CLIENTS: usize = 10;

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
