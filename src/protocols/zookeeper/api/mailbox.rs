//! How the server's shared tasks reach the task of one connection.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use zookeeper_proto::{Acl, EventKind};
use zookeeper_tree::{SessionKey, Written};

use crate::ending::Ending;
use crate::limits::EVENT_BYTES_MAX;

/// A change that has triggered watches. All their connections share it.
pub(crate) struct Notification {
    pub(crate) zxid: i64,
    pub(crate) kind: EventKind,
    pub(crate) path: Arc<str>,
    /// Only clients that may read the node get the event.
    pub(crate) acl: Arc<[Acl]>,
}

impl Notification {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.path.len()
    }
}

/// What waits for a connection. Each delivery wakes its task.
pub(crate) struct Mailbox {
    pub(crate) session: SessionKey,
    pub(crate) waker: AtomicWaker,
    content: Mutex<Content>,
}

#[derive(Default)]
struct Content {
    events: VecDeque<Arc<Notification>>,
    event_bytes: usize,
    written: Option<Vec<Written>>,
    ending: Option<Ending>,
    /// The client has asked to end its session, and must still get the reply.
    expects_end: bool,
}

impl Mailbox {
    pub(crate) fn new(session: SessionKey) -> Self {
        Self { session, waker: AtomicWaker::new(), content: Mutex::default() }
    }

    fn deliver(&self, change: impl FnOnce(&mut Content)) {
        change(&mut self.content.lock());
        self.waker.wake();
    }

    /// Ends the connection.
    pub(crate) fn end(&self, ending: Ending) {
        self.deliver(|content| {
            if !(content.expects_end && matches!(ending, Ending::SessionEnded)) {
                content.ending.get_or_insert(ending);
            }
        });
    }

    /// Lets the connection outlast its session.
    pub(crate) fn expect_end(&self) {
        self.content.lock().expects_end = true;
    }

    /// Fails if the connection shall end.
    pub(crate) fn check(&self) -> Result<(), Ending> {
        self.content.lock().ending.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn notify(&self, event: &Arc<Notification>) {
        self.deliver(|content| {
            if content.event_bytes > EVENT_BYTES_MAX {
                content.ending.get_or_insert(Ending::SlowReader);
            } else {
                content.event_bytes += event.bytes();
                content.events.push_back(Arc::clone(event));
            }
        });
    }

    /// The next event up to `zxid`. It fails if the connection shall end, because no reply may follow a lost event.
    pub(crate) fn take_event(&self, zxid: i64) -> Result<Option<Arc<Notification>>, Ending> {
        let mut content = self.content.lock();
        if let Some(ending) = &content.ending {
            return Err(ending.clone());
        }
        match content.events.front() {
            Some(event) if event.zxid <= zxid => content.event_bytes -= event.bytes(),
            Some(_) => return Ok(None),
            None => content.events = VecDeque::new(),
        }
        Ok(content.events.pop_front())
    }

    /// Delivers the results of the connection's batch of writes.
    pub(crate) fn finish_writes(&self, written: Vec<Written>) {
        self.deliver(|content| content.written = Some(written));
    }

    pub(crate) fn event_bytes(&self) -> usize {
        self.content.lock().event_bytes
    }

    pub(crate) fn take_written(&self) -> Option<Vec<Written>> {
        self.content.lock().written.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unread_events_count_for_the_limit() {
        let mailbox = Mailbox::new(SessionKey { id: 1, epoch: 1 });
        let path = "a".repeat(EVENT_BYTES_MAX / 32).into();
        let event = Arc::new(Notification {
            zxid: 1,
            kind: EventKind::Created,
            path,
            acl: Acl::open().into(),
        });
        for _ in 0..40 {
            mailbox.notify(&event);
            assert!(mailbox.take_event(1).unwrap().is_some());
        }
        (0..40).for_each(|_| mailbox.notify(&event));
        assert!(matches!(mailbox.take_event(1), Err(Ending::SlowReader)));
    }
}
