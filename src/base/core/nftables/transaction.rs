//! Sends changes to the kernel, which carries out all of them or none.

use std::io::{self, Read as _};

use netlink_bindings::nftables::{Chained, ChainedFinal, Nfgenmsg};
use netlink_bindings::traits::NetlinkChained as _;
use netlink_socket2::{NetlinkSocket, ReplyError};
use socket2::{Socket, Type};

use crate::netlink::Connection;

// Numbers of the kernel: `linux/netfilter.h` and `linux/netfilter/nfnetlink.h`.
const FAMILY_INET: u8 = 1;
/// The family and the protocol of a socket: `linux/socket.h` and `linux/netlink.h`.
const NETLINK: i32 = 16;
const NETFILTER: i32 = 12;
/// The id of the message that begins or ends a transaction of nftables.
const NFTABLES: u16 = 10;

/// The header of each request.
pub fn header() -> Nfgenmsg {
    Nfgenmsg { nfgen_family: FAMILY_INET, ..Nfgenmsg::default() }
}

/// Sends the requests that `fill` adds as one transaction.
///
/// # Errors
///
/// That of the kernel. Nothing has changed then.
pub fn commit(
    socket: &mut NetlinkSocket,
    fill: impl FnOnce(&mut Chained<'static>),
) -> io::Result<()> {
    let batch = transaction(socket.reserve_seq(256), fill);
    let answer = socket.request_chained(&batch)?.recv_all();
    // The text has the kernel's explanation.
    answer.map_err(|error| io::Error::new(error.as_io_error().kind(), error.to_string()))
}

/// Like [`commit`], on a new socket that can be passed to another process. The library doesn't give its
/// own sockets away.
///
/// # Errors
///
/// As for [`commit`].
pub fn commit_on_new_socket(fill: impl FnOnce(&mut Chained<'static>)) -> io::Result<Socket> {
    let socket = Socket::new(NETLINK.into(), Type::RAW, Some(NETFILTER.into()))?;
    socket.set_nonblocking(true)?;
    socket.send(transaction(1, fill).payload())?;
    // The kernel has answered each request by now, with a header and an error number.
    let mut answer = [0; 20];
    loop {
        match (&socket).read(&mut answer) {
            Ok(_) => {
                let [.., a, b, c, d] = answer;
                let error = i32::from_ne_bytes([a, b, c, d]);
                if error != 0 {
                    return Err(io::Error::from_raw_os_error(error.saturating_neg()));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(socket),
            Err(error) => return Err(error),
        }
    }
}

/// Like [`commit`], for any number of requests.
pub(super) fn commit_large(
    kernel: &mut Connection,
    fill: impl FnOnce(&mut Chained<'static>),
) -> io::Result<()> {
    kernel.exchange(transaction(1, fill).payload(), |_| {})
}

fn transaction(sequence: u32, fill: impl FnOnce(&mut Chained<'static>)) -> ChainedFinal<'static> {
    let mut limits = Nfgenmsg::new();
    limits.set_res_id(NFTABLES);
    let mut batch = Chained::new(sequence);
    batch.request().op_batch_begin_do(&limits);
    fill(&mut batch);
    batch.request().op_batch_end_do(&limits);
    batch.finalize()
}

/// The error of a request that only reads.
pub(super) fn read_error(error: &ReplyError) -> io::Error {
    error.as_io_error().kind().into()
}
