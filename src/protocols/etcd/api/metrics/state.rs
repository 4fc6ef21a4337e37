//! The metrics that describe the cluster and the keyspace at this moment.

use base::telemetry::open_files_threshold;

use super::disk::{LOG_SYNCS, STATE_WRITES};
use super::registry::Registry;
use crate::{Etcd, VERSION};

/// The answer of `/metrics`.
pub(crate) fn text(etcd: &Etcd) -> String {
    let state = Registry::default();
    for (name, help, value) in of_member(etcd).into_iter().chain(of_keyspace(etcd)) {
        state.gauge(name, help).set(value.try_into().unwrap_or(i64::MAX));
    }
    let changes = state.counter("etcd_server_leader_changes_seen_total", "Changes of the leader.");
    changes.inc_by(etcd.cluster.raft().leader_changes);
    state.add(Ok(LOG_SYNCS.clone()));
    state.add(Ok(STATE_WRITES.clone()));
    let id = format!("{:x}", etcd.cluster.member_id());
    for (label, value) in
        [("server_id", &*id), ("server_version", VERSION), ("cluster_version", "3.5")]
    {
        let gauges = state.gauges(&format!("etcd_{label}"), "The label has the value.", &[label]);
        gauges.with_label_values(&[value]).set(1);
    }
    state.text() + &super::peers::text() + &etcd.metrics.registry.text() + &(etcd.metrics.process)()
}

fn of_member(etcd: &Etcd) -> [(&'static str, &'static str, u64); 6] {
    let raft = etcd.cluster.raft();
    let leads = raft.leader == Some(etcd.cluster.member_id());
    [
        ("etcd_server_has_leader", "Whether there is a leader.", raft.leader.is_some().into()),
        ("etcd_server_is_leader", "Whether this member leads.", leads.into()),
        ("etcd_server_is_learner", "Whether it is a learner.", etcd.cluster.is_learner().into()),
        ("etcd_server_proposals_committed_total", "The last committed entry.", raft.committed),
        ("etcd_server_proposals_applied_total", "The last applied entry.", raft.applied),
        ("process_max_fds", "The limit of open files.", open_files_threshold(0) as u64),
    ]
}

fn of_keyspace(etcd: &Etcd) -> [(&'static str, &'static str, u64); 7] {
    let keyspace = etcd.v3.read();
    let used = keyspace.used_bytes();
    let [revision, compacted] =
        [keyspace.revision(), keyspace.compacted().max(0)].map(i64::cast_unsigned);
    [
        ("etcd_mvcc_db_total_size_in_bytes", "The size of the keys and their history.", used),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", "The same, as no space is unused.", used),
        ("etcd_server_quota_backend_bytes", "The limit of that size.", etcd.settings.quota_bytes),
        ("etcd_debugging_mvcc_keys_total", "Keys.", keyspace.key_count()),
        ("etcd_debugging_mvcc_current_revision", "The revision.", revision),
        ("etcd_debugging_mvcc_compact_revision", "The last compaction.", compacted),
        ("etcd_debugging_auth_revision", "Changes of users and roles.", keyspace.auth().revision()),
    ]
}
