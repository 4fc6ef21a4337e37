//! Reads ranges in short pieces. Between them, writes are applied and other requests run.

use std::sync::Arc;
use std::time::Duration;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_v3::auth::Identity;
use etcd_v3::{Outcome, Query};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

use crate::Etcd;

/// The keys that all large answers of a server may hold together. Each takes 16 bytes.
const HELD_KEYS_MAX: usize = 16 << 20;
/// An answer with at most this many keys needs no part of the budget, and no thread for sorting.
const SMALL_KEYS: usize = 2048;
/// How often a read begins, if compactions keep overtaking it or the budget stays exhausted.
const ATTEMPTS: usize = 8;
/// How long a read waits for the budget before it begins again.
const BUDGET_WAIT: Duration = Duration::from_secs(1);

/// Limits the memory of the answers that clients have not received yet.
pub(crate) struct ReadBudget(Arc<Semaphore>);

impl Default for ReadBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(HELD_KEYS_MAX)))
    }
}

impl ReadBudget {
    /// Grows `held` to cover `keys`. It doesn't wait, because two growing reads could wait for each other.
    fn cover(&self, held: &mut Option<OwnedSemaphorePermit>, keys: usize) -> Option<()> {
        let covered = SMALL_KEYS + held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if keys > covered {
            let more = Arc::clone(&self.0)
                .try_acquire_many_owned((keys - covered).try_into().ok()?)
                .ok()?;
            match held {
                Some(held) => held.merge(more),
                None => *held = Some(more),
            }
        }
        Some(())
    }
}

/// A finished outcome, with its part of the budget.
pub(super) struct Results {
    pub(super) outcome: Outcome,
    pub(super) held: Option<OwnedSemaphorePermit>,
}

pub(super) async fn query(
    etcd: &Etcd,
    identity: &Identity,
    request: &Request,
) -> Result<Results, Error> {
    for _ in 0..ATTEMPTS {
        let (compacted, query) = {
            let keyspace = etcd.v3.read();
            (keyspace.compacted(), Query::new(&keyspace, identity, request)?)
        };
        match attempt(etcd, query).await {
            // The client may not have named a revision. If it has, the next attempt fails at once.
            Err(Error::Compacted) if etcd.v3.read().compacted() != compacted => {}
            Err(Error::TooManyRequests) => tokio::time::sleep(BUDGET_WAIT).await,
            result => return result,
        }
    }
    Err(Error::Timeout)
}

async fn attempt(etcd: &Etcd, mut query: Query<'_>) -> Result<Results, Error> {
    loop {
        let outcome = query.advance(&etcd.v3.read())?;
        match outcome {
            Some(outcome) => return complete(etcd, outcome).await,
            None => yield_now().await,
        }
    }
}

/// Reads what was too large for the reply. The write is applied, so no error may claim that it wasn't.
pub(super) async fn after_write(etcd: &Etcd, outcome: Outcome) -> Result<Results, Error> {
    if !outcome.is_complete() {
        etcd.v3.catch_up().await.or(Err(Error::Timeout))?;
        // Without a leader, this replica may still lack the write.
        if etcd.v3.read().revision() < outcome.revision {
            return Err(Error::Timeout);
        }
    }
    complete(etcd, outcome).await.or(Err(Error::Timeout))
}

async fn complete(etcd: &Etcd, mut outcome: Outcome) -> Result<Results, Error> {
    let mut held = None;
    while !outcome.is_complete() {
        outcome.advance(&etcd.v3.read())?;
        outcome.trim();
        etcd.read_budget.cover(&mut held, outcome.found()).ok_or(Error::TooManyRequests)?;
        if !outcome.is_complete() {
            yield_now().await;
        }
    }
    let is_small = held.is_none();
    let finish = move || {
        outcome.finish();
        Results { outcome, held }
    };
    if is_small {
        Ok(finish())
    } else {
        support::tasks::blocking(finish).await.or(Err(Error::Stopped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhausted_budget_refuses_only_large_reads_until_an_answer_is_sent() {
        let budget = ReadBudget::default();
        let mut first = None;
        assert!(budget.cover(&mut first, HELD_KEYS_MAX / 2).is_some());
        assert!(budget.cover(&mut first, HELD_KEYS_MAX + SMALL_KEYS).is_some());
        assert!(budget.cover(&mut None, SMALL_KEYS).is_some());
        assert!(budget.cover(&mut None, SMALL_KEYS + 1).is_none());
        drop(first);
        assert!(budget.cover(&mut None, HELD_KEYS_MAX).is_some());
    }
}
