//! gRPC over HTTP/2. Each message has a prefix with its length, and the trailers have the status.
//!
//! Differences from etcd:
//!
//! - The `:authority` of a call must be a host. etcd's Go clients are exempt, because version 3.4 sends a URL or a path there.
//!   So are clients built on gRPC's C library, which send their list of endpoints.
//! - A client may send pings as often as it likes. etcd closes such a connection.
//! - A server that shuts down ends its streams with `server stopped`, after which clients continue at another server.
//!
//! Requests that have arrived only in part may use 512 MiB together, and may pause for 30 seconds.

pub(crate) mod health;
pub(crate) mod request;
mod response;

pub(crate) use request::answer;
