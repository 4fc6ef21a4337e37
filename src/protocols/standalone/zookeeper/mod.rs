//! The process of `portolan zookeeper`: a server that has only the ports of its `zoo.cfg`.
//!
//! Most operators have no command that adds or replaces a server. They edit the `server.N` lines, or empty a
//! folder, and restart. So unlike in `etcd`, a server's number in Raft is not its id, but the random
//! number of its data folder. A server that has lost its disk is a new one for Raft, and can't vote twice.
//!
//! The `roster` is a record of the store that says which folder has each id. New servers agree on the first
//! one in `founding`. After that, the leader asks all servers for their folders and their lines, changes the
//! roster, and makes Raft's membership follow it (`duties`). Each server keeps the newest roster that it has
//! seen in its `folder`, and speaks Raft only with servers of the same ensemble (`peer_client`, `peer_server`).
//!
//! After the first `reconfig`, the roster decides instead of the files. Without a majority, one server can replace
//! the ensemble: `lost_majority` decides when, and `recovery` does it.
//!
//! Start reading in `run.rs`. `admin` serves the socket for imports and backups, and `web` the ports for probes.

mod admin;
mod duties;
mod ensemble;
mod error;
mod folder;
mod founding;
mod line;
mod local;
mod lost_majority;
mod messages;
mod options;
mod peer_client;
mod peer_server;
mod ports;
mod quorum_tls;
mod reconfig;
mod recovery;
mod roster;
mod run;
mod web;

pub use error::MemberError;
pub use line::{Endpoint, Line, LineError, Lines, SERVERS_MAX};
pub use options::{ClientPort, LocalReads, Options, Pages, Reconfiguration, WebPort};
pub use quorum_tls::QuorumTls;
pub use run::{Log, run};
