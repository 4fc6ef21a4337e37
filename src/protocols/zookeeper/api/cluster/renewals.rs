//! Renews the sessions whose clients have sent something.
//!
//! A ping is usually answered at once, and its renewal is committed a moment later. A server that is cut off must not
//! go on like that, or its client would trust a lock that the others have given away. Two rules prevent it:
//!
//! - A client trusts a reply for two thirds of its timeout. So a ping waits for its renewal unless the session is sure
//!   to last that long. This rule also holds if the client never sees the end of its connection.
//! - A connection ends when its renewal has waited for half of the timeout, or when the session is about to expire.
//!
//! If the disks are too slow for a renewal, the leader confirms it from memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::limits::RENEWAL_PATIENCE;
use base::space::Replicated;
use base::time;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use zookeeper_tree::limits::SESSION_SLACK_MS;
use zookeeper_tree::{Operation, Tree};

use crate::ending::Ending;
use crate::limits::COMMAND_SESSIONS_MAX;
use crate::mailbox::Mailbox;

/// A busy session is renewed this many times within its timeout.
const RENEWALS_PER_TIMEOUT: u32 = 8;
/// It is also renewed this often, which limits how late it expires after its client's death.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A renewal is sent again after this time, because a leader that hangs may have been replaced.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The part of a session's slack that this server relies on. The rest is for the delays of reviews and replies.
const SLACK: Duration = Duration::from_millis(SESSION_SLACK_MS / 2);

/// Whether a client has shown a sign of life since the last review.
#[derive(Default)]
pub(crate) struct Activity(AtomicBool);

impl Activity {
    pub(crate) fn record(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Session {
    mailbox: Arc<Mailbox>,
    activity: Arc<Activity>,
    timeout: Duration,
    /// When the last successful renewal was sent.
    renewed: Instant,
    /// The first and the last sign of life that no renewal covers yet.
    uncovered: Option<(Instant, Instant)>,
    /// Whether the next renewal must wake the connection.
    has_waiting_ping: bool,
}

impl Session {
    /// The session can't expire before this time.
    fn safe_until(&self) -> Instant {
        self.renewed + self.timeout + SLACK
    }

    fn is_due(&self, now: Instant) -> bool {
        self.uncovered.is_some()
            && now >= self.renewed + INTERVAL_MAX.min(self.timeout / RENEWALS_PER_TIMEOUT)
    }

    /// Takes the reply to a renewal. It is the same for a session that has expired, so a late one proves nothing.
    fn confirm(&mut self, sent: Instant, now: Instant) {
        if now > self.safe_until() {
            self.mailbox.end(Ending::NoLeader);
        }
        self.renewed = self.renewed.max(sent);
        let later = self.uncovered.filter(|(_, last)| *last > sent);
        self.uncovered = later.map(|(first, last)| (first.max(sent), last));
        if std::mem::take(&mut self.has_waiting_ping) {
            self.mailbox.waker.wake();
        }
    }

    /// Returns whether the session still concerns this server. Its last renewal may outlast its connection.
    fn review(&mut self, now: Instant) -> bool {
        let is_connected = self.mailbox.check().is_ok();
        if self.activity.0.swap(false, Ordering::Relaxed) {
            self.uncovered.get_or_insert((now, now)).1 = now;
        }
        match self.uncovered {
            Some((first, _)) if now > self.safe_until().min(first + self.timeout / 2) => {
                self.mailbox.end(Ending::NoLeader);
            }
            None if now > self.renewed + self.timeout * 2 => self.mailbox.end(Ending::Silent),
            _ => {}
        }
        is_connected || self.uncovered.is_some()
    }
}

#[derive(Default)]
pub(crate) struct Renewals {
    sessions: Mutex<BTreeMap<i64, Session>>,
    due: Notify,
}

impl Renewals {
    /// Adds a session that was opened or moved by a command that was sent after `renewed`.
    pub(crate) fn add(
        &self,
        mailbox: &Arc<Mailbox>,
        timeout: Duration,
        renewed: Instant,
    ) -> Arc<Activity> {
        let (key, activity) = (mailbox.session, Arc::<Activity>::default());
        let mut sessions = self.sessions.lock();
        if sessions.get(&key.id).is_none_or(|other| other.mailbox.session.epoch < key.epoch) {
            let (mailbox, activity) = (Arc::clone(mailbox), Arc::clone(&activity));
            sessions.insert(
                key.id,
                Session {
                    mailbox,
                    activity,
                    timeout,
                    renewed,
                    uncovered: None,
                    has_waiting_ping: false,
                },
            );
        }
        activity
    }

    /// Whether the session outlasts the client's trust in a reply. If not, a renewal starts and wakes the connection.
    pub(crate) fn may_answer_ping(&self, id: i64) -> bool {
        let mut sessions = self.sessions.lock();
        let Some(session) = sessions.get_mut(&id) else { return false };
        let now = time::now();
        if now + session.timeout * 2 / 3 <= session.safe_until() {
            return true;
        }
        session.has_waiting_ping = true;
        session.uncovered.get_or_insert((now, now));
        self.due.notify_one();
        false
    }

    /// Collects the signs of life.
    pub(crate) fn review(&self) {
        let now = time::now();
        let mut sessions = self.sessions.lock();
        sessions.retain(|_, session| session.review(now));
        if sessions.values().any(|session| session.is_due(now)) {
            self.due.notify_one();
        }
    }

    /// Ends all connections.
    pub(crate) fn disconnect_all(&self) {
        for session in self.sessions.lock().values() {
            session.mailbox.end(Ending::NoLeader);
        }
    }

    pub(crate) async fn run(&self, tree: &dyn Replicated<Tree>) {
        // An attempt that is slow goes on beside the next ones. The replica's own timeout limits their number.
        let mut attempts = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = attempts.next() => continue,
                () = self.due.notified() => attempts.push(self.renew(tree)),
            }
            let _finished = timeout(RETRY_AFTER, attempts.next()).await;
        }
    }

