//! One keyspace: its machine, and a backup that is arriving in parts.
//!
//! On disk a keyspace has a head and two halves. One half has the rows of the machine. A backup is written
//! to the other half and loaded into a second machine, part by part. The restore then only swaps the
//! halves, so it is atomic and delays no other command, however large the backup is.

use std::time::Duration;

use base::codec;
use base::model::{
    ClusterTime, Command, Feature, Space, SpaceOperation, SpaceRefusal, SpaceReply, SpaceRow,
};
use base::space::{DamagedRow, Machine, Progress, RowChange, Rows};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Spaces;
use super::erased::AnyMachine;

/// The second byte in the name of the head. The halves have 1 and 2, so the head is loaded first.
const HEAD: u8 = 0;
/// How long the parts of a backup wait for the next one.
pub(super) const STAGING_PATIENCE: Duration = Duration::from_mins(10);

/// The first two bytes of the names of rows.
type Prefix = [u8; 2];

/// What the database must do. The changes of a batch are written in their order.
#[derive(Debug)]
pub(crate) enum SpaceChange {
    Row(Prefix, RowChange),
    /// Deletes a half. Its machine is freed with this value, so that the persister takes that time.
    Clear {
        prefix: Prefix,
        _machine: Box<dyn AnyMachine>,
    },
}

impl SpaceChange {
    /// Estimates the bytes that this change keeps in the persister's queue.
    pub(crate) fn weight(&self) -> usize {
        let Self::Row(_, (name, value)) = self else { return 0 };
        size_of::<Self>() + name.len() + value.as_ref().map_or(0, Bytes::len)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The highest version of the operations so far. An older machine may not understand the rows.
    /// It keeps the bit [`Spaces::LARGE`] of any of them.
    version: u8,
    pub(super) progress: Progress,
    staging: Option<Staging>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Staging {
    id: u64,
    parts: u32,
    /// A restart loads the rows in the order of their names, so they must arrive in that order too.
    last_name: Option<Bytes>,
    until: ClusterTime,
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) space: Space,
    pub(super) version: u8,
    pub(super) head: Head,
    pub(super) machine: Box<dyn AnyMachine>,
    staged: Box<dyn AnyMachine>,
}

impl Slot {
    pub(super) fn new<M: Machine>() -> Self {
        let (machine, staged) = (Box::<M>::default(), Box::<M>::default());
        Self { space: M::SPACE, version: M::VERSION, head: Head::default(), machine, staged }
    }

    pub(super) fn reads(&self, version: u8) -> bool {
        version & !Spaces::LARGE <= self.version
    }

    pub(super) fn needs(&self, feature: Feature) -> bool {
        let is_marked = self.head.version & Spaces::LARGE != 0;
        self.space.needs() == feature || (is_marked && feature == Feature::LargeEntries)
    }

    pub(super) fn is_used(&self) -> bool {
        self.head.progress.changes > 0
    }

    fn active_half(&self) -> Prefix {
        [self.space.0, if self.head.progress.restores.is_multiple_of(2) { 1 } else { 2 }]
    }

    fn staged_half(&self) -> Prefix {
        [self.space.0, 3 - self.active_half()[1]]
    }

    pub(super) fn head_row(&self) -> SpaceChange {
        SpaceChange::Row([self.space.0, HEAD], (Bytes::new(), Some(codec::to_bytes(&self.head))))
    }

    /// The head and the two halves, as the database has them.
    pub(super) fn stored_rows(&self) -> Vec<(Prefix, Rows)> {
        let head: Rows = Box::new(std::iter::once((Bytes::new(), codec::to_bytes(&self.head))));
        let mut parts =
            vec![([self.space.0, HEAD], head), (self.active_half(), self.machine.rows())];
        parts.extend(self.head.staging.as_ref().map(|_| (self.staged_half(), self.staged.rows())));
        parts
    }

