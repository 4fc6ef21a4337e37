//! Leases. Their deadlines are in cluster time, so an election neither ends nor renews one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::model::ClusterTime;
use base::space::RowChange;
use etcd_proto::Error;
use serde::{Deserialize, Serialize};

use crate::row::lease_name;
use crate::{Keyspace, Row, Version};

/// What the quota counts for a lease, which is about its memory.
pub const LEASE_BYTES: u64 = 96;
/// The longest time to live in seconds, as in etcd.
pub const TTL_MAX: i64 = 9_000_000_000;
/// An expiry takes no further lease when it has this many leases and keys.
const EXPIRY_BATCH: usize = 2048;

/// A lease without its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The granted time to live, in seconds.
    pub ttl: i64,
    /// When it ends unless it is renewed.
    pub deadline: ClusterTime,
}

#[derive(Default)]
pub(crate) struct Leases {
    /// The ids are unsigned here, because that is the order of the rows.
    by_id: BTreeMap<u64, Lease>,
    by_deadline: BTreeSet<(ClusterTime, i64)>,
}

impl Leases {
    fn get(&self, id: i64) -> Option<Lease> {
        self.by_id.get(&id.cast_unsigned()).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, Lease)> {
        self.by_id.iter().map(|(id, lease)| (id.cast_signed(), *lease))
    }

    pub(crate) fn insert(&mut self, id: i64, lease: Lease) {
        if let Some(old) = self.by_id.insert(id.cast_unsigned(), lease) {
            self.by_deadline.remove(&(old.deadline, id));
        }
        self.by_deadline.insert((lease.deadline, id));
    }

    /// Stores a lease whose time begins now.
    pub(crate) fn start(
        &mut self,
        id: i64,
        ttl: i64,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) {
        let lease =
            Lease { ttl, deadline: now.after(Duration::from_secs(ttl.try_into().unwrap_or(0))) };
        self.insert(id, lease);
        changes.push(Row::Lease(id, lease).change());
    }

    /// Returns the time to live, or 0 if there is no such lease.
    pub(crate) fn renew(&mut self, id: i64, now: ClusterTime, changes: &mut Vec<RowChange>) -> i64 {
        let Some(Lease { ttl, .. }) = self.get(id) else { return 0 };
        self.start(id, ttl, now, changes);
        ttl
    }
}

impl Keyspace {
    /// The lease with this id.
    pub fn lease(&self, id: i64) -> Option<Lease> {
        self.leases.get(id)
    }

    /// The number of leases.
    pub fn lease_count(&self) -> usize {
        self.leases.by_id.len()
    }

    /// The leases from the id `start` on. Ids are ordered as unsigned numbers.
    pub fn leases_from(&self, start: i64) -> impl Iterator<Item = (i64, Lease)> {
        self.leases
            .by_id
            .range(start.cast_unsigned()..)
            .map(|(id, lease)| (id.cast_signed(), *lease))
    }

    /// The keys of a lease in their order, from the key `start` on.
    pub fn lease_keys(&self, id: i64, start: &[u8]) -> impl Iterator<Item = &Version> {
        self.history.attached(id, start)
    }

    pub(crate) fn check_grant(&self, id: i64, ttl: i64) -> Result<(), Error> {
        self.check_writable()?;
        match self.lease(id) {
            _ if id == 0 => Err(Error::LeaseNotFound),
            _ if ttl > TTL_MAX => Err(Error::LeaseTtlTooLarge),
            Some(_) => Err(Error::LeaseExist),
            None => Ok(()),
        }
    }

    /// Removes a lease, and deletes its keys in one revision.
    pub(crate) fn revoke(&mut self, id: i64, changes: &mut Vec<RowChange>) -> Result<(), Error> {
        self.check_writable()?;
        let lease = self.leases.by_id.remove(&id.cast_unsigned()).ok_or(Error::LeaseNotFound)?;
        self.leases.by_deadline.remove(&(lease.deadline, id));
        changes.push((lease_name(id), None));
        let keys: Vec<_> = self.lease_keys(id, &[]).cloned().collect();
        self.delete(&mut self.next_position(), &keys, changes);
        Ok(())
    }

    /// The next batch of leases whose deadline has passed, if there are any.
    pub(crate) fn expired_leases(&self, now: ClusterTime) -> Option<Vec<i64>> {
        self.check_writable().ok()?;
        let (mut ids, mut work) = (Vec::new(), 0);
        for &(deadline, id) in &self.leases.by_deadline {
            if deadline > now || work >= EXPIRY_BATCH {
                break;
            }
            work += 1 + self.lease_keys(id, &[]).take(EXPIRY_BATCH).count();
            ids.push(id);
        }
        (!ids.is_empty()).then_some(ids)
    }

    /// Checks each deadline again, because a renewal may have overtaken the leader's proposal.
    pub(crate) fn expire(&mut self, ids: &[i64], now: ClusterTime, changes: &mut Vec<RowChange>) {
        for &id in ids {
            let is_expired = self.lease(id).is_some_and(|lease| lease.deadline <= now);
            if is_expired && self.revoke(id, changes).is_err() {
                return;
            }
        }
    }
}
