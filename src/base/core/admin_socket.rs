//! Where the admin socket is.
//!
//! The agent of a host uses [`SYSTEM_SOCKET`], one of an ordinary user has it in a folder of that user, and the command
//! line looks in both places.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;

/// The socket of the host's agent.
pub const SYSTEM_SOCKET: &str = "/run/portolan/admin.sock";
/// The name of the socket in any other folder.
pub const FILE: &str = "admin.sock";
/// The group of administrators besides root. It can read the agent's files anyway.
pub const GROUP: &str = "portolan";
/// The group whose members may use keys, services and sessions at the HTTP port of a secure cluster.
pub const CLIENT_GROUP: &str = "portolan-clients";
/// The header of a refusal that a caller of a server's admin socket would not get.
pub const NEEDED_HEADER: &str = "x-portolan-needs-admin-socket";

/// The admin socket of this host's agent, if this user can connect to one.
pub fn find_admin_socket() -> Option<PathBuf> {
    let own = user_socket();
    let own = own.parent().is_some_and(is_private).then_some(own);
    own.into_iter().chain([SYSTEM_SOCKET.into()]).find(|path| UnixStream::connect(path).is_ok())
}

/// The socket of an agent that this ordinary user has started.
pub fn user_socket() -> PathBuf {
    Path::new(&format!("/tmp/portolan-{}", geteuid())).join(FILE)
}

/// Whether only this user can put a socket into the folder.
pub fn is_private(folder: &Path) -> bool {
    let is_own =
        |it: fs::Metadata| it.is_dir() && it.uid() == geteuid().as_raw() && it.mode() & 0o022 == 0;
    fs::symlink_metadata(folder).is_ok_and(is_own)
}
