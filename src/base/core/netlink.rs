//! A plain connection to the kernel, for requests that no library of this program encodes, and for
//! transactions that are too large for the libraries' sockets.
//!
//! The kernel answers while it receives a request, so nothing here waits for it. A long answer still takes
//! its time.

use std::io::{self, Read as _};

use netlink_bindings::utils::{align, finalize_nested_header, push_nested_header, write_header};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Socket, Type};

// Numbers of the kernel: `linux/socket.h` and `linux/netlink.h`.
const NETLINK: i32 = 16;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const REQUEST: u16 = 1;
const HEADER_BYTES: usize = 16;
/// The bits of an attribute's type that are no flags.
const TYPE_BITS: u16 = 0x3fff;
/// The flag of a request for all objects of a kind.
pub const DUMP: u16 = 0x300;
/// The flags of a request that adds an object at the end of its list.
pub const CREATE: u16 = 0xc00;

/// The limit for a transaction and for its answers. The kernel takes the memory only when it needs it.
const QUEUE_BYTES: usize = 32 * 1024 * 1024;
/// The kernel sends at most half of this at once.
const ANSWER_BYTES: usize = 64 * 1024;

/// The part of the kernel that a connection leads to.
#[derive(Clone, Copy, Debug)]
pub enum Subsystem {
    /// The state of sockets.
    Sockets = 4,
    /// nftables and connection tracking.
    Netfilter = 12,
    /// The parts that are found by their names, such as WireGuard.
    Generic = 16,
}

/// A connection that concerns the network namespace of the thread that has opened it.
#[derive(Debug)]
pub struct Connection(Socket);

impl Connection {
    /// Opens a connection.
    ///
    /// # Errors
    ///
    /// If the kernel lacks this part.
    pub fn open(subsystem: Subsystem) -> io::Result<Self> {
        let socket = Socket::new(NETLINK.into(), Type::RAW, Some((subsystem as i32).into()))?;
        socket.set_nonblocking(true)?;
        // Only the machine's root may go beyond the host's limits.
        if setsockopt(&socket, sockopt::SndBufForce, &QUEUE_BYTES).is_err()
            || setsockopt(&socket, sockopt::RcvBufForce, &QUEUE_BYTES).is_err()
        {
            socket.set_send_buffer_size(QUEUE_BYTES)?;
            socket.set_recv_buffer_size(QUEUE_BYTES)?;
        }
        Ok(Self(socket))
    }

    /// Sends messages, and passes the content of each answer to `receive`.
    ///
    /// # Errors
    ///
    /// The first one that the kernel reports.
    pub fn exchange(&mut self, messages: &[u8], mut receive: impl FnMut(&[u8])) -> io::Result<()> {
        self.0.send(messages)?;
        let (mut buffer, mut outcome) = (vec![0; ANSWER_BYTES], Ok(()));
        loop {
            let mut rest = match self.0.read(&mut buffer) {
                Ok(length) => &buffer[..length],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return outcome,
                Err(error) => return Err(error),
            };
            while let Some((length, kind)) = bytes_at(rest, 0).zip(bytes_at(rest, 4)) {
                let length = (u32::from_ne_bytes(length) as usize).max(HEADER_BYTES);
                let content = rest.get(HEADER_BYTES..length.min(rest.len())).unwrap_or_default();
                match (u16::from_ne_bytes(kind), bytes_at(content, 0).map(i32::from_ne_bytes)) {
                    (ERROR | DONE, Some(code @ ..0)) => {
                        let error = io::Error::from_raw_os_error(code.saturating_neg());
                        outcome = outcome.and(Err(error));
                    }
                    (ERROR | DONE, _) => {}
                    _ => receive(content),
                }
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}

/// Encodes a request, whose content `fill` appends.
pub fn request(kind: u16, flags: u16, fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut message = vec![0; HEADER_BYTES];
    fill(&mut message);
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
    message[..4].copy_from_slice(&length.to_ne_bytes());
    message[4..6].copy_from_slice(&kind.to_ne_bytes());
    message[6..8].copy_from_slice(&(flags | REQUEST).to_ne_bytes());
    message
}

/// Appends an attribute.
pub fn put(message: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let start = write_header(message, kind);
    message.extend(value);
    let length = u16::try_from(message.len() - start).unwrap_or(u16::MAX);
    message[start..start + 2].copy_from_slice(&length.to_ne_bytes());
    align(message);
}

/// Appends an attribute that consists of those which `fill` appends. They may have 64 KiB.
pub fn nest(message: &mut Vec<u8>, kind: u16, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = push_nested_header(message, kind);
    fill(message);
    finalize_nested_header(message, start);
}

/// The value of an attribute. Each further part of `path` leads into the value of the last one.
pub fn find<'a>(attributes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(attributes, |attributes, wanted| {
        items(attributes).find_map(|(kind, value)| (kind == *wanted).then_some(value))
    })
}

/// The type and the value of each attribute.
pub fn items(mut attributes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_ne_bytes(bytes_at(attributes, 0)?));
        let kind = u16::from_ne_bytes(bytes_at(attributes, 2)?) & TYPE_BITS;
        let value = attributes.get(4..length)?;
        attributes = attributes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, value))
    })
}

/// The bytes at an offset, if there are so many.
pub fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}
