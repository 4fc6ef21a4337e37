//! Fuzz targets for the v2 API: forms, operations and rows.

use std::collections::BTreeMap;

use base::model::ClusterTime;
use base::space::{Machine as _, RowChange};
use bytes::Bytes;
use etcd_v2::{AccountChange, Operation, Path, Reply, Role, Tree, User};
use serde::de::IgnoredAny;
use support::codec;
use support::fuzz::{Input, Target};

use super::form::{Form, KeyRequest};
use super::json::{self, Moment, Pieces};
use super::router::clean;

/// The parsers of the v2 API.
pub const TARGETS: &[Target] = &[
    Target {
        name: "etcd-v2-forms",
        about: "lines of method, key and form: every answer is JSON, and the rows give the same tree",
        memory: 64 << 20,
        run: forms,
        seeds: || vec![REQUESTS.into(), b"GET /../a wait=1&waitIndex=2\nPUT / %z".into()],
    },
    Target {
        name: "etcd-v2-operations",
        about: "changed operations: each has a reply, and the rows give the same tree",
        memory: 64 << 20,
        run: operations,
        seeds: change_seeds,
    },
    Target {
        name: "etcd-v2-rows",
        about: "changed rows: they are refused, or they give a tree that works",
        memory: 64 << 20,
        run: rows,
        seeds: change_seeds,
    },
];

const REQUESTS: &[u8] = b"PUT /a dir=true&ttl=9\nPUT /a/b/_c value=%ff+%22\nPOST /q value=1&ttl=0\nPUT /a/b/_c refresh=1&ttl=5&prevIndex=5\nDELETE /a/b recursive=true";

fn change_seeds() -> Vec<Vec<u8>> {
    vec![vec![0, 0, 1, 0, 0, 1, 2], vec![3, 0, 9, 1, 0, 2, 1, 1], vec![7, 0, 2, 0, 0, 1, 1]]
}

/// Replaces parts of some items. Each step names an item, a position, a length and the new bytes.
fn change(items: &mut [Vec<u8>], bytes: &[u8]) {
    let mut input = Input::new(bytes);
    while !input.is_empty() {
        let item = &mut items[usize::from(input.byte()) % items.len()];
        let start = usize::from(input.number()).min(item.len());
        let end = (start + usize::from(input.byte())).min(item.len());
        item.splice(start..end, input.piece().iter().copied());
    }
}

fn assert_json(text: &str) {
    serde_json::from_str::<IgnoredAny>(text).expect("an answer is JSON");
}

fn parse(lines: &[u8]) -> Vec<Vec<u8>> {
    let operation = |line: &[u8]| {
        let mut parts = line.splitn(3, |byte| *byte == b' ');
        let (method, key) = (str::from_utf8(parts.next()?).ok()?, clean(parts.next()?));
        assert_eq!(clean(&key), key, "one redirect is enough");
        let request =
            Form::parse(parts.next()?, b"").and_then(|form| form.request(method, key.into(), 0));
        match request.inspect_err(|failure| assert_json(&json::failure(failure))).ok()? {
            KeyRequest::Write { write, .. } => {
                Some(codec::encode(&Operation::Write { user: None, quota: 1 << 20, write }))
            }
            _ => None,
        }
    };
    lines.split(|byte| *byte == b'\n').filter_map(operation).collect()
}

fn samples() -> Vec<Vec<u8>> {
    let root = User { password: "hash".into(), ..User::default() };
    let changes = [
        AccountChange::PutUser("root".to_owned(), root),
        AccountChange::Enable(Role::unrestricted()),
    ];
    let accounts = changes.map(|change| codec::encode(&Operation::Accounts(None, change)));
    accounts.into_iter().chain(parse(REQUESTS)).collect()
}

/// Applies operations, and checks the answers and the rows.
fn run(mut tree: Tree, operations: Vec<Vec<u8>>) -> Tree {
    let mut changes: Vec<RowChange> =
        tree.rows().map(|(name, value)| (name, Some(value))).collect();
    let now = ClusterTime(1);
    for operation in operations.into_iter().chain([codec::encode(&Operation::Expire)]) {
        let reply = tree.apply(&Bytes::from(operation), now, &mut changes);
        match codec::decode(&reply).expect("a reply can be decoded") {
            Reply::Write(Ok(event)) => assert_json(&json::event(&event, false)),
            Reply::Write(Err(failure)) => assert_json(&json::failure(&failure)),
            Reply::Expire | Reply::Accounts(_) => {}
        }
    }
    let content = tree.nodes().list(Path::default(), true);
    assert_json(
        &Pieces::new(std::sync::Arc::default(), content, Moment { cluster: now, wall: 1 })
            .collect::<String>(),
    );
    let mut loaded = Tree::default();
    for (name, value) in BTreeMap::from_iter(changes) {
        value
            .map(|value| loaded.load(&name, &value))
            .transpose()
            .expect("a written row can be loaded");
    }
    assert!(loaded.rows().eq(tree.rows()), "the rows give the same tree");
    assert_eq!(loaded.used_bytes(), tree.used_bytes());
    tree
}

fn forms(bytes: &[u8]) {
    run(Tree::default(), parse(bytes));
}

fn operations(bytes: &[u8]) {
    let mut operations = samples();
    change(&mut operations, bytes);
    run(Tree::default(), operations);
}

fn rows(bytes: &[u8]) {
    let original = run(Tree::default(), samples());
    let mut items: Vec<Vec<u8>> =
        original.rows().flat_map(|(name, value)| [name.into(), value.into()]).collect();
    change(&mut items, bytes);
    let mut tree = Tree::default();
    // No cluster reaches an index near the highest one that can be loaded.
    if items.chunks(2).all(|row| tree.load(&row[0], &row[1]).is_ok()) && tree.index() < u64::MAX / 4
    {
        run(tree, samples()).restore(&original, ClusterTime(2), &mut Vec::new());
    }
}
