//! The Watch service: streams of the changes to keys.
//!
//! A watcher is either *synced* or *behind*. One task, in `hub`, reads each new revision once, looks up
//! the synced watchers of its keys in an `index`, and puts a reference to the changes into the `outbox` of
//! their streams. It never waits for a client. If an outbox is full, the watcher falls behind and keeps only
//! its next revision. A stream's `subscription` reads the history for all its watchers that are behind, as
//! fast as the client takes it, and then returns them to the hub. Start reading in `subscription`.
//!
//! Invariants:
//!
//! - A watcher is in the hub only if the hub has not begun to read the next revision that the watcher needs.
//! - The events of one revision are in one message, unless the client has allowed fragments.
//! - The revision in a message of events or of progress is never ahead of an event that is still to come.
//!   Clients resume from it, and Kubernetes serves consistent reads by it.
//! - The order of locks is: the hub, the store, an outbox.
//!
//! The keyspace stores each version in its encoded form, so `encode` only adds tags and lengths.

mod encode;
mod hub;
mod index;
mod outbox;
mod scan;
mod service;
mod subscription;
#[cfg(test)]
mod tests;
mod watcher;

pub(crate) use hub::Hub;
pub(crate) use outbox::Notice;
pub(crate) use service::watch;
pub(crate) use subscription::Subscription;
