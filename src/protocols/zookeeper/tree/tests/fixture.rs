//! A tree with a disk and one session.

use std::collections::BTreeMap;

use base::model::{ClusterTime, SpaceRow};
use base::space::{Machine, RowChange};
use bytes::Bytes;
use zookeeper_proto::{Create, CreateKind, CreateMode, ErrorCode, Id, Op};

use crate::{
    Batch, Connect, ConnectRefusal, Operation, Outcome, Policy, Reply, SessionKey, Tree, Write,
};

pub(super) const OPEN: Connect = Connect::Open { password: [7; 16], timeout_ms: 4_000 };

pub(super) struct Fixture {
    pub tree: Tree,
    pub now: ClusterTime,
    pub policy: Policy,
    pub session: SessionKey,
    disk: BTreeMap<Bytes, Bytes>,
}

pub(super) fn create(path: &str, mode: CreateMode) -> Op {
    let create = Create::new(path, b"data", mode);
    Op::Create(Create {
        kind: if mode.is_ttl() { CreateKind::Ttl(1_000) } else { create.kind },
        ..create
    })
}

pub(super) fn set(path: &str, data: &str) -> Op {
    Op::SetData { path: path.to_owned(), data: Some(data.to_owned().into()), version: -1 }
}

pub(super) fn delete(path: &str) -> Op {
    Op::Delete { path: path.to_owned(), version: -1 }
}

pub(super) fn reloaded(tree: &Tree) -> Tree {
    let mut copy = Tree::default();
    tree.rows().for_each(|(name, value)| copy.load(&name, &value).unwrap());
    copy
}

impl Fixture {
    pub(super) fn new() -> Self {
        let (tree, now, policy, disk) = Default::default();
        let mut fixture = Self { tree, now, policy, disk, session: SessionKey { id: 0, epoch: 0 } };
        fixture.session = fixture.connect(OPEN).unwrap();
        fixture
    }

    fn persist(&mut self, changes: Vec<RowChange>) {
        for (name, value) in changes {
            match value {
                Some(value) => self.disk.insert(name, value),
                None => self.disk.remove(&name),
            };
        }
        let stored: Vec<SpaceRow> = self.disk.clone().into_iter().collect();
        assert_eq!(self.tree.rows().collect::<Vec<_>>(), stored);
    }

    /// Also checks that a server that has just restarted does the same.
    pub(super) fn apply(&mut self, operation: &Bytes) -> Reply {
        let run = |tree: &mut Tree| {
            let mut changes = Vec::new();
            let reply = tree.apply(operation, self.now, &mut changes);
            let stats: Vec<_> = tree.nodes.iter().map(crate::node::Node::stat).collect();
            let indexes = &tree.indexes;
            let sets =
                (indexes.ephemerals.clone(), indexes.deadlines.clone(), indexes.quotas.clone());
            (reply, changes, stats, sets, tree.used_bytes(), tree.due(self.now))
        };
        let expected = run(&mut reloaded(&self.tree));
        assert_eq!(run(&mut self.tree), expected);
        self.persist(expected.1);
        Reply::decode(&expected.0).unwrap()
    }

    pub(super) fn connect(&mut self, connect: Connect) -> Result<SessionKey, ConnectRefusal> {
        let Reply::Connected(keys) = self.apply(&Operation::Connect(vec![connect]).encode()) else {
            panic!("wrong reply")
        };
        keys[0]
    }

    pub(super) fn write(&mut self, writes: Vec<Write>) -> Result<Outcome, ErrorCode> {
        let batches =
            vec![Batch { session: self.session, ids: vec![Id::new("digest", "ann:hash")], writes }];
        let operation = Operation::Write { time: 5, policy: self.policy, batches };
        let Reply::Written(written) = self.apply(&operation.encode()) else {
            panic!("wrong reply")
        };
        written[0].last().unwrap().result.clone()
    }

    pub(super) fn one(&mut self, op: Op) -> Result<Outcome, ErrorCode> {
        self.write(vec![Write::One(op)])
    }

    /// Lets time pass, and does what the leader does.
    pub(super) fn wait(&mut self, millis: u64) {
        self.now.0 += millis;
        while let Some(operation) = self.tree.due(self.now) {
            self.apply(&operation);
        }
    }

    pub(super) fn restore(&mut self, mut backup: Tree) {
        let mut changes = Vec::new();
        self.disk = backup.rows().collect();
        backup.restore(&self.tree, self.now, &mut changes);
        self.tree = backup;
        self.persist(changes);
        self.session = self.connect(OPEN).unwrap();
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.tree.stat(path).is_some()
    }
}
