//! The recent events, from which a server triggers the watches of its connections. They have no rows.

use std::collections::VecDeque;
use std::sync::Arc;

use base::model::ClusterTime;
use zookeeper_proto::Acl;

use crate::limits::{EVENT_AGE_MS, EVENT_BYTES_MAX, EVENT_BYTES_MIN};
use crate::{SessionKey, acl};

/// A change of the tree. The events of one write share a zxid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The zxid of the write.
    pub zxid: i64,
    /// What has changed.
    pub kind: EventKind,
}

/// What has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A node has changed.
    Node {
        /// How it has changed.
        change: NodeChange,
        /// Its path.
        path: Arc<str>,
        /// Its ACL at that moment.
        acl: Arc<[Acl]>,
    },
    /// A session has this new connection.
    SessionMoved(SessionKey),
    /// A session has ended. The events of its ephemeral nodes come before this one.
    SessionEnded(i64),
}

/// How a node has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// It was created.
    Created,
    /// It was deleted.
    Deleted,
    /// Its data was set.
    DataChanged,
    /// A child was created or deleted.
    ChildrenChanged,
}

impl Event {
    fn size(&self) -> usize {
        let EventKind::Node { path, acl, .. } = &self.kind else { return size_of::<Self>() };
        size_of::<Self>() + path.len() + acl::size(acl)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ring {
    events: VecDeque<(ClusterTime, Event)>,
    bytes: usize,
    /// The ring has all events after this zxid.
    floor: i64,
}

impl Ring {
    pub(crate) fn starting_after(floor: i64) -> Self {
        Self { floor, ..Self::default() }
    }

    pub(crate) fn extend(&mut self, events: Vec<Event>, now: ClusterTime) {
        self.bytes += events.iter().map(Event::size).sum::<usize>();
        self.events.extend(events.into_iter().map(|event| (now, event)));
        while self.has_surplus(now)
            && let Some((_, oldest)) = self.events.pop_front()
        {
            self.bytes -= oldest.size();
            self.floor = oldest.zxid;
        }
        if self.events.len() * 4 < self.events.capacity() {
            self.events.shrink_to(self.events.len() * 2);
        }
    }

    /// Whether the next operation drops events.
    pub(crate) fn has_surplus(&self, now: ClusterTime) -> bool {
        let is_old = self
            .events
            .front()
            .is_some_and(|(time, _)| now.0.saturating_sub(time.0) > EVENT_AGE_MS);
        self.bytes > if is_old { EVENT_BYTES_MIN } else { EVENT_BYTES_MAX }
    }

    pub(crate) fn after(&self, zxid: i64) -> Option<impl Iterator<Item = &Event>> {
        let first = self.events.partition_point(|(_, event)| event.zxid <= zxid);
        (zxid >= self.floor).then(|| self.events.range(first..).map(|(_, event)| event))
    }
}
