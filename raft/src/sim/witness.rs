//! Checks two safety properties of Raft over all nodes: there is at most one leader in a term, and
//! all nodes apply the same entry at an index.
//!
//! Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", figure 3.
//! The checks run at every vote and every applied entry, so a violation is found when it happens
//! and not by its later effects.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::error::Fault;
use crate::machine::{CheckpointJob, Entry, ReadBackJob, StateMachine};
use crate::options::NodeId;
use crate::wal::VoteRecord;

/// An applied entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The entry's term.
    pub term: u64,
    /// A checksum of the entry's payload.
    pub sum: u32,
}

impl Applied {
    fn of(entry: &Entry) -> Applied {
        Applied { term: entry.term, sum: crc32c::crc32c(&entry.payload) }
    }
}

/// A state machine that reports to the witness which entries it applies.
pub(crate) struct Witnessed<M> {
    node: NodeId,
    machine: M,
}

impl<M> Witnessed<M> {
    pub(crate) fn new(node: NodeId, machine: M) -> Witnessed<M> {
        Witnessed { node, machine }
    }
}

impl<M: StateMachine> StateMachine for Witnessed<M> {
    fn position(&self) -> Option<Bytes> {
        self.machine.position()
    }

    fn apply(&mut self, entries: Vec<Entry>, position: Bytes) -> Result<Vec<Bytes>, Fault> {
        if let Some(world) = super::world() {
            for entry in &entries {
                world.witness.applies(self.node, entry);
            }
        }
        self.machine.apply(entries, position)
    }

    fn is_quick(&self, entries: &[Entry]) -> bool {
        self.machine.is_quick(entries)
    }

    fn checkpoint(&mut self) -> Result<CheckpointJob, Fault> {
        self.machine.checkpoint()
    }

    fn restore(&mut self, dir: &Path, position: Bytes) -> Result<(), Fault> {
        self.machine.restore(dir, position)
    }

    fn read_back(&mut self) -> ReadBackJob {
        self.machine.read_back()
    }

    fn rewrite(&mut self) -> Result<(), Fault> {
        self.machine.rewrite()
    }
}

/// Observes what all nodes vote and apply. It is not a member of the cluster.
#[derive(Debug, Default)]
pub struct Witness {
    observed: Mutex<Observed>,
}

#[derive(Debug, Default)]
struct Observed {
    /// The vote of each node in each term.
    votes: BTreeMap<(NodeId, u64), NodeId>,
    /// The leader of each term.
    leaders: BTreeMap<u64, NodeId>,
    /// The entry at each index, and the node that applied it first.
    log: BTreeMap<u64, (NodeId, Applied)>,
    /// The violations, in the order in which they happened.
    broken: Vec<String>,
    entries: u64,
}

impl Witness {
    /// The violations, in the order in which they happened.
    pub fn broken(&self) -> Vec<String> {
        self.observed.lock().broken.clone()
    }

    /// How many entries were applied, on all nodes together.
    pub fn entries(&self) -> u64 {
        self.observed.lock().entries
    }

    /// The highest term with a leader, and how many terms had one.
    pub fn terms(&self) -> (u64, usize) {
        let seen = self.observed.lock();
        (seen.leaders.keys().next_back().copied().unwrap_or_default(), seen.leaders.len())
    }

    /// Records that a node has stored a vote.
    pub(crate) fn votes(&self, node: NodeId, vote: VoteRecord) {
        let VoteRecord { term, node: elect, committed } = vote;
        let seen = &mut *self.observed.lock();
        // A committed vote names the leader of the term. The node may have voted for another
        // candidate.
        let (before, what) = if committed {
            (*seen.leaders.entry(term).or_insert(elect), "followed")
        } else {
            (*seen.votes.entry((node, term)).or_insert(elect), "voted for")
        };
        if before != elect {
            let what = format!("node {node} {what} {elect} in term {term}, after {before}");
            seen.broken.push(what);
        }
    }

    /// Records that a node applies an entry.
    fn applies(&self, node: NodeId, entry: &Entry) {
        let mut seen = self.observed.lock();
        seen.entries += 1;
        let (index, applied) = (entry.index, Applied::of(entry));
        let (first, known) = *seen.log.entry(index).or_insert((node, applied));
        if known != applied {
            let what = format!("at {index} node {first} applied {known:?}, {node} {applied:?}");
            seen.broken.push(what);
        }
    }
}
