//! The connection between two datacenters. This module stores nothing, and its caller decides who may link.
//!
//! ```text
//!   dialer                                listener
//!     │ ◄────────── TCP, TLS 1.3 ──────────► │
//!     │ ───── hello, signature, proofs ────► │  Incoming: answer or refuse
//!     │ ◄──── hello, signature, proofs ───── │
//!     │ ────────── accept or refuse ───────► │  Pending: store the link, then accept
//!     │ ◄───────── accept or refuse ──────── │
//!     │ ◄───── calls, answers and pings ───► │
//! ```
//!
//! | module | what it does |
//! |---|---|
//! | `session` | TLS, and the messages of the handshake |
//! | `key`, `shared` | the key of a datacenter; what two datacenters share for `join -wan` |
//! | `handshake`, `listener` | the steps above; the bounds for callers that have proved nothing yet |
//! | `frame`, `outbox`, `exchange` | the calls of both sides, without I/O |
//! | `connection` | reads and writes the frames, and notices silence |
//!
//! # Decisions
//!
//! - **The certificate of TLS means nothing.** Each side signs a value that is exported from the session
//!   (RFC 8446, section 7.5) with its link key, and binds its proofs to the same value. Somebody in between
//!   has two sessions with two values, and so can pass nothing on. In return, a cluster needs no key before
//!   its first link, and a wrong key or certificate is refused with its cause instead of an alert of TLS.
//! - **The frames are our own.** In HTTP/2 and in the protocol of the servers, only the dialer makes calls.

mod connection;
mod error;
mod exchange;
mod frame;
mod handshake;
mod key;
mod listener;
mod outbox;
mod session;
mod shared;
#[cfg(test)]
mod tests;

pub(crate) use connection::{Connection, Driver};
pub(crate) use error::CallError;
pub use error::{Refusal, WireError};
pub(crate) use handshake::{Dial, Hello, Incoming, Peer, Pending, Proof, dial};
pub(crate) use key::LinkKey;
pub(crate) use listener::Listener;
pub(crate) use shared::Basis;
pub use shared::Shared;
