//! Answers the exchanges that other members start over TCP.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::limits::{
    CALLERS_MAX, CALLERS_PER_ADDRESS_MAX, EXCHANGE_REQUEST_BYTES_MAX, SEAL_HANDSHAKE_MAX,
};
use base::time;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::handle::Inner;
use super::merge::{ExchangeReply, ExchangeRequest};
use super::run::{flush_outputs, publish_cluster_state};
use super::{admission, exchange, introduction};

/// Time limit for the whole exchange with a caller.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a handshake of TLS. An encrypted exchange begins with another, and a plain one with 0.
const TLS_HANDSHAKE: u8 = 22;

/// Accepts connections until shutdown.
pub(super) async fn listen(inner: Arc<Inner>, listener: TcpListener, mut shutdown: Shutdown) {
    let permits = Arc::new(Semaphore::new(CALLERS_MAX));
    let counts = Arc::new(Mutex::new(BTreeMap::new()));
    loop {
        // Cancelling an accept loses no connection: the connection stays in the listener's queue.
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = shutdown.wait() => return,
        };
        let Ok((stream, from)) = accepted else {
            // The process has no file descriptors left. Wait until some are closed.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
        let Some(slot) = CallSlot::take(&counts, from.ip()) else { continue };
        let own = Arc::clone(&inner);
        inner.tasks.spawn(async move {
            let answered = tokio::time::timeout(ANSWER_TIMEOUT, answer(&own, stream)).await;
            match answered {
                Ok(Err(error)) if error.kind() == ErrorKind::InvalidData => {
                    own.log_refusal(from.ip(), &error.to_string());
                }
                Ok(Err(error)) => tracing::debug!(%error, "an exchange with a caller failed"),
                Ok(Ok(())) | Err(_) => {}
            }
            drop((permit, slot));
        });
    }
}

/// The number of current calls by address.
type CallCounts = Arc<Mutex<BTreeMap<IpAddr, usize>>>;

/// Counts one call from an address until this value is dropped.
struct CallSlot(CallCounts, IpAddr);

impl CallSlot {
    /// Returns `None` if the address already has the maximum number of calls.
    fn take(counts: &CallCounts, from: IpAddr) -> Option<Self> {
        let mut taken = counts.lock();
        let count = taken.entry(from).or_default();
        if *count >= CALLERS_PER_ADDRESS_MAX {
            return None;
        }
        *count += 1;
        Some(Self(Arc::clone(counts), from))
    }
}

impl Drop for CallSlot {
    fn drop(&mut self) {
        let mut taken = self.0.lock();
        let count = taken.entry(self.1).or_default();
        *count = count.saturating_sub(1);
        if *count == 0 {
            taken.remove(&self.1);
        }
    }
}

/// Performs the exchange that a caller has started.
async fn answer(inner: &Arc<Inner>, stream: TcpStream) -> std::io::Result<()> {
    if let Some(handler) = inner.tls_handler.get()
        && begins_with_tls(&stream).await
    {
        handler(stream).await;
        return Ok(());
    }

    stream.set_nodelay(true)?;
    let from = stream.peer_addr()?.ip().to_canonical();
    // A caller without the right key is refused here. `accept` logs the refusal itself.
    let Ok(mut halves) = inner.streams.accept(stream).await else { return Ok(()) };
    let request: ExchangeRequest =
        exchange::receive_within(&mut halves, EXCHANGE_REQUEST_BYTES_MAX).await?;
    if let Some(question) = introduction::question(&request) {
        return exchange::send(&mut halves, &introduction::answer(inner, question, from).await)
            .await;
    }
    publish_cluster_state(inner, time::now());
    let (name, address) = (request.name.clone(), request.from().address);
    let reply = match admission::refusal(inner, &request).await {
        Some(why) => ExchangeReply::Refused(why),
        None => inner.membership.lock().answer_exchange(request, time::now()),
    };
    flush_outputs(inner);
    failpoint!("gossip.exchange.before_answer", Error::other);
    exchange::send(&mut halves, &reply).await?;
    let wanted_bytes_max = match reply {
        ExchangeReply::Accepted(answer) => {
            inner.refused.lock().remove(address);
            answer.wanted_bytes_max()
        }
        ExchangeReply::Refused(why) => {
            inner.refused.lock().add(address, &name, &why, time::now());
            return Err(Error::new(ErrorKind::InvalidData, format!("{name}: {why}")));
        }
    };
    let wanted = exchange::receive_within(&mut halves, wanted_bytes_max).await?;
    inner.membership.lock().merge_wanted(wanted, time::now());
    flush_outputs(inner);
    exchange::send(&mut halves, &()).await
}

async fn begins_with_tls(stream: &TcpStream) -> bool {
    let mut first = [0];
    let peeked = tokio::time::timeout(SEAL_HANDSHAKE_MAX, stream.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1))) && first == [TLS_HANDSHAKE]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_all_slots() {
        let counts = CallCounts::default();
        let [one, two] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let mut taken: Vec<_> = std::iter::from_fn(|| CallSlot::take(&counts, one)).collect();
        assert_eq!(taken.len(), CALLERS_PER_ADDRESS_MAX);
        assert!(CallSlot::take(&counts, two).is_some());
        taken.pop();
        assert!(CallSlot::take(&counts, one).is_some());
        drop(taken);
        assert!(counts.lock().is_empty());
    }
}
