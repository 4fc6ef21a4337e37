//! Collects the proposals of many callers into batches, each of which is one message to openraft.
//!
//! A batch costs one sync of the log and one request to each follower, no matter how many proposals
//! the batch has. So while one batch is being replicated, new proposals are collected for a few
//! milliseconds and then sent together.
//!
//! A client that writes in a loop gets batches of one. Its next proposal then takes the commit index
//! to the followers, which halves the requests to them.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, ForwardToLeader};
use openraft::raft::WriteOption;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::error::ProposeError;
use crate::limits::{COMMIT_DELAY, LEADER_RETRY, PROPOSE_BATCH, PROPOSE_BATCHES, PROPOSE_PAUSE};
use crate::liveness::Contacts;
use crate::options::NodeId;
use crate::peer::Peers;
use crate::types::{Core, Payload, Types};

/// A proposal and the caller that waits for its reply.
pub(crate) struct Proposal {
    pub(crate) payload: Bytes,
    pub(crate) reply: oneshot::Sender<Result<Bytes, ProposeError>>,
}

/// Submits the proposals of the queue in batches, until the queue closes.
pub(crate) async fn run(
    core: Core,
    peers: Peers,
    contacts: Contacts,
    mut queue: mpsc::Receiver<Proposal>,
) {
    let mut under_way = FuturesUnordered::new();
    let mut batch = Vec::new();
    let mut pause_until = Instant::now();
    let mut last_ended: Option<Instant> = None;
    let mut is_series = false;
    loop {
        if !under_way.is_empty() {
            // Let other tasks run first, so that proposals that they are about to make get into
            // this batch.
            tokio::task::yield_now().await;
        }
        // If the leader has lost its majority, pending batches may never end. In this case the
        // limit does not apply: new proposals are refused at once, and their callers should
        // get this answer.
        let room = under_way.len() < PROPOSE_BATCHES || contacts.confirmed_term().is_none();
        let busy = !under_way.is_empty();
        let pauses = busy && Instant::now() < pause_until;
        // Every branch is cancel safe: it takes nothing from its queue before it is ready.
        tokio::select! {
            biased;
            Some(last) = under_way.next(), if busy => {
                // Unless a proposal is waiting or expected, no request with entries will carry the
                // commit index to the followers.
                let is_awaited = peers.take_commit_demand();
                if under_way.is_empty() && queue.is_empty() && (is_awaited || !is_series) {
                    peers.send_commit_now(last);
                }
                last_ended = Some(Instant::now());
            }
            taken = queue.recv_many(&mut batch, PROPOSE_BATCH), if room && !pauses => {
                if taken == 0 {
                    return;
                }
                if contacts.confirmed_term().is_none() {
                    refuse(&core, std::mem::take(&mut batch));
                    continue;
                }
                pause_until = Instant::now() + PROPOSE_PAUSE;
                is_series = last_ended.is_some_and(|ended| ended.elapsed() < COMMIT_DELAY);
                // `FuturesUnordered` first polls futures in the order of pushing, so the batches
                // stay in order.
                under_way.push(submit(core.clone(), std::mem::take(&mut batch)));
            }
            () = tokio::time::sleep_until(pause_until), if pauses => {}
            () = tokio::time::sleep(LEADER_RETRY), if !room => {}
        }
    }
}

/// Answers the proposals of a node that doesn't lead, or whose majority is silent. In its log, their
/// outcome would be unknown for a long time.
fn refuse(core: &Core, batch: Vec<Proposal>) {
    let metrics = core.metrics();
    let metrics = metrics.borrow_watched();
    let error = match metrics.running_state {
        Ok(()) => {
            let leader = metrics.current_leader.filter(|leader| *leader != metrics.id);
            ProposeError::NotLeader { leader }
        }
        Err(_) => ProposeError::Stopped,
    };
    for Proposal { reply, .. } in batch {
        answer(reply, Err(error.clone()));
    }
}

/// Proposes a batch and sends the replies. Returns the index of the last entry of the batch that
/// was committed; 0 if no entry was committed.
async fn submit(core: Core, batch: Vec<Proposal>) -> u64 {
    let mut payloads = Vec::with_capacity(batch.len());
    let mut replies = Vec::with_capacity(batch.len());
    for Proposal { payload, reply } in batch {
        if !reply.is_closed() {
            payloads.push(Payload(payload));
            replies.push(reply);
        }
    }
    failpoint!("propose.submit.before");
    let node = *core.node_id();
    let mut results = match core.client_write_many(payloads, WriteOption::default()).await {
        // The stream ends early when openraft's core stops, and must not be polled after that.
        Ok(results) => results.fuse(),
        Err(fatal) => {
            tracing::debug!(%fatal, "refused proposals: openraft's core has stopped");
            for reply in replies {
                answer(reply, Err(ProposeError::Stopped));
            }
            return 0;
        }
    };
    let mut last = 0;
    for reply in replies {
        let result = match results.next().await {
            Some(Ok(Ok(written))) => {
                last = written.log_id.index;
                Ok(written.response)
            }
            Some(Ok(Err(error))) => Err(propose_error(error, node)),
            Some(Err(_)) | None => Err(ProposeError::Stopped),
        };
        failpoint!("propose.answer.before");
        answer(reply, result);
    }
    last
}

fn answer(
    reply: oneshot::Sender<Result<Bytes, ProposeError>>,
    result: Result<Bytes, ProposeError>,
) {
    if reply.send(result).is_err() {
        tracing::trace!("the caller no longer waits for its reply");
    }
}

fn propose_error(error: ClientWriteError<Types>, node: NodeId) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => not_leader(&forward, node),
        ClientWriteError::LogEntryDiscarded(_) => {
            ProposeError::Unknown("leadership was lost after the entry was appended".to_owned())
        }
        error @ (ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_)) => ProposeError::NotApplied(error.to_string()),
    }
}

/// When this node has won an election, openraft names it as the leader before a majority has
/// confirmed it. In this case, the caller gets `leader: None`.
fn not_leader(forward: &ForwardToLeader<Types>, node: NodeId) -> ProposeError {
    ProposeError::NotLeader { leader: forward.leader_id.filter(|leader| *leader != node) }
}
