//! How a protocol such as etcd's reaches its keyspace, and what the leader does for the keyspaces.

use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::model::{
    ClusterTime, Command, Feature, Reply, Space, SpaceOperation, SpaceRefusal, SpaceRow,
    Unavailable,
};
use base::space::{Keyspaces, Machine, Pending, Progress, Replicated};
use base::{codec, limits, time};
use bytes::Bytes;
use parking_lot::MappedRwLockReadGuard;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use zookeeper_tree::limits::SESSION_SLACK_MS;
use zookeeper_tree::{Operation, Tree};

use super::gate::is_large;
use super::handle::{Inner, Replica};
use super::leader::{ROUND, propose};
use super::leader_requests::{LeaderRequest, LeaderResponse};
use super::promises::Holder;
use crate::store::Spaces;

/// The permits for the writes of etcd's keyspaces. A part of the log's capacity stays free for Consul's
/// clients and the leases of hosts.
const ETCD_PERMITS: usize = limits::WRITES_IN_FLIGHT_MAX / 2;
/// The permits for ZooKeeper. It needs fewer, because it gathers many writes into one command.
const ZOOKEEPER_PERMITS: usize = limits::WRITES_IN_FLIGHT_MAX / 8;
/// A write takes one permit for each of these many bytes, so that large ones can't fill the log's queue.
const PERMIT_BYTES: usize = 8 * 1024;
/// Maximum number of permits that writes wait for, which is 256 MiB.
const WAITING_MAX: usize = 32 * 1024;
/// The size of a part of a backup in bytes. Loading it takes about a millisecond.
const PART_BYTES: usize = 256 * 1024;

pub(super) struct SpaceWrites {
    etcd: Admission,
    zookeeper: Admission,
    /// For each number of a keyspace, its [`Progress::changes`] after the last write through this server.
    acknowledged: [AtomicU64; 4],
}

impl Default for SpaceWrites {
    fn default() -> Self {
        Self {
            etcd: Admission::new(ETCD_PERMITS),
            zookeeper: Admission::new(ZOOKEEPER_PERMITS),
            acknowledged: Default::default(),
        }
    }
}

/// The share of the log that one protocol has. Its writes never wait for the permits of another one.
struct Admission {
    capacity: usize,
    permits: Semaphore,
    waiting: Semaphore,
}

impl Admission {
    fn new(capacity: usize) -> Self {
        Self { capacity, permits: Semaphore::new(capacity), waiting: Semaphore::new(WAITING_MAX) }
    }

    /// A burst waits instead of failing, because etcd's clients don't repeat a write.
    async fn admit(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        let weight = bytes.div_ceil(PERMIT_BYTES);
        let count = u32::try_from(weight.min(self.capacity)).ok()?;
        if let Ok(permit) = self.permits.try_acquire_many(count) {
            return Some(permit);
        }
        let _waiting = self.waiting.try_acquire_many(weight.try_into().ok()?).ok()?;
        tokio::time::timeout(limits::WRITE_TIMEOUT, self.permits.acquire_many(count))
            .await
            .ok()?
            .ok()
    }
}

/// The replica of one keyspace on this server.
#[derive(Debug)]
pub struct SpaceHandle<M> {
    replica: Replica,
    progress: watch::Receiver<Progress>,
    machine: PhantomData<M>,
}

impl Replica {
    /// The keyspace whose machine is `M`, which must be one of the store's machines.
    pub fn space<M: Machine>(&self) -> SpaceHandle<M> {
        let progress = self.inner.view.subscribe_space(M::SPACE);
        SpaceHandle { replica: self.clone(), progress, machine: PhantomData }
    }

    /// A hash of this server's keys of all protocols, without locks and other keys that end by themselves. It reads all keys.
    pub fn lasting_keys_hash(&self) -> u64 {
        self.inner.view.lasting_keys_hash()
    }

    /// Whether every server of the cluster has etcd's keyspaces. False until this server knows the others.
    pub fn serves_spaces(&self) -> bool {
        self.serves(Space::ETCD)
    }

    /// Whether every server of the cluster has this keyspace. False until this server knows the others.
    pub fn serves(&self, space: Space) -> bool {
        !self.inner.raft.now().peers.is_empty() && self.inner.supports(space.needs())
    }
}

impl Keyspaces for Replica {
    fn keyspace<M: Machine>(&self) -> impl Replicated<M> {
        self.space::<M>()
    }

    async fn restore_keyspace<M: Machine>(
        &self,
        rows: impl Iterator<Item = Result<SpaceRow, Unavailable>> + Send,
        overwrite: bool,
    ) -> Result<Result<(), SpaceRefusal>, Unavailable> {
        self.space::<M>().restore_from(rows, overwrite).await
    }
}

