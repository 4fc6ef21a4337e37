//! What the load needs from each protocol. An error means that the server is away or has no leader, and the
//! caller tries another one. A wrong answer panics.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;

use super::counter::{Observation, Promise, State};

/// How long a session or a lease lives without its client, in seconds. Consul's API accepts no less.
pub(super) const TTL_SECONDS: u8 = 10;
/// A request that takes longer has an unknown outcome.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

/// A connection to one server.
pub(super) trait Protocol: Sized + 'static {
    const NAME: &str;
    const PROMISE: Promise;
    /// What a watcher takes from one connection to the next.
    type Position: Default;

    async fn connect(server: Ipv4Addr) -> Result<Self>;

    /// Reads linearizably.
    async fn read(&mut self, key: &str) -> Result<State>;

    /// Writes the next count if the key is in the state `from`.
    async fn raise(&mut self, key: &str, from: State) -> Result<Observation>;

    /// Creates a key with the count 1 that ends with a session or a lease of this client.
    async fn hold(&mut self, key: &str) -> Result<()>;

    /// Ends that session or lease.
    async fn release(self) -> Result<()>;

    async fn delete(&mut self, key: &str) -> Result<()>;

    /// Passes the counts of a key to `receive` until the connection fails. The future may be dropped at any time.
    async fn watch(
        server: Ipv4Addr,
        key: &str,
        position: &mut Self::Position,
        receive: impl Fn(u64),
    ) -> Result<Infallible>;
}

/// Fails if the requests take too long.
pub(super) async fn in_time<T>(requests: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(REQUEST_LIMIT, requests).await?
}

/// A count as a value of 256 bytes.
pub(super) fn value_of(count: u64) -> String {
    format!("{count:<256}")
}

pub(super) fn count_of(value: &[u8]) -> u64 {
    String::from_utf8_lossy(value.trim_ascii_end()).parse().expect("the value is a count")
}
