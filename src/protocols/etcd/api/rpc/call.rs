//! Runs a call: the checks before its handler, and the events that end it early.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::RangeRequest;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::Uploads;
use super::method::{Handler, Method};
use crate::metrics::{CallRecord, MethodMetrics, Metrics};
use crate::{Caller, Encoded, Etcd, Messages};

/// Maximum number of calls at the same time, streams included. Each takes a few kilobytes.
const CALLS_MAX: i64 = 250_000;
/// After this many election timeouts without a leader, the streams that require one end. Source: etcd.
const LEADERLESS_ROUNDS: u32 = 3;
/// The methods with one answer that may wait for ever. The others get time to finish at the shutdown.
const WAITING: [&str; 2] = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"];

/// What a handler returns.
pub(crate) enum Answers {
    One(Encoded),
    Many(Messages<Encoded>),
}

/// What all calls of a server share.
pub(crate) struct Calls {
    methods: HashMap<&'static str, (Method, Arc<MethodMetrics>)>,
    pub(crate) uploads: Uploads,
    leader_lost: watch::Sender<()>,
    streams_ended: watch::Sender<()>,
}

impl Calls {
    pub(crate) fn new(methods: Vec<Method>, metrics: &Metrics) -> Self {
        let methods = methods.into_iter().map(|method| {
            let counters = metrics.calls.of_method(method.path, method.handler.label());
            (method.path, (method, counters))
        });
        Self {
            methods: methods.collect(),
            uploads: Uploads::default(),
            leader_lost: watch::Sender::default(),
            streams_ended: watch::Sender::default(),
        }
    }

    /// Ends all open streams with an error after which clients open them again.
    pub(crate) fn end_streams(&self) {
        self.streams_ended.send_replace(());
    }

    /// The refusal of a path that is not in the table. Source: grpc-go.
    fn unknown(&self, path: &str) -> Status {
        let (service, method) = path.trim_start_matches('/').rsplit_once('/').unwrap_or((path, ""));
        let prefix = format!("/{service}/");
        Status::unimplemented(if self.methods.keys().any(|known| known.starts_with(&prefix)) {
            format!("unknown method {method} for service {service}")
        } else {
            format!("unknown service {service}")
        })
    }
}

/// A call that has arrived.
pub(crate) struct Call {
    pub(crate) caller: Caller,
    pub(crate) timeout: Option<Duration>,
    pub(crate) requests: Messages<Bytes>,
}

impl Call {
    /// Calls the method at `path`.
    pub(crate) async fn run(self, etcd: &Arc<Etcd>, path: &str) -> Result<Answers, Status> {
        let (method, metrics) =
            etcd.calls.methods.get(path).ok_or_else(|| etcd.calls.unknown(path))?;
        let mut record = metrics.begin();
        let is_short = matches!(method.handler, Handler::Unary(_)) && !WAITING.contains(&path);
        let mut end = (!is_short).then(|| self.early_end(etcd));
        let limit = self.timeout;
        let handled = std::pin::pin!(self.handle(etcd, method, metrics));
        let answers = match (&mut end, limit) {
            (None, None) => handled.await,
            (None, Some(limit)) => {
                timeout(limit, handled).await.unwrap_or_else(|_| Err(too_late()))
            }
            (Some(end), _) => tokio::select! {
                biased;
                answers = handled => answers,
                status = end => Err(status),
            },
        };
        match (answers.inspect_err(|status| record.code = status.code())?, end) {
            (Answers::Many(answers), Some(end)) => Ok(Answers::Many(until(answers, end, record))),
            (answers, _) => {
                if let Answers::One(answer) = &answers {
                    metrics.sent(answer.remaining());
                }
                record.code = Code::Ok;
                Ok(answers)
            }
        }
    }

