//! Opens a Unix socket for the HTTP API, with the owner and the permissions of the configuration.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _, lchown};
use std::path::{Path, PathBuf};

use config::UnixSockets;
use nix::unistd::{Group, User};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixListener;

use super::listen::BACKLOG;

/// The file of a socket. Dropping this value removes the file.
pub struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.0)); // the next start removes a file that stays
    }
}

/// Opens the socket. It accepts connections only after it has its owner and its permissions.
pub fn open(path: &Path, options: &UnixSockets) -> io::Result<(UnixListener, SocketFile)> {
    let user = id("user", options.user.as_deref(), |name| {
        Ok(User::from_name(name)?.map(|user| user.uid.as_raw()))
    })?;
    let group = id("group", options.group.as_deref(), |name| {
        Ok(Group::from_name(name)?.map(|group| group.gid.as_raw()))
    })?;
    remove_stale(path)?;
    let socket = new_socket()?;
    socket.bind(&SockAddr::unix(path)?)?;
    let file = SocketFile(path.to_owned());
    if let Some(mode) = options.mode {
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    lchown(path, user, group).map_err(|error| {
        io::Error::other(format!(
            "cannot set the user and group of unix_sockets: {error}. The agent must be this user \
             and in this group, or have CAP_CHOWN"
        ))
    })?;
    socket.listen(BACKLOG)?;
    Ok((UnixListener::from_std(socket.into())?, file))
}

fn new_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// The id of a user or a group, which is configured as a number or as a name.
fn id(
    kind: &str,
    configured: Option<&str>,
    look_up: impl Fn(&str) -> io::Result<Option<u32>>,
) -> io::Result<Option<u32>> {
    let Some(text) = configured else { return Ok(None) };
    if let Ok(id) = text.parse() {
        return Ok(Some(id));
    }
    let unknown = || io::Error::other(format!("unix_sockets.{kind}: there is no {kind} {text:?}"));
    look_up(text)?.ok_or_else(unknown).map(Some)
}

/// Removes the socket that a killed agent has left. Any other file stays.
fn remove_stale(path: &Path) -> io::Result<()> {
    let Ok(metadata) = fs::symlink_metadata(path) else { return Ok(()) };
    if !metadata.file_type().is_socket() {
        return Err(io::Error::other("this file is not a socket; remove it, or name another path"));
    }
    match new_socket()?.connect(&SockAddr::unix(path)?) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::other("another program listens there")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_socket_without_a_listener_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (path, options) = (folder.path().join("http"), UnixSockets::default());
        let refusal = |options| open(&path, options).err().unwrap().to_string();
        let first = open(&path, &options).unwrap();
        assert_eq!(refusal(&options), "another program listens there");
        drop(first);

        let unknown = UnixSockets { group: Some("no such".to_owned()), ..UnixSockets::default() };
        assert_eq!(refusal(&unknown), "unix_sockets.group: there is no group \"no such\"");

        fs::write(&path, "data").unwrap();
        assert!(refusal(&options).starts_with("this file is not a socket"));
        assert_eq!(fs::read_to_string(&path).unwrap(), "data");
    }
}
