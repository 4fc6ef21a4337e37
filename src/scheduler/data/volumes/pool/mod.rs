//! Keeps the data of projects with `x-standby` in Btrfs, as [`engines::standby::Storage`] asks.
//!
//! A host has one *pool*: a Btrfs folder that the administrator names, or one on Docker's disk, or else a file there with its
//! own file system. All data of a project is in one subvolume, so a snapshot has all of it at the same moment. `layout` has
//! the paths. Start reading at `storage`, which only hands each request to its file.
//!
//! Containers reach the data through a [`Gate`]: a lasting link to a link below `/run`. The second one exists only while the
//! data is open. So after a reboot, Docker starts no container on data that another host may have taken over.
//!
//! # Invariants
//!
//! - **A subvolume gets its name when it is complete and synced.** Everything in `staging` may be deleted.
//! - **A received snapshot stays read-only.** Services run on a snapshot of it, so it can be the parent of later changes.
//! - **Nothing with content is hidden or replaced.** It becomes old data.
//! - **The pool offers no more space than its disk can back, and is never formatted twice.**

mod disk;
mod docker;
mod fault;
mod fenced;
mod gate;
mod handle;
mod job;
mod layout;
mod mounts;
mod move_in;
mod move_out;
mod old_data;
mod opening;
mod own_path;
mod programs;
mod restoring;
mod room;
mod snapshots;
mod storage;
mod support;
mod transfer;
mod trial;
mod unsendable;
mod upkeep;

pub use gate::Gate;
pub use handle::Pool;
