//! Opens the admin socket, with its permissions.
//!
//! Any user that can open the socket is an administrator, so only its file mode guards it. [`base::admin_socket`] has
//! its usual places. Each of several agents on one host has it in its data folder.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use base::admin_socket::{FILE, GROUP, SYSTEM_SOCKET, is_private, user_socket};
use config::{Config, ListenAddress, UnixSockets};
use nix::unistd::{Group, getegid, geteuid};
use tokio::net::UnixListener;

use super::NodeError;
use super::unix_socket::{self, SocketFile};

const HTTP_PORT: u16 = 8500;

/// Opens the configured socket, or the first usual one that can be opened. The agent also runs without one.
pub(super) fn open(
    config: &Config,
    data_dir: &Path,
) -> Result<Option<(UnixListener, SocketFile)>, NodeError> {
    if let Some(path) = &config.secure.admin_socket {
        let failed = |error: io::Error| {
            NodeError::Listen("admin_socket", path.display().to_string(), error.to_string())
        };
        return listen(path).map(Some).map_err(failed);
    }
    let mut places = Vec::new();
    if !shares_host(config) {
        places.push(PathBuf::from(SYSTEM_SOCKET));
        places.extend((!geteuid().is_root()).then(user_socket));
    }
    for path in places {
        match create_folder(&path).and_then(|()| listen(&path)) {
            Ok(opened) => return Ok(Some(opened)),
            Err(error) => tracing::debug!(?path, %error, "the admin socket can't be here"),
        }
    }
    let opened = listen(&data_dir.join(FILE));
    let warn = |error: &io::Error| tracing::warn!(%error, "no admin socket; set admin_socket");
    Ok(opened.inspect_err(warn).ok())
}

/// Whether the addresses are those of one of several agents. The command line must not take such an agent
/// for that at 127.0.0.1:8500.
fn shares_host(config: &Config) -> bool {
    let all = config.addresses.http.resolve().unwrap_or_default();
    let is_unusual = |address: &ListenAddress| match address {
        ListenAddress::Ip(at) if at.port() != HTTP_PORT => true,
        ListenAddress::Ip(at) => {
            matches!(at.ip(), IpAddr::V4(ip) if ip.is_loopback() && ip != Ipv4Addr::LOCALHOST)
        }
        ListenAddress::Unix(_) => false,
    };
    !all.is_empty() && all.iter().all(is_unusual)
}

fn create_folder(socket: &Path) -> io::Result<()> {
    let folder = socket.parent().unwrap_or(socket);
    let is_system = socket == Path::new(SYSTEM_SOCKET);
    match DirBuilder::new().mode(if is_system { 0o755 } else { 0o700 }).create(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ if is_system || is_private(folder) => Ok(()),
        _ => Err(io::Error::other("the folder belongs to another user")),
    }
}

fn listen(path: &Path) -> io::Result<(UnixListener, SocketFile)> {
    let group = Group::from_name(GROUP).ok().flatten().map(|group| group.gid);
    let with = |group: Option<&str>, mode| UnixSockets {
        user: None,
        group: group.map(str::to_owned),
        mode: Some(mode),
    };
    let is_shared = group.is_some_and(|group| geteuid().is_root() || group == getegid());
    let shared = is_shared.then(|| unix_socket::open(path, &with(Some(GROUP), 0o660)));
    let opened = match shared {
        Some(Ok(opened)) => opened,
        _ => unix_socket::open(path, &with(None, 0o600))?,
    };
    tracing::info!("serving administrators on unix://{}", path.display());
    Ok(opened)
}
