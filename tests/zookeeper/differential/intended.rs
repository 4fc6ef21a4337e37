//! The intended differences from ZooKeeper 3.8 in the answer to a request, each with its reason.
//!
//! These are not run here:
//!
//! - We answer a `check` outside of a `multi`, while ZooKeeper lets its client wait for ever.
//! - A malformed request ends its connection, because the client's later bytes can't be trusted either.
//! - The reply to a ping may overtake others, so that a slow write doesn't look like a dead server.
//! - `/zookeeper/config` lists our servers. Its versions never change, because it is not stored.
//!
//! These are minor, or take time, load or a failure to appear:
//!
//! - A silent session ends about a second after its timeout. ZooKeeper rounds up to its next tick.
//! - Elections and pauses prolong a silent session at most 16 times in a row, so that a dead client loses its locks.
//! - A server closes a connection if it can't learn the outcome of a write. The client reconnects with its session.
//! - A server answers a ping only if the session is sure to last for two thirds of its timeout. So the client of an
//!   isolated server notices the problem before it loses its locks.
//! - The upper half of a zxid doesn't count elections. A reconnection uses up a zxid, and a restore raises the zxid.
//! - A client gets no event for a node that it may not read, as with Debian's ZooKeeper 3.8.0. Apache's 3.8.0 sends it.
//! - Children are listed in the order of their names.
//! - A TTL node ends on time, and a container a minute after its last child. ZooKeeper looks for both once a minute.
//! - With `ports.zookeeper`, `/zookeeper/config` has no client addresses, so Curator keeps those that it was given.
//!
//! `docs/zookeeper.md` has the limits, and the differences that an operator meets. The differences in the four-letter
//! words are in the opening comment of `src/protocols/zookeeper/api/words/mod.rs`.

use zookeeper_proto::{CreateKind, Op, Request};

use super::requests::{add_watch, create, create_for, creation, get, node, set, set_quota};

/// A request that the two systems answer differently.
pub(super) struct Difference {
    pub(super) reason: &'static str,
    /// What the first session sends before it.
    pub(super) before: Vec<Request>,
    pub(super) session: usize,
    pub(super) request: Request,
    /// A part of what ZooKeeper's clients observe.
    pub(super) real: &'static str,
    /// A part of what our clients observe.
    pub(super) ours: &'static str,
}

impl Difference {
    fn new(reason: &'static str, request: Request, real: &'static str, ours: &'static str) -> Self {
        Self { reason, before: Vec::new(), session: 0, request, real, ours }
    }

    fn after(self, before: Vec<Request>) -> Self {
        Self { before, ..self }
    }

    fn in_another_session(self) -> Self {
        Self { session: 1, ..self }
    }
}

pub(super) fn differences() -> impl Iterator<Item = Difference> {
    [watches(), nodes(), invalid_requests()].into_iter().flatten()
}

fn watches() -> Vec<Difference> {
    vec![
        Difference::new(
            "A one-shot watch doesn't replace a persistent one, which would lose events.",
            set("/w"),
            " events: []",
            "DataChanged",
        )
        .after(vec![create("/w", ""), add_watch("/w", 0), get("/w", true), set("/w")]),
        Difference::new(
            "A session's check finds only its own watches.",
            Request::CheckWatches { path: "/x".into(), kind: 3 },
            "Ok(",
            "NoWatcher",
        )
        .after(vec![add_watch("/x", 0)])
        .in_another_session(),
        Difference::new(
            "Clients of ZooKeeper 3.9 may name the kind of a persistent watch.",
            Request::RemoveWatches { path: "/x".into(), kind: 4 },
            "MarshallingError",
            "Ok(",
        ),
        Difference::new(
            "A recursive watch reports no changed children, so it is no watch of children.",
            Request::RemoveWatches { path: "/y".into(), kind: 1 },
            "Ok(",
            "NoWatcher",
        )
        .after(vec![add_watch("/y", 1)]),
    ]
}

fn nodes() -> Vec<Difference> {
    let two_children =
        Request::Multi(["/q/a", "/q/b"].map(|path| Op::Create(node(path, ""))).into());
    vec![
        Difference::new("A hard quota counts the earlier writes of the same multi, which could otherwise exceed it.", two_children, "Created", "QuotaExceeded")
            .after([vec![create("/q", "")], set_quota("/q", "count=-1,bytes=-1=;countHardLimit=2")].concat()),
        Difference::new("A quota that can't be read limits nothing, so that it doesn't block its subtree.", set("/r"), "MarshallingError", "Ok(")
            .after([vec![create("/r", "")], set_quota("/r", "count=many")].concat()),
        Difference::new("Clients may use IPv6, so ACLs may name it.", create_for("/ipv6", "ip", "::1"), "InvalidAcl", "Ok("),
        Difference::new("All servers must accept the same ACLs, whether or not they have TLS.", create_for("/x509", "x509", "CN=a"), "InvalidAcl", "Ok("),
        Difference::new("A path has a limit, because every event and watch holds it.", create(&format!("/{}", "a".repeat(32 * 1024)), ""), "Ok(", "BadArguments"),
    ]
}

fn invalid_requests() -> Vec<Difference> {
    vec![Difference::new(
        "A TTL node without its time is refused like any other wrong argument.",
        Request::Multi(vec![creation("/ttl", 5, CreateKind::Plain)]),
        "MarshallingError",
        "BadArguments",
    )]
}
