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
//! A deployed service keeps its image until somebody asks for another one; [`fleet_types::images::Situation`] decides that.
//!
//! Start reading at `resolve`. `search` collects the facts, and `policy` says when to pull or to build.

mod bake;
mod build;
mod build_command;
mod commands;
mod context;
mod credentials;
mod holds;
mod job;
mod local;
mod notice;
mod options;
mod platforms;
mod policy;
mod provenance;
mod removal;
mod resolve;
mod search;
#[cfg(test)]
mod tests;

pub use bake::bake_file;
pub use commands::{Ordered, build_all, pull_all, push_all, with_digests};
pub use context::{Context, EngineStreams};
pub use credentials::Keychain;
pub use job::image_name;
pub(crate) use local::local_engine;
pub use notice::{Milestone, Notice};
pub use options::{BuildOptions, Options, PullOptions, PullPolicy, Rebuild};
pub use removal::Removal;
pub use resolve::{Origin, Resolved, resolve};
