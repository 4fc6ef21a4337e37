//! The handlers of the service `Cluster`, and those of `Maintenance` that are about members.

use std::sync::Arc;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::downgrade_request::DowngradeAction;
use etcd_proto::etcdserverpb::{
    self, DowngradeRequest, DowngradeResponse, MemberAddRequest, MemberAddResponse,
    MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberPromoteResponse,
    MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
    MoveLeaderRequest, MoveLeaderResponse, StatusRequest, StatusResponse,
};
use tonic::Status;

use super::{Changed, Member, MemberChange};
use crate::rpc::{Method, unary};
use crate::unavailable::read_failed;
use crate::{Caller, Etcd, VERSION, auth};

pub(crate) fn methods() -> Vec<Method> {
    vec![
        unary("/etcdserverpb.Cluster/MemberList", list),
        unary("/etcdserverpb.Cluster/MemberAdd", add),
        unary("/etcdserverpb.Cluster/MemberRemove", remove),
        unary("/etcdserverpb.Cluster/MemberUpdate", update),
        unary("/etcdserverpb.Cluster/MemberPromote", promote),
        unary("/etcdserverpb.Maintenance/Status", status),
        unary("/etcdserverpb.Maintenance/MoveLeader", move_leader),
        unary("/etcdserverpb.Maintenance/Downgrade", downgrade),
    ]
}

fn message(member: Member) -> etcdserverpb::Member {
    let Member { id, name, peer_urls, client_urls, is_learner } = member;
    etcdserverpb::Member { id, name, peer_ur_ls: peer_urls, client_ur_ls: client_urls, is_learner }
}

fn messages(members: Vec<Member>) -> Vec<etcdserverpb::Member> {
    members.into_iter().map(message).collect()
}

async fn change(
    etcd: &Arc<Etcd>,
    caller: &Caller,
    change: MemberChange,
) -> Result<Changed, Status> {
    auth::require_admin(etcd, caller).await?;
    Ok(etcd.cluster.change(change).await?)
}

async fn list(
    etcd: Arc<Etcd>,
    _: Caller,
    request: MemberListRequest,
) -> Result<MemberListResponse, Status> {
    if request.linearizable {
        etcd.v3.barrier().await.map_err(read_failed)?;
    }
    Ok(MemberListResponse {
        members: messages(etcd.cluster.members().await),
        header: etcd.header(0),
    })
}

async fn add(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: MemberAddRequest,
) -> Result<MemberAddResponse, Status> {
    let add = MemberChange::Add { peer_urls: request.peer_ur_ls, is_learner: request.is_learner };
    let Changed { member, members } = change(&etcd, &caller, add).await?;
    Ok(MemberAddResponse {
        header: etcd.header(0),
        member: Some(message(member)),
        members: messages(members),
    })
}

async fn remove(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: MemberRemoveRequest,
) -> Result<MemberRemoveResponse, Status> {
    let changed = change(&etcd, &caller, MemberChange::Remove(request.id)).await?;
    Ok(MemberRemoveResponse { header: etcd.header(0), members: messages(changed.members) })
}

async fn update(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: MemberUpdateRequest,
) -> Result<MemberUpdateResponse, Status> {
    let update = MemberChange::Update { id: request.id, peer_urls: request.peer_ur_ls };
    let changed = change(&etcd, &caller, update).await?;
    Ok(MemberUpdateResponse { header: etcd.header(0), members: messages(changed.members) })
}

async fn promote(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: MemberPromoteRequest,
) -> Result<MemberPromoteResponse, Status> {
    let changed = change(&etcd, &caller, MemberChange::Promote(request.id)).await?;
    Ok(MemberPromoteResponse { header: etcd.header(0), members: messages(changed.members) })
}

async fn status(etcd: Arc<Etcd>, _: Caller, _: StatusRequest) -> Result<StatusResponse, Status> {
    // The status is needed most when the cluster is broken, so it is also given by a replica that lags.
    drop(tokio::time::timeout(etcd.settings.election_timeout, etcd.v3.catch_up()).await);
    let (revision, size, alarms) = {
        let keyspace = etcd.v3.read();
        (keyspace.revision(), keyspace.used_bytes(), keyspace.alarms())
    };
    // Clients divide by the size.
    let size = i64::try_from(size).unwrap_or(i64::MAX).max(1);
    let raft = etcd.cluster.raft();
    let no_leader = raft.leader.is_none().then(|| Error::NoLeader.to_string());
    let alarms = alarms.iter().map(|alarm| {
        format!("memberID:{} alarm:{} ", alarm.member_id, alarm.alarm().as_str_name())
    });
    Ok(StatusResponse {
        header: etcd.header(revision),
        version: VERSION.to_owned(),
        db_size: size,
        db_size_in_use: size,
        leader: raft.leader.unwrap_or(0),
        raft_index: raft.committed,
        raft_applied_index: raft.applied,
        raft_term: etcd.cluster.term(),
        errors: no_leader.into_iter().chain(alarms).collect(),
        is_learner: etcd.cluster.is_learner(),
    })
}

async fn move_leader(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: MoveLeaderRequest,
) -> Result<MoveLeaderResponse, Status> {
    auth::require_admin(&etcd, &caller).await?;
    let own = etcd.cluster.member_id();
    if etcd.cluster.raft().leader != Some(own) {
        return Err(Error::NotLeader.into());
    }
    if request.target_id != own {
        etcd.cluster.move_leader(request.target_id).await?;
    }
    Ok(MoveLeaderResponse::default())
}

/// No version is a valid target, because no release of etcd reads this server's files.
async fn downgrade(
    etcd: Arc<Etcd>,
    _: Caller,
    request: DowngradeRequest,
) -> Result<DowngradeResponse, Status> {
    etcd.v3.barrier().await.map_err(read_failed)?;
    let numbers = request.version.split(['-', '+']).next().unwrap_or_default().split('.');
    let is_version = (2..=3).contains(&numbers.clone().count())
        && numbers.clone().all(|number| number.parse::<u64>().is_ok());
    Err(match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Cancel) => Error::NoInflightDowngrade.into(),
        Ok(_) if is_version => Error::InvalidDowngradeTargetVersion.into(),
        Ok(_) => Error::WrongDowngradeVersionFormat.into(),
        Err(_) => Status::unknown("etcdserver: unknown method"),
    })
}
