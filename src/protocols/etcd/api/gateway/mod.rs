//! The JSON gateway: each method of gRPC as a `POST` below `/v3`, in the dialect of grpc-gateway 1.
//!
//! [`request`] converts JSON into encoded messages, and [`json_writer`] converts the answers back. Both
//! follow the descriptors of the protocol, so a handler does not know how it was called.

pub(crate) mod json_writer;
pub(crate) mod paths;
pub(crate) mod request;
mod response;

pub(crate) use response::answer;