    async fn handle(
        self,
        etcd: &Arc<Etcd>,
        method: &Method,
        metrics: &Arc<MethodMetrics>,
    ) -> Result<Answers, Status> {
        let Self { caller, mut requests, .. } = self;
        if etcd.metrics.calls.open.get() > CALLS_MAX {
            return Err(Error::TooManyRequests.into());
        }
        let running = match &method.handler {
            Handler::Unary(start) | Handler::ServerStream(start) => {
                let (Some(request), None) =
                    (requests.try_next().await?, requests.try_next().await?)
                else {
                    return Err(Status::internal("grpc: this method takes exactly one request"));
                };
                metrics.received(request.len());
                admit(etcd, &caller, method.path, &request).await?;
                start(Arc::clone(etcd), caller, request)?
            }
            Handler::Bidirectional(start) => {
                admit(etcd, &caller, method.path, &[]).await?;
                let metrics = Arc::clone(metrics);
                let requests = requests.inspect_ok(move |request| metrics.received(request.len()));
                start(Arc::clone(etcd), caller, requests.boxed())?
            }
        };
        running.await
    }

    /// Returns why a long call has to end. It notices everything that happens after this function.
    fn early_end(&self, etcd: &Etcd) -> BoxFuture<'static, Status> {
        let (limit, requires_leader) = (self.timeout, self.caller.requires_leader);
        let mut shutdown = etcd.tasks.shutdown();
        let mut leader_lost = etcd.calls.leader_lost.subscribe();
        let mut streams_ended = etcd.calls.streams_ended.subscribe();
        let deadline = sleep(limit.unwrap_or_default());
        Box::pin(async move {
            tokio::select! {
                biased;
                () = shutdown.wait() => Error::Stopped.into(),
                _ = streams_ended.changed() => Error::Stopped.into(),
                _ = leader_lost.changed(), if requires_leader => Error::NoLeader.into(),
                () = deadline, if limit.is_some() => too_late(),
            }
        })
    }
}

async fn admit(
    etcd: &Arc<Etcd>,
    caller: &Caller,
    path: &str,
    request: &[u8],
) -> Result<(), Status> {
    if etcd.cluster.is_learner() && !is_for_learners(path, request) {
        return Err(Error::NotSupportedForLearner.into());
    }
    if caller.requires_leader && !etcd.has_leader() {
        return Err(Error::NoLeader.into());
    }
    crate::auth::admit(etcd, caller, path).await
}

fn is_for_learners(path: &str, request: &[u8]) -> bool {
    match path {
        "/etcdserverpb.Maintenance/Status" | "/etcdserverpb.Maintenance/Snapshot" => true,
        "/etcdserverpb.KV/Range" => {
            RangeRequest::decode(request).is_ok_and(|range| range.serializable)
        }
        _ => false,
    }
}

fn too_late() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// Passes answers on until their first error or until `end`, and counts them.
fn until(
    answers: Messages<Encoded>,
    end: BoxFuture<'static, Status>,
    record: CallRecord,
) -> Messages<Encoded> {
    let mut open = Some((answers, end, record));
    Box::pin(stream::poll_fn(move |context| {
        let Some((answers, end, record)) = &mut open else { return Poll::Ready(None) };
        let next = match end.poll_unpin(context) {
            Poll::Ready(status) => Some(Err(status)),
            Poll::Pending => ready!(answers.poll_next_unpin(context)),
        };
        match &next {
            Some(Ok(answer)) => record.method.sent(answer.remaining()),
            Some(Err(status)) => record.code = status.code(),
            None => record.code = Code::Ok,
        }
        open.take_if(|_| !matches!(next, Some(Ok(_))));
        Poll::Ready(next)
    }))
}

/// Ends the streams that require a leader while there is none. An ordinary election is too short for that.
pub(crate) async fn follow_leader(etcd: Arc<Etcd>) {
    let mut rounds = 0_u32;
    loop {
        sleep(etcd.settings.election_timeout).await;
        rounds = if etcd.has_leader() { 0 } else { rounds.saturating_add(1) };
        if rounds >= LEADERLESS_ROUNDS {
            etcd.calls.leader_lost.send_replace(());
        }
    }
}
