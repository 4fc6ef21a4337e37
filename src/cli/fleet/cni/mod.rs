//! This program as a plugin of CNI, the interface through which containerd and other runtimes connect
//! containers to networks.
//!
//! The runtime describes a container in environment variables and its own configuration on standard
//! input (`configuration`), and expects JSON on standard output, in the version that the configuration
//! names (`version`, `answer`). The agent does the work (`agent`); start reading in `plugin`.
//!
//! Source: Container Network Interface (CNI) Specification, 1.1.0.

mod agent;
mod answer;
mod configuration;
mod plugin;
mod version;

pub use plugin::run;
