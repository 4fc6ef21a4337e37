//! What the store calls: applying operations, loading and listing rows, and restoring a backup.

use base::codec;
use base::model::{ClusterTime, Space};
use base::space::{DamagedRow, Machine, RowChange, Rows};
use bytes::Bytes;
use etcd_proto::Error;

use crate::compaction::Sweep;
use crate::row::REVISION_MAX;
use crate::{Applied, Keyspace, Operation, Reply, Row, State, auth};

impl Keyspace {
    fn execute(
        &mut self,
        operation: Operation,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Result<Applied, Error> {
        match operation {
            Operation::Write(identity, origin, request) => {
                let request = request.request.ok_or(Error::KeyNotFound)?;
                self.check_writable()?;
                self.authorize(&identity, &request)?;
                return self.write(&request, origin, now, changes).map(Applied::Written);
            }
            Operation::Compact(revision) => self.compact(revision, now, changes)?,
            Operation::Maintain => self.maintain(now, changes),
            Operation::Grant { origin, id, ttl } => {
                self.check_grant(id, ttl)?;
                self.reserve(origin, crate::leases::LEASE_BYTES, now, changes)?;
                self.leases.start(id, ttl, now, changes);
            }
            Operation::Revoke(identity, id) => {
                self.authorize_lease(&identity, id)?;
                self.revoke(id, changes)?;
            }
            Operation::Renew(ids) => {
                self.expire(&ids, now, changes);
                let ttls = ids.iter().map(|id| self.leases.renew(*id, now, changes));
                return Ok(Applied::Renewed(ttls.collect()));
            }
            Operation::Expire(ids) => self.expire(&ids, now, changes),
            Operation::Alarm { member, kind, is_active } => {
                return self.set_alarm((kind, member), is_active, changes).map(Applied::Alarm);
            }
            Operation::Auth(operation) => {
                return self.auth.apply(operation, now, changes).map(Applied::Auth);
            }
        }
        Ok(Applied::Done)
    }

    fn needs_maintenance(&self, now: ClusterTime) -> bool {
        self.is_sweep_due(now) || self.has_stale_alarms(now)
    }

    fn maintain(&mut self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        if self.needs_maintenance(now) {
            self.sweep(now, changes);
            self.lift_stale_alarms(now);
            self.save_state(changes);
        }
    }
}

impl Machine for Keyspace {
    const SPACE: Space = Space::ETCD;
    const VERSION: u8 = 1;

    fn apply(
        &mut self,
        operation: &Bytes,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Bytes {
        let result = match codec::decode_entry(operation) {
            Ok(operation) => self.execute(operation, now, changes),
            Err(_) => Err(Error::NotCapable),
        };
        codec::to_bytes(&Reply { revision: self.revision(), result })
    }

    fn load(&mut self, name: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
        if name.first() == Some(&auth::ROW_PREFIX) {
            return self.auth.load(name, value);
        }
        match Row::decode(name, value)? {
            Row::Lease(id, lease) => self.leases.insert(id, lease),
            Row::State(state) => self.state = state,
            Row::Version(version) => {
                let last = self.history.versions().iter().next_back();
                if last.is_some_and(|last| last.position() >= version.position()) {
                    return Err(DamagedRow(format!(
                        "etcd's revision {} is out of order",
                        version.revision()
                    )));
                }
                self.last_written = version.revision();
                self.history.push(version);
            }
        }
        Ok(())
    }

    fn rows(&self) -> Rows {
        let leases: Vec<_> = self.leases.iter().collect();
        let leases = leases.into_iter().map(|(id, lease)| Row::Lease(id, lease).encode());
        let state =
            (self.state != State::default()).then(|| Row::State(self.state.clone()).encode());
        let versions =
            self.versions().into_versions().map(|version| Row::Version(version).encode());
        Box::new(self.auth.rows().into_iter().chain(leases).chain(state).chain(versions))
    }

    fn due(&self, now: ClusterTime) -> Option<Bytes> {
        let operation = (self.expired_leases(now).map(Operation::Expire))
            .or_else(|| self.auth.due(now).map(Operation::Auth))
            .or_else(|| self.needs_maintenance(now).then_some(Operation::Maintain));
        operation.as_ref().map(Operation::encode)
    }

    fn has_deadlines(&self) -> bool {
        self.lease_count() > 0
            || self.auth.has_deadlines()
            || self.needs_maintenance(ClusterTime(u64::MAX))
    }

    fn has_data(&self) -> bool {
        self.used_bytes() > 0 || self.auth.has_data()
    }

    fn restore(&mut self, replaced: &Self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        if replaced.revision() > 1 {
            // A client that has seen the old revision continues at the next one. That one must be
            // compacted too, or the client would keep its copy of the replaced keys.
            let highest = self.revision().max(replaced.revision());
            self.state.revision = highest.saturating_add(2).min(REVISION_MAX);
            self.state.compacted = self.state.revision;
        }
        self.state.sweep = Sweep::after_restore(self.compacted());
        self.state.quota_bytes = replaced.state.quota_bytes;
        self.state.alarms.clear();
        self.save_state(changes);
        for (id, lease) in self.leases.iter().collect::<Vec<_>>() {
            self.leases.start(id, lease.ttl, now, changes);
        }
        self.auth.restore(&replaced.auth, changes);
    }
}
