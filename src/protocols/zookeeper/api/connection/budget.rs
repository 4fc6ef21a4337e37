//! One limit for the buffers of all connections.
//!
//! A connection reports its buffers in whole units, so small requests never take the lock. Above the limit, the
//! connection with the largest buffers ends. Ending the one that grows would punish healthy clients for stuck ones.
//!
//! The client of a connection that is ended in this way keeps its session.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::ending::Ending;
use crate::limits::{BUFFER_BYTES_MAX, BUFFER_UNIT_BYTES};
use crate::mailbox::Mailbox;

#[derive(Default)]
pub(crate) struct Budget(Mutex<Usage>);

#[derive(Default)]
struct Usage {
    units: usize,
    /// The key is a connection's units, and the id and epoch of its session.
    by_size: BTreeMap<(usize, i64, u64), Arc<Mailbox>>,
}

/// What one connection uses. Dropping it returns that to the budget.
pub(crate) struct Share<'a> {
    budget: &'a Budget,
    mailbox: Arc<Mailbox>,
    units: usize,
}

impl Budget {
    pub(crate) fn share(&self, mailbox: &Arc<Mailbox>) -> Share<'_> {
        Share { budget: self, mailbox: Arc::clone(mailbox), units: 0 }
    }
}

impl Share<'_> {
    /// Reports the size of the buffers. This may end any connection.
    pub(crate) fn set(&mut self, bytes: usize) {
        let units = bytes / BUFFER_UNIT_BYTES;
        if units == self.units {
            return;
        }
        let (mut usage, session) = (self.budget.0.lock(), self.mailbox.session);
        if usage.by_size.remove(&(self.units, session.id, session.epoch)).is_some() {
            usage.units -= self.units;
        }
        self.units = units;
        if units > 0 {
            usage.by_size.insert((units, session.id, session.epoch), Arc::clone(&self.mailbox));
            usage.units += units;
        }
        while usage.units > BUFFER_BYTES_MAX / BUFFER_UNIT_BYTES
            && let Some(((freed, ..), largest)) = usage.by_size.pop_last()
        {
            usage.units -= freed;
            largest.end(Ending::BuffersFull);
        }
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use zookeeper_tree::SessionKey;

    use super::*;

    #[test]
    fn only_the_largest_connection_ends_at_the_limit() {
        let budget = Budget::default();
        let mailboxes = [1, 2, 3].map(|id| Arc::new(Mailbox::new(SessionKey { id, epoch: 1 })));
        let open = || mailboxes.each_ref().map(|mailbox| mailbox.check().is_ok());
        let mut shares = mailboxes.each_ref().map(|mailbox| budget.share(mailbox));
        shares[0].set(BUFFER_BYTES_MAX);
        shares[0].set(BUFFER_BYTES_MAX / 4);
        shares[1].set(BUFFER_BYTES_MAX / 4 * 3);
        shares[2].set(BUFFER_UNIT_BYTES - 1);
        assert_eq!(open(), [true; 3]);
        shares[2].set(BUFFER_UNIT_BYTES);
        assert_eq!(open(), [true, false, true]);
        drop(shares);
        let usage = budget.0.lock();
        assert_eq!((usage.units, usage.by_size.len()), (0, 0));
    }
}
