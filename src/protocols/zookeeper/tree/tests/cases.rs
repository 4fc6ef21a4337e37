//! Single cases.

use std::hash::{DefaultHasher, Hasher as _};

use base::space::Machine;
use zookeeper_proto::CreateMode::{Container, Ephemeral, Persistent, PersistentSequential, Ttl};
use zookeeper_proto::{Acl, ErrorCode, Id, Stat};

use super::fixture::{Fixture, create, delete, reloaded, set};
use crate::{Builder, Connect, ConnectRefusal, Operation, Outcome, Tree, Write, limits, may_read};

#[test]
fn an_unused_tree_has_no_rows_and_a_session_is_no_data() {
    assert_eq!(Tree::default().rows().count(), 0);
    let mut fixture = Fixture::new();
    assert!(!fixture.tree.has_data());
    fixture.one(set("/", "x")).unwrap();
    assert!(fixture.tree.has_data());
}

#[test]
fn a_touch_overtakes_an_expiry_and_an_interruption_prolongs_the_session() {
    let mut fixture = Fixture::new();
    fixture.one(create("/a", Ephemeral)).unwrap();
    fixture.now.0 += 5_000;
    let expiry = fixture.tree.due(fixture.now).unwrap();
    fixture.apply(&Operation::Touch(vec![fixture.session.id]).encode());
    fixture.apply(&expiry);
    for _ in 0..=limits::EXTENSIONS_MAX {
        assert!(fixture.has("/a"));
        fixture.apply(&Operation::Resume.encode());
        fixture.wait(limits::RECONNECT_MS - 1);
    }
    assert!(!fixture.has("/a") && !fixture.tree.has_deadlines());
}

#[test]
fn a_late_touch_does_not_shorten_the_time_to_reconnect() {
    let mut fixture = Fixture::new();
    fixture.apply(&Operation::Resume.encode());
    fixture.apply(&Operation::Touch(vec![fixture.session.id]).encode());
    fixture.wait(limits::RECONNECT_MS - 1);
    assert_eq!(fixture.tree.session_count(), 1);
}

#[test]
fn only_the_last_connection_of_a_session_writes() {
    let mut fixture = Fixture::new();
    let id = fixture.session.id;
    let attach = |byte| Connect::Attach { id, password: [byte; 16], timeout_ms: 4_000 };
    assert_eq!(fixture.connect(attach(8)), Err(ConnectRefusal::Expired));
    let moved = fixture.connect(attach(7)).unwrap();
    assert_eq!(fixture.write(vec![Write::Close]), Err(ErrorCode::SessionMoved));
    fixture.session = moved;
    assert_eq!(fixture.write(vec![Write::Close]), Ok(Outcome::Done));
}

#[test]
fn containers_and_ttl_nodes_end_only_without_children() {
    let mut fixture = Fixture::new();
    for (path, mode) in [
        ("/new", Container),
        ("/used", Container),
        ("/used/a", Ephemeral),
        ("/parent", Ttl),
        ("/parent/a", Ephemeral),
        ("/set", Ttl),
    ] {
        fixture.one(create(path, mode)).unwrap();
    }
    fixture.wait(900);
    fixture.one(set("/set", "x")).unwrap();
    for (millis, expected) in [(900, 4), (100, 3), (4_000, 2), (59_999, 2), (1, 1)] {
        fixture.wait(millis);
        let found = ["/new", "/used", "/parent", "/set"].map(|path| fixture.has(path));
        assert_eq!(found, [0, 1, 2, 3].map(|index| index < expected), "{:?}", fixture.now);
    }
}

#[test]
fn a_full_tree_takes_the_writes_that_need_no_room() {
    let mut fixture = Fixture::new();
    fixture.one(create("/a", Persistent)).unwrap();
    fixture.policy.quota_bytes = 1;
    assert_eq!(fixture.one(create("/b", Persistent)), Err(ErrorCode::SystemError));
    assert_eq!(fixture.one(set("/a", "longer")), Err(ErrorCode::SystemError));
    fixture.one(set("/a", "same")).unwrap();
    fixture.one(delete("/a")).unwrap();
}

