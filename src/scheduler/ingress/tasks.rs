//! Runs the leader's slow work beside its loop, a few tasks of each kind at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use client::StoreError;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The pause after the store has failed.
const STORE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Order,
    Advice,
    Probe,
    Image,
    Addresses,
    Departure,
    Reach,
}

impl Kind {
    /// Maximum number of such tasks that run at the same time. The leader starts new ones about once a second.
    fn limit(self) -> usize {
        match self {
            Self::Order | Self::Advice | Self::Image => 4,
            Self::Addresses => 8,
            Self::Probe | Self::Departure | Self::Reach => 64,
        }
    }
}

/// A kind of work, with the host name or the entry host that it is for.
type Task = (Kind, String);
/// Returns the pause before the same work may run again.
pub(crate) type Work = BoxFuture<'static, Result<Duration, StoreError>>;

/// The tasks end when this is dropped.
#[derive(Default)]
pub(crate) struct Tasks {
    /// When each task may run again; `None` while it runs.
    pauses: BTreeMap<Task, Option<Instant>>,
    counts: BTreeMap<Kind, usize>,
    running: JoinSet<(Task, Instant)>,
}

impl Tasks {
    /// Takes the results of the tasks that have ended.
    pub(crate) fn collect(&mut self) {
        while let Some(Ok((task, until))) = self.running.try_join_next() {
            self.counts.entry(task.0).and_modify(|count| *count -= 1);
            self.pauses.insert(task, Some(until));
        }
        self.pauses.retain(|_, until| until.is_none_or(|until| until > time::now()));
    }

    /// Lets a task that has ended run again at once.
    pub(crate) fn end_pause(&mut self, kind: Kind, name: &str) {
        let task = (kind, name.to_owned());
        if self.pauses.get(&task).is_some_and(Option::is_some) {
            self.pauses.remove(&task);
        }
    }

    /// Starts a task unless it runs or pauses. Returns whether it has started.
    pub(crate) fn start(&mut self, kind: Kind, name: &str, work: impl FnOnce() -> Work) -> bool {
        let (task, count) = ((kind, name.to_owned()), self.counts.entry(kind).or_default());
        if self.pauses.contains_key(&task) || *count >= kind.limit() {
            return false;
        }

        *count += 1;
        self.pauses.insert(task.clone(), None);
        self.running.spawn(work().map(|result| {
            let pause = result.unwrap_or_else(|error| {
                tracing::debug!(name = task.1, %error, "the ingress will try again");
                STORE_PAUSE
            });
            (task, time::now() + pause)
        }));
        true
    }
}
