//! The methods of the service Maintenance that concern the keys.

use std::sync::Arc;
use std::time::Duration;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse,
};
use etcd_v3::{Applied, HistoryHash, Operation};
use tonic::Status;

use super::compaction::wait_until_swept;
use super::propose;
use crate::unavailable::read_failed;
use crate::{Caller, Etcd, auth};

/// How long `Defragment` waits for a running compaction. Scripts expect the smaller size right after it.
const SWEEP_WAIT: Duration = Duration::from_secs(1);

pub(crate) async fn alarm(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: AlarmRequest,
) -> Result<AlarmResponse, Status> {
    auth::identify(&etcd, &caller).await?;
    let AlarmRequest { action, member_id, alarm } = request;
    let is_active = match AlarmAction::try_from(action) {
        Ok(AlarmAction::Get) => return list_alarms(&etcd, alarm).await,
        Ok(action) => action == AlarmAction::Activate,
        Err(_) => return Err(Status::invalid_argument("etcdserver: unknown alarm action")),
    };
    // An alarm stops the writes of all users.
    auth::require_admin(&etcd, &caller).await?;
    let (revision, applied) =
        propose(&etcd, &Operation::Alarm { member: member_id, kind: alarm, is_active }).await?;
    let changed =
        matches!(applied, Applied::Alarm(true)).then_some(AlarmMember { member_id, alarm });
    Ok(AlarmResponse { header: etcd.header(revision), alarms: Vec::from_iter(changed) })
}

/// The kind 0 means all alarms.
async fn list_alarms(etcd: &Etcd, kind: i32) -> Result<AlarmResponse, Status> {
    etcd.v3.barrier().await.map_err(read_failed)?;
    let revision = etcd.v3.read().revision();
    let mut alarms = etcd.v3.read().alarms();
    alarms.retain(|active| kind == 0 || active.alarm == kind);
    Ok(AlarmResponse { header: etcd.header(revision), alarms })
}

/// There is nothing to do, because a compaction frees the space itself. etcd's answer has no header either.
pub(crate) async fn defragment(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: DefragmentRequest,
) -> Result<DefragmentResponse, Status> {
    auth::require_admin(&etcd, &caller).await?;
    etcd.v3.catch_up().await.map_err(read_failed)?;
    let compacted = etcd.v3.read().compacted();
    tokio::time::timeout(SWEEP_WAIT, wait_until_swept(&etcd, compacted)).await.unwrap_or(Ok(()))?;
    Ok(DefragmentResponse::default())
}

pub(crate) async fn hash(
    etcd: Arc<Etcd>,
    caller: Caller,
    _: HashRequest,
) -> Result<HashResponse, Status> {
    let HashKvResponse { header, hash, .. } =
        hash_kv(etcd, caller, HashKvRequest::default()).await?;
    Ok(HashResponse { header, hash })
}

pub(crate) async fn hash_kv(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: HashKvRequest,
) -> Result<HashKvResponse, Status> {
    auth::require_admin(&etcd, &caller).await?;
    refresh(&etcd).await?;
    let start = || HistoryHash::new(&etcd.v3.read(), request.revision);
    let (mut sum, began) = (start()?, base::time::now());
    loop {
        let is_done = sum.advance(&etcd.v3.read());
        match is_done {
            Ok(true) => break,
            Ok(false) => tokio::task::yield_now().await,
            Err(_) if base::time::now() < began + etcd.settings.request_timeout() => sum = start()?,
            Err(_) => return Err(Error::Timeout.into()),
        }
    }
    Ok(HashKvResponse {
        header: etcd.header(sum.revision),
        hash: sum.hash,
        compact_revision: sum.compacted,
    })
}

/// Prepares a read that must also work without a quorum. With one, it sees the writes of all servers.
pub(crate) async fn refresh(etcd: &Etcd) -> Result<(), Status> {
    if etcd.has_leader() {
        drop(tokio::time::timeout(etcd.settings.election_timeout, etcd.v3.barrier()).await);
    }
    etcd.v3.catch_up().await.map_err(read_failed)
}
