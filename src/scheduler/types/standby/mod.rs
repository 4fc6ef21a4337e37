//! `x-standby`: a project's data is also on a second host, a few seconds behind, and its services fail over to it.
//!
//! The *active host* is the project's home host. It keeps all the data in one place, takes a snapshot of that every few
//! seconds, and sends it to the *standby host*. A *candidate* receives its first snapshot, and then becomes the standby
//! host. Nothing here depends on how snapshots are made; `host_data::pool` does that with Btrfs.
//!
//! | what | where | writer |
//! |---|---|---|
//! | [`Standby`]: which host has which role | `standby/PROJECT` | a command, and the leader (`planner::standby`) |
//! | [`StandbyReport`]: what a host has | `standby-report/HOST/PROJECT` | the host (`host::standby`) |
//! | [`Lag`]: how far the standby is behind | the samples | the active host |
//!
//! A report changes only when something happens, so a working standby writes nothing to the Raft log.
//!
//! # Invariants
//!
//! - **A takeover is one transaction**, which raises the epoch. A host refuses the snapshots of an earlier epoch.
//! - **No container starts on the data until its host has read, under its present lease, that it is the active host.**
//! - **With `max_loss`, two hosts never serve the data.** An active host that reaches neither a quorum nor its standby
//!   host stops the project, and its kernel ends the project's traffic if its agent can't. The leader takes over only when both have missed it for [`Rule::after`].
//! - **A failover without a command loses at most `max_loss`.** No clocks are compared for this. The active host *arms*
//!   the failover while its standby is recent. Before that is too far behind, it disarms it at the standby host or in the
//!   store, and if it reaches neither, it stops the project.
//! - **The newest data wins.** An active host opens its data only if that descends from the standby's newest snapshot, or if the
//!   record has a [`Gap`]. A snapshot from within a gap becomes old data.
//! - **Writes that the standby lacks are never deleted.** They become old data when their host returns.

mod condition;
mod handover;
mod line;
mod record;
mod report;
mod rule;

pub use condition::{
    Condition, DataLoss, Manual, condition, is_fenced_by_kernel, lacking_path, moment,
    occupied_path, report_with_snapshot, why_manual,
};
pub use handover::Handover;
pub(crate) use line::problems;
pub use line::{StandbyLine, lost_writes};
pub use record::{
    Conversion, ConversionStep, Direction, Failover, Gap, Machine, Part, Standby, Switch,
    SwitchStep,
};
pub use report::{Contact, Inability, Lag, Lags, SnapshotId, StandbyReport, Support};
pub use rule::Rule;
