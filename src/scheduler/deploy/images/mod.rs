//! Decides which bytes the name of an image stands for.
//!
//! A tag such as `postgres:15` moves, but all copies of a service must run the same bytes. So the
//! command line turns each name into an [`Image`](fleet_types::Image) once, with [`resolve`], and the project
//! stores the result. [`engines::images`] brings these bytes to the other hosts.
//!
//! One host does the work for an image: the project's home host if it has the right platform. It
//! plays the part of the only host of Docker Compose. Pulls and builds happen there, and only there
//! does Portolan move a tag. Builds are left to the `docker` client. `platforms` has the exceptions for a fleet
//! with several kinds of processors.
//!
//! Start reading at `resolve`. Its decisions are in `policy`.

mod build;
mod build_command;
mod commands;
mod context;
mod credentials;
mod holds;
mod job;
mod notice;
mod options;
mod platforms;
mod policy;
mod removal;
mod resolve;
mod search;
#[cfg(test)]
mod tests;

pub use commands::{build_all, pull_all, push_all, with_digests};
pub use context::{Context, EngineStreams};
pub use credentials::Keychain;
pub use job::image_name;
pub use notice::Notice;
pub use options::{BuildOptions, Options, PullOptions, PullPolicy, Rebuild};
pub use removal::Removal;
pub use resolve::{Origin, Resolved, resolve};
