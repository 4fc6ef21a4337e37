//! The backups of services and of the cluster: their records, their schedule, and the commands for them.
//!
//! Each host writes a repository of restic of its own, at the target or else on another host. The servers have one more for
//! the cluster. The repositories alone say which backups exist, because the store may itself come from a backup. The records
//! only say where to look, and what is due.
//!
//! # Invariants
//!
//! - **A backup is of one moment**, and has all data of its service or doesn't exist.
//! - **A restore deletes nothing.** Earlier data gets another name.
//! - **A host gets the password of another host only to restore a backup of that host.**

mod commands;
mod jobs;
mod records;
mod report;

pub use commands::{BackupCommand, Recovered, ServiceBackup};
pub use jobs::{Job, Task, data_host, jobs};
pub use records::{
    ATTEMPTS, Attempts, Keep, Machine, Method, Part, Place, REPOSITORY, Records, RepositoryRecord,
    Rule, SERVICE, SETTINGS, Saved, ServiceRecord, Settings, Target,
};
pub use report::{age, last_of_volume, notes, problems, services, size};
