//! Decides how many probes a host sends, so that their cost doesn't grow with the cluster.
//!
//! In a small cluster, each host probes all others in each round. With encryption it does so in any cluster, because
//! `renewal` and `switch` need packets on every link. The rounds get longer with the number of hosts.
//!
//! In a large cluster without encryption, the other hosts take turns, and each probe gets a reply. A host that doesn't
//! reply is probed in each round from then on. So a host that is cut off notices it as soon as in a small cluster, and a
//! fault between only two hosts is found at their next turn.
//!
//! Hosts need not agree on the schedule, and some versions know only the first one. A host that probes all others gets
//! their replies, and its own probes count as replies.
//!
//! With up to 100 hosts, `status` reports a fault within half a minute, and each further hundred hosts add as much. When hosts take
//! turns, a fault between only two of 200 hosts can go unnoticed for 200 s. If it blocks only one direction, the sender may be blamed
//! for a few seconds.
//!
//! A small cluster has up to 16 hosts. In a larger one without encryption, each host probes one other host per second.

use std::time::Duration;

use base::time;
use tokio::time::Instant;

use super::records::Stage;

/// The length of a round. It is multiplied for many hosts.
pub(super) const ROUND: Duration = Duration::from_secs(2);
const HOSTS_A_ROUND: usize = 100;
/// The largest cluster in which each plain round has all hosts.
const SMALL_CLUSTER_MAX: usize = 16;
/// How many hosts get their turn in the time of [`ROUND`]. Two losses show which end is to blame.
const TURNS: usize = 2;

#[derive(Clone, Copy, Default)]
pub(super) struct Schedule {
    round: Duration,
    /// How many hosts get their turn in a round. `None` if all are probed.
    pub(super) turns: Option<usize>,
}

impl Schedule {
    /// `others` is the number of hosts that exchange probes with this one.
    pub(super) fn new(others: usize, stage: Stage) -> Self {
        let factor = 1 + others / HOSTS_A_ROUND;
        let takes_turns = stage == Stage::Off && others >= SMALL_CLUSTER_MAX;
        Self {
            round: ROUND * u32::try_from(factor).unwrap_or(1),
            turns: takes_turns.then_some(TURNS * factor),
        }
    }

    pub(super) fn next_round(self) -> Instant {
        match self.turns {
            Some(_) => time::next_tick(self.round),
            // A shortened round could make a new WireGuard link look silent.
            None => time::now() + self.round,
        }
    }
}
