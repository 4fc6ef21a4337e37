//! Blocking reads of the same query share one subscription and one evaluation.
//!
//! Thousands of clients may wait for the same service. A change wakes all of them, but only the
//! first one evaluates the query, and the others use its result. Each subscription has a mark, a
//! number that changes with every write to its topics. As long as the mark is the same, the result
//! is valid, so writes to other topics cost these readers nothing.

use std::collections::HashMap;
use std::sync::Arc;

use base::model::Query;
use base::telemetry::Metrics;
use parking_lot::Mutex;

use crate::store::{Evaluation, View};
use crate::watch::{Hub, Subscription, TooManyWaiters, Waiter};

/// The queries of all blocking reads. Each query has one subscription and its last result.
///
/// A query is removed when its last reader is dropped, so there are never more queries than
/// readers.
pub(super) struct SharedReads {
    hub: Hub,
    view: View,
    metrics: Metrics,
    reads: Mutex<HashMap<Query, Shared>>,
}

/// A query that blocking reads wait for, with the number of these reads.
struct Shared {
    readers: usize,
    read: Arc<SharedRead>,
}

/// What all readers of one query share.
struct SharedRead {
    /// The subscription to the topics of the query.
    subscription: Subscription,
    last: Mutex<Option<Last>>,
}

/// A result, and how long it is valid.
struct Last {
    /// The mark of the subscription before the evaluation. The result is valid until the mark
    /// changes.
    mark: u64,
    /// The number of changes of the store before the evaluation. If that number is still the same,
    /// the result is exactly the present state.
    at: u64,
    evaluated: Evaluation,
}

impl SharedReads {
    pub(super) fn new(hub: Hub, view: View, metrics: Metrics) -> Self {
        Self { hub, view, metrics, reads: Mutex::default() }
    }

    /// Joins the readers of the same query.
    pub(super) fn join(&self, query: Query) -> Result<Reader<'_>, TooManyWaiters> {
        let mut reads = self.reads.lock();
        let shared = reads.entry(query.clone()).or_insert_with(|| {
            let subscription = self.hub.subscribe(View::topics(&query));
            Shared {
                readers: 0,
                read: Arc::new(SharedRead { subscription, last: Mutex::default() }),
            }
        });
        let read = Arc::clone(&shared.read);
        let entered = read.subscription.add_waiter();
        match entered {
            Ok(waiter) => {
                shared.readers += 1;
                drop(reads);
                Ok(Reader { all: self, query, read, waiter })
            }
            Err(full) => {
                if shared.readers == 0 {
                    reads.remove(&query);
                }
                Err(full)
            }
        }
    }
}

/// One blocking read. Dropping it ends the wait, and removes the query if this was its last reader.
pub(super) struct Reader<'a> {
    all: &'a SharedReads,
    query: Query,
    read: Arc<SharedRead>,
    waiter: Waiter,
}

impl Reader<'_> {
    /// See [`Waiter::mark`].
    pub(super) fn mark(&self) -> u64 {
        self.waiter.mark()
    }

    /// See [`Waiter::changed`].
    pub(super) async fn changed(&self, seen: u64) {
        self.waiter.changed(seen).await;
    }

    /// A result that is not older than `mark`. If one change wakes a hundred readers, this needs
    /// only one evaluation, even if other topics change in the meantime.
    pub(super) fn since(&self, mark: u64) -> Evaluation {
        self.evaluate(|last| last.mark >= mark)
    }

    /// The result for the present state of the store.
    pub(super) fn now(&self) -> Evaluation {
        let at = self.all.view.change_count();
        let mark = self.waiter.mark();
        self.evaluate(|last| last.at == at && last.mark >= mark)
    }

    /// Returns the last result if `holds` accepts it. Otherwise evaluates the query.
    fn evaluate(&self, holds: impl Fn(&Last) -> bool) -> Evaluation {
        // Hold the lock during the evaluation, because another reader would do the same work.
        let mut last = self.read.last.lock();
        if let Some(last) = last.as_ref().filter(|last| holds(last)) {
            self.all.metrics.evaluation("shared");
            return last.evaluated.clone();
        }
        let (mark, at) = (self.waiter.mark(), self.all.view.change_count());
        let evaluated = self.all.view.query(&self.query);
        self.all.metrics.evaluation("made");
        *last = Some(Last { mark, at, evaluated: evaluated.clone() });
        evaluated
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        let mut reads = self.all.reads.lock();
        let Some(shared) = reads.get_mut(&self.query) else { return };
        shared.readers -= 1;
        if shared.readers == 0 {
            reads.remove(&self.query);
        }
    }
}

