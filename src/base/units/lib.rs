//! Reads and writes durations and sizes in bytes, and reads booleans.
//!
//! Consul, Docker and Docker Compose are written in Go, so their notations are those of Go's libraries. This is a crate of its
//! own, so that code without I/O can use it.

pub mod boolean;
pub mod duration;
mod number;
pub mod size;
