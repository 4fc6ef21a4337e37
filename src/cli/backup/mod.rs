//! `backup`, and what `node rm` and `cluster create` need for their flag `-restore`. [`model::backups`] explains backups.

mod client;
mod commands;
mod location;
mod recovery;
mod restore;

pub(super) use client::ask;
pub(super) use commands::Backup;
pub(super) use location::read_target;
pub(super) use recovery::{agree_to_recovery, recover};