#[cfg(test)]
mod tests {
    use base::codec;
    use base::model::{
        Answer, Check, CheckStatus, CheckUpdate, ClusterTime, Command, Envelope, KvOp, KvVerb,
        Node, Registration,
    };
    use bytes::Bytes;
    use tempfile::TempDir;

    use super::*;
    use crate::store::Store;

    /// Shared reads, and a function that writes a key as the state machine does.
    fn fixture(dir: &TempDir) -> (SharedReads, impl FnMut(&str)) {
        let (shared, mut apply) = applying(dir);
        let mut flags = 0;
        let put = move |key: &str| {
            flags += 1; // the same once more would be no change
            let verb = KvVerb::Set { value: Bytes::from_static(b"x"), flags };
            apply(Command::Kv(KvOp { key: key.to_owned(), verb }));
        };
        (shared, put)
    }

    /// Shared reads, and a function that applies any command.
    fn applying(dir: &TempDir) -> (SharedReads, impl FnMut(Command)) {
        let (mut store, view) = Store::open(dir.path()).unwrap();
        let hub = Hub::new();
        let shared = SharedReads::new(hub.clone(), view, Metrics::new());
        let apply = move |command: Command| {
            let envelope = Envelope {
                at: ClusterTime::default(),
                renewals: Vec::new(),
                command: codec::encode(&command),
            };
            let payload = codec::to_bytes(&envelope);
            let applied = store.apply(&[payload], Bytes::from_static(b"p")).unwrap();
            hub.publish(&applied.changes);
        };
        (shared, apply)
    }

    fn query() -> Query {
        Query::Kv("a".to_owned())
    }

    /// The numbers of evaluations that were made and shared.
    fn counts(shared: &SharedReads) -> (u64, u64) {
        let text = shared.metrics.text();
        let of = |way: &str| {
            let name = format!("portolan_evaluations_total{{way=\"{way}\"}} ");
            let found = text.lines().find_map(|line| line.strip_prefix(&name));
            found.map_or(0, |count| count.parse().unwrap())
        };
        (of("made"), of("shared"))
    }

    #[test]
    fn readers_of_the_same_query_share_one_evaluation() {
        let dir = tempfile::tempdir().unwrap();
        let (shared, mut put) = fixture(&dir);
        put("a");
        let readers: Vec<_> = (0..5).map(|_| shared.join(query()).unwrap()).collect();
        for reader in &readers {
            reader.since(reader.mark());
        }
        assert_eq!(counts(&shared), (1, 4));
        drop(readers);
        assert!(shared.reads.lock().is_empty());
        assert_eq!(shared.hub.waiting(), 0);
    }

    #[test]
    fn changes_elsewhere_cost_nothing_and_own_ones_one_evaluation() {
        let dir = tempfile::tempdir().unwrap();
        let (shared, mut put) = fixture(&dir);
        put("a");
        let one = shared.join(query()).unwrap();
        let two = shared.join(query()).unwrap();
        let before = one.since(one.mark());
        put("b");
        assert!(Arc::ptr_eq(&before.answer, &two.since(two.mark()).answer));
        assert!(!Arc::ptr_eq(&before.answer, &two.now().answer), "the store has moved");
        put("a");
        let after = one.since(one.mark());
        assert!(after.changed > before.changed);
        assert!(Arc::ptr_eq(&after.answer, &two.since(two.mark()).answer));
        assert_eq!(counts(&shared), (3, 2));
    }

    /// A new output of a check changes no index, but a read of the present state returns it.
    #[test]
    fn a_change_without_a_new_index_is_returned_too() {
        let dir = tempfile::tempdir().unwrap();
        let (shared, mut apply) = applying(&dir);
        let node = Node { name: "n".into(), address: "127.0.0.1".into(), ..Node::default() };
        let check = Check { id: "c".into(), status: CheckStatus::Passing, ..Check::default() };
        let checks = vec![check];
        let registration = Registration { node, skip_node_update: false, service: None, checks };
        apply(Command::Register(Box::new(registration)));
        let one = shared.join(Query::NodeChecks("n".to_owned())).unwrap();
        one.now();
        let status = CheckStatus::Passing;
        let (node, check) = ("n".to_owned(), "c".to_owned());
        let update = CheckUpdate { node, check, status, output: "new".to_owned() };
        apply(Command::CheckUpdate(vec![update]));
        let now = one.now();
        let Answer::Checks(checks) = &*now.answer else { panic!("checks were asked for") };
        assert_eq!(checks[0].output, "new");
    }
}
