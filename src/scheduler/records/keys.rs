//! The keys of the records. `access` decides by the same names who may read and write them.

use client::{Client, Collection, Record};

pub(crate) const PROJECT: &str = "project/";
pub(crate) const BLOB: &str = "blob/";
pub(crate) const IMAGES: &str = "images/";
pub(crate) const SETTINGS: &str = "settings/";
pub(crate) const HOST: &str = "host/";
pub(crate) const LIVE: &str = "live/";
pub(crate) const STATUS: &str = "status/";
pub(crate) const ASSIGN: &str = "assign/";
pub(crate) const PROGRESS: &str = "progress/";
pub(crate) const JOURNAL: &str = "journal/";
pub(crate) const OPTIONS: &str = "options/fleet";
pub(crate) const VOLUME: &str = "volume/";
pub(crate) const TRANSFER: &str = "transfer/";
pub(crate) const LOST: &str = "lost/";
pub(crate) const ENTRY: &str = "entry/";
pub(crate) const SERVED: &str = "served/";
pub(crate) const LEADER: &str = "leader";
pub(crate) const ROUND: &str = "round";

/// The scheduler's records whose keys begin with `prefix`.
pub(crate) fn records<T: Record>(client: &Client, prefix: &str) -> Collection<T> {
    Collection::new(client, &format!("sched/{prefix}"))
}

/// The records of one kind that belong to one host or project.
pub(crate) fn records_of<T: Record>(client: &Client, kind: &str, owner: &str) -> Collection<T> {
    records(client, &format!("{kind}{owner}/"))
}
