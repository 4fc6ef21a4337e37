//! The watches of one session, and the order that their events must have.

use std::collections::BTreeMap;

use zookeeper_proto::{Event, EventKind, Request, SetWatches};

use super::oracle::{MEMBERS, Oracle, PAIR};

#[derive(Default)]
pub(super) struct Watches {
    /// Whether the pair has one recursive watch in the place of one-shot watches.
    pub is_recursive: bool,
    /// For each one-shot watch, the version in the answer that has set it.
    waiting: BTreeMap<String, i32>,
    /// The first version of the pair that this connection has seen.
    first_version: Option<i32>,
    /// The number of events of the recursive watch on this connection.
    events: i32,
}

impl Watches {
    /// The request that sets the watches on a new connection.
    pub(super) fn resume(&mut self, relative_zxid: i64) -> Request {
        (self.first_version, self.events) = (None, 0);
        let (child, data) = self.waiting.keys().cloned().partition(|path| path == MEMBERS);
        let recursive = self.is_recursive.then(|| "/pair".to_owned()).into_iter().collect();
        Request::SetWatches(Box::new(SetWatches {
            relative_zxid,
            data,
            child,
            recursive,
            ..SetWatches::default()
        }))
    }

    pub(super) fn notified(&mut self, event: &Event, oracle: &mut Oracle) {
        let kind =
            if event.path == MEMBERS { EventKind::ChildrenChanged } else { EventKind::DataChanged };
        oracle.require(event.kind == kind, "an event has the wrong type");
        if self.is_recursive && event.path != MEMBERS {
            oracle.require(
                event.path == PAIR[usize::from(self.events % 2 == 1)],
                "events are out of order",
            );
            self.events += 1;
        } else {
            oracle.require(self.waiting.remove(&event.path).is_some(), "an event has no watch");
        }
    }

    pub(super) fn answered(
        &mut self,
        path: &str,
        version: i32,
        sets_watch: bool,
        oracle: &mut Oracle,
    ) {
        let was_notified = if self.is_recursive && path != MEMBERS {
            self.events / 2 >= version - *self.first_version.get_or_insert(version)
        } else {
            self.waiting.get(path).is_none_or(|watched| *watched == version)
        };
        oracle.require(was_notified, "an answer shows a change before its event");
        if sets_watch {
            self.waiting.insert(path.to_owned(), version);
        }
    }
}
