//! Counts the writes that wait for the cluster or fail, by standing between the handlers and a replica.

use std::sync::Arc;

use base::model::ClusterTime;
use base::space::{Pending, Progress, Replicated};
use bytes::Bytes;
use parking_lot::MappedRwLockReadGuard;
use prometheus::{IntCounter, IntGauge};
use tokio::sync::watch;

use super::registry::Registry;

#[derive(Clone)]
pub(crate) struct Proposals {
    pending: IntGauge,
    failed: IntCounter,
}

impl Proposals {
    pub(super) fn new(registry: &Registry) -> Self {
        Self {
            pending: registry.gauge("etcd_server_proposals_pending", "Writes that wait."),
            failed: registry.counter("etcd_server_proposals_failed_total", "Unconfirmed writes."),
        }
    }

    fn follow<'a>(&'a self, reply: Pending<'a, Bytes>) -> Pending<'a, Bytes> {
        self.pending.inc();
        let proposal = Proposal { all: self, is_confirmed: false };
        Box::pin(async move { reply.await.inspect(|_| proposal.confirm()) })
    }

    pub(crate) fn count<M: 'static>(
        &self,
        replica: Arc<dyn Replicated<M>>,
    ) -> Arc<dyn Replicated<M>> {
        Arc::new(Counted { replica, proposals: self.clone() })
    }
}

/// A write that waits. It also fails if its caller gives up.
struct Proposal<'a> {
    all: &'a Proposals,
    is_confirmed: bool,
}

impl Proposal<'_> {
    fn confirm(mut self) {
        self.is_confirmed = true;
    }
}

impl Drop for Proposal<'_> {
    fn drop(&mut self) {
        self.all.pending.dec();
        if !self.is_confirmed {
            self.all.failed.inc();
        }
    }
}

struct Counted<M> {
    replica: Arc<dyn Replicated<M>>,
    proposals: Proposals,
}

impl<M> Replicated<M> for Counted<M> {
    fn write(&self, operation: Bytes) -> Pending<'_, Bytes> {
        self.proposals.follow(self.replica.write(operation))
    }

    fn write_urgently(&self, operation: Bytes) -> Pending<'_, Bytes> {
        self.proposals.follow(self.replica.write_urgently(operation))
    }

    fn barrier(&self) -> Pending<'_, ()> {
        self.replica.barrier()
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        self.replica.catch_up()
    }

    fn read(&self) -> MappedRwLockReadGuard<'_, M> {
        self.replica.read()
    }

    fn subscribe(&self) -> watch::Receiver<Progress> {
        self.replica.subscribe()
    }

    fn now(&self) -> ClusterTime {
        self.replica.now()
    }
}
