//! The types of a history. Revisions come from the system under test: they are Raft indexes for
//! Portolan and Consul, and revisions for etcd.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::events::Message;

/// One client operation, from its invocation to its completion.
///
/// A client performs one operation at a time. After an [`Outcome::Unknown`] it continues under a
/// new id, because the operation may still take effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Op {
    /// The client's id (Jepsen's "process"). It is never reused after an unknown outcome.
    pub client: u32,
    /// The node that received the request, starting at 0.
    pub node: u32,
    /// The invocation time, in nanoseconds since the start of the run. All clients share one
    /// monotonic clock.
    #[serde(rename = "called")]
    pub invoked: u64,
    /// The completion time on the same clock. For an unknown outcome, it is the time at which the
    /// client gave up.
    #[serde(rename = "returned")]
    pub completed: u64,
    /// The request.
    pub action: Action,
    /// The result.
    pub outcome: Outcome,
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// The system's default level.
    Default,
    /// The system's strongest level: Consul's `?consistent`, or etcd's linearizable range.
    Strong,
    /// The read may return stale data: Consul's `?stale`, or etcd's serializable range.
    Stale,
}

/// The precondition of a write. It refers to the last revision that modified the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The write is unconditional.
    Always,
    /// The key must not exist.
    Absent,
    /// The key must have been last modified at this revision.
    Unchanged(u64),
}

/// A write to one key. Values are unique within a run, so a value identifies its write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The key.
    pub key: String,
    /// The new value, or `None` to delete the key.
    pub value: Option<u64>,
    /// The precondition.
    pub condition: Condition,
}

/// A service instance, as a read returns it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Instance {
    /// The node on which the instance is registered.
    pub node: String,
    /// The instance's id on that node.
    pub id: String,
    /// The port. It is unique within a run, so it identifies the registration.
    pub port: u16,
    /// Whether all health checks of the instance pass.
    pub passing: bool,
}

/// One step of a transaction over lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum ListStep {
    /// Appends an element to a key's list.
    Append {
        /// The key.
        key: String,
        /// The element, which is unique within the run.
        element: u64,
    },
    /// Reads a key's list, including this transaction's earlier appends.
    Read {
        /// The key.
        key: String,
    },
}

/// The request of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "snake_case")]
pub enum Action {
    /// Writes one key.
    Write(Write),
    /// Applies several writes atomically.
    Transaction {
        /// The writes. Each has a different key.
        writes: Vec<Write>,
    },
    /// Reads one key.
    Read {
        /// The key.
        key: String,
        /// The consistency level.
        level: Level,
    },
    /// Reads all keys with a prefix atomically.
    Scan {
        /// The key prefix.
        prefix: String,
        /// The consistency level.
        level: Level,
    },
    /// Waits until a key changes or the wait times out (a blocking query or a watch).
    Watch {
        /// The key.
        key: String,
        /// The last revision that the watcher has seen.
        after: u64,
    },
    /// Appends an element to a key's list, with a read followed by a conditional write.
    Append {
        /// The key.
        key: String,
        /// The element, which is unique within the run.
        element: u64,
    },
    /// Reads a key's list.
    List {
        /// The key.
        key: String,
        /// The consistency level.
        level: Level,
    },
    /// Performs several list steps atomically.
    Lists {
        /// The steps, in order.
        steps: Vec<ListStep>,
    },
    /// Creates a session or lease.
    #[serde(rename = "open")]
    CreateSession {
        /// The time to live, in milliseconds.
        ttl: u64,
    },
    /// Renews a session.
    Renew {
        /// The session's id.
        session: String,
    },
    /// Destroys a session at its owner's request.
    #[serde(rename = "end")]
    DestroySession {
        /// The session's id.
        session: String,
    },
    /// Checks whether a session is alive.
    #[serde(rename = "look")]
    SessionInfo {
        /// The session's id.
        session: String,
    },
    /// Tries to acquire a lock.
    Acquire {
        /// The lock's key.
        key: String,
        /// The session that will hold the lock.
        session: String,
    },
    /// Releases a lock.
    Release {
        /// The lock's key.
        key: String,
        /// The session that holds the lock.
        session: String,
    },
    /// Uses the resource that a lock protects, with the lock's fencing token. The resource is part
    /// of the test. It accepts the token unless it has seen a higher one.
    Use {
        /// The lock's key.
        key: String,
        /// The fencing token.
        token: u64,
    },
    /// Uses the resource without a fencing token, to show what goes wrong without fencing.
    UseUnfenced {
        /// The lock's key.
        key: String,
        /// The session that believes it holds the lock.
        session: String,
    },
    /// Registers a service instance in the catalog.
    Register {
        /// The service.
        service: String,
        /// The instance.
        instance: Instance,
    },
    /// Removes a service instance from the catalog.
    Deregister {
        /// The service.
        service: String,
        /// The node on which the instance is registered.
        node: String,
        /// The instance's id on that node.
        id: String,
    },
    /// Looks up a service's instances in the catalog.
    Lookup {
        /// The service.
        service: String,
        /// The consistency level.
        level: Level,
    },
    /// Resolves a service's instances over DNS.
    Resolve {
        /// The service.
        service: String,
    },
    /// Reads the Raft membership.
    Members {
        /// The consistency level.
        level: Level,
    },
    /// Receives the changes of all keys with a prefix for a while.
    Events {
        /// The key prefix.
        prefix: String,
        /// The stream starts with the revision after this one.
        after: u64,
    },
    /// Discards the history before a revision.
    Compact {
        /// The oldest revision that stays.
        revision: u64,
    },
}

