//! A call of a method, whether it came as gRPC or as JSON.
//!
//! [`method`] hides the types of a handler's messages, so everything else is compiled once. [`call`]
//! checks a request, runs its handler, and drops that at its deadline, at the loss of the leader, or at
//! the shutdown.

mod call;
mod caller;
mod encoded;
mod method;
mod upload;

pub(crate) use call::{Answers, Call, Calls, follow_leader};
pub(crate) use caller::{Caller, parse_timeout};
pub(crate) use encoded::{Encoded, Messages};
pub(crate) use method::{Method, bidirectional, server_stream, unary};
pub(crate) use upload::{Upload, Uploads, too_large};
