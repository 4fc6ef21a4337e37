//! `--etcd-api`: Portolan and etcd under the same load, both through etcd's protocol.
//!
//! Start reading in `turn.rs`. Memory is read first, because each later write adds history.

mod lists;
mod stream;
mod tool;
mod turn;
mod watchers;

pub(crate) use turn::compare;