impl Action {
    /// Whether the action changes nothing. Without a response, such an action counts as failed.
    pub fn is_read_only(&self) -> bool {
        match self {
            Self::Read { .. }
            | Self::Scan { .. }
            | Self::Watch { .. }
            | Self::Events { .. }
            | Self::List { .. }
            | Self::SessionInfo { .. }
            | Self::Lookup { .. }
            | Self::Resolve { .. }
            | Self::Members { .. } => true,
            Self::Lists { steps } => steps.iter().all(|step| matches!(step, ListStep::Read { .. })),
            Self::Write(_)
            | Self::Transaction { .. }
            | Self::Compact { .. }
            | Self::Append { .. }
            | Self::CreateSession { .. }
            | Self::Renew { .. }
            | Self::DestroySession { .. }
            | Self::Acquire { .. }
            | Self::Release { .. }
            | Self::Use { .. }
            | Self::UseUnfenced { .. }
            | Self::Register { .. }
            | Self::Deregister { .. } => false,
        }
    }
}

/// The completion of an operation. The variants are Jepsen's `:ok`, `:fail` and `:info`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Outcome {
    /// The operation was performed and returned this answer.
    #[serde(rename = "done")]
    Ok(Answer),
    /// The operation definitely did not take effect, and never will.
    #[serde(rename = "not_done")]
    Failed {
        /// The system's error message.
        #[serde(rename = "why")]
        reason: String,
    },
    /// The operation may have taken effect, or may still do so.
    Unknown {
        /// The error message of the system or the client.
        #[serde(rename = "why")]
        reason: String,
    },
}

/// The result of an operation that was performed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum Answer {
    /// The write, append, registration, deregistration, release or session deletion succeeded.
    Written {
        /// The revision of the write, if the system reports it.
        revision: Option<u64>,
    },
    /// The precondition did not hold, so nothing was written.
    Refused {
        /// The store's revision when the precondition was tested, if the system reports it.
        store: Option<u64>,
    },
    /// The state of one key.
    Value {
        /// The value, or `None` if the key doesn't exist.
        value: Option<u64>,
        /// The revision that last modified the key, or 0 if the key doesn't exist.
        revision: u64,
        /// The store's revision at the time of the read, if the system reports it.
        store: Option<u64>,
    },
    /// The keys with a prefix.
    Values {
        /// Maps each key to its value and the revision that last modified it.
        values: BTreeMap<String, (u64, u64)>,
        /// The store's revision at the time of the read, if the system reports it.
        store: Option<u64>,
    },
    /// A key's list.
    Elements {
        /// The elements in order. The list is empty if the key doesn't exist.
        elements: Vec<u64>,
        /// The revision that last modified the key, or 0 if the key doesn't exist.
        revision: u64,
    },
    /// The result of a transaction over lists.
    Lists {
        /// The result of each read, in order.
        reads: Vec<Vec<u64>>,
        /// The revision of the appends, if there are any and the system reports it.
        revision: Option<u64>,
    },
    /// A session was created.
    #[serde(rename = "opened")]
    SessionCreated {
        /// The session's id.
        session: String,
    },
    /// The state of a session, as a session read or a renewal reports it.
    Alive {
        /// Whether the session is alive.
        alive: bool,
    },
    /// The result of an attempt to acquire a lock.
    #[serde(rename = "held")]
    Acquired {
        /// The fencing token, or `None` if the lock was not acquired. Each new holder gets a higher
        /// token.
        token: Option<u64>,
    },
    /// The result of using the resource.
    #[serde(rename = "taken")]
    Used {
        /// Whether the resource accepted the use.
        accepted: bool,
    },
    /// A service's instances.
    Instances {
        /// The instances, sorted by id.
        instances: Vec<Instance>,
        /// The index of the response, if the system reports it.
        store: Option<u64>,
        /// The maximum staleness of the response in milliseconds, if the system reports it.
        age: Option<u64>,
    },
    /// The Raft membership.
    Membership {
        /// The configuration's index, if the system reports it.
        index: Option<u64>,
        /// The names of the voters.
        voters: Vec<String>,
        /// The names of the non-voters.
        learners: Vec<String>,
        /// The name of the leader, if it is known.
        leader: Option<String>,
    },
    /// What a stream of events has delivered.
    Events {
        /// The messages, in the order of their arrival.
        messages: Vec<Message>,
        /// The revision of the compaction that has ended the stream.
        compacted: Option<u64>,
    },
}

impl Answer {
    /// The revision after which the next stream of events continues, if this one has made progress.
    pub fn resume_after(&self) -> Option<u64> {
        let Self::Events { messages, compacted } = self else { return None };
        compacted.or(messages.last().map(Message::reached))
    }
}
