//! What a watcher receives on a stream of events.

use serde::{Deserialize, Serialize};

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The key.
    pub key: String,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<u64>,
    /// The value before the change, if the event has one.
    pub previous: Option<u64>,
    /// The revision of the change.
    pub revision: u64,
}

/// One message of a stream. Without events, it is a progress notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The revision in the header.
    pub revision: u64,
    /// The events, in the order of the message.
    pub events: Vec<Event>,
}

impl Message {
    /// The revision up to which the receiver has all events.
    pub fn reached(&self) -> u64 {
        self.events.last().map_or(self.revision, |event| event.revision)
    }
}
