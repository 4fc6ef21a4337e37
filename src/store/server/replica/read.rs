//! Reads: the barrier, the wait of a blocking read, and the query.
//!
//! Every server answers reads from its own store. A linearizable read first runs a read barrier,
//! which waits until this store has every write that was acknowledged before the barrier began. A
//! blocking read first subscribes and then evaluates the query, so it misses no change. The
//! notification carries no data: the reader evaluates the query again.

use std::time::Duration;

use base::model::{Consistency, Index, Query, Read, ReadOptions, Unavailable};
use base::{limits, time};

use super::handle::Inner;
use super::requests::STOPPING;
use crate::store::Evaluation;

impl Inner {
    pub(super) async fn read(
        &self,
        query: Query,
        options: ReadOptions,
    ) -> Result<Read, Unavailable> {
        let barrier = self.freshen(options.consistency).await?;
        let evaluated = match options.after {
            Some(after) if after > Index(0) => self.wait(query, after, options.wait).await?,
            _ => self.view.query(&query),
        };
        Ok(self.as_read(evaluated, barrier))
    }

    /// A read that doesn't block. Its future is much smaller than that of [`Self::read`].
    pub(super) async fn read_now(
        &self,
        query: &Query,
        consistency: Consistency,
    ) -> Result<Read, Unavailable> {
        let barrier = self.freshen(consistency).await?;
        Ok(self.as_read(self.view.query(query), barrier))
    }

    fn as_read(&self, evaluated: Evaluation, barrier: bool) -> Read {
        let last_contact = if barrier { Duration::ZERO } else { self.last_contact() };
        Read {
            answer: evaluated.answer,
            index: evaluated.index,
            known_leader: barrier || self.has_leader(),
            last_contact,
        }
    }

    /// The index at which the answer to a query last changed.
    pub(super) async fn changed(
        &self,
        query: &Query,
        consistency: Consistency,
    ) -> Result<Index, Unavailable> {
        self.freshen(consistency).await?;
        Ok(self.view.changed(query))
    }

    /// Waits until this replica is as fresh as requested. `Ok(true)` means that a read barrier was
    /// needed.
    pub(super) async fn freshen(&self, consistency: Consistency) -> Result<bool, Unavailable> {
        if consistency == Consistency::Stale && self.last_contact() == Duration::MAX {
            // This server has never had contact with a leader, so its state may be of any age.
            return Err(Unavailable::NoLeader);
        }
        let barrier = self.state_age.needs_barrier(consistency);
        if barrier {
            self.barrier().await?;
            failpoint!("read.barrier.after");
        }
        Ok(barrier)
    }

    /// Waits until this replica has every write that was acknowledged before the call.
    pub(super) async fn barrier(&self) -> Result<(), Unavailable> {
        let until = time::now() + self.options.leader_hold;
        loop {
            let asked = time::now();
            let left = until.saturating_duration_since(asked);
            match self.raft.read_barrier(left).await {
                Ok(()) => {
                    self.barrier_passed(asked);
                    return Ok(());
                }
                Err(raft::BarrierError::Stopped) => {
                    return Err(Unavailable::NotApplied(STOPPING.to_owned()));
                }
                Err(_) if time::now() >= until => return Err(Unavailable::NoLeader),
                Err(_) => tokio::time::sleep(self.options.heartbeat.min(left)).await,
            }
        }
    }

    /// How long a read waits that has asked for this time.
    pub(super) fn wait_time(&self, wait: Option<Duration>) -> Duration {
        let wait = wait.filter(|wait| !wait.is_zero());
        wait.map_or(self.options.wait_default, |wait| wait.min(self.options.wait_max))
    }

    /// Waits until the index of the answer is above `after`, or until `wait` and its jitter have
    /// passed.
    async fn wait(
        &self,
        query: Query,
        after: Index,
        wait: Option<Duration>,
    ) -> Result<Evaluation, Unavailable> {
        // A watcher that is ahead of the store has followed another history, and needs all keys now.
        if matches!(query, Query::KvChanges { .. }) && after > self.view.index().max(Index(1)) {
            return Ok(self.view.query(&query));
        }
        let wait = self.wait_time(wait);
        let until =
            time::now() + wait + time::jitter(wait, limits::WAIT_JITTER_PART, time::random());
        let reader =
            self.shared.join(query).map_err(|full| Unavailable::TooMany(full.to_string()))?;
        let mut mark = reader.mark();
        // If the answer has already changed since `after`, return the present state at once.
        // Otherwise wait without keeping the result: thousands of readers may wait, and the results
        // that they keep could all be different.
        if reader.since(mark).changed > after {
            return Ok(reader.now());
        }
        loop {
            // Both branches are cancel safe: `changed` compares marks, so it misses no change, and
            // `until` is a fixed time.
            tokio::select! {
                () = reader.changed(mark) => {}
                () = tokio::time::sleep_until(until) => return Ok(reader.now()),
            }
            mark = reader.mark();
            let evaluated = reader.since(mark);
            if evaluated.changed > after {
                return Ok(evaluated);
            }
        }
    }
}
