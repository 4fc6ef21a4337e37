//! Keys, leases, compaction and the quota of etcd's v3 API.

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, ResponseOp, TxnRequest,
};
use futures::{TryStreamExt as _, stream};

use super::harness::{Channel, Endpoint, Release, one_server, three_servers};
use crate::harness::until;

const LIMIT: Duration = Duration::from_mins(1);

fn all_of(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success =
        requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

async fn grant(channel: &Channel, id: i64, ttl: i64) {
    channel.lease().lease_grant(LeaseGrantRequest { ttl, id }).await.expect("a lease");
}

async fn hash(channel: &Channel) -> (u32, i64) {
    let answer = channel.maintenance().hash_kv(HashKvRequest::default()).await.expect("a hash");
    (answer.get_ref().hash, answer.get_ref().compact_revision)
}

/// Stores 6 MB, and returns large answers and the checksums before and after a compaction.
async fn large_answers(channel: &Channel) -> (Vec<ResponseOp>, [(u32, i64); 2]) {
    grant(channel, -1, 600).await;
    for batch in 0..30 {
        let put = |number: u8| {
            let (key, value) = (format!("k{number:02}/{batch}").into(), vec![number; 2000].into());
            Request::RequestPut(PutRequest {
                key,
                value,
                lease: -i64::from(number % 2),
                ..PutRequest::default()
            })
        };
        channel.kv().txn(all_of((0..100).map(put))).await.expect("puts");
    }
    let key = || Bytes::from("k");
    let range = |keys_only, sort_order| {
        Request::RequestRange(RangeRequest {
            key: key(),
            range_end: "l".into(),
            limit: 2900,
            keys_only,
            sort_order,
            ..RangeRequest::default()
        })
    };
    let delete = Request::RequestDeleteRange(DeleteRangeRequest {
        key: key(),
        range_end: "k9".into(),
        prev_kv: true,
    });
    let write = all_of([range(true, 2), Request::RequestTxn(all_of([delete])), range(false, 0)]);
    let mut answers = Vec::new();
    for request in [all_of([range(false, 0)]), write] {
        answers.extend(channel.kv().txn(request).await.expect("an answer").into_inner().responses);
    }
    let (revision, before) = (channel.put("k99/0", "new").await - 1, hash(channel).await);
    channel
        .kv()
        .compact(CompactionRequest { revision, physical: true })
        .await
        .expect("a compaction");
    (answers, [before, hash(channel).await])
}

#[tokio::test]
async fn large_answers_and_checksums_at_a_follower_equal_those_of_etcd() {
    let Some(release) = Release::v3_5() else { return };
    let (real, mut cluster) = tokio::join!(release.start(&[]), three_servers(&[]));
    let follower = cluster.followers().await[0];
    let endpoint = Endpoint::of(&cluster.servers[follower]);
    let (expected, hashes) = large_answers(&real.endpoint().connect().await).await;
    let ours = large_answers(&endpoint.connect().await).await;
    assert!(ours.0 == expected, "the answers differ");
    assert_eq!(ours.1, hashes);

    cluster.servers[follower].kill().await;
    cluster.servers[follower].start();
    endpoint.wait_until_ready().await;
    let channel = endpoint.connect().await;
    assert!(channel.get("k99/0").await.is_some());
    assert_eq!(hash(&channel).await, hashes[1]);
}

#[tokio::test]
async fn election_does_not_renew_a_lease_but_a_keep_alive_does() {
    let mut cluster = three_servers(&[]).await;
    let leader = cluster.leader().await;
    let channel = Endpoint::of(&cluster.servers[(leader + 1) % 3]).connect().await;
    grant(&channel, 1, 600).await;
    grant(&channel, 2, 6).await;
    channel
        .kv()
        .put(PutRequest { key: "short".into(), lease: 2, ..PutRequest::default() })
        .await
        .expect("a put");
    until("the key expires", LIMIT, || async {
        channel.get("short").await.is_none().then_some(())
    })
    .await;

    cluster.servers[leader].kill().await;
    let left = || async {
        let answer =
            channel.lease().lease_time_to_live(LeaseTimeToLiveRequest { id: 1, keys: false }).await;
        Some(answer.ok()?.get_ref().ttl)
    };
    let (before, _) = until("there is a new leader", LIMIT, left).await;
    assert!((1..594).contains(&before), "{before}");

    let requests =
        stream::iter([1, 2].repeat(1500).into_iter().map(|id| LeaseKeepAliveRequest { id }));
    let answers = channel.lease().lease_keep_alive(requests).await.expect("a stream").into_inner();
    let ttls: Vec<_> = answers.map_ok(|answer| answer.ttl).try_collect().await.expect("answers");
    assert_eq!(ttls, [600, 0].repeat(1500));
    assert!(left().await > Some(before));
}

#[tokio::test]
async fn full_quota_names_the_prefix_and_needs_only_a_compaction() {
    let Some(release) = Release::v3_5() else { return };
    let server = one_server(&["etcd { quota_bytes = 100000 }"]).await;
    let etcdctl = release.etcdctl(Endpoint::of(&server));
    let put = ["put", "/registry/events/a", &"x".repeat(32_000)];
    for _ in 0..3 {
        etcdctl.ok(&put).await;
    }
    assert!(etcdctl.fails(&put).await.contains("etcdserver: mvcc: database space exceeded"));
    assert!(etcdctl.ok(&["alarm", "list"]).await.contains("alarm:NOSPACE"));
    until("the prefix is logged", LIMIT, || async { server.logged("/registry/events/ (").pop() })
        .await;
    etcdctl.ok(&["compact", "--physical", "4"]).await;
    etcdctl.ok(&put).await;
    assert_eq!(etcdctl.ok(&["alarm", "list"]).await.trim(), "");
    etcdctl.ok(&["defrag"]).await;

    etcdctl.ok(&["user", "add", "root:secret"]).await;
    etcdctl.ok(&["auth", "enable"]).await;
    assert!(etcdctl.fails(&["compact", "5"]).await.contains("user name is empty"));
    etcdctl.ok(&["--user=root:secret", "compact", "5"]).await;
}

#[tokio::test]
async fn old_history_is_compacted_automatically() {
    let server = one_server(&[r#"etcd { history_time = "500ms" }"#]).await;
    let channel = Endpoint::of(&server).connect().await;
    let old = RangeRequest {
        key: "a".into(),
        revision: channel.put("a", "1").await,
        ..RangeRequest::default()
    };
    channel.put("a", "2").await;
    let (error, _) =
        until("a compaction", LIMIT, || async { channel.kv().range(old.clone()).await.err() })
            .await;
    assert_eq!(error.message(), "etcdserver: mvcc: required revision has been compacted");
    assert_eq!(channel.get("a").await.expect("the key stays").value, "2");
}
