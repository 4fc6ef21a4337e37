//! The HTTP server: it accepts connections, reads requests and sends answers.
//!
//! [`listener`] accepts connections and limits their number. [`connection`] serves HTTP on each of
//! them with hyper, and stops working on an answer when its client hangs up. [`stream`] stands
//! between hyper and the socket: it adds time limits, notices that a client hangs up, and accepts
//! the request lines that Go accepts. When there are too many connections, [`connections`] closes
//! an idle connection for each new one. [`refusal`] explains why a request is too long.
//!
//! On a port with TLS, [`https`] makes the handshake first, and [`http2`] serves the clients that
//! choose HTTP/2 in it. [`grpc`] is the port of etcd's API, whose connections [`duplex`] serves.
//!
//! This crate does not choose the answers: [`run`] gets a function that turns a request into its
//! response.
#![expect(missing_docs, clippy::missing_errors_doc, reason = "this is no part of the library")]

mod accept;
mod activity;
mod authority;
mod connection;
mod connections;
mod duplex;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod gathering;
mod grpc;
mod http2;
mod https;
mod listener;
mod peeked;
pub mod quota;
mod refusal;
mod request_body;
mod stream;
#[cfg(test)]
mod tests;

pub use accept::{Accept, Connection, Listener, Peer};
pub use connection::{HangUp, Takeover};
pub use grpc::{GrpcListener, GrpcOptions, Security};
pub use https::TlsListener;
pub use https::run_tls;
pub use listener::{Limits, run};
