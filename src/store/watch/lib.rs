//! The hub behind blocking reads: it wakes the tasks that wait for a topic when a command changes
//! this topic.
//!
//! The hub carries no data. A woken reader reads the store again and finds out itself whether its
//! answer changed. A hub that delivers events would have to keep them for its slowest reader. This
//! hub keeps nothing, and a slow reader needs only one read after ten changes.
//!
//! Readers of the same data share a subscription. The subscription has a number, the mark, that
//! changes when one of its topics changes. While the mark is the same, the readers' last answer is
//! still correct, so changes of other topics cost them nothing. The store is updated before the hub
//! is notified, and both happen before the writing client gets its reply.
//!
//! This crate does not know why a task waits. Start with [`Hub`].

mod hub;

pub use hub::{Hub, Subscription, TooManyWaiters, Waiter, Woken};
