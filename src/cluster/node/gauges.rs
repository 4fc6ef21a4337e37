//! Gauges of the cluster's status. They are read from Raft and gossip only when a client reads the
//! metrics, which costs less than updating them on every change.

use base::model::{MemberStatus, ServerHealth};
use base::telemetry::{Gauge, Metrics, UseGauge, UseSeries};
use fleet_types::standby::StandbyLine;
use fleet_types::{HostFigures, ServiceUse, Summary, Traffic};
use gossip::Gossip;
use server::replica::Replica;
use tokio::sync::watch;

/// Sets the gauges of the cluster membership, and on a server those of Raft, each time `metrics`
/// are read.
pub(super) fn register(metrics: &Metrics, replica: Option<&Replica>, gossip: Gossip) {
    if let Some(replica) = replica {
        register_raft(metrics, replica.clone());
    }
    metrics.before_reading(move |metrics| {
        let members = gossip.current_members();
        let failed = members.iter().filter(|member| member.status == MemberStatus::Failed).count();
        metrics.set(Gauge::Members, count(length(members.len())));
        metrics.set(Gauge::MembersFailed, count(length(failed)));
        metrics.set(Gauge::HealthScore, gossip.health_score().into());
    });
}

fn register_raft(metrics: &Metrics, replica: Replica) {
    metrics.before_reading(move |metrics| {
        let status = replica.status();
        metrics.set(Gauge::RaftLeader, f64::from(u8::from(status.is_leader)));
        metrics.set(Gauge::RaftTerm, count(status.term));
        metrics.set(Gauge::RaftLastLog, count(status.last_log));
        metrics.set(Gauge::RaftCommitted, count(status.committed));
        metrics.set(Gauge::RaftApplied, count(status.applied));
        metrics.set(Gauge::RaftSnapshot, count(status.snapshot));
        metrics.set(Gauge::RaftLastContact, status.last_contact.as_secs_f64());
        metrics.set(Gauge::RaftServers, count(length(status.servers.len())));
        metrics.set(Gauge::Waiters, count(length(status.waiters)));
        // Only the leader checks its servers. A follower could only guess these numbers, which
        // would raise false alarms.
        let health = replica.health_if_leader().map(|all| ServerHealth::cluster_health(&all));
        let (healthy, tolerance) = health.map_or((f64::NAN, f64::NAN), |(healthy, tolerance)| {
            (f64::from(u8::from(healthy)), count(length(tolerance)))
        });
        metrics.set(Gauge::AutopilotHealthy, healthy);
        metrics.set(Gauge::AutopilotTolerance, tolerance);
        let caught_up = replica.conditions_if_leader().map(|all| all.voters_caught_up());
        metrics.set(
            Gauge::RaftVotersCaughtUp,
            caught_up.map_or(f64::NAN, |voters| count(length(voters))),
        );
        let learners = status.servers.iter().filter(|server| !server.voter).count();
        metrics.set(Gauge::RaftLearners, count(length(learners)));
        let timeouts = replica.timeouts();
        metrics.set(Gauge::RaftSync, timeouts.sync.as_secs_f64());
        metrics.set(Gauge::RaftRoundTrip, timeouts.round_trip.as_secs_f64());
        metrics.set(Gauge::RaftRecentElections, count(length(replica.recent_elections())));
    });
}

/// Sets the gauges of Compose projects. `summary` has them while this server leads the scheduler.
pub(super) fn register_scheduler(metrics: &Metrics, summary: watch::Receiver<Option<Summary>>) {
    let of_use = summary.clone();
    metrics.report_use(move |series| {
        // The leader must not wait for the lock while the series are made.
        let Some(usage) = of_use.borrow().as_ref().map(|it| it.usage.clone()) else { return };
        for service in &usage.services {
            add_service(series, service);
        }
        for (name, host) in &usage.hosts {
            add_host(series, name, host);
        }
        for standby in &usage.standbys {
            add_standby(series, standby);
        }
    });
    metrics.before_reading(move |metrics| {
        let summary = summary.borrow();
        let set = |gauge, figure: fn(&Summary) -> usize| {
            metrics.set(gauge, summary.as_ref().map_or(f64::NAN, |it| count(length(figure(it)))));
        };
        set(Gauge::ContainersRunning, |it| it.running);
        set(Gauge::ContainersUnplaced, |it| it.unplaced);
        set(Gauge::ContainersFailing, |it| it.failing);
        set(Gauge::ContainersRestarting, |it| it.restarting);
    });
}

