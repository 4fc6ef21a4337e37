//! Checks the head of a request, which is its first line and its headers, before a handler runs.
//!
//! Each file has one part of this work, and [`super::dispatch`] calls the parts in order. Some
//! checks are those of Go's HTTP server, which runs them before Consul gets a request. Clients
//! depend on these checks too.

mod access;
mod browser;
mod go;
mod log;
mod namespace;
pub(super) mod path;
mod text;
mod unserved;

pub use access::{Access, Network};
pub(super) use browser::Browsers;
pub(super) use go::answer;
pub(super) use log::RequestLog;
pub(super) use namespace::{NO_NAMESPACES, refuse_namespace};
pub(super) use text::text;
pub(super) use unserved::refuse_unserved;
