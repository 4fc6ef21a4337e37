//! Which servers the cluster can count on, which are healthy, and since when (pure).
//!
//! [`Observation::standing`] decides the first for `status`, the page, alerts, metrics and ZooKeeper's `mntr`.
//! Autopilot's health asks for more: it also applies the operator's settings.
//!
//! The leader observes its servers four times a second. A healthy server becomes unhealthy only
//! after two bad observations in a row, because a single late answer is often caused by the leader
//! itself.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::{Autopilot, MemberStatus, ServerStanding};
use raft::NodeId;
use tokio::time::Instant;

/// A server lags if it needs this much longer for a committed entry than its distance and its disk explain.
const LAG_MAX: Duration = Duration::from_secs(3);
/// A longer sync explains no lag, because the disk hangs.
const SYNC_MAX: Duration = Duration::from_millis(1500);

/// One observation of a server by the leader.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The status that gossip reports.
    pub status: Option<MemberStatus>,
    /// How long ago the server last answered the leader; zero for the leader itself, `None` if the
    /// server has never answered, or can't connect to the leader.
    pub contact: Option<Duration>,
    /// How many entries the server lacks of those that are committed, and of the next one.
    pub behind: u64,
    /// How long it takes to store a committed entry; `None` if it has never caught up with this leader.
    pub lag: Option<Duration>,
    /// The round trip between the leader and it, if that is measured.
    pub round_trip: Option<Duration>,
    /// How long its disk takes for a sync, if it reports that.
    pub sync: Option<Duration>,
    /// Whether it has lost entries, and gets them again.
    pub is_refilling: bool,
}

impl Observation {
    /// Whether the cluster can count on the server. It is silent after `silence_max` without an answer.
    pub fn standing(&self, silence_max: Duration) -> ServerStanding {
        if self.contact.is_none_or(|age| age > silence_max) {
            ServerStanding::Silent
        } else if self.is_refilling {
            ServerStanding::Refilling
        } else if self.behind > 0 && !self.lags_at_most(LAG_MAX) {
            ServerStanding::Lagging
        } else {
            ServerStanding::CaughtUp
        }
    }

    /// Whether the server is alive, answers and keeps up. A healthy server answers once a heartbeat, and a lost
    /// packet costs a round trip, so both are added to the allowed silence. The entries that are still on their
    /// way to a distant server don't count against it.
    pub fn is_healthy(&self, settings: &Autopilot, heartbeat: Duration) -> bool {
        let delay = heartbeat + self.round_trip.unwrap_or_default();
        let silence_max = Duration::from_millis(settings.last_contact_ms).saturating_add(delay);
        self.status == Some(MemberStatus::Alive)
            && self.standing(silence_max) == ServerStanding::CaughtUp
            && (self.behind <= settings.max_trailing_logs || self.lags_at_most(heartbeat))
    }

    /// Whether the lag is at most `extra` more than the time of two requests.
    fn lags_at_most(&self, extra: Duration) -> bool {
        let request =
            self.round_trip.unwrap_or_default() + self.sync.unwrap_or_default().min(SYNC_MAX);
        self.lag.is_some_and(|lag| lag <= request * 2 + extra)
    }
}

/// The same moment on the monotonic clock and on the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The time of the monotonic clock.
    pub now: Instant,
    /// Seconds since 1970, for display.
    pub wall: u64,
}

/// The health of all servers. Empty on a server that does not lead.
#[derive(Debug, Default)]
pub struct Health {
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
    pub fn record(&mut self, seen: &BTreeMap<NodeId, bool>, at: Moment) {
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
    pub fn of(&self, node: NodeId) -> Option<(bool, u64)> {
        self.servers.get(&node).map(|record| (record.healthy, record.since.wall))
    }

    /// Whether a server has been healthy for `span`.
    pub fn is_stable(&self, node: NodeId, span: Duration, now: Instant) -> bool {
        let record = self.servers.get(&node).filter(|record| record.healthy && !record.doubted);
        record.is_some_and(|record| now.saturating_duration_since(record.since.now) >= span)
    }

    /// Removes all records, because this server no longer leads.
    pub fn clear(&mut self) {
        self.servers.clear();
    }
}

#[cfg(test)]
mod tests {
    use base::time;

    use super::*;

    const ON_TIME: Observation = Observation {
        status: Some(MemberStatus::Alive),
        contact: Some(Duration::ZERO),
        behind: 0,
        lag: Some(Duration::ZERO),
        round_trip: None,
        sync: None,
        is_refilling: false,
    };

    #[test]
    fn only_a_server_that_has_caught_up_counts() {
        use ServerStanding::{CaughtUp, Lagging, Refilling, Silent};
        let millis = |millis| Some(Duration::from_millis(millis));
        let busy = Observation { behind: 5_000, lag: millis(600), ..ON_TIME };
        for (case, observation, standing, is_healthy) in [
            ("idle", ON_TIME, CaughtUp, true),
            ("busy and near", busy, CaughtUp, false),
            ("busy and far", Observation { round_trip: millis(300), ..busy }, CaughtUp, true),
            ("silent", Observation { contact: millis(2_001), ..ON_TIME }, Silent, false),
            ("set back", Observation { is_refilling: true, ..ON_TIME }, Refilling, false),
            ("new", Observation { behind: 9, lag: None, ..ON_TIME }, Lagging, false),
            (
                "stuck on one entry",
                Observation { behind: 1, lag: millis(3_001), ..ON_TIME },
                Lagging,
                false,
            ),
            (
                "its disk hangs",
                Observation { lag: millis(9_000), sync: millis(9_000), ..busy },
                Lagging,
                false,
            ),
        ] {
            assert_eq!(observation.standing(Duration::from_secs(2)), standing, "{case}");
            let found = observation.is_healthy(&Autopilot::default(), Duration::from_millis(100));
            assert_eq!(found, is_healthy, "{case}");
        }
    }

    #[test]
    fn a_server_is_healthy_while_it_is_alive_answers_and_keeps_up() {
        let beat = Duration::from_millis(100);
        let healthy = Observation {
            contact: Some(Duration::from_millis(300)),
            behind: 250,
            lag: Some(Duration::from_secs(1)),
            ..ON_TIME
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
