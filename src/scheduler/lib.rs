//! Runs Compose projects on all hosts. The scheduler is a client of the store.
//!
//! ```text
//! command line          any server       the leader             each host
//! files → translate  →  Admin         →  plan → check        →  HostAgent → Runtime
//!         images        the project      the assignments        the reports
//! ```
//!
//! The command line fixes the bytes of each image ([`images`]) and turns the files into a deployment
//! ([`translate()`]). A server stores it ([`Admin`]). One server leads ([`Leader`]): it compares the
//! projects with the hosts' reports, and gives each host its orders ([`plan()`]). An independent [`check()`]
//! stands between a plan and the store. Each host makes its Engine match its orders ([`HostAgent`],
//! [`Docker`]). Logs, `exec` and images don't pass the store, but a [`tunnel`], and so does the data of [`volumes`].
//!
//! Start reading at `records`, then `plan`.
//!
//! # Invariants
//!
//! - **All users of a volume are on the host that has it**, and wait for that host.
//! - **A name has one container**, except on a host that is lost, and while a new one relieves an old one. A
//!   singleton has one even then, and so has a service with storage.
//! - **The store refuses the writes of an earlier leader.**
//! - **An order that is carried out twice starts nothing twice.**
//! - **Without the store, containers are left alone**, except for singletons.
//! - **A host reads only the secrets of its own containers.**
//! - **An idle fleet writes nothing but the renewals of leases.**

mod admin;
pub mod alerts;
pub mod api;
mod batch;
mod check;
mod cron;
mod docker;
mod engines;
pub mod glance;
mod host;
pub mod images;
pub mod ingress;
mod internet;
mod labels;
mod leader;
mod lease;
mod limits;
mod networks;
mod outlook;
mod placeholders;
mod plan;
mod records;
mod runtime;
mod sample;
mod sample_feed;
#[cfg(feature = "sim")]
pub mod simulated;
mod state;
mod summary;
mod template;
mod translate;
pub mod tunnel;
mod usage;
pub mod volumes;
mod words;

pub use admin::{Admin, AdminError};
pub use check::{Violation, check};
pub use docker::{Docker, DockerOptions};
pub use engines::Engines;
pub use host::HostAgent;
pub use leader::Leader;
pub use outlook::{Demand, Occasion, Strain};
pub use plan::{Plan, plan};
pub use records::{
    Assignment, Attribute, Condition, Constraint, Dependency, Goal, Health, Host, HostSettings,
    Image, Instance, Loss, Network, OnFailure, Phase, Placement, Platform, Policy, Port, Progress,
    Project, Report, Resources, Restart, Service, Setback, Status, Trial, Verdict, Version, Volume,
    VolumeHost, Wanted,
};
pub use records::{
    Autoscale, Bookmark, Cron, Entry, Healing, JobRun, Journal, Move, Options, Upkeep,
};
pub use records::{Presence, Reach};
pub use runtime::{Container, Creation, Inventory, Runtime, RuntimeError};
pub use sample::{ContainerUse, Disk, HostUse, Sample, Traffic};
pub use state::{ByProject, Standing, State};
pub use summary::{Summary, Trouble};
pub use template::{Credentials, Template};
pub use translate::{Context, KEYS, TranslateError, Translated, translate};
pub use usage::{HostFigures, ServiceUse, Usage};
