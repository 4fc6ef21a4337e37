//! Decides which WireGuard links begin anew.
//!
//! A peer remembers the time of the last handshake, and ignores all earlier ones. So a host whose clock has gone back
//! can't begin a session, and if it is behind NAT, the other end can't either. A peer that is removed and added again
//! forgets that time, and also an endpoint that no longer works.
//!
//! Each host therefore sets a link up again after nine rounds of silence, which is 18 s with up to 100 hosts. It does so sooner if
//! only this host can begin the link.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use base::time;
use tokio::time::Instant;

use super::ways::Ways;
use crate::kernel::{Device, Key};

/// After so many rounds without a byte, a link begins anew. WireGuard has had 15 s for that by then.
const SILENT_ROUNDS: u32 = 9;
/// The same for a link that only this host can begin. The other end may have dropped its session.
const ONE_WAY_ROUNDS: u32 = 2;
/// The smallest step of the clock that counts, and for how long it is reported.
const STEP_MIN: Duration = Duration::from_secs(10);
const STEP_REPORTED: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct Renewal {
    links: BTreeMap<Key, Link>,
}

struct Link {
    endpoint: Option<IpAddr>,
    received: u64,
    silent_rounds: u32,
}

impl Renewal {
    /// Counts a round, and returns the links that shall begin anew.
    pub(super) fn round(&mut self, ways: &Ways, device: &Device) -> BTreeSet<Key> {
        let mut before = std::mem::take(&mut self.links);
        let mut due = BTreeSet::new();
        for (key, peer) in &ways.peers {
            let received = device.peers.get(key).map_or(0, |peer| peer.received);
            let mut link = Link { endpoint: peer.endpoint, received, silent_rounds: 0 };
            let last = before.remove(key);
            if let Some(last) = last.as_ref().filter(|last| last.received == received) {
                link.silent_rounds = last.silent_rounds + 1;
            }
            let patience = match (ways.one_way.contains(key), received) {
                // The first handshake may have come before the other end knew this host.
                (true, 0) => 1,
                (true, _) => ONE_WAY_ROUNDS,
                (false, _) => SILENT_ROUNDS,
            };
            if link.silent_rounds >= patience
                || last.is_some_and(|last| last.endpoint != peer.endpoint)
            {
                link = Link { received: 0, silent_rounds: 0, ..link };
                due.insert(*key);
            }
            self.links.insert(*key, link);
        }
        due
    }
}

/// Notices that the wall clock was set back.
#[derive(Default)]
pub(super) struct ClockWatch {
    last: Duration,
    stepped_at: Option<Instant>,
}

impl ClockWatch {
    pub(super) fn has_gone_back(&mut self) -> bool {
        let wall = Duration::from_millis(time::wall_millis());
        if wall + STEP_MIN < std::mem::replace(&mut self.last, wall) {
            self.stepped_at = Some(time::now());
        }
        self.stepped_at.is_some_and(|at| at.elapsed() < STEP_REPORTED)
    }
}
