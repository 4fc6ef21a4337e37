//! Turns a command into the project's next record. No function here reads a clock, the store or the network.
//!
//! A command such as `up`, `scale` or `rollback` only changes what the administrator wants. No container changes here: the
//! controller writes the new record, and the planner's next plan follows from it.
//!
//! Start reading at [`apply`] in `change`, which applies and validates the command. `history` keeps the earlier versions for
//! a rollback, and `home` gives a project another home host. [`mounts`] finds the paths and volumes in a template.
//!
//! `reach_warnings`, `socket_proxies` and `left_secrets` have the warnings that the sender of a deployment gets. `harms` has
//! what it must confirm, and `taken_volumes` adds to that.
//!
//! Most tests of this crate are scenarios of the planner, because they follow a command to its containers.

mod brought_home;
mod change;
mod checkouts;
mod conversion;
mod copy_volumes;
mod credentials;
mod data_hosts;
mod harms;
mod held_files;
mod history;
mod home;
mod left_secrets;
pub mod mounts;
mod reach_warnings;
mod refusal;
mod release;
mod rollback_effects;
mod route_changes;
mod shared_volumes;
mod socket_proxies;
mod taken_volumes;
mod variables;

pub use brought_home::assume_brought_home;
pub use change::{Changed, Given, apply, is_name};
pub use checkouts::KeptModes;
pub use conversion::ServiceChange;
pub use harms::Comparison;
pub use history::{Edition, edition, is_same, kept_images};
pub use home::{data_home, move_data_home};
pub use left_secrets::left_secret_warnings;
pub use reach_warnings::reach_warnings;
pub use refusal::{Refusal, refuse};
pub use rollback_effects::rollback_effects;
pub use route_changes::route_changes;
pub use shared_volumes::with_implied_singletons;
pub use socket_proxies::proxy_warnings;
pub use taken_volumes::{add_stray_volumes, add_taken_volumes};
