//! The JSON gateway: each method of gRPC as a `POST` below `/v3`, in the dialect of grpc-gateway 1.
//!
//! [`request`] converts JSON into encoded messages, and [`json_writer`] converts the answers back. Both
//! follow the descriptors of the protocol, so a handler does not know how it was called.
//!
//! Errors have the same fields as in etcd's own builds, but the texts about invalid JSON differ. Streams work in both
//! directions over chunked HTTP/1.1 or HTTP/2, but not over WebSockets.

pub(crate) mod json_writer;
pub(crate) mod paths;
pub(crate) mod request;
mod response;

pub(crate) use response::answer;
