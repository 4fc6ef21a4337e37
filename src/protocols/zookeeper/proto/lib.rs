//! The messages of ZooKeeper's protocol, and a small client.
//!
//! A frame is a length of four bytes and a body. A connection starts with a [`ConnectRequest`] and a
//! [`ConnectResponse`]. Then the client sends [`Request`]s, and the server sends [`Reply`]s in the same order, with
//! [`Event`]s between them. A reply doesn't name its type, so its reader must know the request's [`OpCode`].
//!
//! Every `encode` appends a whole frame. Every `decode` takes the body of a frame, as [`take_frame`] returns it.
//! Decoded values are copies, so that a stored value doesn't keep a connection's buffer alive.
//!
//! As in ZooKeeper, bytes after the end of a message are ignored, and invalid UTF-8 becomes U+FFFD, which no path may
//! contain. A node's data may be null, which differs from empty. Other null values are read as empty ones, because
//! clients write either.

mod client;
mod codes;
mod connect;
mod data;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod jute;
pub mod path;
mod reply;
mod request;
mod request_codec;
#[cfg(test)]
mod tests;

pub use client::{Client, ClientError, Incoming};
pub use codes::{ErrorCode, EventKind, OpCode, xid};
pub use connect::{ConnectRequest, ConnectResponse};
pub use data::{Acl, Id, Stat};
pub use jute::{DecodeError, Frame, take_frame};
pub use reply::{Event, OpResult, Reply, Response};
pub use request::{Create, CreateKind, CreateMode, Op, Request, SetWatches};
