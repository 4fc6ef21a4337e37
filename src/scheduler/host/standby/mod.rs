//! A host's part of `x-standby`: it sends or receives snapshots, fences the project, and reports.
//! [`fleet_types::standby`] has the terms and the invariants.
//!
//! Each dataset has one `Worker`, so a slow project delays no other. A worker is a `State` and a few loops around it.
//! Each loop waits for only one kind of thing: the fence for its timer, the reporter for the store, a transfer for the
//! network. The decisions are made without I/O in `state`, `fence` and `contact`.
//!
//! | module | what it does |
//! |---|---|
//! | `supervisor` | starts the workers, and gives them records, lease renewals and incoming streams |
//! | `worker` | the fence timer, the closing of the data, and the note for the next start of the agent |
//! | `state`, `report` | all that a worker knows, and the report that follows from it |
//! | `descent` | the active host: whether its data is the newest |
//! | `scrub` | finds damage in either copy |
//! | `fence` | the active host: when it arms the failover, and when it has to stop the project |
//! | `contact` | the standby host: what it knows of the active host |
//! | `data` | makes the storage match the record |
//! | `active`, `receiver`, `wire` | heartbeats and transfers |
//! | `reporter`, `problems` | writes the report, and keeps its error steady |
//!
//! Start reading at `worker`.
//!
//! # Invariants
//!
//! - **A host saves what it promises before it promises it.** A heartbeat has only a generation and an arm number that are
//!   in the active host's note, and it is confirmed only when they are in the standby host's note.
//! - **A lease renewal counts only after the records were read under that lease.**

mod active;
mod contact;
mod data;
mod descent;
mod fence;
mod problems;
mod receiver;
mod report;
mod reporter;
mod scrub;
mod state;
mod supervisor;
mod wire;
mod worker;

pub use supervisor::Standbys;
pub(crate) use supervisor::{Gates, Supervisor};
