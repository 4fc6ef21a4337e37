//! The leases of hosts and of the leader.

use std::time::Duration;

use base::model::SessionId;
use base::time;
use client::{Client, Lease, LeaseError, LeaseOptions};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{Instant, sleep_until, timeout};

use super::limits::LEASE_TTL;

/// After this time without an answer, another renewal is sent. A server that has lost its power never
/// answers, and the next try may reach another one. The first goes on, because a busy server is only slow.
const REPEAT_AFTER: Duration = Duration::from_millis(1500);
/// The pause after a renewal has failed.
const PAUSE: Duration = Duration::from_millis(100);

/// Goes on with the lease `earlier` if it still lasts, and else takes a new one.
pub(crate) async fn take(
    client: &Client,
    earlier: Option<SessionId>,
    purpose: &str,
    node: &str,
) -> Result<Lease, LeaseError> {
    Lease::resume(client, earlier, LeaseOptions { purpose, node, ttl: LEASE_TTL }).await
}

/// Renews a lease until the store says that it has ended. `renewed` gets the time at which each
/// successful renewal was sent.
pub(crate) async fn keep(lease: &Lease, mut renewed: impl FnMut(Instant)) {
    let mut next = time::now() + lease.renew_interval();
    let (mut pending, mut last) = (FuturesUnordered::new(), None);
    while !lease.is_outdated() {
        tokio::select! {
            () = sleep_until(next) => {
                let sent = time::now();
                pending.push(timeout(LEASE_TTL * 2, lease.renew()).map(move |answer| (sent, answer)));
                next = sent + REPEAT_AFTER;
            }
            Some((sent, answer)) = pending.next() => match answer {
                Ok(Ok(())) if last < Some(sent) => {
                    renewed(sent);
                    (last, next) = (Some(sent), next.max(sent + lease.renew_interval()));
                }
                Ok(Err(LeaseError::Ended)) => return,
                Ok(Err(_)) if pending.is_empty() => next = time::now() + PAUSE,
                _ => {}
            },
        }
    }
}