fn add_service(
    series: &mut UseSeries,
    ServiceUse { project, service, containers, used }: &ServiceUse,
) {
    let labels = [project.as_str(), service.as_str()];
    series.add(UseGauge::ServiceContainers, &labels, count(*containers));
    series.add(UseGauge::ServiceCpus, &labels, count(used.millicpus) / 1000.0);
    series.add(UseGauge::ServiceMemory, &labels, count(used.memory));
    if let Some(connections) = used.connections {
        series.add(UseGauge::ServiceConnections, &labels, connections.into());
    }
    for (direction, rate) in rates(used.network, ["in", "out"]) {
        series.add(UseGauge::ServiceNetwork, &[project, service, direction], rate);
    }
    for (direction, rate) in rates(used.disk, ["read", "write"]) {
        series.add(UseGauge::ServiceDisk, &[project, service, direction], rate);
    }
}

fn add_host(series: &mut UseSeries, name: &str, HostFigures { capacity, used }: &HostFigures) {
    let parts =
        |used: u64, all: u64| [("used", count(used)), ("free", count(all.saturating_sub(used)))];
    for (state, millicpus) in parts(used.millicpus, capacity.millicpus) {
        series.add(UseGauge::HostCpus, &[name, state], millicpus / 1000.0);
    }
    for (state, bytes) in parts(used.memory, capacity.memory) {
        series.add(UseGauge::HostMemory, &[name, state], bytes);
    }
    for (direction, rate) in rates(used.network, ["in", "out"]) {
        series.add(UseGauge::HostNetwork, &[name, direction], rate);
    }
    for disk in &used.disks {
        series.add(UseGauge::HostDisk, &[name, &disk.path, "used"], count(disk.used));
        series.add(UseGauge::HostDisk, &[name, &disk.path, "free"], count(disk.free));
    }
}

/// A lag that is unknown has no series, so that it can't look like none.
fn add_standby(series: &mut UseSeries, standby: &StandbyLine) {
    let labels = [standby.project.as_str()];
    series.add(UseGauge::StandbyReady, &labels, u8::from(standby.is_ready).into());
    if let Some(millis) = standby.behind_ms {
        series.add(UseGauge::StandbyLag, &labels, count(millis) / 1000.0);
    }
    if let Some(bytes) = standby.sent_bytes {
        series.add(UseGauge::StandbySent, &labels, count(bytes));
    }
}

/// The two rates with the names of their directions, if they are known.
fn rates(traffic: Option<Traffic>, names: [&str; 2]) -> impl Iterator<Item = (&str, f64)> {
    names
        .into_iter()
        .zip(traffic.into_iter().flat_map(|it| [it.input_rate, it.output_rate].map(count)))
}

fn length(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

/// Converts a count to the type of a gauge. Counts above 2^53 are rounded.
#[expect(clippy::cast_precision_loss, reason = "a gauge is read by people and graphs")]
fn count(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_has_series_for_what_is_known() {
        let known = StandbyLine {
            project: "shop".to_owned(),
            behind_ms: Some(2500),
            sent_bytes: Some(9),
            is_ready: true,
            ..StandbyLine::default()
        };
        let mut summary = Summary::default();
        summary.usage.standbys =
            vec![known, StandbyLine { project: "blog".to_owned(), ..StandbyLine::default() }];
        let metrics = Metrics::new();
        register_scheduler(&metrics, watch::channel(Some(summary)).1);

        let text = metrics.text();
        let lines = text.lines().filter_map(|line| line.strip_prefix("portolan_standby_"));
        assert_eq!(
            lines.collect::<Vec<_>>(),
            [
                r#"lag_seconds{project="shop"} 2.5"#,
                r#"ready{project="blog"} 0"#,
                r#"ready{project="shop"} 1"#,
                r#"sent_bytes{project="shop"} 9"#,
            ]
        );
    }
}
