//! Read barriers. A task gets a read index with one request for all callers that are waiting.
//!
//! Callers that arrive during a request wait for the next request. A read index is sure to include
//! only what was acknowledged before the request began. So each caller needs a request that begins
//! after the caller has arrived.

use support::tasks::Tasks;
use tokio::sync::{mpsc, oneshot, watch};

use crate::limits::BARRIER_QUEUE;
use crate::read_index::ReadIndex;
use crate::status::{Leadership, Status};
use crate::wal::LogPosition;

/// A caller that waits for a read index. It receives `None` if there is no leader.
pub(crate) type Waiter = oneshot::Sender<Option<LogPosition>>;

/// Starts the task that gets read indexes; returns the queue for callers that wait for one.
pub(crate) fn start(
    reads: ReadIndex,
    status: watch::Receiver<Status>,
    leadership: watch::Receiver<Leadership>,
    tasks: &Tasks,
) -> mpsc::Sender<Waiter> {
    let (barriers, waiters) = mpsc::channel(BARRIER_QUEUE);
    tasks.spawn_until_shutdown(Barrier { reads, status }.run(waiters, leadership));
    barriers
}

/// What the task needs to get a read index.
struct Barrier {
    reads: ReadIndex,
    status: watch::Receiver<Status>,
}

impl Barrier {
    /// Gets one read index after another, until the queue closes.
    async fn run(
        self,
        mut queue: mpsc::Receiver<Waiter>,
        mut leadership: watch::Receiver<Leadership>,
    ) {
        let mut waiters = Vec::new();
        while queue.recv_many(&mut waiters, BARRIER_QUEUE).await > 0 {
            waiters.retain(|waiter: &Waiter| !waiter.is_closed());
            if waiters.is_empty() {
                continue;
            }
            failpoint!("barrier.round.before");
            leadership.mark_unchanged();
            // A late answer counts, unless there is another leader to ask.
            let index = tokio::select! {
                biased;
                index = self.index() => index,
                _ = leadership.changed() => None,
            };
            for waiter in waiters.drain(..) {
                if waiter.send(index).is_err() {
                    tracing::trace!("the caller no longer waits for the read barrier");
                }
            }
        }
    }

    /// Gets the leader's read index; `None` if there is no leader or the leader does not answer.
    /// During this call, a majority confirms that the leader is still the leader.
    async fn index(&self) -> Option<LogPosition> {
        let Status { leader, node, .. } = *self.status.borrow();
        let leader = leader?;
        if leader == node {
            return self.reads.get(None).await;
        }
        let answer = self.reads.peers.read_index(leader, self.reads.vote()).await;
        answer.inspect_err(|error| tracing::debug!(%error, "the leader sent no read index")).ok()?
    }
}
