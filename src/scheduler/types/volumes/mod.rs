//! The records with which the data of named volumes is backed up, restored and moved.
//!
//! What stops containers is a [`Transfer`] in the store. A server begins it, and the leader takes it through its
//! steps (`planner::transfers`), so it outlives both the command and the leader. While it lasts, the planner keeps
//! the volume's users stopped. The data itself travels between hosts (`engines::volumes`, `host::volumes`).
//!
//! A move also takes the anonymous volumes of the users along. `anonymous` says when these count as data.
//!
//! # Invariants
//!
//! - **Data arrives under another name**, `NAME.incoming-ID`. One rename on the disk gives it the volume's
//!   name when it is complete.
//! - **The old data is the truth until one write**, which changes the volume's host and ends the transfer.
//! - **No container starts on data that is out of date.** That write, and each one that gives a transfer up,
//!   lists the host with the other copy among the leftovers. That host gets no user of the volume until it has
//!   renamed its copy to `NAME.old-TIME`.
//! - **Only unfinished copies are deleted.**

mod anonymous;
mod change;
mod records;
mod together;
mod twins;
pub mod view;

pub(crate) use anonymous::left_behind;
pub use anonymous::{AnonymousVolume, Luggage, MovedReplica, left_behind_name, parked_name};
pub use change::{Conversion, ConversionPlan, Intent, VolumeChange};
pub use records::{
    KEY, Kind, RENEWAL_INTERVAL, STAMP_FILE, Step, Transfer, Transfers, Update, incoming_for,
    is_volume_name, old_name,
};
pub(crate) use together::copies_together;
pub(crate) use twins::twins;
pub use view::{Role, VolumeView, volumes};