    pub(super) fn apply(
        &mut self,
        version: u8,
        operation: SpaceOperation,
        now: ClusterTime,
        changes: &mut Vec<SpaceChange>,
    ) -> SpaceReply {
        let (before, mut rows) = (changes.len(), Vec::new());
        let outcome = match operation {
            SpaceOperation::Apply(operation) => Ok(self.machine.apply(&operation, now, &mut rows)),
            SpaceOperation::Stage { id, part, rows } => {
                if part == 0 {
                    self.discard(changes);
                    self.head.staging = Some(Staging { id, ..Staging::default() });
                }
                self.expect_parts(id, part).and_then(|()| self.stage(rows, now, changes))
            }
            SpaceOperation::Restore { id, parts, overwrite } => {
                self.expect_parts(id, parts).and_then(|()| {
                    let may_replace = overwrite || !self.machine.has_data();
                    if may_replace {
                        self.staged.restore(&*self.machine, now, &mut rows);
                        std::mem::swap(&mut self.machine, &mut self.staged);
                        self.head.progress.restores += 1;
                    }
                    self.discard(changes);
                    may_replace.then(Bytes::new).ok_or(SpaceRefusal::HasData)
                })
            }
            SpaceOperation::Discard { id } => {
                if self.head.staging.as_ref().is_some_and(|staging| staging.id == id) {
                    self.discard(changes);
                }
                Ok(Bytes::new())
            }
        };
        let half = self.active_half();
        changes.extend(rows.into_iter().map(|row| SpaceChange::Row(half, row)));
        if changes.len() > before {
            self.head.progress.changes += 1;
            let mark = (self.head.version | version) & Spaces::LARGE;
            self.head.version = (self.head.version | mark).max(version | mark);
        }
        SpaceReply { changes: self.head.progress.changes, outcome }
    }

    fn expect_parts(&self, id: u64, parts: u32) -> Result<(), SpaceRefusal> {
        let staged = self.head.staging.as_ref().map(|staging| (staging.id, staging.parts));
        if staged == Some((id, parts)) { Ok(()) } else { Err(SpaceRefusal::Interrupted) }
    }

    fn stage(
        &mut self,
        rows: Vec<SpaceRow>,
        now: ClusterTime,
        changes: &mut Vec<SpaceChange>,
    ) -> Result<Bytes, SpaceRefusal> {
        let mut staging = self.head.staging.take().ok_or(SpaceRefusal::Interrupted)?;
        for (name, value) in rows {
            let loaded = match staging.last_name.replace(name.clone()) {
                Some(last) if last >= name => {
                    Err(DamagedRow("its rows are out of order".to_owned()))
                }
                _ => self.staged.load(&name, &value),
            };
            if let Err(DamagedRow(why)) = loaded {
                self.discard(changes);
                return Err(SpaceRefusal::Damaged(why));
            }
            changes.push(SpaceChange::Row(self.staged_half(), (name, Some(value))));
        }
        let (parts, until) = (staging.parts.saturating_add(1), now.after(STAGING_PATIENCE));
        self.head.staging = Some(Staging { parts, until, ..staging });
        changes.push(self.head_row()); // a part without rows is a change too
        Ok(Bytes::new())
    }

    fn discard(&mut self, changes: &mut Vec<SpaceChange>) {
        self.head.staging = None;
        let machine = std::mem::replace(&mut self.staged, self.machine.empty());
        changes.push(SpaceChange::Clear { prefix: self.staged_half(), _machine: machine });
    }

    pub(super) fn load(
        &mut self,
        prefix: Prefix,
        name: &[u8],
        value: &[u8],
    ) -> Result<(), DamagedRow> {
        if prefix[1] == HEAD {
            self.head = codec::decode(value).map_err(|error| DamagedRow(error.to_string()))?;
            let later = || DamagedRow("a later version wrote it; upgrade this server".to_owned());
            self.reads(self.head.version).then_some(()).ok_or_else(later)
        } else if prefix == self.active_half() && self.is_used() {
            self.machine.load(name, value)
        } else if prefix == self.staged_half() && self.head.staging.is_some() {
            self.staged.load(name, value)
        } else {
            Err(DamagedRow("its keyspace does not list it".to_owned()))
        }
    }

    pub(super) fn due(&self, now: ClusterTime) -> Option<Command> {
        let operation = match &self.head.staging {
            Some(staging) if staging.until <= now => SpaceOperation::Discard { id: staging.id },
            _ => SpaceOperation::Apply(self.machine.due(now)?),
        };
        Some(Command::Space { space: self.space, version: self.version, operation })
    }

    pub(super) fn has_deadlines(&self) -> bool {
        self.head.staging.is_some() || self.machine.has_deadlines()
    }
}
