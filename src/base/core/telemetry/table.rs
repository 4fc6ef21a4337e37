//! The table of all metrics: names, labels, unit and meaning.

use super::datacenters::DATACENTER_METRICS;
use super::usage::USE_GAUGES;

/// The description of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricDescription {
    /// Its name in Prometheus.
    pub name: &'static str,
    /// Its name in the JSON of `/v1/agent/metrics`.
    pub json: &'static str,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// Its unit.
    pub unit: &'static str,
    /// What it measures.
    pub meaning: &'static str,
}

/// Creates the description of a metric.
pub(super) const fn text(
    name: &'static str,
    json: &'static str,
    labels: &'static [&'static str],
    unit: &'static str,
    meaning: &'static str,
) -> MetricDescription {
    MetricDescription { name, json, labels, unit, meaning }
}

pub(super) const HTTP_REQUESTS: MetricDescription = text(
    "portolan_http_requests_total",
    "consul.http.requests",
    &["route", "status"],
    "requests",
    "requests that the HTTP API answered",
);
pub(super) const HTTP_SECONDS: MetricDescription = text(
    "portolan_http_request_seconds",
    "consul.http.request_seconds",
    &["method", "route"],
    "seconds",
    "HTTP request duration, including the time that blocking queries wait",
);
pub(super) const DNS_QUERIES: MetricDescription = text(
    "portolan_dns_queries_total",
    "consul.dns.queries",
    &["type", "code"],
    "questions",
    "DNS queries answered",
);
pub(super) const DNS_SECONDS: MetricDescription = text(
    "portolan_dns_request_seconds",
    "consul.dns.request_seconds",
    &[],
    "seconds",
    "time to answer a DNS query",
);
pub(super) const DNS_CACHE: MetricDescription = text(
    "portolan_dns_cache_total",
    "consul.dns.cache",
    &["outcome"],
    "questions",
    "DNS queries for services, by cache result: hit, miss",
);
pub(super) const READS: MetricDescription = text(
    "portolan_reads_total",
    "consul.reads",
    &["query", "outcome"],
    "reads",
    "reads, by kind and by whether they succeeded",
);
pub(super) const WRITES: MetricDescription = text(
    "portolan_writes_total",
    "consul.writes",
    &["outcome"],
    "writes",
    "writes, by outcome: ok, refused, not_applied, unknown",
);
pub(super) const WRITE_SECONDS: MetricDescription = text(
    "portolan_write_seconds",
    "consul.write_seconds",
    &["command"],
    "seconds",
    "duration of a write through the HTTP API, by kind of command",
);
pub(super) const COMMIT_SECONDS: MetricDescription = text(
    "portolan_commit_seconds",
    "consul.raft.commit_seconds",
    &[],
    "seconds",
    "time that this server, as leader, takes to commit and apply a write",
);
pub(super) const APPLY_SECONDS: MetricDescription = text(
    "portolan_apply_seconds",
    "consul.raft.apply_seconds",
    &[],
    "seconds",
    "time to apply a batch of committed commands",
);
pub(super) const WAKES: MetricDescription = text(
    "portolan_wakes_total",
    "consul.wakes",
    &["topic"],
    "wakes",
    "blocking queries woken by a change, by the kind of data they watch",
);
pub(super) const EVALUATIONS: MetricDescription = text(
    "portolan_evaluations_total",
    "consul.evaluations",
    &["way"],
    "evaluations",
    "results of blocking queries, by whether they were computed or reused from a query for the same data",
);
pub(super) const ENCODINGS: MetricDescription = text(
    "portolan_encodings_total",
    "consul.encodings",
    &["way"],
    "encodings",
    "responses to blocking queries, by whether they were encoded or reused from an identical query",
);
pub(super) const HTTP_REFUSED: MetricDescription = text(
    "portolan_http_refused_total",
    "consul.http.refused",
    &["bound"],
    "refusals",
    "connections and requests that the HTTP API refused, by the limit that they exceeded",
);

