//! Keeps the address records of host names, in the zones that were added with `--addresses`.
//!
//! ```text
//! `reach`: what was seen at each address  →  `listing`: which ones should be in DNS  ─┐
//!                                            `survey`: what the zone has now         ─┴→  `plan`  →  `update`
//! ```
//!
//! `listing` and `plan` decide, and have no I/O. `keeper` starts their work when it is due, and `preview` asks `plan`
//! for a dry run. `departure` lets a former entry host go when DNS has left it.
//!
//! Several clusters may have the key of one zone, and they share nothing else. So the zone itself says who owns a name,
//! and which of its addresses that cluster has made: see `mark`. Start reading there, then at `plan`.
//!
//! # Invariants
//!
//! - **A name has one owner.** It changes only to a cluster that was restored from the owner's backup, or when an
//!   administrator hands the name over.
//! - **An address is added only after the site was seen to work there.**
//! - **A name with a route keeps its last address**, unless that belongs to a host that has left the cluster.
//! - **A record that no cluster has made is removed only after a hand-over.**
//! - **An address is in the store before it is in the zone**, and stays there for as long as it is in the zone.

mod commands;
mod departure;
mod keeper;
mod listing;
mod mark;
mod plan;
mod preview;
mod reach;
mod survey;
#[cfg(test)]
mod tests;
mod update;

#[cfg(test)]
pub(crate) use departure::Departure;
pub(crate) use keeper::Keeper;
pub use preview::Preview;
pub(crate) use reach::tested_addresses;
