//! Decides how much the leader sends to one follower at a time (pure).
//!
//! On a good network, two large requests in flight are fastest. On a thin link, a request of that size
//! takes many seconds, in which nothing is acknowledged, and all of it is sent again after a failure. So
//! the size follows the measured rate. A distant follower or a slow disk needs more requests in flight.
//! That also lets a follower whose disk hangs learn what is committed, so that it can go on with reads.

use std::time::Duration;

use crate::limits::{BATCH_BYTES, REPLICATION_SILENCE_MAX, STREAM_PENDING};

/// How long one request should take on the link.
const REQUEST_TIME: Duration = Duration::from_millis(500);
/// The smallest limit for a request, and the one before the first measurement, in bytes.
const REQUEST_BYTES_MIN: usize = 64 * 1024;
/// Beyond the window, no request is sent while this many bytes are not acknowledged.
const IN_FLIGHT_BYTES_MAX: usize = 2 * BATCH_BYTES;
/// The shortest pause before a request beyond the window.
const EXTRA_PAUSE_MIN: Duration = Duration::from_millis(20);
/// That pause is also this part of the wait so far, so that [`STREAM_PENDING`] requests last for minutes.
const EXTRA_PAUSE_PART: u32 = 8;

/// What the leader has learned about the way to one follower.
#[derive(Debug)]
pub(super) struct Pace {
    window: usize,
    request_bytes: usize,
    /// How often in a row the connection was closed because it was silent.
    silences: u32,
}

/// The requests that wait for their answers.
#[derive(Clone, Copy, Debug)]
pub(super) struct InFlight {
    pub(super) requests: usize,
    pub(super) bytes: usize,
    /// The time between the oldest and the newest of them.
    pub(super) span: Duration,
}

impl Pace {
    pub(super) fn new(window: usize) -> Pace {
        Pace { window: window.max(1), request_bytes: REQUEST_BYTES_MIN, silences: 0 }
    }

    /// The payload in bytes at which a request is complete.
    pub(super) fn request_bytes(&self) -> usize {
        self.request_bytes
    }

    /// How long after the newest request the next one may be sent. `None` if it needs an answer first.
    pub(super) fn pause(&self, in_flight: InFlight) -> Option<Duration> {
        if in_flight.requests < self.window {
            return Some(Duration::ZERO);
        }
        let has_room = in_flight.requests < STREAM_PENDING && in_flight.bytes < IN_FLIGHT_BYTES_MAX;
        has_room.then(|| EXTRA_PAUSE_MIN.max(in_flight.span / EXTRA_PAUSE_PART))
    }

    /// Takes the answer to a request with `own` bytes. In the time that it `took`, the follower has
    /// acknowledged `delivered` bytes, including these.
    pub(super) fn answered(&mut self, own: usize, delivered: usize, took: Duration) {
        self.silences = 0;
        let possible = delivered as u128 * REQUEST_TIME.as_micros() / took.as_micros().max(1);
        let possible = usize::try_from(possible).unwrap_or(usize::MAX);
        // A small request that was slow says nothing about the rate.
        if possible > self.request_bytes || own >= self.request_bytes / 2 {
            self.request_bytes = possible.clamp(REQUEST_BYTES_MIN, BATCH_BYTES);
        }
    }

    /// How long the follower may send nothing while requests are in flight. `usual` applies until
    /// that has happened.
    pub(super) fn silence_max(&self, usual: Duration) -> Duration {
        usual.saturating_mul(2_u32.saturating_pow(self.silences)).min(REPLICATION_SILENCE_MAX)
    }

    /// Records that the follower was silent for too long.
    pub(super) fn fell_silent(&mut self) {
        self.silences = self.silences.saturating_add(1);
        self.request_bytes = REQUEST_BYTES_MIN;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_requests_follows_the_rate() {
        let mut pace = Pace::new(2);
        let millis = Duration::from_millis;
        pace.answered(65_536, 65_536, millis(1));
        assert_eq!(pace.request_bytes(), BATCH_BYTES, "a fast link");
        pace.answered(100, 100, millis(900));
        assert_eq!(pace.request_bytes(), BATCH_BYTES, "a slow sync of a small request");
        pace.answered(2_000_000, 2_000_000, millis(3_200));
        assert_eq!(pace.request_bytes(), 312_500, "5 Mbit/s");
    }

    #[test]
    fn a_follower_whose_disk_hangs_gets_requests_for_a_minute() {
        let pace = Pace::new(2);
        let mut in_flight = InFlight { requests: 0, bytes: 0, span: Duration::ZERO };
        while let Some(pause) = pace.pause(in_flight) {
            assert_eq!(pause.is_zero(), in_flight.requests < 2);
            in_flight.requests += 1;
            in_flight.span += pause;
        }
        assert!(in_flight.span > Duration::from_mins(1), "{in_flight:?}");
        assert_eq!(pace.pause(InFlight { requests: 2, bytes: 5_000_000, ..in_flight }), None);
    }

    #[test]
    fn the_patience_grows_until_an_answer_arrives() {
        let mut pace = Pace::new(2);
        let usual = Duration::from_secs(2);
        let limits = [(); 7].map(|()| {
            let limit = pace.silence_max(usual).as_secs();
            pace.fell_silent();
            limit
        });
        assert_eq!(limits, [2, 4, 8, 16, 32, 60, 60]);
        pace.answered(0, 0, usual);
        assert_eq!(pace.silence_max(usual), usual);
    }
}
