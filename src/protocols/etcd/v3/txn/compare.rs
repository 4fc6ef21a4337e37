//! The conditions of a transaction.

use std::cmp::Ordering;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::Compare;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use super::walk::Walk;
use crate::history::Fields;
use crate::{Keyspace, Position};

/// The progress through a list of conditions.
pub(super) struct Comparison {
    position: Position,
    passed: usize,
    walk: Option<Walk>,
    has_found_key: bool,
}

impl Comparison {
    pub(super) fn new(position: Position) -> Self {
        Self { position, passed: 0, walk: None, has_found_key: false }
    }

    /// Returns whether all conditions hold, or `None` if the budget has ended first.
    pub(super) fn advance(
        &mut self,
        conditions: &[Compare],
        keyspace: &Keyspace,
        budget: &mut usize,
    ) -> Result<Option<bool>, Error> {
        while let Some(condition) = conditions.get(self.passed) {
            let start = || Walk::new(&condition.key, &condition.range_end, self.position);
            let mut is_true = true;
            let is_done =
                self.walk.get_or_insert_with(start).advance(keyspace, budget, |version| {
                    self.has_found_key = true;
                    is_true = holds(condition, version.fields());
                    is_true
                })?;
            if !is_done {
                return Ok(None);
            }
            if !self.has_found_key {
                is_true = condition.target() != CompareTarget::Value
                    && holds(condition, Fields::default());
            }
            if !is_true {
                return Ok(Some(false));
            }
            *self = Self { passed: self.passed + 1, ..Self::new(self.position) };
        }
        Ok(Some(true))
    }
}

/// As in etcd, an operand of the wrong kind counts as zero, an unknown target as equal, and an unknown
/// relation as true.
fn holds(condition: &Compare, fields: Fields<'_>) -> bool {
    let mut operand = Fields::default();
    match &condition.target_union {
        Some(TargetUnion::Version(version)) => operand.version = *version,
        Some(TargetUnion::CreateRevision(revision)) => operand.create_revision = *revision,
        Some(TargetUnion::ModRevision(revision)) => operand.mod_revision = *revision,
        Some(TargetUnion::Value(value)) => operand.value = value,
        Some(TargetUnion::Lease(lease)) => operand.lease = *lease,
        None => {}
    }
    let order = match CompareTarget::try_from(condition.target) {
        Ok(CompareTarget::Version) => fields.version.cmp(&operand.version),
        Ok(CompareTarget::Create) => fields.create_revision.cmp(&operand.create_revision),
        Ok(CompareTarget::Mod) => fields.mod_revision.cmp(&operand.mod_revision),
        Ok(CompareTarget::Value) => fields.value.cmp(operand.value),
        Ok(CompareTarget::Lease) => fields.lease.cmp(&operand.lease),
        Err(_) => Ordering::Equal,
    };
    match CompareResult::try_from(condition.result) {
        Ok(CompareResult::Equal) => order.is_eq(),
        Ok(CompareResult::NotEqual) => order.is_ne(),
        Ok(CompareResult::Greater) => order.is_gt(),
        Ok(CompareResult::Less) => order.is_lt(),
        Err(_) => true,
    }
}
