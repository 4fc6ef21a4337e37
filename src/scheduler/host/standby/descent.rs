//! Whether the active host's data descends from the standby's newest snapshot (pure).
//!
//! The active host always keeps the newest snapshot that it has taken, and takes none until it has compared. So if the standby host
//! has a later one, this disk was set back.

use std::collections::BTreeSet;

use fleet_types::standby::{Gap, SnapshotId, Standby};

/// What the active host knows of its data in this epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Descent {
    /// The standby host has not answered yet.
    #[default]
    Unknown,
    /// It can't be compared. The data may open once the record has this gap, so that no host deletes what the data lacks.
    Unproven(Gap),
    /// No host has later data, or else keeps it as old data.
    Shown,
    /// The standby host has later data.
    Older,
}

impl Descent {
    /// The gap from this host's newest snapshot until now.
    pub(super) fn unproven(epoch: u64, own: &BTreeSet<SnapshotId>, wall_ms: u64) -> Self {
        let after = own.last().copied().unwrap_or_default().max(SnapshotId { epoch, at_ms: 0 });
        Self::Unproven(Gap { after, before: SnapshotId { epoch, at_ms: wall_ms } })
    }

    /// Takes in the snapshots of the standby host.
    pub(super) fn compare(
        self,
        (epoch, record): (u64, Option<&Standby>),
        [own, theirs]: [&BTreeSet<SnapshotId>; 2],
        wall_ms: u64,
    ) -> Self {
        let mut later = theirs.iter().filter(|id| id.epoch == epoch && Some(*id) > own.last());
        let is_behind =
            later.clone().any(|id| record.is_some_and(|record| !record.has_left_out(*id)));
        match self {
            Self::Unproven(_) if is_behind => self,
            // Only the record says whether a later snapshot is in a gap.
            _ if record.is_none() && later.next().is_some() => self,
            _ if !is_behind => Self::Shown,
            // Release 0.7.0 has deleted all snapshots on a full disk.
            _ if own.is_empty() => Self::unproven(epoch, own, wall_ms),
            _ => Self::Older,
        }
    }

    /// Follows the record of the epoch.
    pub(super) fn follow(self, record: &Standby) -> Self {
        match self {
            Self::Unproven(gap) if record.gaps.contains(&gap) => Self::Shown,
            _ if record.standby.is_none() => Self::Shown,
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use fleet_types::standby::Machine;

    use super::*;

    fn id(number: u64) -> SnapshotId {
        SnapshotId { epoch: number / 100, at_ms: number % 100 }
    }

    #[test]
    fn data_is_older_if_the_standby_has_a_later_snapshot_of_the_epoch() {
        let gap = Gap { after: id(210), before: id(250) };
        for (own, theirs, gaps, expected) in [
            (vec![205, 210], vec![205], vec![], Descent::Shown),
            (vec![210], vec![210], vec![], Descent::Shown),
            (vec![190], vec![190, 195], vec![], Descent::Shown),
            (vec![210], vec![220], vec![], Descent::Older),
            (vec![190], vec![220], vec![], Descent::Older),
            (vec![210], vec![220], vec![gap], Descent::Shown),
            (vec![210], vec![260], vec![gap], Descent::Older),
            (vec![], vec![220], vec![], Descent::Unproven(Gap { after: id(200), before: id(299) })),
        ] {
            let sets = [&own, &theirs].map(|all| all.iter().copied().map(id).collect());
            let record = Standby { epoch: 2, gaps, ..Standby::default() };
            let found = Descent::Unknown.compare((2, Some(&record)), sets.each_ref(), 99);
            assert_eq!(found, expected, "{own:?} {theirs:?}");
        }
    }

    #[test]
    fn unproven_data_waits_until_the_record_has_its_gap() {
        let gap = Gap { after: id(210), before: id(250) };
        let mut record = Standby { standby: Some(Machine::default()), ..Standby::default() };
        assert_eq!(Descent::Unproven(gap).follow(&record), Descent::Unproven(gap));
        record.gaps.push(gap);
        assert_eq!(Descent::Unproven(gap).follow(&record), Descent::Shown);
    }
}
