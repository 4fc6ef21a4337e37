//! How a row divides the machine's processors, and whether the client limits its rate.
//!
//! The client can hold a row back in two ways. Its threads may be busy all the time, so that the
//! servers wait for requests. Or all processors are busy, and the servers lack the time that the
//! client takes. The second is true to some degree of every saturated row. It counts from a third
//! of their common time, where a client on another machine would leave the servers half as much again.

use crate::figures::float;

/// The sign after a rate that the client limits.
const MARK: &str = " †";
/// Explains the sign in a report.
pub(crate) const LEGEND: &str = "† The client limits this rate in at least half of the runs: its \
    threads are over 90 % busy, or the machine is over 85 % busy and the client takes more than \
    half as much processor time as the servers.";
/// Threads that are busier than this can't send more.
const THREAD_BUSY_MAX: f64 = 0.9;
/// A machine that is busier than this has no time left. Interrupts take a part of the rest.
const MACHINE_BUSY_MAX: f64 = 0.85;
/// Most time of the client on such a machine, divided by that of the servers.
const CLIENT_TO_SERVERS_MAX: f64 = 0.5;

/// The average numbers of busy processors during a measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Processors {
    /// Those of the load generator.
    pub(crate) client: f64,
    /// Those of all servers together.
    pub(crate) servers: f64,
    /// Those of unrelated programs, and those that the hypervisor took away.
    pub(crate) others: f64,
}

impl Processors {
    /// Whether a client with `threads` limits the rate on a machine with `available` processors.
    pub(crate) fn client_limits(self, threads: usize, available: usize) -> bool {
        let busy = self.client + self.servers + self.others;
        let is_full = busy > MACHINE_BUSY_MAX * float(available as u64);
        self.client > THREAD_BUSY_MAX * float(threads as u64)
            || (is_full && self.client > CLIENT_TO_SERVERS_MAX * self.servers)
    }
}

/// What follows a median rate, given for each run whether the client has limited it.
pub(crate) fn mark(runs: impl Iterator<Item = bool>) -> &'static str {
    let (limited, free): (Vec<_>, Vec<_>) = runs.partition(|is_limited| *is_limited);
    if !limited.is_empty() && limited.len() >= free.len() { MARK } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_limits_with_busy_threads_or_a_third_of_a_full_machine() {
        for (client, servers, threads, available, limits) in [
            (0.95, 3.0, 1, 8, true),
            (0.95, 3.0, 2, 8, false),
            (0.7, 1.2, 1, 2, true),
            (0.5, 1.4, 1, 2, false),
            (0.4, 0.4, 1, 2, false),
        ] {
            let busy = Processors { client, servers, others: 0.0 };
            assert_eq!(busy.client_limits(threads, available), limits, "{busy:?}");
        }
    }

    #[test]
    fn half_of_the_runs_mark_a_rate() {
        assert_eq!(mark([true, false].into_iter()), MARK);
        assert_eq!(mark([true, false, false].into_iter()), "");
        assert_eq!(mark(std::iter::empty()), "");
    }
}