    async fn renew(&self, tree: &dyn Replicated<Tree>) {
        let sent = time::now();
        let due: Vec<_> = self
            .sessions
            .lock()
            .iter()
            .filter(|(_, session)| session.is_due(sent))
            .map(|(id, _)| *id)
            .collect();
        for ids in due.chunks(COMMAND_SESSIONS_MAX) {
            let from_memory = async {
                sleep(RENEWAL_PATIENCE).await;
                tree.keep_alive(ids.to_vec()).await
            };
            // It does no harm if the touch is applied after all.
            let renewed = tokio::select! {
                biased;
                written = tree.write_urgently(Operation::Touch(ids.to_vec()).encode()) => written.map(drop),
                Ok(()) = from_memory => Ok(()),
            };
            if renewed.is_err() {
                return;
            }
            let (mut sessions, now) = (self.sessions.lock(), time::now());
            for id in ids {
                if let Some(session) = sessions.get_mut(id) {
                    session.confirm(sent, now);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use zookeeper_tree::SessionKey;

    use super::*;

    #[test]
    fn an_old_renewal_first_stops_pings_and_then_ends_the_connection() {
        for (age, expected) in [(10, (true, true)), (20, (false, true)), (41, (false, false))] {
            let mailbox = Arc::new(Mailbox::new(SessionKey { id: 1, epoch: 1 }));
            let (renewals, renewed) = (Renewals::default(), time::now() - Duration::from_secs(age));
            renewals.add(&mailbox, Duration::from_secs(40), renewed).record();
            renewals.review();
            assert_eq!((renewals.may_answer_ping(1), mailbox.check().is_ok()), expected, "{age} s");
        }
    }

    #[test]
    fn a_renewal_that_may_have_come_too_late_ends_the_connection() {
        for (age, is_open) in [(39, true), (41, false)] {
            let mailbox = Arc::new(Mailbox::new(SessionKey { id: 1, epoch: 1 }));
            let (renewals, renewed) = (Renewals::default(), time::now());
            renewals.add(&mailbox, Duration::from_secs(40), renewed);
            let now = renewed + Duration::from_secs(age);
            renewals.sessions.lock().get_mut(&1).unwrap().confirm(now, now);
            assert_eq!(mailbox.check().is_ok(), is_open, "{age} s");
        }
    }
}
