//! Gathers the keep-alives of all streams. While one batch is in the log, the next one fills.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_v3::{Applied, Operation};
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use crate::kv::propose;
use crate::{Caller, Etcd, Messages};

/// The most keep-alives of one stream that wait for their answers.
const PER_STREAM_MAX: usize = 1024;
/// The most keep-alives in one command.
const BATCH_MAX: usize = 4096;
/// The most keep-alives that wait on one server.
const WAITING_MAX: usize = 256 * 1024;
/// A batch without a reply is sent again after this time, because a new leader's clock may be running.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

struct Renewal {
    id: i64,
    answer: oneshot::Sender<LeaseKeepAliveResponse>,
}

/// The keep-alives that wait for the next batch.
#[derive(Default)]
pub(crate) struct Renewals {
    waiting: Mutex<VecDeque<Renewal>>,
    added: Notify,
}

impl Renewals {
    fn add(&self, id: i64) -> Result<oneshot::Receiver<LeaseKeepAliveResponse>, Error> {
        let (answer, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            return Err(Error::TooManyRequests);
        }
        waiting.push_back(Renewal { id, answer });
        self.added.notify_one();
        Ok(receiver)
    }

    fn take_batch(&self) -> Vec<Renewal> {
        let mut waiting = self.waiting.lock();
        std::iter::from_fn(|| waiting.pop_front()).take(BATCH_MAX).collect()
    }
}

pub(crate) async fn keep_alive(
    etcd: Arc<Etcd>,
    _: Caller,
    requests: Messages<LeaseKeepAliveRequest>,
) -> Result<Messages<LeaseKeepAliveResponse>, Status> {
    let answers = requests.map(move |request| {
        let answer = request.and_then(|request| Ok(etcd.renewals.add(request.id)?));
        async move { Ok(answer?.await.or(Err(Error::Timeout))?) }
    });
    Ok(answers.buffered(PER_STREAM_MAX).boxed())
}

pub(crate) async fn send_renewals(etcd: Arc<Etcd>) {
    loop {
        let batch = etcd.renewals.take_batch();
        if batch.is_empty() {
            etcd.renewals.added.notified().await;
            continue;
        }
        let operation = Operation::Renew(batch.iter().map(|renewal| renewal.id).collect());
        let reply = tokio::time::timeout(
            etcd.settings.request_timeout(),
            propose_until_applied(&etcd, &operation),
        );
        // Dropping the batch ends its streams with a timeout.
        let Ok((revision, Applied::Renewed(ttls))) = reply.await else { continue };
        let header = etcd.header(revision);
        for (Renewal { id, answer }, ttl) in batch.into_iter().zip(ttls) {
            etcd.metrics.leases_renewed.inc_by((ttl > 0).into());
            // The client may be gone.
            let _ = answer.send(LeaseKeepAliveResponse { header, id, ttl });
        }
    }
}

/// A renewal can safely be applied twice. Earlier attempts continue, because the disk may just be slow.
async fn propose_until_applied(etcd: &Etcd, operation: &Operation) -> (i64, Applied) {
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.push(propose(etcd, operation));
        let mut replies = attempts.by_ref().flat_map(stream::iter).chain(stream::pending());
        if let Ok(Some(reply)) = tokio::time::timeout(RESEND_INTERVAL, replies.next()).await {
            return reply;
        }
    }
}
