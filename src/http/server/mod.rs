//! The HTTP/1.1 server: it accepts connections, reads requests and sends answers.
//!
//! [`listener`] accepts connections and limits their number. [`connection`] serves HTTP on each of
//! them with hyper, and stops working on an answer when its client hangs up. [`stream`] stands
//! between hyper and the socket: it adds time limits, notices that a client hangs up, and accepts
//! the request lines that Go accepts. When there are too many connections, [`connections`] closes
//! an idle connection for each new one. [`refusal`] explains why a request is too long.
//!
//! This module does not choose the answers: [`run`] gets a function that turns a request into its
//! response.

mod accept;
mod activity;
mod connection;
mod connections;
mod listener;
mod refusal;
mod request_body;
mod stream;
#[cfg(test)]
mod tests;

pub(super) use accept::Peer;
pub(super) use connection::Takeover;
pub(super) use listener::{Limits, run};
