//! Limits and counts the requests in flight.

use std::sync::atomic::AtomicU64;

use base::model::Unavailable;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::limits::{REQUESTS_MAX, WAITS_MAX};

/// The permits for requests. Blocking reads have their own, so that they never crowd out the others.
pub(crate) struct Bounds {
    requests: Semaphore,
    waits: Semaphore,
    requests_max: usize,
    waits_max: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self::new(REQUESTS_MAX, WAITS_MAX)
    }
}

impl Bounds {
    pub(crate) fn new(requests_max: usize, waits_max: usize) -> Self {
        let (requests, waits) = (Semaphore::new(requests_max), Semaphore::new(waits_max));
        Self { requests, waits, requests_max, waits_max }
    }

    pub(crate) fn admit(&self, blocks: bool) -> Result<SemaphorePermit<'_>, Unavailable> {
        let (permits, what) =
            if blocks { (&self.waits, "blocking reads") } else { (&self.requests, "requests") };
        let permit = permits.try_acquire();
        permit.map_err(|_full| Unavailable::TooMany(format!("{what} between datacenters")))
    }

    /// Whether a request is in flight that is no blocking read.
    pub(crate) fn is_busy(&self) -> bool {
        self.requests.available_permits() < self.requests_max
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waits_max - self.waits.available_permits()
    }
}

/// The requests between this server and one datacenter, on whichever connection.
#[derive(Default)]
pub(crate) struct Traffic {
    /// Those of this server's own callers, which the two counters count too.
    pub(crate) outbound: Bounds,
    pub(crate) requests: AtomicU64,
    pub(crate) failures: AtomicU64,
    pub(crate) inbound: Bounds,
}
