//! Runs the program restic, and has the requests with which a server lets a host do that.
//!
//! The real program writes the repositories, and no library. So an idle agent holds no memory for backups, and a job that
//! hangs can be killed. `restic` has the commands, `process` watches one, and `snapshot` has the names in a backup.
//!
//! Hosts have no port for each other. For a repository on another host, restic starts `portolan dial-stdio` in the place of
//! rclone, and speaks its REST protocol on that. The server passes this connection on.

mod process;
mod restic;
mod snapshot;
mod wire;

pub use restic::{Repository, Restic};
pub use snapshot::{
    CLUSTER_TAG, ONLY_NAME, ORIGIN, Snapshot, folder_of, image_tag, original_tag, part_tag,
    tree_tag,
};
pub use wire::{Event, Request, ServiceData, Work};
