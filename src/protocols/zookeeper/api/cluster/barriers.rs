//! One read barrier for all reads that arrived before it began.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::space::Replicated;
use parking_lot::Mutex;
use tokio::sync::Notify;
use zookeeper_tree::Tree;

use crate::mailbox::Mailbox;

/// The number of a barrier. The default has always passed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

#[derive(Default)]
pub(crate) struct Barriers {
    next: Mutex<Next>,
    wanted: Notify,
    passed: AtomicU64,
}

#[derive(Default)]
struct Next {
    begun: u64,
    waiting: Vec<Arc<Mailbox>>,
}

impl Barriers {
    /// Asks for a barrier that begins after this call and then wakes the connection, whose last ticket is `last`.
    pub(crate) fn request(&self, mailbox: &Arc<Mailbox>, last: Ticket) -> Ticket {
        let mut next = self.next.lock();
        let (ticket, is_first) = (Ticket(next.begun + 1), next.waiting.is_empty());
        if ticket != last {
            next.waiting.push(Arc::clone(mailbox));
        }
        drop(next);
        if is_first {
            self.wanted.notify_one();
        }
        ticket
    }

    pub(crate) fn has_passed(&self, ticket: Ticket) -> bool {
        self.passed.load(Ordering::Acquire) >= ticket.0
    }

    pub(crate) async fn run(&self, tree: &dyn Replicated<Tree>) {
        loop {
            self.wanted.notified().await;
            // Connections that are ready to run join this barrier.
            tokio::task::yield_now().await;
            let (number, waiting) = {
                let mut next = self.next.lock();
                next.begun += 1;
                (next.begun, std::mem::take(&mut next.waiting))
            };
            let outcome = tree.barrier().await;
            if outcome.is_ok() {
                self.passed.store(number, Ordering::Release);
            }
            for mailbox in waiting {
                match &outcome {
                    Ok(()) => mailbox.waker.wake(),
                    Err(error) => mailbox.end(error.clone().into()),
                }
            }
        }
    }
}
