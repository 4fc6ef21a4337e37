//! Registers the containers of this host as services of its agent.
//!
//! A container with a port that others can reach is a service as long as it runs. The agent follows
//! the host's Docker Engine (`follow`). An event says which container to look at; what is registered
//! (`register`) follows from the Engine's description of that container (`container`, `place`,
//! `service`). Once a minute, all containers are compared with the registrations, because an event
//! may be lost.
//!
//! Each registration has the id of its container in its metadata. After a restart of the agent,
//! this tells the containers' registrations from all others, so nothing is registered twice and
//! nothing disappears in between.
//!
//! `networks` keeps the Engine's networks equal to those of the cluster, and `names` reports the
//! names that containers have in them. `restart` starts the containers that have missed the agent, and
//! `remove` takes the networks away from a host for good.
//!
//! `problems` reports a stopped Engine and containers that restart in a loop.
//!
//! Names, tags and checks come from variables and labels that start with `SERVICE_` (`settings`),
//! as with Registrator. Start reading at `follow`.

mod attach;
mod check;
mod container;
mod follow;
mod list;
mod names;
mod networks;
mod place;
mod problems;
mod process;
mod register;
mod remove;
mod restart;
mod scripts;
mod service;
mod settings;
mod traefik;

pub use attach::{AttachFailure, AttachRequest, Attached, attach};
pub use base::container_naming::ContainerNaming;
pub use follow::{Networking, follow_engine};
#[expect(deprecated, reason = "it is a part of a release")]
pub use list::list_services;
pub use list::{ListError, Listed, list_ports};
pub use networks::follow_networks;
pub use process::engine_runs;
pub use register::forget_containers;
pub use remove::{Removal, RemovalError, remove_networks};
pub use restart::{await_engine, restart_refused};
pub use service::Options;
