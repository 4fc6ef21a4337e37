//! Passes this server's quota to the state machine, logs when it fills up, and ends the alarm of a smaller one.

use std::sync::Arc;
use std::time::Duration;

use etcd_proto::etcdserverpb::AlarmType;
use etcd_v3::{Operation, Origin};

use super::propose;
use crate::Etcd;

/// The use of the quota at which the warning begins, and below which it ends.
const WARNING_PERCENT: u64 = 70;
const RECOVERY_PERCENT: u64 = 65;
/// The shortest time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const NAMED_PREFIXES: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Normal,
    High,
    Full,
}

pub(crate) fn origin(etcd: &Etcd) -> Origin {
    Origin { member: etcd.cluster.member_id(), quota_bytes: etcd.settings.quota_bytes }
}

pub(crate) async fn watch_quota(etcd: Arc<Etcd>) {
    let (mut progress, mut logged) = (etcd.v3.subscribe(), Level::Normal);
    progress.mark_changed();
    while progress.changed().await.is_ok() {
        let own = origin(&etcd);
        let is_outgrown = || etcd.v3.read().has_outgrown_alarm(own);
        if is_outgrown() {
            // No write may come to end the alarm, because it fails the health checks.
            if etcd.v3.barrier().await.is_ok() && is_outgrown() {
                let (member, kind) = (own.member, AlarmType::Nospace.into());
                drop(propose(&etcd, &Operation::Alarm { member, kind, is_active: false }).await);
            }
            progress.mark_changed(); // the next round repeats a failed attempt
        }
        let (used, alarms) = {
            let keyspace = etcd.v3.read();
            (keyspace.used_bytes(), keyspace.alarms())
        };
        let threshold = if logged == Level::Normal { WARNING_PERCENT } else { RECOVERY_PERCENT };
        let level = if alarms.iter().any(|active| active.alarm() == AlarmType::Nospace) {
            Level::Full
        } else if used * 100 / etcd.settings.quota_bytes.max(1) >= threshold {
            Level::High
        } else {
            Level::Normal
        };
        if std::mem::replace(&mut logged, level) != level {
            log(&etcd, level, used).await;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn log(etcd: &Etcd, level: Level, used: u64) {
    let quota = etcd.settings.quota_bytes;
    let problem = match level {
        Level::Normal => return tracing::info!(used, quota, "etcd's keys have room again"),
        Level::High => "etcd's keys use most of their quota",
        Level::Full => "the alarm NOSPACE refuses writes to etcd's keys",
    };
    let versions = etcd.v3.read().versions();
    let prefixes =
        support::tasks::blocking(move || versions.largest_prefixes(NAMED_PREFIXES)).await;
    let describe =
        |(prefix, bytes): &(Vec<u8>, u64)| format!("{} ({bytes} bytes)", prefix.escape_ascii());
    let largest = prefixes.iter().flatten().map(describe).collect::<Vec<_>>().join(", ");
    tracing::warn!(used, quota, largest, "{problem}; delete keys and compact, or raise the quota");
}
