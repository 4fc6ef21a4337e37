//! The steps of a move, a restore or a backup of volumes. [`fleet_types::volumes`] explains them.
//!
//! `command` begins a transfer, and `steps` takes it further. `plan/volumes.rs` keeps its users stopped meanwhile.
//! `conversion` gives data the name for or without `x-per-copy`, and `copies` has the other commands for such volumes.
//! `relocation` finds what has to move when a project gets another home host. `replicas` has the rules for anonymous volumes.
//!
//! The users of a volume are the services that mount it, in any project, and those that share their mounts or namespaces. A
//! transfer waits until a running job or update of a user has ended. Nothing starts the users during the transfer, and `compose
//! events` shows its steps. When they start again, they wait for dependencies that are also starting, but not for one that has
//! failed.
//!
//! A move first checks that the users can run on the new host, and that its disk has enough space. It then removes their
//! containers, including those of finished jobs. The data passes through the scheduler's leader, and the new host writes it, reads
//! it back and compares its SHA-256. A new leader begins the copy again.

mod command;
mod conversion;
mod conversion_plan;
mod copies;
mod owners;
mod relocation;
mod replicas;
mod steps;

pub use command::apply;
pub use conversion_plan::assume_converted;
pub use owners::{is_remappable, remappable};
pub use relocation::{add_other_projects, relocation};
pub use steps::{Facts, advance, has_arrived};
