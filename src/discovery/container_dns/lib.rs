//! Resolves the names of services inside containers, with nothing set in Docker.
//!
//! A container asks the resolvers in its `resolv.conf`. This module takes their place: it listens in
//! the container's network namespace, and rules of nftables redirect the questions there
//! (`redirect`). Questions about services are answered by the agent's DNS
//! server. All others go on to the container's own resolver (`relay`).
//!
//! A container must never have less DNS than without this program. So the redirection ends by itself
//! when the program ends or hangs, and answers of the container's resolver are not changed.
//! During a restart, questions wait for the next process (`handover`).
//!
//! The container engine keeps a file for each network namespace. Its folder shows a new container
//! before the first process of the container starts, and `handle` watches it. `container` serves one
//! container until its end. Start reading at `handle`.
//!
//! The first question must not come before the redirection. Engine 28 and runtimes with CNI call the network's driver
//! when the namespace exists, so their start waits for [`ContainerDns::prepare`]. Earlier Engines and Docker's own
//! networks have no such call. There, the redirection is set up while the Engine connects the container.

mod container;
mod folder;
mod handle;
mod handover;
mod permits;
mod redirect;
mod relay;
mod resolv_conf;

pub use handle::{ContainerDns, Sandbox};
pub use handover::{Handover, Keep};
pub use relay::ContainerNames;
