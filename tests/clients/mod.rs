//! Runs unmodified programs and libraries that were written for Consul against three of our
//! servers.
//!
//! `tests/peers/get --clients` installs them. A test whose program is missing is reported as
//! skipped.

mod haproxy;
mod libraries;
pub(crate) mod patroni;
pub(crate) mod program;
mod prometheus;
mod traefik;
