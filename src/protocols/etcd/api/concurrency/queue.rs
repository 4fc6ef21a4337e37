//! The queue of keys behind a lock or an election.

use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
};
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::v3electionpb::LeaderKey;
use tokio::sync::oneshot;
use tonic::Status;

use crate::watch::{Notice, Subscription};
use crate::{Caller, Etcd, kv, lease};

/// The TTL of the lease that a request without one gets.
const DEFAULT_TTL_SECONDS: i64 = 60;

/// Why a request has failed. etcd reports all of these with the code `Unknown`.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{}", .0.message())]
    Request(#[from] Status),
    #[error("mutex: session is expired")]
    Expired,
    #[error("election: not leader")]
    NotLeader,
    #[error("election: no leader")]
    NoLeader,
    #[error("\"leader\" field must be provided")]
    MissingLeader,
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        Self::unknown(failure.to_string())
    }
}

/// Sends requests in the name of a caller.
#[derive(Clone)]
pub(super) struct Client {
    pub etcd: Arc<Etcd>,
    pub caller: Caller,
}

/// A key that has entered a queue. It leaves the queue if this is dropped before its turn.
pub(super) struct Place {
    pub key: LeaderKey,
    pub header: Option<ResponseHeader>,
    /// The key's value, if it was in the queue already.
    pub old_value: Option<Bytes>,
    waiting: Waiting,
}

impl Client {
    /// Adds the lease's key to the queue, unless it is there.
    pub(super) async fn enter(
        &self,
        name: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Place, Failure> {
        // The write can't be taken back, so a task awaits it. That drops the place if the caller has hung up.
        let (client, (sender, receiver)) = (self.clone(), oneshot::channel());
        self.etcd.tasks.spawn_until_shutdown(async move {
            drop(sender.send(client.add_key(name, lease, value).await));
        });
        receiver.await.map_err(|_closed| Status::from(etcd_proto::Error::Stopped))?
    }

    async fn add_key(self, name: Bytes, lease: i64, value: Bytes) -> Result<Place, Failure> {
        let lease = self.lease_or_new(lease).await?;
        let suffix = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
        let key = Bytes::from([&name, suffix.as_bytes()].concat());
        let put = Request::RequestPut(PutRequest {
            key: key.clone(),
            value,
            lease,
            ..PutRequest::default()
        });
        let first = Request::RequestRange(oldest(&name));
        let request = TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: vec![operation(put), operation(first.clone())],
            failure: vec![operation(Request::RequestRange(one_key(&key))), operation(first)],
        };
        let answer = self.transact(request).await?;
        let old = found(&answer, 0);
        let rev = old.map_or(revision(answer.header), |old| old.create_revision);
        let is_first = found(&answer, 1).is_none_or(|first| first.create_revision == rev);
        let key = LeaderKey { name, key, rev, lease };
        Ok(Place {
            waiting: Waiting { client: self, key: (!is_first).then(|| key.clone()) },
            key,
            header: answer.header,
            old_value: old.map(|old| old.value.clone()),
        })
    }

    /// Waits until all older keys are gone, and returns the header of that moment. `None` means that the key
    /// itself is gone too.
    pub(super) async fn wait_for_turn(
        &self,
        place: &mut Place,
    ) -> Result<Option<ResponseHeader>, Failure> {
        if place.waiting.key.is_none() {
            return Ok(place.header);
        }
        // Each key waits only for the one before it, so a release wakes one waiter.
        let previous = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            max_create_revision: place.key.rev - 1,
            ..oldest(&place.key.name)
        };
        loop {
            let mut answer = self.get(previous.clone()).await?;
            let Some(KeyValue { key, .. }) = answer.kvs.pop() else { break };
            let filters = vec![FilterType::Noput.into()];
            let mut deletion = self.watch(
                answer.header,
                WatchCreateRequest { key, filters, ..WatchCreateRequest::default() },
            )?;
            while let Notice::Created { .. } = deletion.next().await {}
        }
        let own = self.get(one_key(&place.key.key)).await?;
        place.waiting.key = None;
        Ok(own.header.filter(|_| own.kvs.iter().any(|own| own.create_revision == place.key.rev)))
    }

    /// Deletes a key, unless it was created again since.
    pub(super) async fn leave(&self, key: &LeaderKey) -> Result<TxnResponse, Failure> {
        self.if_present(key, delete(key.key.clone())).await
    }

    pub(super) async fn if_present(
        &self,
        key: &LeaderKey,
        request: Request,
    ) -> Result<TxnResponse, Failure> {
        let (compare, success) = (vec![created_at(&key.key, key.rev)], vec![operation(request)]);
        self.transact(TxnRequest { compare, success, failure: Vec::new() }).await
    }

    pub(super) async fn lease_or_new(&self, lease: i64) -> Result<i64, Failure> {
        if lease != 0 {
            return Ok(lease);
        }
        let request = LeaseGrantRequest { ttl: DEFAULT_TTL_SECONDS, id: 0 };
        Ok(lease::grant(Arc::clone(&self.etcd), self.caller.clone(), request).await?.id)
    }

    pub(super) async fn transact(&self, request: TxnRequest) -> Result<TxnResponse, Failure> {
        Ok(kv::transact(&self.etcd, &self.caller, request).await?)
    }

    pub(super) async fn get(&self, request: RangeRequest) -> Result<RangeResponse, Failure> {
        Ok(kv::get(&self.etcd, &self.caller, request).await?)
    }

    /// Watches keys from the answer with the header `after` on. That answer has shown that the caller may read them.
    pub(super) fn watch(
        &self,
        after: Option<ResponseHeader>,
        request: WatchCreateRequest,
    ) -> Result<Subscription, Failure> {
        let mut subscription = Subscription::new(&self.etcd.watches);
        let request = WatchCreateRequest { start_revision: revision(after) + 1, ..request };
        subscription.create(&request).map_err(|refusal| Status::internal(refusal.to_string()))?;
        Ok(subscription)
    }
}

/// Removes the key of a caller that has stopped waiting.
struct Waiting {
    client: Client,
    /// `None` once the key's turn has come.
    key: Option<LeaderKey>,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let Some(key) = self.key.take() else { return };
        let client = self.client.clone();
        self.client.etcd.tasks.spawn_until_shutdown(async move {
            if let Err(error) = client.leave(&key).await {
                tracing::debug!(%error, "the key of an abandoned wait stays until its lease ends");
            }
        });
    }
}

/// Reads the first key of a queue.
pub(super) fn oldest(name: &[u8]) -> RangeRequest {
    RangeRequest {
        key: [name, b"/"].concat().into(),
        range_end: [name, b"0"].concat().into(),
        sort_target: SortTarget::Create.into(),
        sort_order: SortOrder::Ascend.into(),
        limit: 1,
        ..RangeRequest::default()
    }
}

pub(super) fn delete(key: Bytes) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
}

pub(super) fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn one_key(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        key: key.clone(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// The first key that an operation of a transaction has read.
fn found(answer: &TxnResponse, operation: usize) -> Option<&KeyValue> {
    match &answer.responses.get(operation)?.response {
        Some(Response::ResponseRange(range)) => range.kvs.first(),
        _ => None,
    }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
