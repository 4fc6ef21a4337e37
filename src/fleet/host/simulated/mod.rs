//! A container engine in memory, for the simulation and for tests with many hosts.
//!
//! A [`Program`] says how a container behaves, and travels in its template. The [`Engine`] has no task of
//! its own: each call first carries out what has become due. It notes each [`Run`] of a container, so a test
//! can tell what ran where and when without asking the scheduler.

mod engine;
mod machine;
mod program;

pub use engine::Engine;
pub use machine::Run;
pub use program::Program;
