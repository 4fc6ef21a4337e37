//! Asks the kernel who has the other end of a local connection. All functions but [`user_of`] block.
//!
//! Source: Linux, `sock_diag(7)` and `proc(5)`.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs;
use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use http_server::Peer;
use nix::libc;
use nix::unistd::{Gid, Uid, User, getgrouplist};
use socket2::{Domain, Protocol, Socket, Type};

/// The type of a message that asks for a socket or describes it: `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// The length of the question: `nlmsghdr` and `inet_diag_req_v2`.
const QUESTION_BYTES: u32 = 72;
/// The offsets in the answer, which is `nlmsghdr` and `inet_diag_msg`.
const TYPE_AT: usize = 4;
const REMOTE_PORT_AT: usize = 22;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;

/// The owner of the client's end of a connection.
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) is_this_process: bool,
    holder: Holder,
}

/// How the client's process is found.
enum Holder {
    /// It has the socket with this inode open.
    Inode(u32),
    /// The kernel has named its group and, if this process can see it, its id.
    Named { group: u32, process: Option<i32> },
}

impl Owner {
    /// Fails if the client has closed the connection, or is on another host.
    pub(super) fn of(peer: Peer) -> io::Result<Self> {
        match peer {
            Peer::Tcp { client, server } => {
                let (user, inode) = find_socket(client, server)?;
                let is_this_process = holds(Path::new("/proc/self"), inode)?;
                // This process may have closed the socket while its files were listed.
                if find_socket(client, server)? != (user, inode) {
                    return Err(closed());
                }
                Ok(Self { user, is_this_process, holder: Holder::Inode(inode) })
            }
            Peer::Unix(client) => Ok(Self {
                user: client.uid(),
                is_this_process: client.pid().map(i32::cast_unsigned) == Some(std::process::id()),
                holder: Holder::Named { group: client.gid(), process: client.pid() },
            }),
            Peer::Unknown => Err(closed()),
        }
    }

    /// The groups of the user, and those of the client's process if this process may look at it. A
    /// service can have groups that its user lacks.
    pub(super) fn groups(&self) -> BTreeSet<u32> {
        let mut groups = groups_of_user(self.user).unwrap_or_default();
        let of_process = match self.holder {
            Holder::Inode(inode) => processes().find_map(|process| {
                let groups = groups_of_process(&process, self.user)?;
                holds(&process, inode).ok()?.then_some(groups)
            }),
            Holder::Named { group, process } => {
                groups.insert(group);
                let process = process.map(|id| PathBuf::from(format!("/proc/{id}")));
                process.and_then(|process| groups_of_process(&process, self.user))
            }
        };
        groups.extend(of_process.unwrap_or_default());
        groups
    }
}

/// The user at the other end of a connection. Fails as [`Owner::of`] does.
pub(super) fn user_of(peer: Peer) -> io::Result<u32> {
    match peer {
        Peer::Tcp { client, server } => Ok(find_socket(client, server)?.0),
        Peer::Unix(client) => Ok(client.uid()),
        Peer::Unknown => Err(closed()),
    }
}

fn closed() -> io::Error {
    io::Error::other("no process of this host has the connection open")
}

/// The user and the inode of the TCP socket at `client` that is connected to `server`.
fn find_socket(client: SocketAddr, server: SocketAddr) -> io::Result<(u32, u32)> {
    let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
    let mut kernel = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM, Some(protocol))?;
    kernel.set_nonblocking(true)?; // the kernel has answered when `send` returns
    kernel.send(&question(client, server))?;
    let mut answer = [0; 1024];
    let length = kernel.read(&mut answer)?;
    let number = |at: usize| {
        u32::from_ne_bytes([answer[at], answer[at + 1], answer[at + 2], answer[at + 3]])
    };
    // If there is no such connection, the kernel may describe a listener at this port. A socket
    // that its process has closed has no inode, and may be shown as that of root.
    let is_open = length >= INODE_AT + 4
        && answer[TYPE_AT..].starts_with(&BY_FAMILY.to_ne_bytes())
        && answer[REMOTE_PORT_AT..].starts_with(&server.port().to_be_bytes())
        && number(INODE_AT) != 0;
    if is_open { Ok((number(USER_AT), number(INODE_AT))) } else { Err(closed()) }
}

fn question(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    const REQUEST: u16 = 1;
    const TCP: u8 = 6;
    const IPV4: u8 = 2;
    const IPV6: u8 = 10;
    let address = |of: SocketAddr| match of.ip().to_canonical() {
        IpAddr::V4(address) => [address.octets(), [0; 4], [0; 4], [0; 4]].concat(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let family = if client.ip().to_canonical().is_ipv4() { IPV4 } else { IPV6 };
    let parts: [&[u8]; 12] = [
        &QUESTION_BYTES.to_ne_bytes(),
        &BY_FAMILY.to_ne_bytes(),
        &REQUEST.to_ne_bytes(),
        &[0; 8], // the numbers of the message and of its sender
        &[family, TCP, 0, 0],
        &[0xff; 4], // in any state
        &client.port().to_be_bytes(),
        &server.port().to_be_bytes(),
        &address(client),
        &address(server),
        &[0; 4],    // on any interface
        &[0xff; 8], // with any cookie
    ];
    parts.concat()
}

/// The folders of all processes.
fn processes() -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let is_number = |name: &str| name.parse::<u32>().is_ok();
    entries
        .filter(move |entry| entry.file_name().to_str().is_some_and(is_number))
        .map(|entry| entry.path())
}

/// Whether the process with this folder has a socket open.
fn holds(process: &Path, inode: u32) -> io::Result<bool> {
    let socket = PathBuf::from(format!("socket:[{inode}]"));
    for file in fs::read_dir(process.join("fd"))? {
        if fs::read_link(file?.path()).is_ok_and(|target| target == socket) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The groups with which a process opens files; `None` unless it does so as `user`.
fn groups_of_process(process: &Path, user: u32) -> Option<Vec<u32>> {
    let status = fs::read(process.join("status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let numbers = |name: &str| -> Option<Vec<u32>> {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().map(|number| number.parse().ok()).collect()
    };
    let mut groups = numbers("Groups:")?;
    groups.push(*numbers("Gid:")?.last()?);
    (numbers("Uid:")?.last() == Some(&user)).then_some(groups)
}

fn groups_of_user(user: u32) -> Option<BTreeSet<u32>> {
    let user = User::from_uid(Uid::from_raw(user)).ok()??;
    let groups = getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()?;
    Some(groups.into_iter().map(Gid::as_raw).collect())
}
