//! The Watch service. A scenario that runs on the real etcd too shows that its expectations are etcd's.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, WatchCancelRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use futures::channel::mpsc;
use tonic::Streaming;

use super::harness::{Channel, Endpoint, Release, one_server};

struct Stream {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Stream {
    /// etcd sends the head of its response only with the first message, so a stream begins with a request.
    async fn open(channel: &Channel, first: WatchCreateRequest) -> Self {
        let (requests, receiver) = mpsc::unbounded();
        let first = WatchRequest { request_union: Some(RequestUnion::CreateRequest(first)) };
        requests.unbounded_send(first).expect("the receiver lives");
        Self {
            requests,
            responses: channel.watch().watch(receiver).await.expect("a stream").into_inner(),
        }
    }

    fn send(&self, request: RequestUnion) {
        self.requests
            .unbounded_send(WatchRequest { request_union: Some(request) })
            .expect("the stream is open");
    }

    async fn next(&mut self) -> WatchResponse {
        let next = tokio::time::timeout(Duration::from_mins(1), self.responses.message()).await;
        let mut response = next.expect("a message in time").expect("no error").expect("no end");
        let header = response.header.as_mut().expect("a header");
        (header.cluster_id, header.member_id, header.raft_term) = (0, 0, 0);
        response
    }

    /// Sends a request, and returns the next `count` messages.
    async fn ask(&mut self, request: RequestUnion, count: usize) -> Vec<WatchResponse> {
        self.send(request);
        self.take(count).await
    }

    async fn take(&mut self, count: usize) -> Vec<WatchResponse> {
        let mut responses = Vec::new();
        for _ in 0..count {
            responses.push(self.next().await);
        }
        // The order between different watches is open.
        responses.sort_by_key(|response| response.watch_id);
        responses
    }
}

fn from(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: "a".into(),
        range_end: "b".into(),
        start_revision,
        ..WatchCreateRequest::default()
    }
}

async fn options_and_ids(channel: &Channel) -> Vec<WatchResponse> {
    let create = RequestUnion::CreateRequest;
    let cancel = |watch_id| RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
    for key in ["a1", "a2", "a1", "z"] {
        channel.put(key, key).await;
    }
    let mut stream = Stream::open(channel, WatchCreateRequest { prev_kv: true, ..from(1) }).await;
    let mut seen = stream.take(2).await;
    for request in [
        WatchCreateRequest { watch_id: 1, filters: vec![0], ..from(0) },
        WatchCreateRequest { watch_id: 1, ..from(0) },
        WatchCreateRequest { filters: vec![1, 7], ..from(0) },
        WatchCreateRequest { range_end: "a".into(), ..from(0) },
        WatchCreateRequest::default(),
        from(7),
    ] {
        seen.extend(stream.ask(create(request), 1).await);
    }
    channel.put("a2", "").await;
    seen.extend(stream.take(2).await);
    let all = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: false };
    channel.kv().delete_range(all).await.expect("the keys are deleted");
    seen.extend(stream.take(3).await);
    seen.extend(stream.ask(RequestUnion::ProgressRequest(WatchProgressRequest {}), 1).await);
    channel
        .kv()
        .compact(CompactionRequest { revision: 6, physical: true })
        .await
        .expect("a compaction");
    seen.extend(stream.ask(create(from(5)), 2).await);
    seen.extend(stream.ask(create(WatchCreateRequest { prev_kv: true, ..from(6) }), 2).await);
    stream.send(cancel(99));
    for id in [5, 0, 2] {
        seen.extend(stream.ask(cancel(id), 1).await);
    }
    stream.requests.close_channel();
    channel.put("a3", "after the last request").await;
    seen.extend(stream.take(2).await);
    seen
}

async fn large_history(channel: &Channel) -> Vec<WatchResponse> {
    let start = channel.put("a", "").await;
    for _ in 0..5 {
        channel.put("a", &"x".repeat(900_000)).await;
    }
    let mut stream = Stream::open(channel, from(start)).await;
    let mut seen = stream.take(2).await;
    // etcd doesn't cut a message that overtakes the confirmation of its watch, so this one may be whole.
    stream
        .ask(RequestUnion::CreateRequest(WatchCreateRequest { fragment: true, ..from(start) }), 1)
        .await;
    while seen.len() == 2 || seen.last().is_some_and(|last| last.fragment) {
        seen.push(stream.next().await);
    }
    seen
}

