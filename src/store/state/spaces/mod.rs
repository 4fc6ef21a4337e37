//! The keyspaces of other protocols in the store. [`base::space`] explains their machines.
//!
//! `all` lists the machines. `slot` applies commands to one of them and names its rows. The store treats
//! all machines alike, through the trait in `erased`.

mod all;
mod erased;
mod slot;
#[cfg(test)]
mod tests;

pub(crate) use all::Notifier;
pub use all::Spaces;
#[cfg(test)]
pub(crate) use slot::Head;
pub(crate) use slot::SpaceChange;
