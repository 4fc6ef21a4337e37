//! Which servers are healthy, and since when (pure).
//!
//! The leader observes its servers four times a second. A healthy server becomes unhealthy only
//! after two bad observations in a row, because a single late answer is often caused by the leader
//! itself.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::{Autopilot, MemberStatus};
use raft::NodeId;
use tokio::time::Instant;

/// One observation of a server by the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// The status that gossip reports.
    pub(super) status: Option<MemberStatus>,
    /// How long ago the server last answered the leader; zero for the leader itself, `None` if the
    /// server has never answered.
    pub(super) contact: Option<Duration>,
    /// How many log entries the server is behind.
    pub(super) behind: u64,
}

impl Observation {
    /// Whether the server is alive, answers and keeps up. A healthy server answers once a
    /// heartbeat, so one heartbeat is added to the allowed silence.
    pub(super) fn is_healthy(&self, settings: &Autopilot, heartbeat: Duration) -> bool {
        let most = Duration::from_millis(settings.last_contact_ms).saturating_add(heartbeat);
        self.status == Some(MemberStatus::Alive)
            && self.contact.is_some_and(|age| age <= most)
            && self.behind <= settings.max_trailing_logs
    }
}

/// The same moment on the monotonic clock and on the wall clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) now: Instant,
    /// Seconds since 1970, for display.
    pub(super) wall: u64,
}

/// The health of all servers. Empty on a server that does not lead.
#[derive(Debug, Default)]
pub(in crate::replica) struct Health {
    servers: BTreeMap<NodeId, Record>,
}

/// The health of one server.
#[derive(Clone, Copy, Debug)]
struct Record {
    healthy: bool,
    since: Moment,
    /// Whether `healthy` is true but the last observation was bad. A second bad observation sets
    /// `healthy` to false.
    doubted: bool,
}

impl Health {
    /// Records one observation of all servers. `seen` says for each server whether it is healthy.
    pub(super) fn record(&mut self, seen: &BTreeMap<NodeId, bool>, at: Moment) {
        self.servers.retain(|node, _| seen.contains_key(node));
        for (node, healthy) in seen {
            let fresh = Record { healthy: *healthy, since: at, doubted: false };
            let record = self.servers.entry(*node).or_insert(fresh);
            if record.healthy == *healthy {
                record.doubted = false;
            } else if *healthy || record.doubted {
                *record = fresh;
            } else {
                record.doubted = true;
            }
        }
    }

    /// Whether a server is healthy, and since when in seconds since 1970; `None` before the first
    /// observation.
    pub(super) fn of(&self, node: NodeId) -> Option<(bool, u64)> {
        self.servers.get(&node).map(|record| (record.healthy, record.since.wall))
    }

    /// Whether a server has been healthy for `span`.
    pub(super) fn is_stable(&self, node: NodeId, span: Duration, now: Instant) -> bool {
        let record = self.servers.get(&node).filter(|record| record.healthy && !record.doubted);
        record.is_some_and(|record| now.saturating_duration_since(record.since.now) >= span)
    }

    /// Removes all records, because this server no longer leads.
    pub(in crate::replica) fn clear(&mut self) {
        self.servers.clear();
    }
}

#[cfg(test)]
mod tests {
    use base::time;

    use super::*;

    #[test]
    fn a_server_is_healthy_while_it_is_alive_answers_and_keeps_up() {
        let beat = Duration::from_millis(100);
        let healthy = Observation {
            status: Some(MemberStatus::Alive),
            contact: Some(Duration::from_millis(300)),
            behind: 250,
        };
        let settings = Autopilot::default();
        assert!(healthy.is_healthy(&settings, beat));
        for unhealthy in [
            Observation { contact: Some(Duration::from_millis(301)), ..healthy },
            Observation { contact: None, ..healthy },
            Observation { behind: 251, ..healthy },
            Observation { status: Some(MemberStatus::Failed), ..healthy },
            Observation { status: Some(MemberStatus::Left), ..healthy },
            Observation { status: None, ..healthy },
        ] {
            assert!(!unhealthy.is_healthy(&settings, beat), "{unhealthy:?}");
        }
        let patient = Autopilot { last_contact_ms: 500, max_trailing_logs: 300, ..settings };
        assert!(
            Observation { contact: Some(Duration::from_millis(600)), behind: 300, ..healthy }
                .is_healthy(&patient, beat)
        );
    }

    /// The result of one observation a second: `1` for healthy, `0` for unhealthy.
    fn observed(text: &str) -> (Health, Instant) {
        let (start, mut health) = (time::now(), Health::default());
        let mut now = start;
        for (second, record) in text.chars().enumerate() {
            now = start + Duration::from_secs(second as u64);
            health.record(&[(7, record == '1')].into(), Moment { now, wall: second as u64 });
        }
        (health, now)
    }

    #[test]
    fn stability_counts_from_the_last_change() {
        for (text, healthy, since, stable_for) in [
            ("1", true, 0, 0),
            ("1111", true, 0, 3),
            ("1101111", true, 0, 6), // a single bad observation does not count
            ("11001111", true, 4, 3),
            ("0001", true, 3, 0),
            ("01111", true, 1, 3),
        ] {
            let (health, now) = observed(text);
            assert_eq!(health.of(7), Some((healthy, since)), "{text}");
            assert!(health.is_stable(7, Duration::from_secs(stable_for), now), "{text}");
            assert!(!health.is_stable(7, Duration::from_secs(stable_for + 1), now), "{text}");
        }
        for text in ["0", "1110", "11100"] {
            let (health, now) = observed(text);
            assert!(!health.is_stable(7, Duration::ZERO, now), "{text}");
        }
        let (mut health, now) = observed("111");
        health.record(&BTreeMap::new(), Moment { now, wall: 3 });
        assert_eq!(health.of(7), None, "a removed server is forgotten");
    }
}
