//! The lab provides isolated hosts, runs processes in them, and injects faults from outside.
//!
//! It doesn't know what runs on a host. The nemesis decides which faults to inject and when.
//! Everything here requires root on Linux, and disappears when the program exits, even if it is
//! killed.

pub mod clock;
pub mod cuts;
pub mod disk;
pub mod network;
pub mod pressure;
pub mod process;
pub mod switch;
pub mod syscalls;

mod disk_file;
mod error;
mod namespace;
mod tools;

pub use error::LabError;
