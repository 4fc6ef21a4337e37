//! Grants, revokes and describes leases.

use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseLeasesRequest, LeaseLeasesResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use etcd_v3::Operation;
use etcd_v3::auth::Identity;
use tokio::task::yield_now;
use tonic::Status;

use crate::kv::{origin, propose, refresh};
use crate::unavailable::read_failed;
use crate::{Caller, Etcd, auth};

/// The leases or keys that are listed before the lock is released.
const PIECE: usize = 1024;

pub(crate) async fn grant(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Status> {
    auth::identify(&etcd, &caller).await?;
    let id = match request.id {
        // `etcdctl` prints an id with 16 digits, and the name of a lock has it without leading zeros.
        0 => (base::time::random() >> 2 | 1 << 62).cast_signed(),
        chosen => chosen,
    };
    // As in etcd, a lease lasts at least one and a half election timeouts.
    let shortest = (etcd.settings.election_timeout.as_millis() * 3).div_ceil(2000).max(1);
    let ttl = request.ttl.max(shortest.try_into().unwrap_or(i64::MAX));
    let (revision, _) =
        propose(&etcd, &Operation::Grant { origin: origin(&etcd), id, ttl }).await?;
    etcd.metrics.leases_granted.inc();
    Ok(LeaseGrantResponse { header: etcd.header(revision), id, ttl, error: String::new() })
}

pub(crate) async fn revoke(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: LeaseRevokeRequest,
) -> Result<LeaseRevokeResponse, Status> {
    let identity = auth::identify(&etcd, &caller).await?;
    let (revision, _) = propose(&etcd, &Operation::Revoke(identity, request.id)).await?;
    etcd.metrics.leases_revoked.inc();
    Ok(LeaseRevokeResponse { header: etcd.header(revision) })
}

pub(crate) async fn time_to_live(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    etcd.v3.barrier().await.map_err(read_failed)?;
    let mut answer = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
    if request.keys {
        answer.keys =
            attached_keys(&etcd, &auth::identify(&etcd, &caller).await?, request.id).await?;
    }
    let (revision, lease) = {
        let keyspace = etcd.v3.read();
        (keyspace.revision(), keyspace.lease(request.id))
    };
    answer.header = etcd.header(revision);
    if let Some(lease) = lease {
        // The current millisecond has begun, so the full time is never left.
        let milliseconds = lease.deadline.0.saturating_sub(etcd.v3.now().0).saturating_sub(1);
        (answer.ttl, answer.granted_ttl) = ((milliseconds / 1000).cast_signed(), lease.ttl);
    } else {
        answer.keys.clear();
    }
    Ok(answer)
}

async fn attached_keys(etcd: &Etcd, identity: &Identity, id: i64) -> Result<Vec<Bytes>, Error> {
    let (mut keys, mut start) = (Vec::new(), Vec::new());
    loop {
        start = {
            let keyspace = etcd.v3.read();
            if keyspace.auth().is_enabled() && *identity == Identity::Anonymous {
                return Err(Error::UserEmpty);
            }
            let mut attached = keyspace.lease_keys(id, &start);
            for version in attached.by_ref().take(PIECE) {
                keyspace.auth().check_read(identity, version.key(), &[])?;
                keys.push(version.bytes().slice_ref(version.key()));
            }
            let Some(next) = attached.next() else { return Ok(keys) };
            next.key().to_vec()
        };
        yield_now().await;
    }
}

/// Lists the leases in the order in which they end.
pub(crate) async fn leases(
    etcd: Arc<Etcd>,
    _: Caller,
    _: LeaseLeasesRequest,
) -> Result<LeaseLeasesResponse, Status> {
    refresh(&etcd).await?;
    let (mut found, mut next) = (std::collections::BTreeSet::new(), Some(0));
    while let Some(start) = next {
        let piece: Vec<_> = etcd.v3.read().leases_from(start).take(PIECE + 1).collect();
        next = piece.get(PIECE).map(|(id, _)| *id);
        found.extend(piece.into_iter().take(PIECE).map(|(id, lease)| (lease.deadline, id)));
        yield_now().await;
    }
    let revision = etcd.v3.read().revision();
    let leases = found.into_iter().map(|(_, id)| LeaseStatus { id }).collect();
    Ok(LeaseLeasesResponse { header: etcd.header(revision), leases })
}
