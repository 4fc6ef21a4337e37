//! The client for the cluster's data, which all APIs use.
//!
//! [`Client`] works the same way on a server, where it uses the replica of this process, and on an
//! agent without a replica, where it sends the requests to a server. Callers cannot see the
//! difference. Start reading at [`Client`], then `remote`.
//!
//! An agent uses one server at a time, chosen at random. It chooses again after two to three
//! minutes, or when the server fails. If an agent sent requests to all servers, a stale read
//! could return older data than the previous read, and thousands of agents would each hold a
//! connection to every server.
//!
//! An agent sends each of its blocking reads to the server, even if several are identical. If a new
//! read only waited for the answer to an earlier one, it could miss a write that was acknowledged
//! before the new read began. The server evaluates identical reads together without this problem.
//!
//! # The toolkit
//!
//! Parts of Portolan that keep records of their own in the store, such as the networks, use these:
//!
//! - A [`Collection`] is the records of one kind. [`Client::transact`] changes several at once.
//! - A [`Watcher`] follows a collection, and reports only what has changed.
//! - A [`Lease`] keeps records for as long as their owner lives.
//! - A [`Leadership`] lets one owner act at a time, and stops the writes of an earlier one.
//! - [`Client::post`] shares what is soon outdated, such as measurements, without the Raft log.
//! - [`Client::supports`] says whether all servers have the version that a feature needs.

mod backend;
mod batch;
mod choice;
mod collection;
mod credential;
mod datacenters;
mod enrolment;
mod failover;
mod handle;
mod leadership;
mod lease;
#[cfg(test)]
mod pins;
mod remote;
mod renewal;
mod requests;
mod restore;
mod transaction;
mod transport;
mod watcher;

pub use backend::Backend;
pub use batch::Batch;
pub use collection::{Collection, StoreError, Stored};
pub use credential::{Action, Credential};
pub use datacenters::{Datacenter, Forwarded, LinkCall, Links};
pub use enrolment::{Enrolled, Enrolment, GossipKey, Grant, Rejection, Role, Secret, Standing};
pub use failover::{CONTAINER_TAG, Execute, Executed, PUBLISHED_TAG, seen_from_outside};
pub use handle::Client;
pub use leadership::Leadership;
pub use lease::{Lease, LeaseError, LeaseOptions};
pub use record::{Raw, Record, UnknownRecord};
pub use remote::{Remote, RemoteOptions};
pub use requests::{ClusterStatus, Digest, Post, Posts, Request, Response};
pub use transaction::{Operation, Outcome};
pub use transport::{SendError, ServerClientOptions, Transport};
pub use watcher::{Change, Watcher};
