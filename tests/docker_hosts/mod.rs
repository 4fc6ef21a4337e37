//! Scenarios on several hosts with real Docker Engines. Each file but `harness` is one topic.
//!
//! They need root and `tests/hosts/engines get`, and are skipped without. To write a new one, start
//! with [`harness`].

mod attach;
mod compose;
mod guards;
mod harness;
mod races;
mod restore;
mod secure;
mod ssh;
mod tunnels;
