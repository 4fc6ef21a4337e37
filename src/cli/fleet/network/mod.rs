//! `network`: the networks that containers on all hosts share. `networks` has the table of its commands.

mod attach;
mod check;
mod networks;

pub(super) use networks::{Network, exists_any};
