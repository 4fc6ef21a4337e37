//! Images: which bytes a name stands for, and how they reach each host.
//!
//! A tag such as `postgres:15` moves, but all copies of a service must run the same bytes. So the
//! command line turns each name into an [`Image`](crate::Image) once, with [`resolve`], and the project
//! stores the result. A host that lacks these bytes pulls them by their digest ([`pull_pinned`]). If no
//! registry has them, the leader copies them from another host ([`deliver`]).
//!
//! One host does the work for an image: the project's home host if it has the right platform. It
//! plays the part of the only host of Docker Compose. Pulls and builds happen there, and only there
//! does Portolan move a tag. Portolan never talks to a registry itself, so the mirrors, proxies and
//! certificates of the Engines apply. Builds are left to the `docker` client.
//!
//! Whoever brings an image to an Engine marks it (`marks`). Its host removes it when no project has kept
//! it for a while (`kept`, `sweep`).
//!
//! Start reading at `resolve`. Its decisions are in `policy`.

mod archive;
mod build;
mod build_command;
mod commands;
mod context;
mod copy;
mod credentials;
mod describe;
mod error;
mod find;
mod job;
mod kept;
mod marks;
mod notice;
mod options;
mod policy;
mod pull;
mod reference;
mod resolve;
mod survey;
mod sweep;
#[cfg(test)]
mod tests;

pub use commands::{build_all, pull_all};
pub use context::{Context, EngineStreams};
pub use copy::{copy, deliver};
pub use credentials::Keychain;
pub use error::{ImageError, ServiceError};
pub use find::find;
pub use kept::KeptImages;
pub use notice::Notice;
pub use options::{BuildOptions, Options, PullOptions, PullPolicy, Rebuild};
pub(crate) use pull::pull;
pub use pull::pull_pinned;
pub(crate) use reference::is_name;
pub use resolve::{Origin, Resolved, resolve};
pub(crate) use sweep::Sweeper;
