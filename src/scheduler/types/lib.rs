//! What the scheduler stores, and what its API exchanges. This crate has no I/O, and plans nothing.
//!
//! The parts of the scheduler never call each other. They meet in the store, where each record has one kind of writer:
//!
//! ```text
//! an administrator     the leader           each host
//! Project          →   Assignment       →   Status
//! what is wanted       what a host does     what it has done
//! ```
//!
//! An [`Assignment`] has an [`Instance`] for each container, and a [`Status`] answers it with a [`Report`].
//! [`State`] is all records at one moment, decoded. Everything that a user sees follows from it: [`api`],
//! [`overview`], [`Summary`]. [`diagnosis`] says why a container doesn't run, and [`reasons`] has the stored reasons.
//! [`outcome`] has the rules by which a command succeeds or fails.
//!
//! Start reading at `records`, which lists the keys with their writers and readers.
//!
//! # Invariants
//!
//! - **The names of fields are the stored format.** Two versions run side by side during an upgrade, so a field that is
//!   renamed in the code keeps its old name in JSON, and a new field has a default.
//! - **Only blobs and [`secrets`] have secret values.** A host reads only the blobs of its own containers, such as their
//!   [`Template`](template::Template).

pub mod alerts;
pub mod api;
pub mod backups;
pub mod binds;
pub mod confinement;
mod copy_problems;
mod cron;
pub mod deployed_secrets;
pub mod diagnosis;
pub mod etcd;
mod features;
pub mod harms;
pub mod images;
pub mod incidents;
pub mod ingress;
pub mod keys;
pub mod labels;
pub mod limits;
mod load;
pub mod mask;
pub mod origin;
pub mod outcome;
pub mod overview;
pub mod peers;
mod placeholders;
mod primaries;
mod problem;
pub mod project_store;
pub mod reasons;
mod records;
pub mod redact;
mod replica;
mod sample;
pub mod saved_logs;
pub mod secrets;
pub mod standby;
mod state;
mod summary;
pub mod template;
mod usage;
pub mod volumes;
pub mod what_if;
mod words;
pub mod zookeeper;

pub use cron::{CronError, Timetable};
pub use load::{Demand, Excess, Metric, Occasion, ScalingReason, Strain};
pub use placeholders::Placeholders;
pub use primaries::{primaries, primary_problem};
pub use problem::{IngressProblem, Problem, date};
pub use reasons::Trouble;
pub use records::{
    Assignment, Attribute, Autoscale, Basis, Bookmark, Comeback, Condition, Constraint, CopyData,
    Cron, DataHome, DataHosts, DataOfCopies, Dependency, Entry, Exit, FailedHook, FormerContainer,
    Goal, Handover, HandoverResult, Healing, Health, History, HomeKind, HomeNeed, Host, HostFiles,
    HostSettings, Image, Instance, JobRun, Journal, KeptServices, Loss, Move, Network,
    NotedVariables, OnFailure, Options, OrderOptions, OwnData, Phase, Placement, Platform, Policy,
    Port, Presence, PrimaryRule, Progress, Project, Reach, ReleasePart, Report, Resources, Restart,
    Role, Rollout, RolloutCheck, RolloutStatus, SLOT, Service, Setback, Spec, Status, Upkeep,
    Version, Volume, VolumeHost, VolumePattern, Wanted, WhyKept,
};
pub use sample::{
    ContainerUse, Disk, HostUse, INTERVALS_MAX, Measurement, SAMPLE_INTERVAL, Sample, Traffic,
};
pub use state::{ByProject, Concerns, Standing, State};
pub use summary::{PROBLEMS_MAX, Summary, refused_routes};
pub use usage::{HostFigures, ServiceUse, Usage};
pub use versions::Feature;
pub use words::Fate;
