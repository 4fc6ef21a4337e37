//! The leases of hosts and of the leader.

use std::time::Duration;

use base::model::SessionId;
use base::time;
use client::{Client, Lease, LeaseError, LeaseOptions};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::limits::LEASE_TTL;

/// How long a renewal may take. A server that has lost its power never answers, and the next try may
/// reach another one.
const RENEWAL_MAX: Duration = Duration::from_millis(1500);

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
    while !lease.is_outdated() {
        sleep_until(next).await;
        let sent = time::now();
        match timeout(RENEWAL_MAX, lease.renew()).await {
            Ok(Ok(())) => {
                renewed(sent);
                next = sent + lease.renew_interval();
            }
            Ok(Err(LeaseError::Ended)) => return,
            Ok(Err(_)) | Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}
