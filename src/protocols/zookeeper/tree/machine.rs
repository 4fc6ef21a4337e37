//! What the store calls: applying operations, loading and listing rows, and restoring a backup.

use base::codec;
use base::model::{ClusterTime, Space};
use base::space::{DamagedRow, Machine, RowChange, Rows};
use bytes::Bytes;

use crate::edit::Edit;
use crate::events::Ring;
use crate::limits::{CONNECTS_MAX, EVENT_AGE_MS, EXPIRIES_MAX, REPLY_BYTES_MAX, ZXID_MAX};
use crate::tree::State;
use crate::{Batch, Operation, Reply, Tree, Write, rows};

/// Whether the reply fits. A single write that is too large gets an error of its own, which is short.
fn reply_fits(batches: &[Batch]) -> bool {
    let sizes = batches.iter().flat_map(|batch| &batch.writes).map(Write::reply_bytes);
    sizes.map(|size| size.min(REPLY_BYTES_MAX)).sum::<usize>() <= REPLY_BYTES_MAX
}

impl Edit<'_> {
    fn execute(&mut self, operation: Operation) -> Reply {
        match operation {
            Operation::Connect(connects) if connects.len() <= CONNECTS_MAX => {
                return Reply::Connected(
                    connects.into_iter().map(|connect| self.connect(connect)).collect(),
                );
            }
            Operation::Write { time, policy, batches } if reply_fits(&batches) => {
                self.tree.state.policy = policy;
                return Reply::Written(
                    batches.into_iter().map(|batch| self.write_batch(batch, time)).collect(),
                );
            }
            Operation::Connect(_) | Operation::Write { .. } => return Reply::Invalid,
            Operation::Touch(ids) => self.touch(&ids),
            Operation::Expire(ids) => self.expire(&ids),
            Operation::Sweep => self.sweep(),
            Operation::Resume => self.resume(),
        }
        Reply::Done
    }

    fn sweep(&mut self) {
        for _ in 0..EXPIRIES_MAX {
            let Some(path) = self.tree.expired_node(self.now).map(str::to_owned) else { break };
            self.next_zxid();
            self.remove(&path);
        }
    }
}

impl Tree {
    fn expired_node(&self, now: ClusterTime) -> Option<&str> {
        self.indexes
            .deadlines
            .first()
            .filter(|(deadline, _)| *deadline <= now)
            .map(|(_, path)| &**path)
    }
}

impl Machine for Tree {
    const SPACE: Space = Space::ZOOKEEPER;
    const VERSION: u8 = 1;

    fn apply(
        &mut self,
        operation: &Bytes,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Bytes {
        let mut edit = Edit::new(self, now, changes);
        let reply = codec::decode_entry(operation)
            .map_or(Reply::Invalid, |operation| edit.execute(operation));
        edit.finish();
        codec::to_bytes(&reply)
    }

    fn load(&mut self, name: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
        rows::load(self, name, value)
    }

    fn rows(&self) -> Rows {
        rows::all(self)
    }

    fn due(&self, now: ClusterTime) -> Option<Bytes> {
        let expired = self.expired_sessions(now);
        if expired.is_empty() {
            // While clients write, their operations drop the old events.
            let has_old_events =
                self.events.has_surplus(ClusterTime(now.0.saturating_sub(EVENT_AGE_MS)));
            return (has_old_events || self.expired_node(now).is_some())
                .then(|| Operation::Sweep.encode());
        }
        Some(Operation::Expire(expired).encode())
    }

    fn has_deadlines(&self) -> bool {
        self.session_count() > 0 || !self.indexes.deadlines.is_empty()
    }

    fn has_data(&self) -> bool {
        !self.nodes.iter().all(rows::is_as_new)
    }

    /// All sessions end, because what their clients have read is no longer true.
    fn restore(&mut self, replaced: &Self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        // Clients may have seen writes that came after the backup. So the upper half rises, as with a new
        // leader of ZooKeeper.
        let highest = self.zxid().min(ZXID_MAX).max(replaced.zxid());
        let zxid = (highest | i64::from(u32::MAX)).saturating_add(1);
        let policy = replaced.state.policy;
        let mut edit = Edit::new(self, now, changes);
        edit.tree.state = State { zxid, policy };
        for (id, _) in edit.tree.sessions().collect::<Vec<_>>() {
            edit.end_session(id);
        }
        let timed: Vec<_> =
            edit.tree.nodes.iter().filter(|node| node.lifetime.is_some()).cloned().collect();
        for mut node in timed {
            node.restart_ttl(now);
            node.schedule_container(now, policy.container_delay_ms);
            edit.put(node);
        }
        edit.finish();
        self.events = Ring::starting_after(zxid);
    }
}
