//! Replays the requests of flannel's `pkg/subnet/etcd/registry.go`. This is not the real flannel, which
//! neither Debian 12 nor conda-forge has.

use std::time::Duration;

use etcd_proto::etcdserverpb::compare::TargetUnion;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
};
use etcd_proto::mvccpb::Event;
use etcd_proto::mvccpb::event::EventType;
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use crate::etcd::harness::{Channel, Endpoint, three_servers};

const CONFIG: &str = "/coreos.com/network/config";
const SUBNETS: &str = "/coreos.com/network/subnets";
const SUBNETS_END: &str = "/coreos.com/network/subnett";
const SUBNET: &str = "/coreos.com/network/subnets/10.5.1.0-24";
const DAY: i64 = 24 * 3600;

/// The flannel of one host.
struct Host(Channel);

impl Host {
    /// Every write of a subnet has a new lease.
    async fn leased_put(&self, ttl: i64) -> PutRequest {
        let lease = self
            .0
            .lease()
            .lease_grant(LeaseGrantRequest { ttl, id: 0 })
            .await
            .unwrap()
            .into_inner()
            .id;
        let value = r#"{"PublicIP":"192.0.2.1","BackendType":"vxlan"}"#.into();
        PutRequest { key: SUBNET.into(), value, lease, ..PutRequest::default() }
    }

    /// Returns whether the subnet was free.
    async fn create_subnet(&self) -> bool {
        let put = self.leased_put(DAY).await;
        let (lease, target_union) = (put.lease, Some(TargetUnion::Version(0)));
        let request = TxnRequest {
            compare: vec![Compare { key: SUBNET.into(), target_union, ..Compare::default() }],
            success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
            failure: Vec::new(),
        };
        let was_free = self.0.kv().txn(request).await.unwrap().into_inner().succeeded;
        if !was_free {
            self.revoke(lease).await;
        }
        was_free
    }

    async fn revoke(&self, id: i64) {
        self.0.lease().lease_revoke(LeaseRevokeRequest { id }).await.unwrap();
    }

    /// Returns the remaining seconds of each subnet, and the revision.
    async fn subnets(&self) -> (Vec<i64>, i64) {
        let request = RangeRequest {
            key: SUBNETS.into(),
            range_end: SUBNETS_END.into(),
            ..RangeRequest::default()
        };
        let listed = self.0.kv().range(request).await.unwrap().into_inner();
        let mut remaining = Vec::new();
        for subnet in listed.kvs {
            let request = LeaseTimeToLiveRequest { id: subnet.lease, keys: false };
            remaining
                .push(self.0.lease().lease_time_to_live(request).await.unwrap().into_inner().ttl);
        }
        (remaining, listed.header.unwrap().revision)
    }

    /// Watches for `count` events. flannel resumes after the revision in the header, not that of the event.
    async fn watch(&self, revision: &mut i64, count: usize) -> Vec<Event> {
        let create = WatchCreateRequest {
            key: SUBNETS.into(),
            range_end: SUBNETS_END.into(),
            start_revision: *revision + 1,
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut client = self.0.with_metadata("hasleader", "true").watch();
        let mut responses = client
            .watch(stream::iter([request]).chain(stream::pending()))
            .await
            .unwrap()
            .into_inner();
        let mut events = Vec::new();
        while events.len() < count {
            let response = timeout(Duration::from_mins(1), responses.message()).await;
            let response = response.expect("an event comes").unwrap().expect("the stream is open");
            *revision = response.header.unwrap().revision;
            events.extend(response.events);
        }
        events
    }
}

#[tokio::test]
async fn one_host_gets_a_subnet_and_another_follows_it_through_a_failover() {
    let mut cluster = three_servers(&[]).await;
    let leader = cluster.leader().await;
    let endpoints = [0, 1, 2].map(|step| Endpoint::of(&cluster.servers[(leader + step) % 3]));
    let at_leader = Host(endpoints[0].connect().await);
    let (first, second) = (Host(endpoints[1].connect().await), Host(endpoints[2].connect().await));
    at_leader.0.put(CONFIG, r#"{"Network":"10.5.0.0/16"}"#).await;
    assert!(first.0.get(CONFIG).await.is_some());
    let (subnets, mut revision) = at_leader.subnets().await;
    assert!(subnets.is_empty());

    let created = tokio::join!(first.create_subnet(), second.create_subnet());
    assert_ne!(created.0, created.1, "exactly one host gets the subnet");
    let old_lease = at_leader.watch(&mut revision, 1).await.remove(0).kv.unwrap().lease;

    cluster.servers[leader].kill().await;
    cluster.leader().await;
    first.0.kv().put(first.leased_put(2 * DAY).await).await.unwrap();
    first.revoke(old_lease).await;
    let (subnets, _) = second.subnets().await;
    assert!(matches!(subnets[..], [ttl] if ttl > DAY), "it outlives its old lease: {subnets:?}");

    // The host is gone, so its last lease expires.
    first.0.kv().put(first.leased_put(8).await).await.unwrap();
    let events: Vec<_> = second.watch(&mut revision, 3).await.iter().map(Event::r#type).collect();
    assert_eq!(events, [EventType::Put, EventType::Put, EventType::Delete]);
}
