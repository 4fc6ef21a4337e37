//! The rows of the tree. The first byte of a name is the kind of the row.
//!
//! A node that has had children has a second, small row, so that a new child doesn't write its parent's data again.
//! What is as in a new tree has no row.

use base::codec;
use base::model::SpaceRow;
use base::space::{DamagedRow, RowChange, Rows};
use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};
use zookeeper_proto::Acl;

use crate::events::Ring;
use crate::node::{BUILT_IN, Key, Lifetime, Node, Versions, key_of};
use crate::tree::{State, check_path};
use crate::{Session, Tree, acl};

const STATE: u8 = b'c';
const SESSION: u8 = b'e';
const NODE: u8 = b'n';
const PARENT: u8 = b'p';

/// The value of a node's row, whose data is a `D`.
pub(crate) type NodeRow<D> = (Versions, Option<Lifetime>, Vec<Acl>, Option<D>);

/// The value of a parent's row: how many children were created, and the last change among them.
pub(crate) type ParentRow = (i32, i64);

/// Bytes that are encoded at once. A plain slice would be encoded byte by byte.
struct Data<'a>(&'a [u8]);

impl Serialize for Data<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

pub(crate) fn state(state: State) -> RowChange {
    (Bytes::from_static(&[STATE]), (state != State::default()).then(|| codec::to_bytes(&state)))
}

pub(crate) fn session(id: i64, session: Option<&Session>) -> RowChange {
    ([&[SESSION][..], &id.to_be_bytes()].concat().into(), session.map(codec::to_bytes))
}

fn name(kind: u8, (depth, path): Key<'_>) -> Bytes {
    [&[kind][..], &depth.to_be_bytes(), path].concat().into()
}

pub(crate) fn is_as_new(node: &Node) -> bool {
    node.versions.czxid == 0
        && BUILT_IN.contains(&node.path())
        && node.has_same_content(&Node::built_in(node.path()))
}

fn content(node: &Node) -> Option<Bytes> {
    let acl: &[Acl] = if acl::is_open(&node.acl) { &[] } else { &node.acl };
    (!is_as_new(node))
        .then(|| codec::to_bytes(&(node.versions, &node.lifetime, acl, node.data().map(Data))))
}

fn counters(node: &Node) -> Option<ParentRow> {
    Some((node.created, node.pzxid)).filter(|counters| *counters != (0, node.versions.czxid))
}

pub(crate) fn add_differences(
    key: Key<'_>,
    old: Option<&Node>,
    new: Option<&Node>,
    rows: &mut Vec<RowChange>,
) {
    if !old.zip(new).is_some_and(|(old, new)| old.has_same_content(new)) {
        rows.push((name(NODE, key), new.and_then(content)));
    }
    let after = new.and_then(counters);
    if old.and_then(counters) != after {
        rows.push((name(PARENT, key), after.as_ref().map(codec::to_bytes)));
    }
}

pub(crate) fn all(tree: &Tree) -> Rows {
    let sessions: Vec<_> = tree.sessions().collect();
    let sessions = sessions.into_iter().map(|(id, found)| session(id, Some(&found)));
    let first = [state(tree.state)]
        .into_iter()
        .chain(sessions)
        .filter_map(|(name, value)| Some((name, value?)));
    let nodes = tree
        .nodes
        .snapshot::<SpaceRow>(|node| content(node).map(|value| (name(NODE, node.key()), value)));
    let parents = tree.nodes.snapshot::<SpaceRow>(|node| {
        counters(node).map(|value| (name(PARENT, node.key()), codec::to_bytes(&value)))
    });
    Box::new(first.chain(nodes).chain(parents))
}

fn damaged(reason: impl std::fmt::Display) -> DamagedRow {
    DamagedRow(format!("a row of ZooKeeper's tree is invalid: {reason}"))
}

fn decode<'a, T: Deserialize<'a>>(value: &'a [u8]) -> Result<T, DamagedRow> {
    codec::decode_entry(value).map_err(damaged)
}

fn path_in(key: &[u8]) -> Result<&str, DamagedRow> {
    let path = key.get(2..).and_then(|path| str::from_utf8(path).ok());
    path.filter(|path| check_path(path).is_ok() && key.starts_with(&key_of(path).0.to_be_bytes()))
        .ok_or_else(|| damaged("a path is malformed"))
}

pub(crate) fn load(tree: &mut Tree, name: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
    match name {
        [STATE] => {
            tree.state = decode(value)?;
            tree.events = Ring::starting_after(tree.zxid());
        }
        [SESSION, id @ ..] => {
            let id = u64::from_be_bytes(id.try_into().map_err(damaged)?);
            tree.sessions.insert(id.try_into().map_err(damaged)?, decode(value)?);
        }
        [NODE, key @ ..] => {
            let (versions, lifetime, acl, data): NodeRow<&[u8]> = decode(value)?;
            let mut node = Node::new(path_in(key)?, data, tree.indexes.acls.share(&acl), versions);
            node.lifetime = lifetime.map(Box::new);
            tree.adopt(node)
                .map_err(|error| damaged(format!("a node is refused with {error:?}")))?;
        }
        [PARENT, key @ ..] => {
            let mut node = tree
                .nodes
                .get(path_in(key)?)
                .ok_or_else(|| damaged("a parent is missing"))?
                .clone();
            (node.created, node.pzxid) = decode(value)?;
            tree.put(&node);
        }
        _ => return Err(damaged("unknown kind")),
    }
    Ok(())
}
