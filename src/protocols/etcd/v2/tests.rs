//! Tests of rows, limits and time. `tests/etcd` compares the rules of requests with the real etcd.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};

use base::model::ClusterTime;
use base::space::{Machine, RowChange};
use support::codec;

use crate::limits::{DEPTH_MAX, VALUE_BYTES_MAX};
use crate::{
    AccountChange, AccountRefusal, Action, Code, Method, Nodes, Operation, Path, Reply, Role, Tree,
    Ttl, User, Write,
};

#[derive(Default)]
struct Store {
    tree: Tree,
    changes: Vec<RowChange>,
    now: ClusterTime,
    quota: Option<u64>,
}

impl Store {
    fn apply(&mut self, operation: &Operation) -> Reply {
        codec::decode(&self.tree.apply(&codec::to_bytes(operation), self.now, &mut self.changes))
            .unwrap()
    }

    fn write(&mut self, write: Write) -> Result<(), Code> {
        let operation =
            Operation::Write { user: None, quota: self.quota.unwrap_or(u64::MAX), write };
        let Reply::Write(outcome) = self.apply(&operation) else { panic!("wrong reply") };
        outcome.map(drop).map_err(|failure| failure.code)
    }

    /// Loads the tree from the reported changes, which must equal its snapshot.
    fn restart(&mut self) {
        let last: BTreeMap<_, _> = self.changes.iter().cloned().collect();
        let rows: Vec<_> =
            last.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        assert_eq!(rows, self.tree.rows().collect::<Vec<_>>());
        let old = std::mem::take(&mut self.tree);
        for (name, value) in rows {
            self.tree.load(&name, &value).unwrap();
        }
        assert_eq!(
            (old.used_bytes(), old.event_bytes),
            (self.tree.used_bytes(), self.tree.event_bytes)
        );
        assert_eq!(old.deadlines, self.tree.deadlines);
    }
}

fn put(key: &str) -> Write {
    Write { key: key.to_owned().into(), value: "v".into(), ..Write::default() }
}

fn expiring(key: &str, seconds: u64) -> Write {
    Write { ttl: Some(Ttl { seconds, expiration: 0 }), ..put(key) }
}

fn delete(key: &str) -> Write {
    Write { method: Method::Delete, recursive: true, ..put(key) }
}

fn keys(nodes: Nodes) -> Vec<String> {
    nodes
        .list(Path::default(), true)
        .map(|node| String::from_utf8(node.path.key()).unwrap())
        .collect()
}

#[test]
fn recent_events_survive_a_restart() {
    let mut store = Store::default();
    store.restart();
    for number in 0..10_500 {
        store.write(put(&format!("/{}/{number}", number % 3))).unwrap();
    }
    let before = store.tree.nodes();
    store.write(delete("/1")).unwrap();
    store.restart();
    assert_eq!((keys(before).len(), store.tree.node_count()), (10_503, 7002));
    let oldest = store.tree.index() - 9999;
    assert!(store.tree.check_window(oldest + 9000).is_ok());
    assert!(store.tree.check_window(oldest + 8999).is_err());
    assert_eq!(store.tree.events_from(oldest).unwrap().count(), 10_000);
    assert_eq!(store.tree.events_from(oldest - 1).err().unwrap().code, Code::HistoryCleared);
}

#[test]
fn folder_precedes_its_content_whatever_the_names() {
    let mut store = Store::default();
    for key in ["/a0", "/a.", "/a\0", "/a/b", "/a/_c/d"] {
        store.write(put(key)).unwrap();
    }
    assert_eq!(keys(store.tree.nodes()), ["/a", "/a/b", "/a\0", "/a.", "/a0"]);
    store.write(delete("/a")).unwrap();
    store.restart();
    assert_eq!(store.tree.node_count(), 3);
}

#[test]
fn folder_expires_as_one_event_and_a_refreshed_key_stays() {
    let mut store = Store::default();
    store.write(Write { folder: true, ..expiring("/f", 1) }).unwrap();
    store.write(expiring("/f/a", 1)).unwrap();
    store.write(expiring("/k", 1)).unwrap();
    assert_eq!(store.tree.due(ClusterTime(999)), None);
    store.now = ClusterTime(1000);
    assert!(store.tree.due(store.now).is_some());
    store.write(Write { refresh: true, ..expiring("/k", 1) }).unwrap();
    let next = store.tree.index() + 1;
    store.apply(&Operation::Expire);
    store.restart();
    assert!(store.tree.events_from(next).unwrap().map(|event| event.action).eq([Action::Expire]));
    assert_eq!(keys(store.tree.nodes()), ["/k"]);
}

#[test]
fn quota_refuses_only_growth() {
    let mut store = Store { quota: Some(500), ..Store::default() };
    store.write(put("/a")).unwrap();
    assert_eq!(store.write(put("/b/c")), Err(Code::Internal));
    store.quota = Some(1);
    store.write(put("/a")).unwrap();
    store.write(delete("/a")).unwrap();
    assert!(!store.tree.has_data());
}

#[test]
fn oversized_keys_and_values_are_refused() {
    let mut store = Store::default();
    store.write(put(&"/a".repeat(DEPTH_MAX))).unwrap();
    let large = Write { value: vec![0; VALUE_BYTES_MAX + 1].into(), ..put("/v") };
    for write in [put(&"/b".repeat(DEPTH_MAX + 1)), put(&"c".repeat(9000)), large] {
        assert_eq!(store.write(write), Err(Code::InvalidField));
    }
}

#[test]
fn restore_clears_the_history_and_restarts_ttls() {
    let (mut backup, mut present) = (Store::default(), Store::default());
    backup.write(expiring("/a", 2)).unwrap();
    for key in ["/a", "/b", "/c"] {
        present.write(put(key)).unwrap();
    }
    backup.tree.restore(&present.tree, ClusterTime(9000), &mut backup.changes);
    backup.restart();
    assert!(backup.tree.events_from(present.tree.index() + 1).is_err());
    assert_eq!(backup.tree.deadlines.first().unwrap().0, ClusterTime(11_000));
}

#[test]
fn rights_are_checked_when_an_operation_is_applied() {
    let mut store = Store::default();
    let root = User { password: "hash".into(), ..User::default() };
    let guest = Role { write: ["/a".to_owned(), String::new()].into(), ..Role::default() };
    store.apply(&Operation::Accounts(None, AccountChange::PutUser("root".into(), root)));
    store.apply(&Operation::Accounts(None, AccountChange::Enable(guest)));
    store.restart();
    store.write(put("/a")).unwrap();
    assert_eq!(store.write(put("/b")), Err(Code::Unauthorized));
    assert_eq!(store.write(delete("/a")), Err(Code::Unauthorized));
    let reply = store.apply(&Operation::Accounts(None, AccountChange::Disable));
    assert_eq!(reply, Reply::Accounts(Err(AccountRefusal::Unauthorized)));
}

#[test]
fn only_nodes_without_a_ttl_are_lasting() {
    let mut store = Store::default();
    for (write, counts) in
        [(put("/a"), true), (expiring("/lock", 9), false), (put("/a"), true), (delete("/a"), true)]
    {
        let before = lasting_hash(&store.tree);
        store.write(write).unwrap();
        assert_eq!(lasting_hash(&store.tree) != before, counts);
    }
}

fn lasting_hash(tree: &Tree) -> u64 {
    let mut hasher = DefaultHasher::new();
    tree.hash_lasting_keys(&mut hasher);
    hasher.finish()
}
