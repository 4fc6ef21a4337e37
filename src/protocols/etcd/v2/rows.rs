//! The rows of the tree. The first byte of a name is the kind of the row.

use std::sync::Arc;

use base::model::SpaceRow;
use base::space::{DamagedRow, RowChange};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use support::codec;

use crate::tree::Counters;
use crate::{Accounts, Event, Node, Path, Tree};

const ACCOUNTS: u8 = b'a';
const COUNTERS: u8 = b'c';
const EVENT: u8 = b'e';
const NODE: u8 = b'n';

/// The highest index that a row may have. It leaves room for all later writes.
const INDEX_MAX: u64 = u64::MAX / 2;

pub(crate) fn written((name, value): SpaceRow) -> RowChange {
    (name, Some(value))
}

pub(crate) fn accounts(accounts: &Accounts) -> SpaceRow {
    (Bytes::from_static(&[ACCOUNTS]), codec::to_bytes(accounts))
}

pub(crate) fn counters(counters: Counters) -> SpaceRow {
    (Bytes::from_static(&[COUNTERS]), codec::to_bytes(&counters))
}

pub(crate) fn event_name(event: &Event) -> Bytes {
    [&[EVENT][..], &event.index().to_be_bytes()].concat().into()
}

pub(crate) fn event(event: &Event) -> SpaceRow {
    (event_name(event), codec::to_bytes(event))
}

pub(crate) fn node_name(path: &Path) -> Bytes {
    [&[NODE], &*path.0].concat().into()
}

pub(crate) fn node(node: &Node) -> SpaceRow {
    (node_name(&node.path), codec::to_bytes(node))
}

fn damaged(reason: impl std::fmt::Display) -> DamagedRow {
    DamagedRow(format!("a row of etcd's v2 tree is invalid: {reason}"))
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, DamagedRow> {
    codec::decode(value).map_err(damaged)
}

pub(crate) fn load(tree: &mut Tree, name: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
    match name {
        [ACCOUNTS] => tree.accounts = decode(value)?,
        [COUNTERS] => {
            let counters: Counters = decode(value)?;
            if counters.cleared > counters.index
                || !(tree.index() + 1..INDEX_MAX).contains(&counters.index)
            {
                return Err(damaged("the index is out of range"));
            }
            tree.counters = counters;
        }
        [EVENT, ..] => {
            let event: Event = decode(value)?;
            let last = tree.events.back().map_or(tree.counters.cleared, |last| last.index());
            if event_name(&event) != name || event.index() <= last || event.index() > tree.index() {
                return Err(damaged("an event is out of order"));
            }
            tree.event_bytes += event.size();
            tree.events.push_back(Arc::new(event));
        }
        [NODE, ..] => {
            let node: Node = decode(value)?;
            let parent =
                node.path.ancestors().next_back().and_then(|path| tree.nodes.find(&path).ok());
            if node_name(&Path::new(&node.path.key())) != name || node_name(&node.path) != name {
                return Err(damaged("a node has an invalid key"));
            }
            if !parent.is_some_and(|parent| parent.is_folder()) {
                return Err(damaged("a node has no folder"));
            }
            tree.insert(node);
        }
        _ => return Err(damaged("unknown kind")),
    }
    Ok(())
}