impl<M: Machine> SpaceHandle<M> {
    /// Replaces the keyspace with these rows, at once or not at all. They must be in the order of their
    /// names. Without `overwrite`, a keyspace that has data is refused.
    ///
    /// # Errors
    ///
    /// [`Unavailable`], which says whether the keyspace may have been replaced.
    pub async fn restore(
        &self,
        rows: impl Iterator<Item = SpaceRow>,
        overwrite: bool,
    ) -> Result<Result<(), SpaceRefusal>, Unavailable> {
        self.restore_from(rows.map(Ok), overwrite).await
    }

    async fn restore_from(
        &self,
        mut rows: impl Iterator<Item = Result<SpaceRow, Unavailable>>,
        overwrite: bool,
    ) -> Result<Result<(), SpaceRefusal>, Unavailable> {
        let (id, mut parts) = (time::random(), 0);
        let mut next = rows.next().transpose()?;
        while parts == 0 || next.is_some() {
            let (mut part, mut bytes) = (Vec::new(), 0);
            let size = |(name, value): &SpaceRow| size_of::<SpaceRow>() + name.len() + value.len();
            while let Some(row) = next.take_if(|row| bytes == 0 || bytes + size(row) <= PART_BYTES)
            {
                bytes += size(&row);
                part.push(row);
                let read = rows.next().transpose();
                if read.is_err() {
                    // This frees the stored parts. If it fails, the leader frees them later.
                    drop(self.send(SpaceOperation::Discard { id }).await);
                }
                next = read?;
            }
            match self.send(SpaceOperation::Stage { id, part: parts, rows: part }).await {
                Ok(Ok(_)) => parts += 1,
                Ok(Err(refusal)) => return Ok(Err(refusal)),
                Err(Unavailable::Unknown(why)) => return Err(Unavailable::NotApplied(why)),
                Err(other) => return Err(other),
            }
        }
        Ok(self.send(SpaceOperation::Restore { id, parts, overwrite }).await?.map(drop))
    }

    fn acknowledged(&self) -> &AtomicU64 {
        &self.replica.inner.space_writes.acknowledged[usize::from(M::SPACE.0)]
    }

    async fn send(
        &self,
        operation: SpaceOperation,
    ) -> Result<Result<Bytes, SpaceRefusal>, Unavailable> {
        let command = Self::encode(operation);
        let writes = &self.replica.inner.space_writes;
        let admission = if M::SPACE == Space::ZOOKEEPER { &writes.zookeeper } else { &writes.etcd };
        let permit = admission.admit(command.len()).await;
        let _permit = permit.ok_or_else(|| Unavailable::TooMany("writes in flight".to_owned()))?;
        self.send_now(command).await
    }

    fn encode(operation: SpaceOperation) -> Bytes {
        let encode = |version, operation| {
            codec::to_bytes(&Command::Space { space: M::SPACE, version, operation })
        };
        let command = encode(M::VERSION, operation.clone());
        if is_large(M::SPACE, &command) {
            encode(M::VERSION | Spaces::LARGE, operation)
        } else {
            command
        }
    }

    async fn send_now(&self, command: Bytes) -> Result<Result<Bytes, SpaceRefusal>, Unavailable> {
        match self.replica.inner.write_encoded(command).await?.reply {
            Reply::Space(reply) => {
                self.acknowledged().fetch_max(reply.changes, Ordering::SeqCst);
                Ok(reply.outcome)
            }
            other => Err(Unavailable::Unknown(format!("the leader answered {other:?}"))),
        }
    }
}

impl<M: Machine> Replicated<M> for SpaceHandle<M> {
    fn write(&self, operation: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async {
            let outcome = self.send(SpaceOperation::Apply(operation)).await?;
            outcome.map_err(|refusal| Unavailable::NotApplied(refusal.to_string()))
        })
    }

    fn write_urgently(&self, operation: Bytes) -> Pending<'_, Bytes> {
        Box::pin(async {
            let outcome = self.send_now(Self::encode(SpaceOperation::Apply(operation))).await?;
            outcome.map_err(|refusal| Unavailable::NotApplied(refusal.to_string()))
        })
    }

    fn keep_alive(&self, sessions: Vec<i64>) -> Pending<'_, ()> {
        Box::pin(async {
            let inner = &self.replica.inner;
            if !inner.supports(Feature::SlowServers) {
                return Err(Unavailable::NotApplied("a server runs an older version".to_owned()));
            }
            match inner.ask_leader(&LeaderRequest::KeepAlive(sessions)).await? {
                LeaderResponse::Flag(_) => Ok(()),
                other => Err(other.unexpected()),
            }
        })
    }

    fn barrier(&self) -> Pending<'_, ()> {
        Box::pin(self.replica.inner.barrier())
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        let wanted = self.acknowledged().load(Ordering::SeqCst);
        if self.progress.borrow().changes >= wanted {
            return Box::pin(std::future::ready(Ok(())));
        }
        Box::pin(async move {
            let mut progress = self.progress.clone();
            let cut_off = async {
                while self.replica.inner.has_leader() {
                    tokio::time::sleep(ROUND).await;
                }
            };
            // The barrier fetches the commit index.
            tokio::select! {
                biased;
                _ = progress.wait_for(|progress| progress.changes >= wanted) => Ok(()),
                () = cut_off => Ok(()),
                passed = self.barrier() => passed,
            }
        })
    }

    fn read(&self) -> MappedRwLockReadGuard<'_, M> {
        MappedRwLockReadGuard::map(self.replica.inner.view.spaces(), Spaces::machine)
    }

    fn subscribe(&self) -> watch::Receiver<Progress> {
        self.replica.inner.view.subscribe_space(M::SPACE)
    }

    fn now(&self) -> ClusterTime {
        let inner = &self.replica.inner;
        inner.clock.now(inner.view.clock())
    }
}

