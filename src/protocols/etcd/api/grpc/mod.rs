//! gRPC over HTTP/2. Each message has a prefix with its length, and the trailers have the status.

pub(crate) mod health;
pub(crate) mod request;
mod response;

pub(crate) use request::answer;
