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
//!
//! A watch ends as compacted if the history that it still needs is gone, or if a restore has replaced the keys. As in etcd,
//! permissions are checked when a watch is created, and (as from etcd 3.5.24 on) a negative revision is refused as compacted.
//!
//! Differences from etcd:
//!
//! - A progress request is answered as soon as all watches of the stream have caught up. etcd drops it if one is behind.
//! - A watch that starts in the future gets no progress notification until then, because its client would resume too early.
//!   Meanwhile, a progress request is answered for each other watch of the stream, with that watch's id.
//! - While a watch reads a long history, each header has the revision that the watch has reached. etcd puts the current
//!   revision there, so a client that resumes from it loses events. The history may also be split into messages differently.
//!
//! Up to 16 MiB of events wait for one stream. Further ones are read from the history, so a slow client delays no other client.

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
