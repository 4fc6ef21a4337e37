//! Reaches the volumes of a host, on a second kind of stream beside those to its Engine.
//!
//! `wire` has the protocol, and [`Remote`] is its client. `host::volumes` answers.

mod counted;
mod paths;
mod remote;
mod unprunable;
mod upload;
mod wire;

pub use counted::Counted;
pub use paths::{PathFacts, PathKind, PathRequest};
pub use remote::Remote;
pub use unprunable::{is_unprunable, unprunable_options};
pub use upload::{Upload, Uploaded};
pub use wire::{
    BUFFER_BYTES, Incoming, Inspection, Installation, Outgoing, Packed, Request, Result, UserRange,
    VolumeError, on_thread, receive, send,
};
