//! One client's connection, served by one task.
//!
//! `handshake` opens or moves the session. Then `pipeline` reads what has arrived, answers what it can, and sends all
//! answers with one write. It keeps these rules:
//!
//! - Requests take effect and are answered in their order. Only a ping may overtake others.
//! - Consecutive writes form a batch, and only one batch is under way.
//! - A read waits for the earlier writes, and for a barrier that began after its arrival. So it is never stale.
//! - An event comes before any reply that shows its change, and after the reply that set its watch.
//! - A client that doesn't read its replies gets no more. Its requests wait, and at a limit they are no longer read.

mod backlog;
mod budget;
mod handshake;
mod pipeline;
mod reads;
mod responder;
mod wire;
mod writes;

pub(crate) use budget::Budget;
pub(crate) use handshake::{Peer, serve};
