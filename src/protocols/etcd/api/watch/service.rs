//! One stream of the Watch service: its requests, the client's rights, and its timer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use futures::StreamExt as _;
use futures::stream::Fuse;
use tokio::time::{Interval, MissedTickBehavior};
use tonic::{Code, Status};

use super::encode::encode;
use super::outbox::{Events, Notice};
use super::subscription::Subscription;
use crate::{Caller, Encoded, Etcd, Messages, auth};

/// The bounds of the time between two periodic notifications. The lower one is etcd's.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL_MAX: Duration = Duration::from_hours(24 * 365);

/// `Watch.Watch`. The answers go on after the client's last request.
pub(crate) async fn watch(
    etcd: Arc<Etcd>,
    caller: Caller,
    requests: Messages<WatchRequest>,
) -> Result<Messages<Encoded>, Status> {
    let period =
        etcd.settings.watch_progress_interval.clamp(PROGRESS_INTERVAL_MIN, PROGRESS_INTERVAL_MAX);
    let mut timer = tokio::time::interval_at(base::time::now() + period, period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    etcd.metrics.watch_streams.inc();
    let stream = Box::new(Stream {
        subscription: Subscription::new(&etcd.watches),
        etcd,
        caller,
        requests: requests.fuse(),
        timer,
        unsent: None,
        highest_start: 0,
        counted: [0; 2],
    });
    let answers = futures::stream::try_unfold(stream, |mut stream| async move {
        Ok(Some((stream.next().await?, stream)))
    });
    Ok(answers.boxed())
}

struct Stream {
    etcd: Arc<Etcd>,
    caller: Caller,
    requests: Fuse<Messages<WatchRequest>>,
    subscription: Subscription,
    timer: Interval,
    /// What follows the last fragment. Clients expect no other message in between.
    unsent: Option<Events>,
    /// The highest start of a watch since the last request for progress.
    highest_start: i64,
    /// This stream's share of the gauges of watchers and of slow watchers.
    counted: [usize; 2],
}

impl Stream {
    async fn next(&mut self) -> Result<Encoded, Status> {
        loop {
            if let Some(notice) =
                self.unsent.take().map(Notice::Events).or_else(|| self.subscription.pop())
            {
                let message;
                (message, self.unsent) = encode(&self.etcd, notice);
                return Ok(message);
            }
            tokio::select! {
                biased;
                _ = self.timer.tick() => self.subscription.notify_idle(),
                // The box keeps the state of a request out of every idle stream.
                Some(request) = self.requests.next() => Box::pin(self.handle(request?)).await?,
                () = self.subscription.wait() => {}
            }
            self.subscription.refill();
            self.count(self.subscription.counts());
        }
    }

    async fn handle(&mut self, request: WatchRequest) -> Result<(), Status> {
        // Watches need no leader. Without one, they continue from what this server has.
        drop(self.etcd.v3.catch_up().await);
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
            Some(RequestUnion::CancelRequest(request)) => {
                self.subscription.cancel(request.watch_id);
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                // A client that comes from a faster server must not be set back to this one's revision.
                let is_ahead = self.highest_start > self.etcd.v3.read().revision() + 1;
                if !is_ahead || self.etcd.v3.barrier().await.is_ok() {
                    self.highest_start = 0;
                    self.subscription.request_progress();
                }
            }
            None => {}
        }
        tokio::task::consume_budget().await;
        Ok(())
    }

    async fn create(&mut self, mut request: WatchCreateRequest) -> Result<(), Status> {
        if request.key.is_empty() {
            request.key = Bytes::from_static(&[0]);
        }
        let permitted = auth::identify(&self.etcd, &self.caller).await.and_then(|identity| {
            Ok(self.etcd.v3.read().auth().check_read(
                &identity,
                &request.key,
                &request.range_end,
            )?)
        });
        match permitted.map(|()| self.subscription.create(&request)) {
            Ok(Ok(())) => self.highest_start = self.highest_start.max(request.start_revision),
            Ok(Err(refusal)) => self.subscription.refuse(refusal.to_string()),
            // A client gives up a refused watch, but it opens a failed stream again.
            Err(status) if status.code() == Code::Unavailable => return Err(status),
            Err(status) => {
                let (code, text) = (status.code(), status.message());
                self.subscription.refuse(format!("rpc error: code = {code:?} desc = {text}"));
            }
        }
        Ok(())
    }

    fn count(&mut self, counts: [usize; 2]) {
        let gauges = [&self.etcd.metrics.watchers, &self.etcd.metrics.slow_watchers];
        for ((gauge, before), after) in gauges.into_iter().zip(self.counted).zip(counts) {
            if after != before {
                gauge.add((after.cast_signed() - before.cast_signed()) as i64);
            }
        }
        self.counted = counts;
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.count([0; 2]);
        self.etcd.metrics.watch_streams.dec();
    }
}