#[test]
fn a_soft_quota_is_reported_and_a_hard_one_refuses() {
    let mut fixture = Fixture::new();
    let (limits, stats) =
        ("/zookeeper/quota/a/zookeeper_limits", "/zookeeper/quota/a/zookeeper_stats");
    for path in ["/a", "/a/b", "/zookeeper/quota/a", limits, stats] {
        fixture.one(create(path, Persistent)).unwrap();
    }
    assert!(!fixture.tree.has_hard_quotas());
    fixture.policy.enforce_quotas = true;
    fixture.one(set(limits, "count=2,bytes=-1=;byteHardLimit=12;countHardLimit=-1")).unwrap();
    assert!(fixture.tree.has_hard_quotas());
    assert_eq!(fixture.tree.exceeded_quotas().len(), 0);
    fixture.one(create("/a/b/c", Persistent)).unwrap();
    assert_eq!(fixture.tree.exceeded_quotas(), ["/a"]);
    assert_eq!(fixture.one(set("/a", "12345")), Err(ErrorCode::QuotaExceeded));
    assert_eq!(fixture.tree.data(stats, &[]).unwrap().0.unwrap(), b"count=3,bytes=12");
}

#[test]
fn a_multi_whose_reply_would_not_fit_is_refused() {
    let multi = Write::Multi(vec![set("/", ""); 42_000]);
    assert_eq!(Fixture::new().write(vec![multi]), Err(ErrorCode::BadArguments));
}

#[test]
fn an_address_must_be_in_the_network_of_an_acl() {
    for (network, client, expected) in [
        ("10.1.2.3/16", "10.1.9.9", true),
        ("10.1.2.3/16", "10.2.2.3", false),
        ("010.1.2.3", "10.1.2.3", true),
        ("0.0.0.0/0", "::1", false),
        ("fd00::/8", "fd00:0:0:0:0:0:0:1", true),
    ] {
        let acl = [Acl { perms: Acl::READ, id: Id::new("ip", network) }];
        assert_eq!(may_read(&acl, &[Id::new("ip", client)]), expected, "{network} {client}");
    }
}

#[test]
fn a_restore_ends_sessions_and_watches_and_raises_the_zxid() {
    let mut fixture = Fixture::new();
    fixture.one(create("/a", Ephemeral)).unwrap();
    let backup = reloaded(&fixture.tree);
    for _ in 0..2 {
        let (zxid, session) = (fixture.tree.zxid(), fixture.session.id);
        fixture.restore(reloaded(&backup));
        assert!(fixture.tree.zxid() > zxid && fixture.tree.events_after(zxid).is_none());
        assert!(!fixture.has("/a") && fixture.tree.session(session).is_none());
    }
}

#[test]
fn an_import_keeps_the_counter_of_sequential_nodes() {
    let (mut fixture, mut builder) = (Fixture::new(), Builder::default());
    let stat = Stat { cversion: i32::MIN, num_children: 2, ..Stat::default() };
    builder.add("/a", None, &Acl::open(), &stat).unwrap();
    fixture.restore(builder.finish(9 << 32));
    let created = fixture.one(create("/a/", PersistentSequential));
    assert!(
        matches!(created, Ok(Outcome::Created(path, stat)) if path == "/a/1073741825" && stat.czxid > 9 << 32)
    );
}

#[test]
fn only_persistent_nodes_are_lasting() {
    let mut fixture = Fixture::new();
    for (op, counts) in [
        (create("/a", Persistent), true),
        (create("/a/locks", Container), false),
        (create("/a/locks/own", Ephemeral), false),
        (set("/a", "new"), true),
    ] {
        let before = lasting_hash(&fixture.tree);
        fixture.one(op).unwrap();
        assert_eq!(lasting_hash(&fixture.tree) != before, counts);
    }
}

fn lasting_hash(tree: &Tree) -> u64 {
    let mut hasher = DefaultHasher::new();
    tree.hash_lasting_keys(&mut hasher);
    hasher.finish()
}
