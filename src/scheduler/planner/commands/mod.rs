//! Turns a command into the project's next record.
//!
//! `change` applies and validates the command, and `history` keeps the earlier versions for a rollback. `home` gives a
//! project another home host. No container changes here: the next plan follows from the new record.

mod brought_home;
mod change;
mod checkouts;
mod conversion;
mod copy_volumes;
mod held_files;
mod history;
mod home;
mod refusal;
mod release;
mod rollback_effects;
mod route_changes;
mod shared_volumes;
mod variables;

pub use brought_home::assume_brought_home;
pub use change::{Changed, Given, apply, is_name};
pub use checkouts::KeptModes;
pub(crate) use conversion::ServiceChange;
pub use history::{Edition, edition, is_same, kept_images};
pub use home::{data_home, move_data_home};
pub use refusal::Refusal;
pub(crate) use refusal::refuse;
pub use rollback_effects::rollback_effects;
pub use route_changes::route_changes;
pub use shared_volumes::with_implied_singletons;
pub use variables::LostVariables;
