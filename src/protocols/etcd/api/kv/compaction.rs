//! Compaction at a client's request, and on a schedule.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::{CompactionRequest, CompactionResponse};
use etcd_v3::Operation;
use etcd_v3::auth::Identity;
use tonic::Status;

use super::propose;
use crate::{Caller, Etcd, auth};

/// The time between compactions that keep a number of revisions. Source: etcd.
const REVISION_INTERVAL: Duration = Duration::from_mins(5);
/// The longest time between periodic compactions. Source: etcd.
const PERIODIC_INTERVAL_MAX: Duration = Duration::from_hours(1);
/// The shortest one, which keeps a tiny retention from using a whole processor.
const PERIODIC_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How often the revision is noted between two periodic compactions.
const SAMPLES_PER_INTERVAL: u32 = 10;

/// How much history the leader keeps without being asked to compact. A retention of zero keeps all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    /// All of it.
    #[default]
    Off,
    /// At least that of this time.
    Periodic(Duration),
    /// At least this many revisions.
    Revision(i64),
}

pub(crate) async fn compact(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: CompactionRequest,
) -> Result<CompactionResponse, Status> {
    if auth::identify(&etcd, &caller).await? == Identity::Anonymous && etcd.has_authentication() {
        return Err(Error::UserEmpty.into());
    }
    let (revision, _) = propose(&etcd, &Operation::Compact(request.revision)).await?;
    if request.physical {
        wait_until_swept(&etcd, request.revision).await?;
    }
    Ok(CompactionResponse { header: etcd.header(revision) })
}

/// Waits until this server has removed what the compaction at `revision` gave up.
pub(super) async fn wait_until_swept(etcd: &Etcd, revision: i64) -> Result<(), Error> {
    let mut progress = etcd.v3.subscribe();
    while etcd.v3.read().swept() < revision {
        let change = tokio::time::timeout(etcd.settings.request_timeout(), progress.changed());
        change.await.or(Err(Error::Timeout))?.or(Err(Error::Stopped))?;
    }
    Ok(())
}

/// Every server follows the schedule, so that a new leader can continue it.
pub(crate) async fn compact_automatically(etcd: Arc<Etcd>) {
    let Some(mut schedule) = Schedule::new(etcd.settings.auto_compaction) else { return };
    loop {
        let (current, compacted) = {
            let keyspace = etcd.v3.read();
            (keyspace.revision(), keyspace.compacted())
        };
        // Revision 1 has no history, and a keyspace that was never used must stay without rows.
        if let Some(revision) = schedule.tick(current)
            && revision > compacted.max(1)
            && etcd.cluster.raft().leader == Some(etcd.cluster.member_id())
        {
            match propose(&etcd, &Operation::Compact(revision)).await {
                Ok(_) => tracing::info!(revision, "compacted the history of etcd's keys"),
                Err(error) => tracing::warn!(
                    revision,
                    error = error.message(),
                    "can't compact the history of etcd's keys"
                ),
            }
        }
        tokio::time::sleep(schedule.tick_length).await;
    }
}

struct Schedule {
    tick_length: Duration,
    /// A compaction uses the revision of this many ticks ago, minus `kept_revisions`.
    kept_ticks: usize,
    kept_revisions: i64,
    ticks_left: usize,
    samples: VecDeque<i64>,
}

impl Schedule {
    fn new(mode: AutoCompaction) -> Option<Self> {
        let (interval, kept_time, kept_revisions) = match mode {
            AutoCompaction::Periodic(time) if !time.is_zero() => {
                (time.clamp(PERIODIC_INTERVAL_MIN, PERIODIC_INTERVAL_MAX), time, 0)
            }
            AutoCompaction::Revision(count) if count > 0 => {
                (REVISION_INTERVAL, Duration::ZERO, count)
            }
            _ => return None,
        };
        let tick_length = interval / SAMPLES_PER_INTERVAL;
        let kept_ticks =
            usize::try_from(kept_time.as_nanos().div_ceil(tick_length.as_nanos())).ok()?;
        let ticks_left = kept_ticks.max(SAMPLES_PER_INTERVAL as usize);
        Some(Self { tick_length, kept_ticks, kept_revisions, ticks_left, samples: VecDeque::new() })
    }

    /// Notes the current revision, and returns the one to compact at if it is time.
    fn tick(&mut self, current: i64) -> Option<i64> {
        if self.samples.len() > self.kept_ticks {
            self.samples.pop_front();
        }
        self.samples.push_back(current);
        if self.ticks_left > 0 {
            self.ticks_left -= 1;
            return None;
        }
        self.ticks_left = SAMPLES_PER_INTERVAL as usize - 1;
        Some(self.samples.front()? - self.kept_revisions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds and revisions of the first compactions, with one write a second from revision 1000 on.
    fn compactions(mode: AutoCompaction) -> Option<Vec<(i64, i64)>> {
        let mut schedule = Schedule::new(mode)?;
        let step = schedule.tick_length.as_secs().cast_signed();
        let seconds = (0..1000).map(|tick| tick * step);
        Some(
            seconds
                .filter_map(|second| Some((second, schedule.tick(1000 + second)?)))
                .take(2)
                .collect(),
        )
    }

    #[test]
    fn schedule_keeps_the_retention() {
        let periodic =
            |seconds| compactions(AutoCompaction::Periodic(Duration::from_secs(seconds)));
        assert_eq!(periodic(60), Some(vec![(60, 1000), (120, 1060)]));
        assert_eq!(periodic(86_400), Some(vec![(86_400, 1000), (90_000, 4600)]));
        assert_eq!(periodic(0), None);
        assert_eq!(compactions(AutoCompaction::Revision(50)), Some(vec![(300, 1250), (600, 1550)]));
        assert_eq!(compactions(AutoCompaction::Revision(0)), None);
    }
}
