//! What hosts report of a standby.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::record::{Gap, Part};

/// Whether a host can keep data with a standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Support {
    /// Why it can't, and what to do, such as "it lacks the program btrfs; install btrfs-progs".
    pub obstacle: Option<String>,
    /// The user and the group that root in a container is on the host. Snapshots keep owners, so both hosts need the same.
    pub root: (u32, u32),
}

/// A snapshot. It has the same id on all hosts, and a later one has a greater id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SnapshotId {
    /// The epoch in which it was taken.
    pub epoch: u64,
    /// When, in milliseconds since 1970 on the active host's clock.
    pub at_ms: u64,
}

/// What a host has of one project. It writes this with compare-and-set, so that a late write can't undo a later one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct StandbyReport {
    /// The [`Standby::id`](super::Standby::id) that this is about.
    pub id: u64,
    /// The revision of the record that the host has carried out. A released host has deleted its snapshots by then.
    pub revision: u64,
    /// The epoch of its writable data, if it has any. One above the record's shows that the store was restored.
    pub live_epoch: Option<u64>,
    /// Why it can't do its part, such as a full disk. It keeps trying.
    pub error: Option<String>,
    /// Those of the record's `other_paths` that have content on this host. A host that receives snapshots adds the paths of the data.
    pub present_paths: BTreeSet<String>,
    /// The volumes with the writes that this host had, and that a failover has lost.
    pub old_data: BTreeSet<String>,
    /// Whether a scrub has found its copy damaged.
    pub is_damaged: bool,

    /// Of the active host: whether containers can start on all of the record's parts.
    pub is_open: bool,
    /// A part that its data lacks, with the revision of the record that it has tried to open.
    pub lacking_part: Option<(u64, Part)>,
    /// Whether its standby is missing, or more than [`Rule::late_after`](super::Rule::late_after) behind.
    pub is_late: bool,
    /// The same for the candidate. Only a recent candidate takes the place of the standby host.
    pub is_candidate_recent: bool,
    /// A standby host that was armed with this number or a lower one is too far behind for an automatic failover.
    pub disarmed: u64,
    /// The id of the conversion whose copies are complete, or why they have failed.
    pub copied: Option<(u64, Result<(), String>)>,
    /// The id of the conversion whose copies have taken the place of the originals.
    pub converted: Option<u64>,
    /// The id of the switch for which the standby host has confirmed this last snapshot.
    pub flushed: Option<(u64, SnapshotId)>,
    /// The id of the switch for which it has closed the data.
    pub closed_for: Option<u64>,
    /// Why it can't open the data.
    pub inability: Option<Inability>,
    /// What the record has to say before it opens the data without a word from the standby host.
    pub gap: Option<Gap>,

    /// Of a standby host or a candidate: whether it has a snapshot that counts in the record's epoch.
    pub has_snapshot: bool,
    /// The last generation in which the active host has addressed it as its standby host.
    pub generation: u64,
    /// The number with which the active host has armed the failover; `None` if it has disarmed it.
    pub armed: Option<u64>,
    /// Whether it hears the active host.
    pub contact: Contact,
    /// While it doesn't, and during a handover: its newest snapshot, and the time up to which that has all writes, in milliseconds
    /// since 1970.
    pub newest: Option<(SnapshotId, u64)>,
    /// Whether the active host's agent has been silent for `after`, and had put the project's traffic under a lease in the kernel.
    pub has_lease_ended: bool,
    /// The last [`Standby::scrub`](super::Standby::scrub) for which it has read its copy without an error.
    pub scrubbed: Option<u64>,
}

impl StandbyReport {
    /// Whether the leader may conclude from this that the active host is fenced. The standby host confirms no heartbeat while the
    /// store may have such a report.
    pub fn allows_takeover(&self) -> bool {
        self.has_lease_ended || matches!(self.contact, Contact::Gone | Contact::Unattended)
    }
}

/// Why an active host can't open its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inability {
    /// The standby host has a snapshot from which that data doesn't descend, as after a boot from a disk image.
    Older,
    /// The report's error says why. It may pass, as when a disk is mounted late.
    Failing,
    /// It has been failing for `after`.
    Failed,
}

/// What a standby host knows of the active host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contact {
    /// Its agent has sent a heartbeat within the last seconds.
    #[default]
    Heard,
    /// Its agent is silent, but the machine answers. Its containers may run.
    Answering,
    /// It has been silent for less than `after`.
    Missed,
    /// It has been silent for `after`, but its machine has outlived its agent. Nothing would have stopped its containers.
    Unattended,
    /// It has been silent for `after`.
    Gone,
}

/// How far the standby of a project is behind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lag {
    /// The age of the data that the standby host has confirmed, in milliseconds. `None` if it has confirmed none.
    pub behind_ms: Option<u64>,
    /// The bytes of snapshots that this agent has sent since its start.
    pub sent_bytes: u64,
}

/// The lags of the projects of which a host is the active host. They are the second part of its sample's post, as JSON.
pub type Lags = BTreeMap<String, Lag>;
