//! Limits the resources that one client address may use at the same time, and the resources that
//! all addresses together may use.
//!
//! A small request reserves nothing. Costly requests first reserve what they need: a thread for
//! costly work, the memory of a large body, or the memory of a large answer until the client has
//! read it. Each reservation counts against the quota of the client's address, then against the
//! share of all addresses. So if a client sends many costly requests, these mostly wait for each
//! other and delay other clients as little as possible.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock, OnceLock};

use axum::body::Bytes;
use base::limits::{
    HTTP_COSTLY_A_CLIENT, HTTP_COSTLY_MAX, HTTP_HUGE_BYTES, HTTP_MEMORY_A_CLIENT, HTTP_MEMORY_MAX,
    HTTP_MEMORY_WAIT_MAX, HTTP_STREAMS_A_CLIENT, METRIC_STREAMS_MAX, MONITORS_MAX,
};
use base::model::Unavailable;
use tokio::sync::Semaphore;

/// The unit in which memory is counted, in bytes.
const UNIT: usize = 1024;

/// What can be reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Threads for costly work, including those that wait for a permit to run.
    Threads,
    /// Permits for these threads to run. There are fewer permits than threads.
    Turns,
    /// Answers without an end, such as log lines.
    Streams,
    /// Memory for the large bodies of requests.
    Bodies,
    /// Memory for bodies of at least [`HTTP_HUGE_BYTES`]. These bodies are counted separately, so
    /// that smaller bodies never wait for them.
    HugeBodies,
    /// Memory for large answers.
    Answers,
    /// Memory for answers of at least [`HTTP_HUGE_BYTES`], which are counted separately for the
    /// same reason.
    HugeAnswers,
}

/// How many kinds of resources there are.
const RESOURCES: usize = Resource::HugeAnswers as usize + 1;

/// An amount of each resource, in the order of [`Resource`]: a count, or units of memory.
#[derive(Clone, Copy, Debug)]
pub struct Amounts([usize; RESOURCES]);

impl Amounts {
    /// How much all client addresses may use together. If there are several cores, one core is
    /// always left for small requests.
    pub fn of_all() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let memory = HTTP_MEMORY_MAX / UNIT;
        let streams = MONITORS_MAX + METRIC_STREAMS_MAX;
        let turns = cores.saturating_sub(1).max(1);
        Self([HTTP_COSTLY_MAX, turns, streams, memory, memory, memory, memory])
    }

    /// How much one client address may use.
    pub fn of_one() -> Self {
        let memory = HTTP_MEMORY_A_CLIENT / UNIT;
        let turns = Self::of_all().of(Resource::Turns);
        let streams = HTTP_STREAMS_A_CLIENT;
        Self([HTTP_COSTLY_A_CLIENT, turns, streams, memory, memory, memory, memory])
    }

    fn of(&self, what: Resource) -> usize {
        self.0[what as usize]
    }

    /// Changes the amount of one resource. Memory is given in bytes.
    #[must_use]
    pub fn with(mut self, what: Resource, amount: usize) -> Self {
        let counted = matches!(what, Resource::Threads | Resource::Turns | Resource::Streams);
        self.0[what as usize] = if counted { amount } else { amount / UNIT };
        self
    }
}

/// What is left of each resource, for one address or for all.
#[derive(Debug)]
pub struct Share([Semaphore; RESOURCES]);

impl Share {
    /// Creates a share of which nothing is reserved yet.
    pub fn new(amounts: &Amounts) -> Self {
        Self(amounts.0.map(Semaphore::new))
    }

    /// The share of all client addresses, which all listeners of this process use.
    pub(crate) fn of_process() -> Arc<Self> {
        static SHARE: LazyLock<Arc<Share>> =
            LazyLock::new(|| Arc::new(Share::new(&Amounts::of_all())));
        Arc::clone(&SHARE)
    }

    fn left(&self, what: Resource) -> &Semaphore {
        &self.0[what as usize]
    }
}

/// A client address, and the amount of each resource that it can still reserve.
#[derive(Debug)]
pub struct Quota {
    /// The address of the client.
    pub address: IpAddr,
    amounts: Amounts,
    own: Share,
    all: Arc<Share>,
    /// The quota of the same address for requests to other datacenters. That quota has `None` here.
    remote: Option<OnceLock<Arc<Self>>>,
}

impl Quota {
    /// Creates a quota of which nothing is reserved yet.
    pub fn new(address: IpAddr, amounts: Amounts, all: Arc<Share>) -> Self {
        Self { address, amounts, own: Share::new(&amounts), all, remote: Some(OnceLock::new()) }
    }

    /// The quota for requests to other datacenters. These may keep a reservation for as long as a link is slow, so
    /// they share nothing with local requests.
    pub fn for_remote(self: &Arc<Self>) -> Arc<Self> {
        static SHARE: LazyLock<Arc<Share>> = LazyLock::new(|| {
            let mut amounts = Amounts::of_all();
            amounts.0[Resource::Turns as usize] = 1;
            Arc::new(Share::new(&amounts))
        });
        let Some(remote) = &self.remote else { return Arc::clone(self) };
        let new =
            || Self { remote: None, ..Self::new(self.address, self.amounts, Arc::clone(&SHARE)) };
        Arc::clone(remote.get_or_init(|| Arc::new(new())))
    }

    /// Waits for a thread for costly work. The order is fair: all addresses share one queue, and no
    /// address has more requests in that queue than it may have threads.
    pub async fn thread(self: &Arc<Self>) -> Reserved {
        self.reserve(Resource::Threads, 1).await
    }

