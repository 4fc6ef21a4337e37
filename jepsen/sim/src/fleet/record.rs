//! What the oracle needs to know besides the Engines: the commands, and some facts of the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::model::Index;
use client::{Client, Collection, Raw, Record as _};
use fleet_types::{Assignment, Phase, Progress, Status, Wanted};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::project::{MIGRATION, Release};

pub(super) type SharedRecord = Arc<Mutex<Record>>;

#[derive(Default)]
pub(super) struct Record {
    /// The place of each release is its number.
    pub releases: Vec<Release>,
    /// The commands that may run the migration again.
    pub reruns: Vec<Rerun>,
    /// When the end of a migration was first seen in the store, by incarnation and revision.
    pub stored_ends: BTreeMap<(String, u64), Instant>,
    /// The index at which each leader has taken over, with its server.
    pub takeovers: BTreeMap<Index, String>,
    /// Each write of a leader that took effect: the index at which that leader took over, and its own.
    pub leader_writes: Vec<(Index, Index)>,
    /// When the last of the late writes reaches the store.
    pub last_late_write: Option<Instant>,
    /// The first plan that the scheduler's own checker has refused.
    pub refused_plan: Option<String>,
    /// The first report of a host that the store has applied after a newer one.
    pub outdated_report: Option<String>,
    /// When the operator has named another home host, and that machine.
    pub new_home: Option<(Instant, String)>,
    /// The number of commands that were accepted.
    pub commands: u64,
}

/// A command that starts the migration.
pub(super) struct Rerun {
    pub sent: Instant,
    /// See [`Release::downs`]. Revisions begin anew after `down`.
    pub downs: u32,
    pub revision: u64,
}

/// Follows the store, and notes when it has the result of a migration: in an assignment, or in the report
/// of a host that still has its lease. It also notes a plan that the leader has dropped.
pub(super) async fn note_stored_ends(client: Client, record: SharedRecord) {
    let mut watcher = Collection::<Raw>::new(&client, "sched/").watch();
    loop {
        for change in watcher.next().await {
            let parts: Vec<_> = change.name.split('/').collect();
            if let (["progress", _], Some(raw)) = (&parts[..], &change.after) {
                let errors = Progress::decode(&raw.0).unwrap_or_default().errors;
                let refusal = errors.into_iter().find(|error| error.starts_with("the plan for "));
                let first = &mut record.lock().refused_plan;
                *first = first.take().or(refusal);
            }
            let ["assign" | "status", host, project] = parts[..] else { continue };
            let read = |kind: &str| watcher.records().get(&format!("{kind}/{host}/{project}"));
            let assignment = read("assign").and_then(|it| Assignment::decode(&it.value.0).ok());
            let mut instances = assignment.into_iter().flat_map(|it| it.instances);
            let Some((name, instance)) = instances.find(|(_, it)| it.service == MIGRATION) else {
                continue;
            };
            let status = read("status").and_then(|it| Status::decode(&it.value.0).ok());
            let is_reported =
                status.and_then(|mut it| it.reports.remove(&name)).is_some_and(|it| {
                    (it.order, it.phase, it.exit_code) == (instance.order, Phase::Exited, 0)
                });
            let is_live = watcher.records().contains_key(&format!("live/{host}"));
            let (key, mut record) =
                ((instance.incarnation, instance.basis.revision), record.lock());
            if instance.history.ended == Some(0)
                || instance.wanted == Wanted::Run && is_reported && is_live
            {
                record.stored_ends.entry(key).or_insert_with(base::time::now);
            } else if instance.wanted.is_leaving() {
                // The leader may have decided on a drain before the report came.
                record.stored_ends.remove(&key);
            }
        }
    }
}
