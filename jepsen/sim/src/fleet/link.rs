//! The way from a leader, a host or the operator to the store, with its faults.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::{Command, Consistency, Feature, Index, KvVerb, Query, Reply, TxnOp, Unavailable};
use base::{codec, time};
use client::{Backend, Client, Request, Response};
use fleet_types::keys;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::record::SharedRecord;
use super::tunnels::Tunnels;
use crate::shared::SharedState;

/// How long a caller waits for an answer that is lost or late.
const PATIENCE: Duration = Duration::from_secs(4);

type Answer = Result<Response, Unavailable>;
pub(super) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What all links of a run share.
#[derive(Clone)]
pub(super) struct Store {
    pub shared: SharedState,
    pub record: SharedRecord,
    /// Carries the writes that outlive their senders.
    pub tasks: Tasks,
    pub tunnels: Tunnels,
}

/// A fault that waits for the next transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delay {
    /// How late the write reaches the store.
    pub by: Duration,
    /// Whether its sender stands still meanwhile.
    pub pauses: bool,
}

#[derive(Default)]
pub(super) struct LinkState {
    /// Until then, requests and answers are lost.
    pub cut_until: Option<Instant>,
    /// Until then, requests wait in a queue.
    pub stalled_until: Option<Instant>,
    /// Until then, the owner of the link stands still.
    pub paused_until: Option<Instant>,
    pub delay: Option<Delay>,
    /// How late the next request for a volume reaches the owner.
    pub stream_delay: Option<Duration>,
    /// The server in use.
    server: Option<u64>,
    /// The index at which the owner last took over as the leader.
    fence: Option<Index>,
    /// When the owner sent the newest of its reports that the store has applied.
    report_sent: Option<Instant>,
}

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Link {
    pub name: String,
    pub state: Arc<Mutex<LinkState>>,
    store: Store,
    /// A leader uses only the server on which it runs.
    own_server: Option<u64>,
}

impl Link {
    pub(super) fn new(store: &Store, name: &str, own_server: Option<u64>) -> Self {
        Self { name: name.to_owned(), state: Arc::default(), store: store.clone(), own_server }
    }

    pub(super) fn client(&self) -> Client {
        Client::local(self.clone()).with_identity(Arc::new(AtomicBool::new(true)))
    }

    pub(super) fn is_cut(&self) -> bool {
        self.state.lock().cut_until.is_some_and(|until| time::now() < until)
    }

    async fn exchange(&self, request: Request) -> Answer {
        let stalled_until = self.state.lock().stalled_until;
        if let Some(until) = stalled_until {
            sleep_until(until).await;
        }
        if !self.is_cut() {
            let is_transaction = matches!(&request, Request::Write(command) if matches!(codec::decode(command), Ok(Command::Txn(_))));
            let (delay, fence) = {
                let mut state = self.state.lock();
                (state.delay.take_if(|_| is_transaction), state.fence)
            };
            let answer = match delay {
                Some(delay) => self.deliver_late(request, fence, delay).await,
                None => self.deliver(request, fence, time::now()).await,
            };
            if !self.is_cut() {
                return answer;
            }
        }
        sleep(PATIENCE).await;
        Err(Unavailable::Unknown("the link is cut".to_owned()))
    }

    async fn deliver_late(&self, request: Request, fence: Option<Index>, delay: Delay) -> Answer {
        let (link, at, (sender, answer)) =
            (self.clone(), time::now() + delay.by, oneshot::channel());
        let sent = time::now();
        let last = self.store.record.lock().last_late_write.max(Some(at));
        self.store.record.lock().last_late_write = last;
        if delay.pauses {
            self.state.lock().paused_until = Some(at);
        }
        self.store.tasks.spawn_until_shutdown(async move {
            sleep_until(at).await;
            drop(sender.send(link.deliver(request, fence, sent).await));
        });
        let answer = timeout(PATIENCE, answer).await.ok().and_then(Result::ok);
        answer.unwrap_or_else(|| Err(Unavailable::Unknown("the write is late".to_owned())))
    }

    /// `fence` is that of the sender at the time of sending.
    async fn deliver(&self, request: Request, fence: Option<Index>, sent: Instant) -> Answer {
        let mut servers = self.store.shared.running_servers();
        servers.retain(|(number, _)| self.own_server.is_none_or(|own| own == *number));
        let used = self.state.lock().server;
        let at = servers.iter().position(|(number, _)| Some(*number) == used);
        let random = || usize::try_from(time::random() >> 32).ok()?.checked_rem(servers.len());
        let Some(at) = at.or_else(random) else {
            sleep(Duration::from_millis(100)).await;
            return Err(Unavailable::NoServers);
        };
        let (number, (replica, mut incarnation)) = servers.swap_remove(at);
        self.state.lock().server = Some(number);
        let answer = tokio::select! {
            biased;
            _ = incarnation.changed() => Err(Unavailable::Unknown("the server has ended".to_owned())),
            answer = replica.answer(request.clone()) => answer,
        };
        match (&request, &answer) {
            (Request::Write(command), Ok(Response::Written(written)))
                if matches!(written.reply, Reply::Txn(Ok(_))) =>
            {
                if self.own_server.is_some() {
                    self.note_applied(command, fence, written.index);
                } else {
                    self.note_report(command, sent);
                }
            }
            (_, Err(_)) => self.state.lock().server = None,
            _ => {}
        }
        answer
    }

    /// A report that arrives late must not replace a newer one. The leader would see a container that has ended run again.
    fn note_report(&self, command: &[u8], sent: Instant) {
        let Ok(Command::Txn(operations)) = codec::decode(command) else { return };
        let prefix = keys::full(keys::STATUS);
        let is_report = operations
            .iter()
            .any(|operation| matches!(operation, TxnOp::Kv(write) if write.key.contains(&prefix)));
        if !is_report {
            return;
        }

        let newest = self.state.lock().report_sent;
        if newest > Some(sent) {
            let violation = format!("a late report of {} has replaced a newer one", self.name);
            self.store.record.lock().outdated_report.get_or_insert(violation);
        } else {
            self.state.lock().report_sent = Some(sent);
        }
    }

    /// A server's scheduler sends two kinds of transactions: one takes the lock, and all others need it.
    fn note_applied(&self, command: &[u8], fence: Option<Index>, index: Index) {
        let Ok(Command::Txn(operations)) = codec::decode(command) else { return };
        let locks =
            |it: &TxnOp| matches!(it, TxnOp::Kv(it) if matches!(it.verb, KvVerb::Lock { .. }));
        let mut record = self.store.record.lock();
        if operations.iter().any(locks) {
            record.takeovers.insert(index, self.name.clone());
            self.state.lock().fence = Some(index);
        } else {
            record.leader_writes.push((fence.unwrap_or(Index(0)), index));
        }
    }
}

impl Backend for Link {
    fn send(&self, request: Request) -> Boxed<'_, Answer> {
        Box::pin(self.exchange(request))
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn leader_changed(&self) -> Boxed<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn supports(&self, _: Feature) -> bool {
        true
    }
}
