//! Works with the Docker Engine of any host. Servers, hosts and the command line all need this.
//!
//! Logs, `exec`, images and the data of volumes are too large for the store. They travel on streams, many of
//! which share one connection ([`tunnel`]). A caller asks its [`Engines`] for a host, and gets the same client as for
//! a local Engine. So one function finds, pulls or copies an image wherever it runs ([`images`]). A second kind of
//! stream leads to the host's agent, which packs and unpacks [`volumes`], and sends and receives the [`files`] of projects.
//!
//! This crate has the mechanisms. What to pull, copy or move is decided in `deploy`, `controller` and `host`.
//!
//! Start reading at [`tunnel`].

pub mod backups;
mod connect;
pub mod files;
mod found;
pub mod images;
pub mod logs;
pub mod proxy;
pub mod standby;
pub mod starts;
pub mod tunnel;
pub mod volumes;

pub use connect::Engines;
pub use found::found;
