//! Tests of the translation. They write Compose files and load them.

mod confinement;
mod copies;
mod folder;
mod ingress;
mod peers;
mod placement;
mod primary;
mod reach;
mod refusals;
mod selection;
mod shared_volumes;
mod standby;
mod swarm;
mod template;
mod used_secrets;
