//! Computes the timeouts of a node from its options and from what it has measured (pure).

use std::time::Duration;

/// A longer round trip or sync doesn't make the timeouts any longer, so that a failover stays possible.
const MEASUREMENT_MAX: Duration = Duration::from_secs(5);
/// How often the pause between failed elections doubles.
const DOUBLINGS_MAX: u32 = 3;

/// The present timeouts of a node. They are never shorter than its options say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timeouts {
    /// The pause between two heartbeats.
    pub heartbeat: Duration,
    /// The longest round trip to a voter.
    pub round_trip: Duration,
    /// How long this node's disk takes for a sync, or for how long one hangs.
    pub sync: Duration,
    /// A peer that has not answered for this long counts as silent.
    pub answer: Duration,
    /// A follower starts an election when its leader is silent for a random time between these two.
    pub election: (Duration, Duration),
}

impl Timeouts {
    /// `heartbeat` and `election` are those of the options.
    pub(super) fn new(
        heartbeat: Duration,
        election: (Duration, Duration),
        round_trip: Duration,
        sync: Duration,
    ) -> Timeouts {
        let round_trip = round_trip.min(MEASUREMENT_MAX);
        // TCP needs up to this long to repair a lost packet.
        let repair = heartbeat * 2 + round_trip * 3;
        let shortest = election.0.max(repair);
        Timeouts {
            heartbeat,
            round_trip,
            sync,
            // A long election timeout means patience with the leader, and says nothing about answers.
            answer: election.0.min(heartbeat * 9).max(repair),
            election: (shortest, shortest + election.1.saturating_sub(election.0)),
        }
    }

    /// How long an election may take once it has begun. The candidate and its voters sync one
    /// after the other, and the winner's first entry needs a sync too.
    pub fn handover(&self) -> Duration {
        self.heartbeat * 5 + self.round_trip * 3 + self.sync.min(MEASUREMENT_MAX) * 4
    }

    /// For this long after its last contact with the leader, a follower votes for no other node.
    /// It is a little shorter than the silence after which another follower asks.
    pub(super) fn lease(&self) -> Duration {
        self.election.0.saturating_sub(self.heartbeat * 2).max(self.election.0 / 2)
    }

    /// How long a leader may need to connect to a node that has just started, and to send it a heartbeat.
    pub(crate) fn first_heartbeat(&self) -> Duration {
        self.answer + self.round_trip * 5
    }

    /// The silence after which a follower starts an election. `chance` is between 0 and 1.
    pub(super) fn silence(&self, chance: f64) -> Duration {
        self.election.0 + self.election.1.saturating_sub(self.election.0).mul_f64(chance)
    }

    /// How long a pre-vote excludes other candidates. This is enough for the request for the vote
    /// to arrive.
    pub(super) fn pre_vote(&self) -> Duration {
        self.heartbeat * 2 + self.round_trip * 2 + self.sync.min(MEASUREMENT_MAX)
    }

    /// The pause before the next attempt of a node without a leader, which has lost `failures`
    /// elections in a row. `chance` is between 0 and 1.
    pub(super) fn pause(&self, failures: u32, chance: f64) -> Duration {
        (self.pre_vote() + (self.heartbeat * 5).mul_f64(chance))
            * 2_u32.pow(failures.min(DOUBLINGS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeouts(election: (u64, u64), round_trip: u64, sync: u64) -> Timeouts {
        let millis = Duration::from_millis;
        let election = (millis(election.0), millis(election.1));
        Timeouts::new(millis(100), election, millis(round_trip), millis(sync))
    }

    #[test]
    fn the_options_are_lower_bounds() {
        for (case, options, round_trip, sync, answer, election) in [
            ("a good network", (900, 1400), 1, 1, 900, (900, 1400)),
            ("another continent", (900, 1400), 160, 1, 900, (900, 1400)),
            ("a satellite", (900, 1400), 600, 1, 2000, (2000, 2500)),
            ("a slow disk", (900, 1400), 1, 1000, 900, (900, 1400)),
            ("a patient operator", (10_000, 10_500), 160, 1, 900, (10_000, 10_500)),
            ("an absurd measurement", (900, 1400), 600_000, 1, 15_200, (15_200, 15_700)),
        ] {
            let found = timeouts(options, round_trip, sync);
            assert_eq!(found.answer.as_millis(), answer, "{case}");
            assert_eq!((found.silence(0.0).as_millis(), found.silence(1.0).as_millis()), election);
            assert!(found.lease() < found.silence(0.0), "{case}");
        }
    }

    #[test]
    fn the_pause_follows_the_measurements_and_grows_after_failures() {
        let pauses = |found: Timeouts| [0, 1, 3, 99].map(|lost| found.pause(lost, 0.0).as_millis());
        assert_eq!(pauses(timeouts((900, 1400), 0, 0)), [200, 400, 1600, 1600]);
        assert_eq!(pauses(timeouts((900, 1400), 300, 1000)), [1800, 3600, 14_400, 14_400]);
    }
}
