//! `catalog`: what the cluster knows about nodes and services. `lists` has the table of its commands.

mod instances;
mod lists;

pub(super) use lists::Catalog;
pub use lists::list_nodes;
