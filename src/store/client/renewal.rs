//! Keeps a short lease alive, also while a server fails.

use std::time::Duration;

use base::time;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{Instant, sleep_until, timeout};

use super::lease::{Lease, LeaseError};

/// After this time without an answer, another renewal is sent. A server that has lost its power never
/// answers, and the next try may reach another one. The first goes on, because a busy server is only slow.
const REPEAT_AFTER: Duration = Duration::from_millis(1500);
/// The pause after a renewal has failed.
const PAUSE: Duration = Duration::from_millis(100);

impl Lease {
    /// Renews the lease until the store reports that it has ended. Each renewal may take `patience`.
    /// `renewed` gets the time at which each successful renewal was sent.
    pub async fn keep_alive(&self, patience: Duration, mut renewed: impl FnMut(Instant)) {
        let mut next = time::now() + self.renew_interval();
        let (mut pending, mut last) = (FuturesUnordered::new(), None);
        while !self.is_outdated() {
            tokio::select! {
                () = sleep_until(next) => {
                    let sent = time::now();
                    pending.push(timeout(patience, self.renew()).map(move |answer| (sent, answer)));
                    next = sent + REPEAT_AFTER;
                }
                Some((sent, answer)) = pending.next() => match answer {
                    Ok(Ok(())) if last < Some(sent) => {
                        renewed(sent);
                        (last, next) = (Some(sent), next.max(sent + self.renew_interval()));
                    }
                    Ok(Err(LeaseError::Ended)) => return,
                    Ok(Err(_)) if pending.is_empty() => next = time::now() + PAUSE,
                    _ => {}
                },
            }
        }
    }
}
