//! Compares the replicas, which finds wrong data that has right checksums.
//!
//! The leader announces a mark, and appends it to the log. Each server hashes its state at exactly that entry, while
//! writes go on. A server that the majority contradicts starts again without its data.
//!
//! The hash covers the keys of all protocols. Only servers of the same version are compared.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Command, DataFinding, FindingKind, Renewal, SERVER_VERSION, SessionId, Unavailable,
    Verification,
};
use base::{codec, limits, time};
use parking_lot::Mutex;
use raft::{Damage, NodeId};
use support::tasks::blocking;
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::handle::{Inner, Replica};
use super::inspection::{Inspected, Inspection};
use super::leader_requests::LeaderResponse;
use super::verdict::{StateHash, Verdict};
use crate::store::Image;

/// How long a server may need to reach the mark.
const MARK_WAIT: Duration = Duration::from_secs(10);
/// How long an odd server goes on, so that `operator verify` gets its answer.
const REJECTION_DELAY: Duration = Duration::from_millis(500);
const ODD: &str = "its data differs from that of the majority";

/// A server's part in the comparisons.
#[derive(Default)]
pub(super) struct Comparisons {
    /// The leader holds this during a comparison.
    turn: tokio::sync::Mutex<()>,
    /// How long this server has needed for its last hash.
    cost: Mutex<Duration>,
    pub(super) image: Mutex<Option<(SessionId, oneshot::Receiver<Image>)>>,
    pub(super) disagreeing: Mutex<Vec<String>>,
    pub(super) rejected: Notify,
}

/// The result of one comparison.
struct Round {
    verdict: Verdict,
    /// The servers that have taken part.
    answering: Vec<NodeId>,
    /// Why a server has no hash that could be compared.
    unchecked: BTreeMap<NodeId, String>,
}

/// Compares the replicas whenever this server leads, until its own data is rejected.
pub(super) async fn run(inner: Arc<Inner>) {
    tokio::select! {
        biased;
        () = inner.comparisons.rejected.notified() => {}
        () = inner.compare_regularly() => {}
    }
    sleep(REJECTION_DELAY).await;
    inner.raft.reject_data(Damage::at(&inner.options.dir.join("state"), ODD)).await;
}

impl Replica {
    /// Compares the replicas, has each server read its files back, and begins to heal what is wrong.
    ///
    /// # Errors
    ///
    /// [`Unavailable`] if there is no leader that can commit.
    pub async fn verify(&self) -> Result<Verification, Unavailable> {
        self.inner.barrier().await?;
        let leader = self.inner.raft.leader().0.ok_or(Unavailable::NoLeader)?;
        match self.inner.inspect_at(leader, Inspection::Verify).await {
            Inspected::Verified(verification) => Ok(*verification),
            other => Err(Unavailable::NotApplied(format!(
                "the leader can't compare the servers: {}",
                other.into_failure()
            ))),
        }
    }
}

impl Inner {
    async fn compare_regularly(&self) {
        loop {
            let cost = *self.comparisons.cost.lock();
            sleep(limits::COMPARISON_PAUSE.max(cost * limits::COMPARISON_PAUSE_FACTOR)).await;
            let status = self.raft.now();
            if status.peers.len() < 2 {
                self.comparisons.disagreeing.lock().clear();
            } else if status.is_leader {
                let _turn = self.comparisons.turn.lock().await;
                match self.compare().await {
                    Ok(round) => self.conclude(&round).await,
                    Err(why) => tracing::debug!(why, "could not compare the replicas"),
                }
            }
        }
    }

