//! What the scheduler keeps in the store. The names of the fields are the stored format.
//!
//! | key below `sched/` | record | writer | readers besides the servers |
//! |---|---|---|---|
//! | `project/PROJECT` | [`Project`] | an administrator; the leader ends or undoes updates, and stores outcomes | |
//! | `blob/PROJECT/ID` | a template, credentials, or a version's services | an administrator | hosts that know the id |
//! | `images/PROJECT` | [`KeptImages`](crate::images::KeptImages) | an administrator, together with the project | all hosts |
//! | `pinned/PROJECT` | [`ImageMemory`](crate::images::ImageMemory) | an administrator, together with the project | |
//! | `secret/PROJECT` | [`Secrets`](crate::secrets::Secrets) | an administrator | |
//! | `home/PROJECT` | [`DataHome`] | an administrator, together with the project | |
//! | `settings/HOST` | [`HostSettings`] | an administrator | |
//! | `options/fleet` | [`Options`] | an administrator | |
//! | `host/HOST` | [`Host`] | the host | the host |
//! | `live/HOST` | nothing, under the host's lease | the host | the host |
//! | `status/HOST/PROJECT` | [`Status`] | the host | the host |
//! | `assign/HOST/PROJECT` | [`Assignment`] | the leader | the host |
//! | `progress/PROJECT` | [`Progress`] | the leader | |
//! | `journal/PROJECT` | [`Journal`] | the leader | |
//! | `incident/PROJECT` | [`Incidents`](crate::incidents::Incidents) | the leader | |
//! | `volume/NAME` | [`VolumeHost`] | the leader, and commands for volumes | |
//! | `transfer/all` | [`Transfers`](crate::volumes::Transfers) | an administrator, and the leader | |
//! | `standby/`, `standby-report/` | see [`standby`](crate::standby) | | |
//! | `lost/HOST` | [`Loss`] | the leader | |
//! | `round` | nothing; it gets a new version with each write of the leader | the leader | |
//! | `leader` | the leader's name, under its lease | the leader | |
//! | `ingress/`, `entry/`, `served/` | see [`ingress`](crate::ingress) | | |
//! | `alert/` | see `controller::alerts` | | |

mod assignment;
mod copy_data;
mod copy_volumes;
mod data_home;
mod former;
mod host;
mod instance;
mod placement;
mod project;
mod reach;
mod release;
mod role;
mod update;
mod upkeep;

pub use assignment::{Assignment, Exit, FailedHook, Health, Phase, Progress, Report, Status};
pub use copy_data::{Comeback, CopyData, DataOfCopies};
pub use copy_volumes::{SLOT, VolumePattern};
pub use data_home::DataHome;
pub use former::FormerContainer;
pub use host::{Host, HostFiles, HostSettings, Loss, Platform, Resources, VolumeHost};
pub use instance::{Basis, History, Instance, OrderOptions, Rollout, Spec, Wanted};
pub use placement::{Attribute, Constraint, HomeKind, HomeNeed, OwnData, Placement, Port};
pub use project::{
    Condition, DataHosts, Dependency, Goal, Image, Network, NotedVariables, Project, Restart,
    Service, Volume,
};
pub use reach::{Presence, Reach};
pub use release::{KeptServices, ReleasePart, WhyKept};
pub use role::{Handover, HandoverResult, PrimaryRule, Role};
pub use update::{OnFailure, Policy, RolloutCheck, RolloutStatus, Setback, Version};
pub use upkeep::{
    Autoscale, Bookmark, Cron, Entry, Healing, JobRun, Journal, Move, Options, Upkeep,
};
