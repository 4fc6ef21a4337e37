//! A container engine in memory, for the simulation and for tests with many hosts.
//!
//! A [`Program`] says how a container behaves, and travels in its template. The [`Engine`] has no task of
//! its own: each call first carries out what has become due. It notes each [`Run`] of a container, so a test
//! can tell what ran where and when without asking the scheduler. Each run leaves [`Write`]s in its volumes, and the
//! [`Keeper`] copies them in a move, so a test can also tell whether data was lost. A [`Disk`] keeps the data of
//! projects with `x-standby` on the same machine.

mod database;
mod engine;
mod keeper;
mod machine;
mod pool;
mod program;
mod storage;
mod volumes;

pub use database::{DatabaseCopy, Findings};
pub use engine::Engine;
pub use keeper::Keeper;
pub use machine::{DiskImage, Run};
pub use pool::Files;
pub use program::Program;
pub use storage::{Disk, DiskFaults, PoolImage};
pub use volumes::{Rows, Write};
