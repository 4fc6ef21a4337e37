//! The backups of services and of the cluster: their records, their schedule, and the commands for them.
//!
//! Each host writes a repository of restic of its own, at the target or else on another host. The servers have one more for
//! the cluster. The repositories alone say which backups exist, because the store may itself come from a backup. The records
//! say where to look, what is due, and which backups must not be missing.
//!
//! # Invariants
//!
//! - **A backup is of one moment**, and has all data of its service or doesn't exist.
//! - **A repository has one writer.** A restored cluster only reads those of its source.
//! - **Numbers order the backups**, and no clock does.
//! - **Nothing is added to a damaged repository, and nothing is deleted from it.**
//! - **A restore deletes nothing.** Earlier data gets another name.
//! - **A host gets the password of another host only to restore a backup of that host.**
//!
//! # Schedule
//!
//! A failed backup is tried again within five minutes, or within an hour if it has `stop: true`. A service with a longer `every`
//! takes the services of its project with a shorter one along. A `command` runs just before their common moment. Unneeded data is
//! deleted daily. The sizes that `status` shows for volumes without a backup may be six hours old.
//!
//! The cluster is backed up daily, and within a minute after the [`Fingerprint`] of its records has changed. Changed
//! keys of clients are noticed within a minute, and saved at most 150 s after the last backup.
//!
//! # The pause
//!
//! The host makes sure that the target answers before it pauses anything. During the pause, Docker refuses `exec` and health
//! checks. `docker ps` may then call the container unhealthy, but the balancer, the catalog and `x-heal` don't. `compose stop` ends
//! the pause first, and it also ends if the agent dies.
//!
//! With `stop: true`, `max_pause` limits only the copying, and not the stop or the start. The containers then need the agent to
//! start again. If the leader fails meanwhile, they start 30 s after the next one leads.
//!
//! The working copy stays for the next backup. It is deleted when less space is free than it could take, and when a restore needs
//! the space. Without a working copy, restic reads the data itself, and `backup now` and `status` report that.
//!
//! # Sparse files
//!
//! A restore keeps the holes of a file if they have at least 1 MiB. With restic 0.14, that holds for 2,000 files of a backup, and
//! not for a file with extended attributes or several names.

mod commands;
mod copies;
mod fingerprint;
mod history;
mod jobs;
mod records;
mod report;
mod restore;
mod saved;

pub use commands::{BackupCommand, Handover, Recovered, ServiceBackup};
pub use copies::{DataCopy, NoCopy, copies_to_save, copy_to_restore};
pub use fingerprint::Fingerprint;
pub use history::{History, Lineage};
pub use jobs::{Job, Task, data_host, host_of, jobs, saving_host, together};
pub use records::{
    ATTEMPTS, Attempts, Keep, Machine, Method, Place, REPOSITORY, Records, RepositoryRecord, Rule,
    SERVICE, SETTINGS, ServiceRecord, Settings, Target, Test, TestDepth, deployed,
};
pub use report::{
    age, circumstances, doubts, drill_notes, last_of_volume, notes, problems, services, size,
};
pub use restore::{Choice, RestorePlan, RestoreRequest, RestoreStep};
pub use saved::{Doubt, Part, Saved};