/// The gauges. Their descriptions are in `GAUGES`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gauge {
    /// 1 while this server is the leader.
    RaftLeader,
    /// The current term of Raft.
    RaftTerm,
    /// The index of the last entry of the log on disk.
    RaftLastLog,
    /// The index of the last committed entry.
    RaftCommitted,
    /// The index of the last entry that this server applied.
    RaftApplied,
    /// The index of the last entry in the latest snapshot.
    RaftSnapshot,
    /// Seconds since the last contact with the leader.
    RaftLastContact,
    /// The number of servers in the cluster.
    RaftServers,
    /// The number of members of the cluster.
    Members,
    /// The number of failed members.
    MembersFailed,
    /// The number of waiting blocking reads.
    Waiters,
    /// The number of open connections to the HTTP API.
    HttpConnections,
    /// Resident memory in bytes.
    ResidentBytes,
    /// Processor time since the start of the process, in seconds.
    CpuSeconds,
    /// The number of open files and connections.
    OpenFiles,
    /// The number of threads.
    Threads,
    /// The number of tasks of the async runtime.
    Tasks,
    /// 1 while all servers are healthy. Only the leader has a value.
    AutopilotHealthy,
    /// The number of servers that may fail without the loss of the quorum. Only the leader has a
    /// value.
    AutopilotTolerance,
    /// The health score of this member in the failure detector. 0 is healthy.
    HealthScore,
    /// The number of containers of projects that run. Only the scheduler's leader has a value.
    ContainersRunning,
    /// The number of containers that have no host, or whose host is down. Only the scheduler's leader has a value.
    ContainersUnplaced,
    /// The number of containers that cannot start, are unhealthy, or have exited with an error. Only the scheduler's leader has a value.
    ContainersFailing,
    /// The number of containers that keep exiting and starting. Only the scheduler's leader has a value.
    ContainersRestarting,
    /// The time to sync the Raft log to disk, or how long the current sync has been stuck.
    RaftSync,
    /// The longest round trip to a server with a vote.
    RaftRoundTrip,
    /// The number of elections in the last minute that replaced a silent leader.
    RaftRecentElections,
    /// The number of servers with a vote that answer and keep up with the log. Only the leader has a value.
    RaftVotersCaughtUp,
    /// The number of servers without a vote.
    RaftLearners,
}