#[tokio::test]
async fn messages_are_those_of_the_real_etcd() {
    let Some(release) = Release::v3_5() else { return };
    let (server, real) = tokio::join!(one_server(&[]), release.start(&[]));
    let (ours, theirs) = (Endpoint::of(&server).connect().await, real.endpoint().connect().await);
    for (ours, theirs) in
        options_and_ids(&ours).await.into_iter().zip(options_and_ids(&theirs).await)
    {
        assert_eq!(ours, theirs);
    }
    let (ours, theirs) = (large_history(&ours).await, large_history(&theirs).await);
    assert_eq!(
        ours.iter().map(|message| message.events.len()).collect::<Vec<_>>(),
        [0, 6, 3, 2, 1]
    );
    assert!(
        ours == theirs || (theirs.len() == 3 && ours[..2] == theirs[..2]),
        "the large messages differ"
    );
}

/// A client resumes after the revision of a notification. Source: etcd's issue 20221.
#[tokio::test]
async fn requested_progress_skips_a_watch_that_starts_in_the_future() {
    let server = one_server(&[]).await;
    let channel = Endpoint::of(&server).connect().await;
    let mut stream = Stream::open(&channel, from(4)).await;
    stream.ask(RequestUnion::CreateRequest(from(0)), 2).await;
    for expected in [(1, 2), (-1, 3)] {
        channel.put("z", "").await;
        stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        let progress = stream.next().await;
        assert_eq!((progress.watch_id, progress.header.unwrap().revision), expected);
    }
}

#[tokio::test]
async fn many_watchers_get_their_event_beside_a_client_that_does_not_read() {
    const WATCHERS: usize = 2000;
    let server = one_server(&[]).await;
    let channel = Endpoint::of(&server).connect().await;
    let request = WatchCreateRequest { prev_kv: true, ..from(0) };
    let mut stalled = Stream::open(&Endpoint::of(&server).connect().await, request).await;
    assert!(stalled.next().await.created);
    for _ in 0..20 {
        channel.put("a", &"x".repeat(1 << 20)).await;
    }
    let mut many = Stream::open(&channel, from(0)).await;
    (1..WATCHERS).for_each(|_| many.send(RequestUnion::CreateRequest(from(0))));
    many.take(WATCHERS).await;
    let last = channel.put("a", "small").await;
    let notified =
        many.take(WATCHERS).await.into_iter().filter(|message| message.events.len() == 1);
    assert_eq!(notified.map(|message| message.watch_id).collect::<BTreeSet<_>>().len(), WATCHERS);

    let mut revisions = Vec::new();
    while revisions.last() != Some(&last) {
        revisions.extend(
            stalled.next().await.events.into_iter().map(|event| event.kv.unwrap().mod_revision),
        );
    }
    assert_eq!(revisions, (2..=last).collect::<Vec<_>>());
}

#[tokio::test]
async fn etcdctl_watches_only_what_its_user_may_read() {
    let Some(release) = Release::v3_5() else { return };
    let server = one_server(&[]).await;
    let etcdctl = release.etcdctl(Endpoint::of(&server));
    for command in [
        "put a1 visible",
        "user add root --no-password",
        "user add reader:secret",
        "role add a",
        "role grant-permission a read a b",
        "user grant-role reader a",
        "auth enable",
    ] {
        etcdctl.ok(&command.split(' ').collect::<Vec<_>>()).await;
    }
    let reader = etcdctl.with(&["--user=reader:secret"]);
    let mut watch = reader.spawn(&["watch", "--prefix", "--rev=1", "a"]);
    assert_eq!(
        [watch.line().await, watch.line().await, watch.line().await],
        ["PUT", "a1", "visible"]
    );
    let refusal = reader.fails(&["watch", "a", "c"]).await;
    assert!(
        refusal.contains("code = PermissionDenied desc = etcdserver: permission denied"),
        "{refusal}"
    );
    let mut anonymous = Stream::open(&Endpoint::of(&server).connect().await, from(1)).await;
    assert_eq!(
        anonymous.next().await.cancel_reason,
        "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
    );
}

/// Source: etcd 3.5.24, which is later than the real etcd of these tests.
#[tokio::test]
async fn a_negative_revision_is_refused() {
    let server = one_server(&[]).await;
    let channel = Endpoint::of(&server).connect().await;
    let refusal = Stream::open(&channel, from(-1)).await.next().await;
    assert_eq!((refusal.watch_id, refusal.created, refusal.canceled), (-1, true, true));
    assert_eq!(refusal.cancel_reason, "etcdserver: mvcc: required revision has been compacted");
}
