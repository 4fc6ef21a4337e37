//! Tests of the translation. They write Compose files and load them.

mod confinement;
mod folder;
mod ingress;
mod placement;
mod refusals;
mod template;
