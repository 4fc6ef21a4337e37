//! Connects the store to Raft as its state machine.
//!
//! For each batch of committed entries, the state machine changes the store, then notifies the
//! blocking reads, and only then returns the replies. So when a client gets the reply to its write,
//! it can read the new state.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::codec;
use base::model::{Topic, Written};
use base::telemetry::Metrics;
use base::time;
use bytes::Bytes;
use raft::{CheckpointJob, Entry, Fault, ReadBackJob, StateMachine};

use super::access::Access;
use crate::store::Store;
use crate::watch::Hub;

/// Maximum number of entries that are applied on Raft's runtime. For more, the way to another thread pays off.
const QUICK_ENTRIES_MAX: usize = 4;

/// Counts how often a backup or a snapshot has replaced the whole state of this server.
#[derive(Clone, Debug, Default)]
pub(super) struct Replaced(Arc<AtomicU64>);

impl Replaced {
    pub(super) fn count(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// The state machine. Raft gives it a thread of its own.
pub(super) struct Machine {
    store: Store,
    hub: Hub,
    replaced: Replaced,
    metrics: Metrics,
    access: Arc<Access>,
}

impl Machine {
    pub(super) fn new(
        store: Store,
        hub: Hub,
        replaced: Replaced,
        metrics: Metrics,
        access: Arc<Access>,
    ) -> Self {
        Self { store, hub, replaced, metrics, access }
    }

    /// Notifies the blocking reads of changed topics.
    fn publish(&self, changes: &[Topic]) {
        self.access.apply(changes);
        if changes.contains(&Topic::All) {
            self.replaced.0.fetch_add(1, Ordering::SeqCst);
        }
        for (kind, waiters) in self.hub.publish(changes).iter() {
            self.metrics.woken(kind, waiters);
        }
    }
}

impl StateMachine for Machine {
    fn position(&self) -> Option<Bytes> {
        self.store.position()
    }

    fn apply(&mut self, entries: Vec<Entry>, position: Bytes) -> Result<Vec<Bytes>, Fault> {
        let (payloads, asked): (Vec<Bytes>, Vec<bool>) =
            entries.into_iter().map(|entry| (entry.payload, entry.asked)).unzip();
        let began = time::now();
        let applied = self.store.apply(&payloads, position).map_err(fault)?;
        self.metrics.applied(time::now().duration_since(began));
        assert_eq!(applied.replies.len(), payloads.len(), "one reply for each command");
        failpoint!("store.apply.before_wake");
        // Notify the blocking reads before the writer gets its reply.
        self.publish(&applied.changes);
        Ok(encoded(&applied.replies, &asked))
    }

    fn is_quick(&self, entries: &[Entry]) -> bool {
        (1..=QUICK_ENTRIES_MAX).contains(&entries.len())
            && entries.iter().all(|entry| self.store.is_quick(&entry.payload))
    }

    fn checkpoint(&mut self) -> Result<CheckpointJob, Fault> {
        let job = self.store.checkpoint().map_err(fault)?;
        Ok(Box::new(move |dir: &Path| job(dir).map_err(fault)))
    }

    fn restore(&mut self, dir: &Path, position: Bytes) -> Result<(), Fault> {
        self.store.restore(dir, position).map_err(fault)?;
        self.publish(&[Topic::All]);
        Ok(())
    }

    fn read_back(&mut self) -> ReadBackJob {
        self.store.read_back()
    }

    fn rewrite(&mut self) -> Result<(), Fault> {
        self.store.rewrite().map_err(fault)
    }
}

/// Encodes the replies into one buffer. A reply that nobody waits for is empty.
fn encoded(replies: &[Written], asked: &[bool]) -> Vec<Bytes> {
    let mut all = Vec::new();
    let lengths = replies.iter().zip(asked).map(|(reply, asked)| {
        let before = all.len();
        if *asked {
            codec::encode_into(reply, &mut all);
        }
        all.len() - before
    });
    let lengths: Vec<usize> = lengths.collect();
    let mut all = Bytes::from(all);
    lengths.into_iter().map(|length| all.split_to(length)).collect()
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err hands over")]
fn fault(fault: crate::store::Fault) -> Fault {
    Fault(fault.to_string())
}
