//! `zookeeper import`: reads the tree of a running ZooKeeper as its client, and sends it to a server in one request.

mod command;
mod copy;
mod kinds;
mod source;

pub(super) use command::ZooKeeper;