impl Inner {
    /// Promises that these sessions of ZooKeeper last for another timeout. Like a touch, this does nothing for a
    /// session whose time is over.
    pub(super) async fn keep_alive_here(&self, ids: Vec<i64>) -> LeaderResponse {
        let term = self.clock.term();
        if !self.still_leads().await {
            return LeaderResponse::NotLeader;
        }
        let sessions: Vec<_> = {
            let spaces = self.view.spaces();
            let tree = spaces.machine::<Tree>();
            ids.into_iter().filter_map(|id| Some((id, tree.session(id)?))).collect()
        };
        if !sessions.iter().all(|(_, session)| session.outlasts_an_election()) {
            let why = "the next leader would not prolong one of the sessions".to_owned();
            return LeaderResponse::Unavailable(Unavailable::NotApplied(why));
        }
        let state = self.view.clock();
        for (id, session) in sessions {
            let life = Duration::from_millis(u64::from(session.timeout_ms) + SESSION_SLACK_MS);
            self.promises
                .give(Holder::ZooKeeper(id), session.deadline, life, || self.clock.now(state));
        }
        if self.has_led_since(term) {
            LeaderResponse::Flag(true)
        } else {
            LeaderResponse::NotLeader
        }
    }
}

/// Takes the sessions that have a promise out of an expiry of ZooKeeper. `None` if no others are left.
fn without_promised(inner: &Inner, command: Command, now: ClusterTime) -> Option<Command> {
    if let Command::Space {
        space: Space::ZOOKEEPER,
        version,
        operation: SpaceOperation::Apply(bytes),
    } = &command
        && let Ok(Operation::Expire(mut ids)) = codec::decode(bytes)
    {
        ids.retain(|id| !inner.promises.protect(Holder::ZooKeeper(*id), now));
        let operation =
            (!ids.is_empty()).then(|| SpaceOperation::Apply(Operation::Expire(ids).encode()))?;
        return Some(Command::Space { space: Space::ZOOKEEPER, version: *version, operation });
    }
    Some(command)
}

/// The leader's duty to propose what is due in the keyspaces. It has a loop of its own, so that the
/// removal of a long history delays no expiry of a session.
pub(super) async fn keep_spaces(inner: &Inner) {
    let mut resumed = None;
    loop {
        let now = inner.clock.now(inner.view.clock());
        // This is read after the time, so that a pause between the two is noticed.
        let interruptions = inner.clock.interruptions();
        if interruptions.is_some() && interruptions != resumed && resume_sessions(inner).await {
            resumed = interruptions;
        }
        let mut due = inner.view.spaces().due(now);
        if interruptions.is_none() || interruptions != resumed {
            due.retain(|command| {
                !matches!(command, Command::Space { space: Space::ZOOKEEPER, .. })
            });
        }
        let mut has_worked = false;
        for command in due.into_iter().filter_map(|command| without_promised(inner, command, now)) {
            has_worked |= propose(inner, &command).await;
        }
        if !has_worked {
            tokio::time::sleep(ROUND).await;
        }
    }
}

/// Gives ZooKeeper's clients time to reconnect, and returns whether that is done. It is not enough that cluster
/// time stands still: these clients drop a silent connection, and wait before they try again.
async fn resume_sessions(inner: &Inner) -> bool {
    if inner.view.spaces().machine::<Tree>().session_count() == 0 {
        return true;
    }
    let operation = SpaceOperation::Apply(Operation::Resume.encode());
    propose(inner, &Command::Space { space: Tree::SPACE, version: Tree::VERSION, operation }).await
}
