//! Follows a stream of watches. Servers may interleave watches and batch revisions differently, so this
//! records for each watch what a client can rely on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::normal_form::{normalize, number};
use super::pair::ANSWER_LIMIT;
use super::requests::bytes;
use super::side::Side;

/// etcd drops a request for progress while a watch is behind, so it is repeated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Watches {
    requests: mpsc::Sender<Value>,
    responses: BoxStream<'static, Value>,
    /// For each watch, its responses without events, and the events of each revision.
    received: BTreeMap<i64, Vec<Value>>,
    /// The watches that can be canceled. Watch 0 sees all keys, and stays.
    pub(super) open: BTreeSet<i64>,
}

impl Watches {
    pub(super) async fn open(side: &Side) -> Self {
        let (requests, mut queue) = mpsc::channel(16);
        let all = json!({"key": bytes("\0"), "range_end": bytes("\0"), "prev_kv": true});
        requests.send(json!({"create_request": all})).await.unwrap();
        let queue = stream::poll_fn(move |context| queue.poll_recv(context));
        let responses = side.open(None, "Watch", queue).await;
        let (open, received) = Default::default();
        let mut watches = Self { requests, responses, received, open };
        watches.receive_until(|response| response["created"] == true).await;
        watches
    }

    pub(super) async fn create(&mut self, request: &Value, compacted_revision: i64) {
        self.requests.send(json!({"create_request": request})).await.unwrap();
        let created = self.receive_until(|response| response["created"] == true).await;
        let id = number(&created["watch_id"]);
        if id < 0 {
            return;
        }
        self.open.insert(id);
        if (1..compacted_revision).contains(&request["start_revision"].as_i64().unwrap_or(0)) {
            self.receive_until(|response| response["canceled"] == true).await;
            // etcd reports no progress on a stream that still has such a watch.
            self.cancel(id).await;
        }
    }

    pub(super) async fn cancel(&mut self, id: i64) {
        self.requests.send(json!({"cancel_request": {"watch_id": id}})).await.unwrap();
        self.receive_until(|response| response["canceled"] == true).await;
        self.open.remove(&id);
    }

    /// Returns all that has arrived since the last call, once the server reports progress up to `revision`.
    pub(super) async fn take_until(&mut self, revision: i64) -> BTreeMap<i64, Vec<Value>> {
        let has_all = |response: &Value| {
            is_progress(response) && number(&response["header"]["revision"]) >= revision
        };
        let began = Instant::now();
        loop {
            assert!(began.elapsed() < ANSWER_LIMIT, "no progress up to {revision}");
            self.requests.send(json!({"progress_request": {}})).await.unwrap();
            if timeout(PROGRESS_INTERVAL, self.receive_until(has_all)).await.is_ok() {
                return std::mem::take(&mut self.received);
            }
        }
    }

    async fn receive_until(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        loop {
            let response = timeout(ANSWER_LIMIT, self.responses.next()).await;
            let mut response = response.expect("a response comes").expect("the stream is open");
            normalize(&mut response);
            self.record(&response);
            if is_wanted(&response) {
                return response;
            }
        }
    }

    fn record(&mut self, response: &Value) {
        if is_progress(response) {
            return;
        }
        let received = self.received.entry(number(&response["watch_id"])).or_default();
        let Some(events) = response["events"].as_array() else {
            return received.push(response.clone());
        };
        let revision = |event: &Value| number(&event["kv"]["mod_revision"]);
        assert!(
            events.iter().all(|event| revision(event) <= number(&response["header"]["revision"])),
            "{response}"
        );
        received
            .extend(events.chunk_by(|one, next| revision(one) == revision(next)).map(Value::from));
    }
}

/// Beside a watch that starts in the future, Portolan notifies single watches instead of the stream.
fn is_progress(response: &Value) -> bool {
    !response["header"].is_null()
        && ["created", "canceled", "events"].into_iter().all(|field| response[field].is_null())
}
