//! The Election service.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{PutRequest, RangeRequest, ResponseHeader, WatchCreateRequest};
use etcd_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use etcd_v3::Version;
use futures::StreamExt as _;
use tonic::Status;

use super::queue::{Client, Failure, oldest};
use crate::watch::{Notice, Subscription};
use crate::{Caller, Etcd, Messages};

/// Waits until the lease leads.
pub(crate) async fn campaign(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: CampaignRequest,
) -> Result<CampaignResponse, Status> {
    let client = Client { etcd, caller };
    let mut place = client.enter(request.name, request.lease, request.value.clone()).await?;
    if place.old_value.as_ref().is_some_and(|old| *old != request.value) {
        set_value(&client, &place.key, request.value).await?;
    }
    client.wait_for_turn(&mut place).await?.ok_or(Failure::NotLeader)?;
    Ok(CampaignResponse { header: place.header, leader: Some(place.key) })
}

/// Changes the leader's value.
pub(crate) async fn proclaim(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: ProclaimRequest,
) -> Result<ProclaimResponse, Status> {
    let key = request.leader.ok_or(Failure::MissingLeader)?;
    Ok(ProclaimResponse { header: set_value(&Client { etcd, caller }, &key, request.value).await? })
}

async fn set_value(
    client: &Client,
    key: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, Failure> {
    let lease = client.lease_or_new(key.lease).await?;
    let put = PutRequest { key: key.key.clone(), value, lease, ..PutRequest::default() };
    let answer = client.if_present(key, Request::RequestPut(put)).await?;
    if answer.succeeded { Ok(answer.header) } else { Err(Failure::NotLeader) }
}

/// Lets the next candidate lead.
pub(crate) async fn resign(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: ResignRequest,
) -> Result<ResignResponse, Status> {
    let key = request.leader.ok_or(Failure::MissingLeader)?;
    Ok(ResignResponse { header: Client { etcd, caller }.leave(&key).await?.header })
}

/// Returns the leader's key and value.
pub(crate) async fn leader(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: LeaderRequest,
) -> Result<LeaderResponse, Status> {
    let mut answer = Client { etcd, caller }.get(oldest(&request.name)).await?;
    Ok(LeaderResponse {
        header: answer.header,
        kv: Some(answer.kvs.pop().ok_or(Failure::NoLeader)?),
    })
}

/// Reports the leader, each of its values, and then the next leader.
pub(crate) async fn observe(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: LeaderRequest,
) -> Result<Messages<LeaderResponse>, Status> {
    let client = Client { etcd, caller };
    let observer = Observer::start(client, request.name).await?;
    let answers = futures::stream::try_unfold(observer, |mut observer| async move {
        Ok(Some((observer.next().await?, observer)))
    });
    Ok(answers.boxed())
}

/// Follows an election until its present or first leader is gone.
struct Observer {
    client: Client,
    name: Bytes,
    leader: Option<Bytes>,
    /// The leader at the start, until it was reported.
    first: Option<LeaderResponse>,
    subscription: Subscription,
    received: VecDeque<Version>,
}

impl Observer {
    async fn start(client: Client, name: Bytes) -> Result<Self, Failure> {
        let mut answer = client.get(oldest(&name)).await?;
        let RangeRequest { key, range_end, .. } = oldest(&name);
        let request = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
        let subscription = client.watch(answer.header, request)?;
        let leader = answer.kvs.last().map(|kv| kv.key.clone());
        let first =
            answer.kvs.pop().map(|kv| LeaderResponse { header: answer.header, kv: Some(kv) });
        Ok(Self { client, name, leader, first, subscription, received: VecDeque::new() })
    }

    async fn next(&mut self) -> Result<LeaderResponse, Failure> {
        loop {
            if let Some(first) = self.first.take() {
                return Ok(first);
            }
            if let Some(version) = self.next_value().await {
                let header = self.client.etcd.header(version.revision());
                return Ok(LeaderResponse { header, kv: Some(version.key_value()) });
            }
            *self = Self::start(self.client.clone(), self.name.clone()).await?;
        }
    }

    /// Waits for the next version of the leader's key. `None` means that the leader must be looked up again.
    async fn next_value(&mut self) -> Option<Version> {
        loop {
            while let Some(version) = self.received.pop_front() {
                if *self.leader.get_or_insert_with(|| Bytes::copy_from_slice(version.key()))
                    == version.key()
                {
                    return (!version.is_tombstone()).then_some(version);
                }
            }
            match self.subscription.next().await {
                Notice::Events(events) => {
                    self.received.extend(events.changes().map(|change| change.version.clone()));
                }
                Notice::Created { .. } => {}
                _ => return None,
            }
        }
    }
}
