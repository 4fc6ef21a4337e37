//! Prepared queries that may be answered by another datacenter, and the instances that are of use there.
//!
//! A server carries out the failover, because no agent learns the token of a query. The order of fields is the
//! wire format.
//!
//! `Near` doesn't sort the instances of another datacenter, because nodes of different datacenters have no known distance.

use std::sync::Arc;

use base::model::{Answer, Consistency, Instance, Read};
use serde::{Deserialize, Serialize};

/// A service has this tagged address if its address belongs to a network of containers.
pub const CONTAINER_TAG: &str = "container";
/// The tagged address at which the host publishes the port of such a service. It is empty for the node's address.
pub const PUBLISHED_TAG: &str = "published";

/// Runs a prepared query, with its failover.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Execute {
    /// The name or id of the query.
    pub name: String,
    /// Whether only mesh instances match.
    pub connect: bool,
    /// How fresh the answer of each datacenter must be.
    pub consistency: Consistency,
    /// Whether the client is in another datacenter than the query. See [`seen_from_outside`].
    pub is_from_outside: bool,
}

/// The result of a prepared query.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Executed {
    /// Its answer is [`Answer::Executed`].
    pub read: Read,
    /// The datacenter that has answered; `None` for the one that stores the query.
    pub datacenter: Option<String>,
    /// How many other datacenters were tried.
    pub failovers: u32,
    /// Whether the answer lacks something that the token may not see.
    pub is_filtered: bool,
}

impl Executed {
    /// The result of [`Query::Execute`](base::model::Query::Execute), which asks no other datacenter.
    pub fn without_failover(read: Read) -> Self {
        Self { read, datacenter: None, failovers: 0, is_filtered: false }
    }

    /// Whether the query names other datacenters to try.
    pub fn has_failover(&self) -> bool {
        let Answer::Executed(Ok(found)) = &*self.read.answer else { return false };
        let failover = &found.query.service.failover;
        failover.nearest > 0 || failover.datacenters.as_ref().is_some_and(|names| !names.is_empty())
    }

    /// Whether it does so, and has found no instance.
    pub fn needs_failover(&self) -> bool {
        matches!(&*self.read.answer, Answer::Executed(Ok(found)) if found.instances.is_empty())
            && self.has_failover()
    }
}

/// An instance as a client in another datacenter can use it; `None` if it can't.
///
/// Networks of containers end at their datacenter, and the same address may belong to a different container in
/// the next one. So such an instance counts only with the port that its host publishes.
pub fn seen_from_outside(instance: &Instance) -> Option<Instance> {
    let (mut seen, tagged) = (instance.clone(), &instance.service.tagged_addresses);
    if tagged.contains_key(CONTAINER_TAG)
        && instance.service.meta.contains_key(base::model::CONTAINER_META)
    {
        let published = tagged.get(PUBLISHED_TAG)?.clone();
        let service = Arc::make_mut(&mut seen.service);
        (service.address, service.port) = (published.address, published.port);
        service.tagged_addresses.clear();
    }
    Some(seen)
}
