//! Decides when this node takes snapshots.
//!
//! A snapshot is due after a number of new entries, but there is also a minimum pause between two
//! snapshots, as in Consul. A node is slow while it writes the state machine's memory to disk. If
//! all nodes did this at the same time, no majority could answer quickly, and writes would be slow
//! too. So the length of the pause differs between the nodes. The pause ends early after very many
//! entries, because each entry takes memory and has to be replayed after a crash.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::limits::{ENTRIES_OVERDUE_MAX, LOG_BYTES_BEFORE_SNAPSHOT, SNAPSHOT_CATCH_UP};
use crate::liveness::{Follower, Followers};
use crate::options::{NodeId, Options};
use crate::peer::Peers;
use crate::status::Status;
use crate::types::Core;
use crate::wal::Wal;

/// A follower that lags by less than this has caught up.
const CAUGHT_UP: Duration = Duration::from_secs(2);

/// The rules for the snapshots of one node.
pub(crate) struct Schedule {
    node: NodeId,
    /// As [`Options::snapshot_every`].
    every: u64,
    /// As [`Options::snapshot_pause`].
    pause: Duration,
    peers: Peers,
    followers: Followers,
}

/// The last requested snapshot, and when the next one may follow.
#[derive(Clone, Copy, Debug)]
struct Last {
    /// Index of the last entry that was applied when the snapshot was requested.
    entry: u64,
    /// How many bytes had been appended to the log when the snapshot was requested.
    bytes: u64,
    /// The end of the pause before the next snapshot.
    pause_until: Instant,
    /// The pause ends early when this many entries were applied after the next snapshot became due.
    overdue: u64,
}

impl Schedule {
    /// Takes the rules from the options.
    pub(crate) fn new(options: &Options, peers: Peers, followers: Followers) -> Self {
        let Options { node, snapshot_every, snapshot_pause, .. } = *options;
        Self { node, every: snapshot_every.max(1), pause: snapshot_pause, peers, followers }
    }

    /// Requests a snapshot whenever one is due, until the node stops.
    ///
    /// No snapshot is requested while a peer receives an older snapshot or catches up after it. A
    /// new snapshot would purge the entries that the peer needs next, and under load the peer would
    /// never catch up. There is one exception, so that the log stays bounded: if the log has grown
    /// very large, a snapshot is requested anyway.
    pub(crate) async fn run(self, core: Core, wal: Wal, mut status: watch::Receiver<Status>) {
        let mut last = self.last(status.borrow().snapshot, &wal);
        let mut pauses = false;
        loop {
            // The status may not change again after the pause, so the end of the pause has to wake
            // this task too.
            tokio::select! {
                changed = status.changed() => if changed.is_err() { return },
                () = tokio::time::sleep_until(last.pause_until), if pauses => {}
            }
            let (applied, snapshot) = {
                let status = status.borrow_and_update();
                (status.applied, status.snapshot)
            };
            let new = applied.saturating_sub(last.entry.max(snapshot));
            let grown = wal.appended() - last.bytes >= LOG_BYTES_BEFORE_SNAPSHOT;
            let due = new >= self.every && !self.is_log_needed();
            pauses = due && last.pauses(new - self.every, Instant::now());
            if applied > snapshot && (grown || (due && !pauses)) {
                last = self.last(applied, &wal);
                if core.trigger().snapshot().await.is_err() {
                    return;
                }
            }
        }
    }

    fn is_log_needed(&self) -> bool {
        self.peers.need_log(|node, sent| {
            let follower = self.followers.all().remove(&node);
            follower.is_some_and(|follower| is_catching_up(&follower, sent, Instant::now()))
        })
    }

    /// Describes a snapshot that is requested at this moment.
    fn last(&self, entry: u64, wal: &Wal) -> Last {
        Last::new(self.node, entry, wal.appended(), (Instant::now(), self.pause))
    }
}

/// Whether a follower that has got a snapshot at `sent` is still behind, and makes progress.
fn is_catching_up(follower: &Follower, sent: Instant, now: Instant) -> bool {
    let advanced = follower.advanced.filter(|advanced| *advanced > sent);
    let has_caught_up = advanced.is_some() && follower.lag.is_some_and(|lag| lag < CAUGHT_UP);
    !has_caught_up && now < advanced.unwrap_or(sent) + SNAPSHOT_CATCH_UP
}

impl Last {
    /// The length of the pause depends on a hash of `node` and `entry`. So the length differs
    /// between the nodes, although all nodes apply the same entries.
    fn new(node: NodeId, entry: u64, bytes: u64, (now, pause): (Instant, Duration)) -> Self {
        let mut mixed = DefaultHasher::new();
        (node, entry).hash(&mut mixed);
        let share = u32::from(mixed.finish().to_le_bytes()[0]);
        Self {
            entry,
            bytes,
            pause_until: now + pause + pause / 256 * share,
            overdue: ENTRIES_OVERDUE_MAX - ENTRIES_OVERDUE_MAX / 512 * u64::from(share),
        }
    }

    /// Whether the next snapshot still has to wait. `beyond` is the number of entries that were
    /// applied after that snapshot became due.
    fn pauses(&self, beyond: u64, now: Instant) -> bool {
        beyond < self.overdue && now < self.pause_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_secs(30);

    #[test]
    fn the_next_snapshot_waits_for_time_or_for_very_many_entries() {
        let now = Instant::now();
        let last = Last::new(1, 7, 0, (now, PAUSE));
        assert!(last.pauses(ENTRIES_OVERDUE_MAX / 4, now));
        assert!(!last.pauses(ENTRIES_OVERDUE_MAX, now));
        assert!(last.pauses(0, now + PAUSE / 2));
        assert!(!last.pauses(0, now + PAUSE * 2));
    }

    #[test]
    fn the_log_is_kept_while_a_follower_makes_progress_after_its_snapshot() {
        let sent = Instant::now();
        let at = |second| sent + Duration::from_secs(second);
        for (case, advanced, lag, now, is_kept) in [
            ("it has just got the snapshot", None, Some(0), 1, true),
            ("it never answers", None, None, 31, false),
            ("it is slow", Some(590), Some(200), 600, true),
            ("it has stopped", Some(560), Some(200), 600, false),
            ("it has caught up", Some(599), Some(0), 600, false),
        ] {
            let lag = lag.map(Duration::from_secs);
            let follower = Follower { advanced: advanced.map(at), lag, ..Follower::default() };
            assert_eq!(is_catching_up(&follower, sent, at(now)), is_kept, "{case}");
        }
    }

    #[test]
    fn two_nodes_seldom_take_snapshots_at_the_same_moment() {
        let now = Instant::now();
        let last = |node, entry| Last::new(node, entry, 0, (now, PAUSE));
        let same = (0..1_000).filter(|entry| {
            let (one, other) = (last(1, *entry), last(2, *entry));
            one.overdue == other.overdue || one.pause_until == other.pause_until
        });
        assert!(same.count() < 20);
    }
}
