//! `backup`, and what `node rm` and `cluster create` need for their flag `--restore`. [`fleet_types::backups`] explains backups.

mod client;
mod commands;
mod list;
mod location;
mod recovery;
mod restore;

pub use client::ask;
pub(super) use commands::Backup;
pub use location::read_target;
pub use recovery::recover;
pub(crate) use recovery::{agree_to_removal, hand_over};
