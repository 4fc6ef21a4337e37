//! Writes the network coordinate of this host to the catalog.
//!
//! Each coordinate is written at once, as a log entry of its own, because the log writes many
//! entries together. Consul collects coordinates for five seconds first, because its log does not
//! write entries together.

use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::{Command, Coordinate, NodeCoordinate};
use base::time;
use client::Client;

/// Minimum interval between two updates of one host. Source: Consul,
/// `sync_coordinate_interval_min`.
const PERIOD_MIN: Duration = Duration::from_secs(15);
/// The approximate number of updates that all hosts together send each second. Source: Consul,
/// `sync_coordinate_rate_target`.
const RATE: u32 = 64;
/// The error of the coordinate of a host that has not measured anything yet.
const ERROR_UNKNOWN: f64 = 1.5;

/// Writes the coordinate of `node` regularly until the shutdown. `member_count` returns the number
/// of hosts, and `position` returns the present coordinate.
pub async fn publish_coordinates(
    client: Client,
    node: String,
    member_count: impl Fn() -> usize,
    position: impl Fn() -> Coordinate,
    mut shutdown: Shutdown,
) {
    loop {
        let hosts = member_count();
        let period = period(hosts);
        let pause = period / 2 + time::jitter(period, 1, time::random());
        // Both branches may be dropped.
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = shutdown.wait() => return,
        }
        let coordinate = position();
        if !is_worth_writing(hosts, &coordinate) {
            continue;
        }
        let update = NodeCoordinate { node: node.clone(), segment: String::new(), coordinate };
        if let Err(error) = client.write(Command::CoordinateUpdate(vec![update])).await {
            tracing::debug!(%error, "cannot write the network coordinate");
        }
    }
}

/// Whether the coordinate is worth writing. A host writes its coordinate after its first
/// measurement. A host that is alone writes it at once, because there is nothing to measure.
fn is_worth_writing(hosts: usize, coordinate: &Coordinate) -> bool {
    hosts <= 1 || coordinate.error.get() < ERROR_UNKNOWN
}

/// The average time between two updates of one host, if there are `hosts` hosts.
fn period(hosts: usize) -> Duration {
    let spread = Duration::from_secs(u64::try_from(hosts).unwrap_or(u64::MAX)) / RATE;
    spread.max(PERIOD_MIN)
}

#[cfg(test)]
mod tests {
    use base::model::FiniteF64;

    use super::*;

    #[test]
    fn a_single_host_writes_its_coordinate_without_a_measurement() {
        let sure =
            |error| Coordinate { error: FiniteF64::of(error).unwrap(), ..Coordinate::default() };
        for (hosts, error, want) in [(1, 1.5, true), (2, 1.5, false), (2, 0.9, true)] {
            assert_eq!(is_worth_writing(hosts, &sure(error)), want, "{hosts} hosts, {error}");
        }
    }

    #[test]
    fn many_hosts_write_less_often() {
        assert_eq!(period(1), PERIOD_MIN);
        assert_eq!(period(960), PERIOD_MIN);
        assert_eq!(period(6400), Duration::from_secs(100));
    }
}
