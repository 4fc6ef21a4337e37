//! Where the agent listens for the calls of the Docker Engine and of the plugin for CNI.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// Where the Engine looks for the driver.
pub const ENGINE_SOCKET: &str = "/run/docker/plugins/portolan.sock";
/// Where the agent listens if the proxy of the package has the Engine's socket.
pub const AGENT_SOCKET: &str = "/run/portolan/plugin.sock";

/// Opens the socket at which the Engine's calls arrive, and returns it with its path. Only root may use
/// it, as with that of the Engine.
///
/// # Errors
///
/// The file can't be created.
pub fn open_socket() -> io::Result<(UnixListener, &'static Path)> {
    let has_proxy = UnixStream::connect(ENGINE_SOCKET).is_ok();
    let path = Path::new(if has_proxy { AGENT_SOCKET } else { ENGINE_SOCKET });
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok((listener, path))
}
