//! Runs the program restic, and has the requests with which a server lets a host do that.
//!
//! The real program writes the repositories, and no library. So an idle agent holds no memory for backups, and a job that
//! hangs can be killed. `restic` has the commands, `process` watches one, and `messages` reads why it has failed.
//! `snapshot` has the names in a backup, `fetch` writes one to a folder, and `histories` finds the repositories of clusters.
//!
//! Hosts have no port for each other. For a repository on another host, restic starts `portolan dial-stdio` in the place of
//! rclone, and speaks its REST protocol on that. The server passes this connection on.

mod error;
mod fetch;
mod histories;
mod messages;
mod process;
mod repository;
mod restic;
mod snapshot;
mod wire;

pub use error::{BackupError, Fault, Result, failure};
pub use fetch::{SparseFile, content, name_in_snapshot};
pub use histories::{FoundHistory, Histories};
pub use repository::Repository;
pub use restic::{Bound, Restic};
pub use snapshot::{
    CLUSTER_TAG, HOLES_FILE, ONLY_NAME, RANGE_FILE, Snapshot, UNFINISHED_TAG, folder_of, image_tag,
    number_tag, original_tag, tags_of, tree_tag,
};
pub use wire::{Event, Order, Probe, Request, ServiceData, Trial, Work};