    pub(super) async fn verify_here(&self) -> Result<Verification, String> {
        let _turn = self.comparisons.turn.lock().await;
        let mut round = self.compare().await?;
        let mut found = Vec::new();
        for (node, answer) in self.inspect_all(&round.answering, &Inspection::ReadBack).await {
            match answer {
                Inspected::Findings(more) => found.extend(more),
                other => drop(round.unchecked.insert(node, other.into_failure())),
            }
        }
        self.conclude(&round).await;

        let Verdict { same, odd, disagreeing } = &round.verdict;
        for server in self.names_of(odd) {
            // A regular comparison may have rejected this server a moment ago.
            let kind = FindingKind::Healing { what: ODD.to_owned() };
            if !found.iter().any(|known| known.server == server && known.kind == kind) {
                found.push(DataFinding { server, file: "state".to_owned(), kind });
            }
        }
        found.extend(
            (!disagreeing.is_empty())
                .then(|| DataFinding::disagreement(self.names_of(disagreeing))),
        );
        let unchecked =
            round.unchecked.into_iter().map(|(node, why)| (self.name_of(node), why)).collect();
        Ok(Verification { same: self.names_of(same), unchecked, found })
    }

    async fn compare(&self) -> Result<Round, String> {
        let status = self.raft.now();
        let servers: Vec<NodeId> = status.peers.keys().copied().collect();
        let mark = SessionId(Uuid::from_u64_pair(time::random(), time::random()));
        let mut answering = Vec::new();
        let mut unchecked = BTreeMap::new();
        for (node, answer) in self.inspect_all(&servers, &Inspection::Expect(mark)).await {
            match answer {
                Inspected::Done => answering.push(node),
                other => drop(unchecked.insert(node, other.into_failure())),
            }
        }

        let renewal = Renewal { id: mark, at: self.view.clock() };
        if !matches!(
            self.propose_with(vec![renewal], codec::to_bytes(&Command::Tick)).await,
            LeaderResponse::Written(_)
        ) {
            return Err("it has lost its majority; try again".to_owned());
        }

        let mut hashes = BTreeMap::new();
        for (node, answer) in self.inspect_all(&answering, &Inspection::Hash(mark)).await {
            match answer {
                Inspected::Hash(hash) => drop(hashes.insert(node, hash)),
                other => drop(unchecked.insert(node, other.into_failure())),
            }
        }

        let verdict = Verdict::of(&hashes, &status.voters);
        let judged = [&verdict.same[..], &verdict.odd, &verdict.disagreeing].concat();
        let others = hashes.into_keys().filter(|node| !judged.contains(node));
        unchecked.extend(others.map(|node| (node, "it runs another version".to_owned())));
        Ok(Round { verdict, answering, unchecked })
    }

    /// Tells the servers the result, and has one odd server healed.
    async fn conclude(&self, Round { verdict, answering, unchecked }: &Round) {
        let disagreeing = self.names_of(&verdict.disagreeing);
        if !disagreeing.is_empty() {
            tracing::error!("{}", DataFinding::disagreement(disagreeing.clone()));
        }
        // A disagreement doesn't end because one side is silent.
        if unchecked.is_empty() || !disagreeing.is_empty() {
            self.inspect_all(answering, &Inspection::Conclude(disagreeing)).await;
        }

        if let Some(odd) = verdict.odd.first() {
            tracing::warn!(
                server = self.name_of(*odd),
                "a server has other data than the majority, and gets all data again"
            );
            self.inspect_at(*odd, Inspection::Reject).await;
        }
    }

    pub(super) async fn hash_at(&self, mark: SessionId) -> Result<StateHash, String> {
        let expected = self.comparisons.image.lock().take_if(|(expected, _)| *expected == mark);
        let (_, image) = expected.ok_or("it has started again")?;
        let Ok(Ok(image)) = timeout(MARK_WAIT, image).await else {
            return Err("it has not caught up".to_owned());
        };

        let began = time::now();
        let value = blocking(move || image.hash()).await.map_err(|error| error.to_string())?;
        *self.comparisons.cost.lock() = began.elapsed();
        Ok(StateHash { version: format!("{} {SERVER_VERSION}", env!("CARGO_PKG_VERSION")), value })
    }

    fn names_of(&self, servers: &[NodeId]) -> Vec<String> {
        let mut names: Vec<String> = servers.iter().map(|node| self.name_of(*node)).collect();
        names.sort();
        names
    }
}
