//! The limits on the number of sessions, nodes and events.

use zookeeper_proto::CreateMode::{
    Ephemeral, EphemeralSequential, Persistent, PersistentSequential,
};
use zookeeper_proto::{Acl, ErrorCode, Stat};

use super::fixture::{Fixture, OPEN, create, delete, set};
use crate::limits::{EPHEMERALS_MAX, EVENT_AGE_MS, EVENT_BYTES_MIN, NODES_MAX, SESSIONS_MAX};
use crate::{Builder, Connect, ConnectRefusal, Operation, Tree, Write};

#[test]
fn at_the_limit_of_sessions_only_new_ones_are_refused() {
    let mut fixture = Fixture::new();
    fixture.apply(&Operation::Connect(vec![OPEN; SESSIONS_MAX]).encode());
    assert_eq!(fixture.tree.session_count(), SESSIONS_MAX);
    assert_eq!(fixture.connect(OPEN), Err(ConnectRefusal::TooManySessions));
    let attach = Connect::Attach { id: fixture.session.id, password: [7; 16], timeout_ms: 4_000 };
    fixture.session = fixture.connect(attach).unwrap();
    fixture.write(vec![Write::Close]).unwrap();
    fixture.connect(OPEN).unwrap();
}

#[test]
fn at_the_limit_of_nodes_only_new_ones_are_refused() {
    let mut fixture = Fixture::new();
    fixture.one(create("/a", Persistent)).unwrap();
    let writes = vec![Write::One(create("/n", PersistentSequential)); NODES_MAX];
    assert_eq!(fixture.write(writes), Err(ErrorCode::SystemError));
    assert_eq!(fixture.tree.node_count(), NODES_MAX);
    fixture.one(set("/a", "longer data")).unwrap();
    fixture.one(delete("/a")).unwrap();
    fixture.one(create("/b", Persistent)).unwrap();
}

#[test]
fn at_its_limit_of_ephemeral_nodes_only_that_session_is_refused() {
    let mut fixture = Fixture::new();
    fixture.one(create("/a", Ephemeral)).unwrap();
    let writes = vec![Write::One(create("/n", EphemeralSequential)); EPHEMERALS_MAX];
    assert_eq!(fixture.write(writes), Err(ErrorCode::SystemError));
    assert_eq!(fixture.tree.ephemerals(fixture.session.id, "").len(), EPHEMERALS_MAX);
    fixture.one(set("/a", "longer data")).unwrap();
    fixture.one(create("/persistent", Persistent)).unwrap();
    fixture.one(delete("/a")).unwrap();
    fixture.one(create("/b", Ephemeral)).unwrap();
    assert_eq!(fixture.one(create("/c", Ephemeral)), Err(ErrorCode::SystemError));
    fixture.session = fixture.connect(OPEN).unwrap();
    fixture.one(create("/c", Ephemeral)).unwrap();
}

#[test]
fn an_import_stops_at_the_limit_of_nodes() {
    let mut builder = Builder::default();
    let mut add = |number| builder.add(&format!("/{number}"), None, &Acl::open(), &Stat::default());
    (Tree::default().node_count()..NODES_MAX).try_for_each(&mut add).unwrap();
    assert_eq!(add(NODES_MAX), Err(ErrorCode::QuotaExceeded));
}

#[test]
fn a_write_that_has_lost_some_of_its_events_is_a_gap() {
    let (mut fixture, path) = (Fixture::new(), format!("/{}", "a".repeat(30_000)));
    fixture.one(create(&path, Persistent)).unwrap();
    let (before, count) = (fixture.tree.zxid(), EVENT_BYTES_MIN / path.len() + 1);
    fixture.write(vec![Write::Multi(vec![set(&path, ""); count])]).unwrap();
    assert_eq!(fixture.tree.events_after(before).map(Iterator::count), Some(count));
    fixture.now.0 += EVENT_AGE_MS + 1;
    fixture.one(set("/", "")).unwrap();
    assert!(fixture.tree.events_after(before).is_none());
    assert_eq!(fixture.tree.events_after(before + 1).map(Iterator::count), Some(1));
}
