//! Streams between the agents of two hosts. They need neither a server nor a quorum.

use std::io;

use fleet_types::standby::Machine;
use futures::future::BoxFuture;

use crate::tunnel::Socket;

/// A stream that another host has opened.
pub struct Caller {
    /// That host's node id, to be compared with [`Machine::id`]. A certificate has no name.
    pub id: String,
    /// The stream.
    pub stream: Box<dyn Socket>,
}

/// What the machine of a host says when its agent is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Its kernel answers, whether or not an agent listens.
    Answers,
    /// Nothing answers.
    Silent,
}

/// The encrypted and authenticated ways to other hosts.
pub trait Peers: Send + Sync {
    /// Opens a stream with a connection of its own, so that a large transfer delays no heartbeat. The other end has
    /// proved that it is this host.
    fn connect<'a>(&'a self, host: &'a Machine) -> BoxFuture<'a, io::Result<Box<dyn Socket>>>;

    /// Waits for the next stream from another host. Cancel safe. It has only one caller at a time.
    fn accept(&self) -> BoxFuture<'_, Caller>;

    /// Finds out within two seconds whether a machine is there. This also works long after its agent has stopped.
    fn probe<'a>(&'a self, host: &'a Machine) -> BoxFuture<'a, Probe>;
}
