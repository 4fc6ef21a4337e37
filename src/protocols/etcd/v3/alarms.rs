//! The quota, and the alarms `NOSPACE` and `CORRUPT`.
//!
//! A write that doesn't fit raises `NOSPACE`. That alarm lifts itself when a tenth of the quota is free:
//! at the next write if the refused one would fit as well, and otherwise after a few seconds. An alarm that
//! a client has raised stays until a client disarms it.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::ClusterTime;
use base::space::RowChange;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::{AlarmMember, AlarmType};
use serde::{Deserialize, Serialize};

use crate::leases::LEASE_BYTES;
use crate::row::REVISION_MAX;
use crate::{Keyspace, Origin};

/// The quota unless an option sets one. It is the same as etcd's.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;
/// The most alarms that clients can raise. They may name any member.
const ALARMS_MAX: usize = 256;
/// How long the leader leaves an alarm, so that monitoring can see it.
const ALARM_TIME_MIN: Duration = Duration::from_secs(10);

const NO_SPACE: i32 = AlarmType::Nospace as i32;
const CORRUPT: i32 = AlarmType::Corrupt as i32;

/// The alarms by their type and member. One that a client has raised has no cause.
pub(crate) type Alarms = BTreeMap<(i32, u64), Option<Shortage>>;

/// The write that raised `NOSPACE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shortage {
    quota_bytes: u64,
    needed_bytes: u64,
    since: ClusterTime,
}

impl Shortage {
    fn is_stale(self, used: u64, now: ClusterTime) -> bool {
        self.since.after(ALARM_TIME_MIN) <= now && leaves_room(used, self.quota_bytes)
    }
}

fn leaves_room(used: u64, quota: u64) -> bool {
    used <= quota - quota / 10
}

impl Keyspace {
    /// The bytes that count against the quota: keys, their history, and leases.
    pub fn used_bytes(&self) -> u64 {
        self.history.cost() + self.lease_count() as u64 * LEASE_BYTES
    }

    /// The quota in bytes that the last put or grant was checked against.
    pub fn quota(&self) -> u64 {
        self.state.quota_bytes
    }

    /// The active alarms.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        self.state
            .alarms
            .keys()
            .map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
            .collect()
    }

    /// Whether the member has raised `NOSPACE` under a smaller quota, and has room under its present one.
    pub fn has_outgrown_alarm(&self, origin: Origin) -> bool {
        let Some(Some(cause)) = self.state.alarms.get(&(NO_SPACE, origin.member)) else {
            return false;
        };
        cause.quota_bytes < origin.quota_bytes && leaves_room(self.used_bytes(), origin.quota_bytes)
    }

    fn has_alarm(&self, kind: i32) -> bool {
        self.state.alarms.keys().any(|(active, _)| *active == kind)
    }

    /// Fails if not even a deletion is possible.
    pub(crate) fn check_writable(&self) -> Result<(), Error> {
        if self.has_alarm(CORRUPT) {
            return Err(Error::Corrupt);
        }
        if self.revision() < REVISION_MAX { Ok(()) } else { Err(Error::NoSpace) }
    }

    /// Checks that there is room for `needed_bytes`, and raises or lifts the alarm.
    pub(crate) fn reserve(
        &mut self,
        origin: Origin,
        needed_bytes: u64,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Result<(), Error> {
        let (used, quota_bytes) = (self.used_bytes(), origin.quota_bytes);
        let before = self.state.clone();
        self.state.quota_bytes = quota_bytes;
        // The member may have restarted with a larger quota.
        if let Some(Some(shortage)) = self.state.alarms.get_mut(&(NO_SPACE, origin.member)) {
            shortage.quota_bytes = quota_bytes;
        }
        let is_over = |cause: Shortage| {
            leaves_room(used.saturating_add(cause.needed_bytes), cause.quota_bytes)
        };
        self.state.alarms.retain(|_, cause| !cause.is_some_and(is_over));
        if used.saturating_add(needed_bytes) > quota_bytes {
            let shortage = Shortage { quota_bytes, needed_bytes, since: now };
            self.state.alarms.entry((NO_SPACE, origin.member)).or_insert(Some(shortage));
        }
        if self.state != before {
            self.save_state(changes);
        }
        if self.has_alarm(NO_SPACE) { Err(Error::NoSpace) } else { Ok(()) }
    }

    pub(crate) fn has_stale_alarms(&self, now: ClusterTime) -> bool {
        self.state.alarms.values().flatten().any(|cause| cause.is_stale(self.used_bytes(), now))
    }

    /// The caller saves the state.
    pub(crate) fn lift_stale_alarms(&mut self, now: ClusterTime) {
        let used = self.used_bytes();
        self.state.alarms.retain(|_, cause| !cause.is_some_and(|cause| cause.is_stale(used, now)));
    }

    /// Returns whether the alarm was raised or disarmed.
    pub(crate) fn set_alarm(
        &mut self,
        alarm: (i32, u64),
        is_active: bool,
        changes: &mut Vec<RowChange>,
    ) -> Result<bool, Error> {
        let alarms = &mut self.state.alarms;
        if is_active && [NO_SPACE, CORRUPT].contains(&alarm.0) {
            if alarms.len() >= ALARMS_MAX {
                return Err(Error::TooManyRequests);
            }
            alarms.insert(alarm, None);
        } else if alarms.remove(&alarm).is_none() {
            return Ok(false);
        }
        self.save_state(changes);
        Ok(true)
    }
}
