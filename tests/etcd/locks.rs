//! The Lock and Election services. The same scenarios pass on the real etcd.

use std::time::Duration;

use etcd_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tonic::{Code, Status};

use super::harness::{Channel, Endpoint, Release, one_server};

const LIMIT: Duration = Duration::from_mins(2);

async fn grant(channel: &Channel, ids: std::ops::Range<i64>) {
    for id in ids {
        channel.lease().lease_grant(LeaseGrantRequest { id, ttl: 600 }).await.expect("a lease");
    }
}

async fn revoke(channel: &Channel, id: i64) {
    channel.lease().lease_revoke(LeaseRevokeRequest { id }).await.expect("the lease ends");
}

async fn lock(channel: &Channel, lease: i64) -> Result<LockResponse, Status> {
    Ok(LockClient::new(channel.clone())
        .lock(LockRequest { name: "l".into(), lease })
        .await?
        .into_inner())
}

async fn campaign(
    channel: &Channel,
    lease: i64,
    value: &'static str,
) -> Result<Option<LeaderKey>, Status> {
    let request = CampaignRequest { name: "e".into(), lease, value: value.into() };
    Ok(ElectionClient::new(channel.clone()).campaign(request).await?.into_inner().leader)
}

/// Starts a call that has to wait, and returns it when its key is in the queue.
async fn queued<F: Future>(channel: &Channel, key: &str, call: F) -> std::pin::Pin<Box<F>> {
    let mut call = Box::pin(call);
    tokio::select! {
        _ = &mut call => panic!("{key} has not waited"),
        () = async { while channel.get(key).await.is_none() {} } => call,
    }
}

fn failure<T>(result: Result<T, Status>) -> String {
    let status = result.err().expect("the call fails");
    assert_eq!(status.code(), Code::Unknown, "{status}");
    status.message().to_owned()
}

async fn locks(channel: &Channel) {
    grant(channel, 10..13).await;
    assert_eq!(failure(lock(channel, 99).await), "etcdserver: requested lease not found");
    let held = lock(channel, 10).await.expect("the lock is free");
    assert_eq!(lock(channel, 10).await.expect("the holder gets it again").key, "l/a");
    let expiring = queued(channel, "l/b", lock(channel, 11)).await;
    let patient = queued(channel, "l/c", lock(channel, 12)).await;
    revoke(channel, 11).await;
    let unlocked = LockClient::new(channel.clone()).unlock(UnlockRequest { key: held.key }).await;
    assert_eq!(failure(expiring.await), "mutex: session is expired");
    assert_eq!(
        patient.await.expect("its turn").header,
        unlocked.expect("it is released").into_inner().header
    );
    revoke(channel, 12).await;
    let key = lock(channel, 0).await.expect("the server grants a lease").key;
    let stored = channel.get(&String::from_utf8_lossy(&key)).await.expect("the key exists");
    revoke(channel, stored.lease).await;
}

async fn elections(channel: &Channel) {
    grant(channel, 1..3).await;
    let (mut client, name) =
        (ElectionClient::new(channel.clone()), LeaderRequest { name: "e".into() });
    assert_eq!(failure(client.leader(name.clone()).await), "election: no leader");
    assert_eq!(
        failure(client.resign(ResignRequest::default()).await),
        "\"leader\" field must be provided"
    );
    let (observed, leader) =
        tokio::join!(client.observe(name.clone()), campaign(channel, 1, "one"));
    let (mut observed, leader) =
        (observed.expect("a stream").into_inner(), leader.expect("it leads"));
    let mut next = async || {
        observed
            .message()
            .await
            .expect("no error")
            .and_then(|answer| answer.kv)
            .expect("a leader")
            .value
    };
    assert_eq!(next().await, "one");
    let second = queued(channel, "e/2", campaign(channel, 2, "two")).await;
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "proclaimed".into() };
    client.proclaim(proclaim.clone()).await.expect("it still leads");
    assert_eq!(campaign(channel, 1, "again").await.expect("it still leads"), leader);
    client.resign(ResignRequest { leader }).await.expect("it resigns");
    assert_eq!(second.await.expect("its turn").expect("a key").lease, 2);
    assert_eq!([next().await, next().await, next().await], ["proclaimed", "again", "two"]);
    assert_eq!(failure(client.proclaim(proclaim).await), "election: not leader");
    assert_eq!(
        client.leader(name).await.expect("a leader").into_inner().kv.expect("a key").key,
        "e/2"
    );
}

#[tokio::test]
async fn locks_and_elections_behave_as_on_the_real_etcd() {
    let Some(release) = Release::v3_5() else { return };
    let (server, real) = tokio::join!(one_server(&[]), release.start(&[]));
    for endpoint in [real.endpoint(), Endpoint::of(&server)] {
        let channel = endpoint.connect().await;
        tokio::time::timeout(LIMIT, locks(&channel)).await.expect("no lock hangs");
        tokio::time::timeout(LIMIT, elections(&channel)).await.expect("no election hangs");
        let etcdctl = release.etcdctl(endpoint);
        assert_eq!(etcdctl.spawn(&["elect", "--listen", "e"]).line().await, "e/2");
        assert_eq!(etcdctl.ok(&["lock", "l", "echo", "held"]).await, "held");
    }
}

#[tokio::test]
async fn candidate_that_hangs_up_or_loses_its_lease_never_leads() {
    let server = one_server(&[]).await;
    let channel = Endpoint::of(&server).connect().await;
    let scenario = async {
        grant(&channel, 1..5).await;
        campaign(&channel, 1, "").await.unwrap();
        drop(queued(&channel, "e/2", campaign(&channel, 2, "")).await);
        while channel.get("e/2").await.is_some() {}
        let expiring = queued(&channel, "e/3", campaign(&channel, 3, "")).await;
        revoke(&channel, 3).await;
        revoke(&channel, 1).await;
        assert_eq!(failure(expiring.await), "election: not leader");
        assert_eq!(campaign(&channel, 4, "").await.unwrap().unwrap().key, "e/4");
    };
    tokio::time::timeout(LIMIT, scenario).await.expect("no candidate hangs");
}