/// The gauges, in the order of [`Gauge`].
pub(super) const GAUGES: [(Gauge, MetricDescription); 29] = [
    (
        Gauge::RaftLeader,
        text(
            "portolan_raft_leader",
            "consul.raft.leader",
            &[],
            "",
            "1 while this server is the leader",
        ),
    ),
    (Gauge::RaftTerm, text("portolan_raft_term", "consul.raft.term", &[], "", "current Raft term")),
    (
        Gauge::RaftLastLog,
        text(
            "portolan_raft_last_log_index",
            "consul.raft.last_index",
            &[],
            "entries",
            "index of the last Raft log entry on disk",
        ),
    ),
    (
        Gauge::RaftCommitted,
        text(
            "portolan_raft_commit_index",
            "consul.raft.commit_index",
            &[],
            "entries",
            "index of the last committed entry",
        ),
    ),
    (
        Gauge::RaftApplied,
        text(
            "portolan_raft_applied_index",
            "consul.raft.applied_index",
            &[],
            "entries",
            "index of the last entry that this server applied",
        ),
    ),
    (
        Gauge::RaftSnapshot,
        text(
            "portolan_raft_snapshot_index",
            "consul.raft.snapshot_index",
            &[],
            "entries",
            "index of the last entry in the latest snapshot",
        ),
    ),
    (
        Gauge::RaftLastContact,
        text(
            "portolan_raft_last_contact_seconds",
            "consul.raft.last_contact_seconds",
            &[],
            "seconds",
            "time since the last contact with the leader",
        ),
    ),
    (
        Gauge::RaftServers,
        text(
            "portolan_raft_servers",
            "consul.raft.servers",
            &[],
            "servers",
            "servers in the cluster",
        ),
    ),
    (
        Gauge::Members,
        text("portolan_members", "consul.members", &[], "members", "members of the cluster"),
    ),
    (
        Gauge::MembersFailed,
        text(
            "portolan_members_failed",
            "consul.members_failed",
            &[],
            "members",
            "members of the cluster that have failed",
        ),
    ),
    (
        Gauge::Waiters,
        text(
            "portolan_waiters",
            "consul.waiters",
            &[],
            "reads",
            "blocking queries that are waiting for a change",
        ),
    ),
    (
        Gauge::HttpConnections,
        text(
            "portolan_http_connections",
            "consul.http.connections",
            &[],
            "connections",
            "open connections to the HTTP API",
        ),
    ),
    (
        Gauge::ResidentBytes,
        text(
            "process_resident_memory_bytes",
            "consul.runtime.alloc_bytes",
            &[],
            "bytes",
            "resident memory",
        ),
    ),
    (
        Gauge::CpuSeconds,
        text(
            "process_cpu_seconds_total",
            "consul.runtime.cpu_seconds",
            &[],
            "seconds",
            "CPU time since the start of the process",
        ),
    ),
    (
        Gauge::OpenFiles,
        text(
            "process_open_fds",
            "consul.runtime.open_files",
            &[],
            "files",
            "open files and connections",
        ),
    ),
    (
        Gauge::Threads,
        text("process_threads", "consul.runtime.num_threads", &[], "threads", "threads"),
    ),
    (
        Gauge::Tasks,
        text(
            "portolan_tasks",
            "consul.runtime.num_goroutines",
            &[],
            "tasks",
            "unfinished tasks of the async runtime",
        ),
    ),
    (
        Gauge::AutopilotHealthy,
        text(
            "portolan_autopilot_healthy",
            "consul.autopilot.healthy",
            &[],
            "",
            "1 while all servers are healthy; only the leader has a value",
        ),
    ),
    (
        Gauge::AutopilotTolerance,
        text(
            "portolan_autopilot_failure_tolerance",
            "consul.autopilot.failure_tolerance",
            &[],
            "servers",
            "servers that can fail without losing the quorum; only the leader has a value",
        ),
    ),
    (
        Gauge::HealthScore,
        text(
            "portolan_member_health_score",
            "consul.memberlist.health.score",
            &[],
            "",
            "this agent's gossip health score; 0 is healthy",
        ),
    ),
    (
        Gauge::ContainersRunning,
        text(
            "portolan_containers_running",
            "consul.scheduler.running",
            &[],
            "containers",
            "running containers of Compose projects; NaN unless this server runs the scheduler",
        ),
    ),
    (
        Gauge::ContainersUnplaced,
        text(
            "portolan_containers_unplaced",
            "consul.scheduler.unplaced",
            &[],
            "containers",
            "containers that have no host, or whose host is down; NaN unless this server runs the scheduler",
        ),
    ),
    (
        Gauge::ContainersFailing,
        text(
            "portolan_containers_failing",
            "consul.scheduler.failing",
            &[],
            "containers",
            "containers that cannot start, are unhealthy, or have exited with an error; NaN unless this server runs the scheduler",
        ),
    ),
    (
        Gauge::ContainersRestarting,
        text(
            "portolan_containers_restarting",
            "consul.scheduler.restarting",
            &[],
            "containers",
            "containers in a restart loop; NaN unless this server runs the scheduler",
        ),
    ),
    (
        Gauge::RaftSync,
        text(
            "portolan_raft_sync_time_seconds",
            "consul.raft.sync_time_seconds",
            &[],
            "seconds",
            "time to sync the Raft log to disk, or how long the current sync has been stuck",
        ),
    ),
    (
        Gauge::RaftRoundTrip,
        text(
            "portolan_raft_round_trip_seconds",
            "consul.raft.round_trip_seconds",
            &[],
            "seconds",
            "longest round-trip time to a voter",
        ),
    ),
    (
        Gauge::RaftRecentElections,
        text(
            "portolan_raft_recent_elections",
            "consul.raft.recent_elections",
            &[],
            "",
            "elections in the last minute that replaced an unresponsive leader",
        ),
    ),
    (
        Gauge::RaftVotersCaughtUp,
        text(
            "portolan_raft_voters_caught_up",
            "consul.raft.voters_caught_up",
            &[],
            "",
            "voters that respond and keep up with the Raft log; only the leader has a value",
        ),
    ),
    (
        Gauge::RaftLearners,
        text(
            "portolan_raft_learners",
            "consul.raft.learners",
            &[],
            "",
            "servers that are not voters",
        ),
    ),
];

/// The descriptions of all metrics that are not gauges.
const LABELLED: [MetricDescription; 14] = [
    HTTP_REQUESTS,
    HTTP_SECONDS,
    HTTP_REFUSED,
    DNS_QUERIES,
    DNS_SECONDS,
    DNS_CACHE,
    READS,
    WRITES,
    WRITE_SECONDS,
    COMMIT_SECONDS,
    APPLY_SECONDS,
    WAKES,
    EVALUATIONS,
    ENCODINGS,
];

/// The descriptions of all metrics.
pub fn metric_descriptions() -> impl Iterator<Item = MetricDescription> {
    let of_use = USE_GAUGES.into_iter().map(|(_, text)| text);
    let gauges = GAUGES.into_iter().map(|(_, text)| text);
    LABELLED.into_iter().chain(gauges).chain(DATACENTER_METRICS).chain(of_use)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_of_gauges_is_that_of_their_variants() {
        for (at, (gauge, _)) in GAUGES.iter().enumerate() {
            assert_eq!(*gauge as usize, at);
        }
    }
}