    /// Waits until the current thread for costly work may run.
    pub async fn turn(self: &Arc<Self>) -> Reserved {
        self.reserve(Resource::Turns, 1).await
    }

    /// Waits for the memory of a large answer. Fails after [`HTTP_MEMORY_WAIT_MAX`].
    pub async fn answer(self: &Arc<Self>, bytes: usize) -> Result<Reserved, Unavailable> {
        self.memory(answer_resource(bytes), bytes, "large answers").await
    }

    /// Reserves the memory of a large answer without waiting. Returns `None` if not enough is left.
    pub fn answer_now(self: &Arc<Self>, bytes: usize) -> Option<Reserved> {
        self.reserve_now(answer_resource(bytes), bytes.div_ceil(UNIT))
    }

    /// Waits for the memory of a large body. Fails after [`HTTP_MEMORY_WAIT_MAX`].
    pub async fn body(self: &Arc<Self>, bytes: usize) -> Result<Reserved, Unavailable> {
        let is_huge = bytes >= HTTP_HUGE_BYTES;
        let what = if is_huge { Resource::HugeBodies } else { Resource::Bodies };
        self.memory(what, bytes, "large bodies").await
    }

    /// Reserves an answer without an end. Returns `None` if the client, or all clients together,
    /// already have the maximum number of such answers.
    pub fn stream_now(self: &Arc<Self>) -> Option<Reserved> {
        self.reserve_now(Resource::Streams, 1)
    }

    /// Reserves an amount of a resource without waiting. Returns `None` if not enough is left.
    fn reserve_now(self: &Arc<Self>, what: Resource, amount: usize) -> Option<Reserved> {
        let amount = self.amount(what, amount);
        let own = self.own.left(what).try_acquire_many(amount).ok()?;
        let all = self.all.left(what).try_acquire_many(amount).ok()?;
        own.forget();
        all.forget();
        Some(Reserved { quota: Arc::clone(self), what, amount })
    }

    async fn memory(
        self: &Arc<Self>,
        what: Resource,
        bytes: usize,
        name: &str,
    ) -> Result<Reserved, Unavailable> {
        let reserved = self.reserve(what, bytes.div_ceil(UNIT));
        let reserved = tokio::time::timeout(HTTP_MEMORY_WAIT_MAX, reserved).await;
        reserved.map_err(|_elapsed| Unavailable::TooMany(name.to_owned()))
    }

    /// Waits until an amount of a resource can be reserved, first for this address, then for all.
    async fn reserve(self: &Arc<Self>, what: Resource, amount: usize) -> Reserved {
        let amount = self.amount(what, amount);
        let own = self.own.left(what).acquire_many(amount).await.expect("it is never closed");
        let all = self.all.left(what).acquire_many(amount).await.expect("it is never closed");
        own.forget();
        all.forget();
        Reserved { quota: Arc::clone(self), what, amount }
    }

    /// The amount to reserve. If a request needs more than one address may use, this returns the
    /// whole amount that the address may use. The request then waits until no other request of this
    /// address has a reservation.
    fn amount(&self, what: Resource, wanted: usize) -> u32 {
        u32::try_from(wanted.min(self.amounts.of(what))).unwrap_or(u32::MAX)
    }
}

fn answer_resource(bytes: usize) -> Resource {
    if bytes < HTTP_HUGE_BYTES { Resource::Answers } else { Resource::HugeAnswers }
}

/// A reservation. The reservation ends when this value is dropped.
#[derive(Debug)]
pub struct Reserved {
    quota: Arc<Quota>,
    what: Resource,
    amount: u32,
}

impl Reserved {
    /// Counts the memory of a body against another quota instead. Fails if that has not enough left.
    pub fn moved_to(self, quota: &Arc<Quota>) -> Result<Self, Unavailable> {
        let (what, amount) = (self.what, usize::try_from(self.amount).unwrap_or(usize::MAX));
        drop(self);
        quota
            .reserve_now(what, amount)
            .ok_or_else(|| Unavailable::TooMany("large bodies".to_owned()))
    }

    /// Reduces a reservation of memory to `bytes`.
    fn shrink(&mut self, bytes: usize) {
        let amount = self.quota.amount(self.what, bytes.div_ceil(UNIT));
        self.keep(self.amount.min(amount));
    }

    /// Reduces the reservation to `amount`.
    fn keep(&mut self, amount: u32) {
        let rest = usize::try_from(self.amount - amount).unwrap_or_default();
        self.quota.own.left(self.what).add_permits(rest);
        self.quota.all.left(self.what).add_permits(rest);
        self.amount = amount;
    }

    /// Attaches this reservation to the `bytes` whose memory is reserved. The reservation ends when
    /// the last clone of these bytes is dropped, which is when the client has read them.
    pub fn around(mut self, bytes: Bytes) -> Bytes {
        self.shrink(bytes.len());
        Bytes::from_owner(Sent { bytes, _reserved: self })
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.keep(0);
    }
}

/// Bytes that keep their reservation until they are dropped.
struct Sent {
    bytes: Bytes,
    _reserved: Reserved,
}

impl AsRef<[u8]> for Sent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_requests_leave_the_local_memory_free() {
        let amounts = Amounts::of_one().with(Resource::Answers, UNIT);
        let local =
            Arc::new(Quota::new([127, 0, 0, 1].into(), amounts, Arc::new(Share::new(&amounts))));
        let _moved = local.answer_now(UNIT).unwrap().moved_to(&local.for_remote()).unwrap();
        assert!(local.for_remote().for_remote().answer_now(UNIT).is_none());
        assert!(local.answer_now(UNIT).is_some());
    }
}
