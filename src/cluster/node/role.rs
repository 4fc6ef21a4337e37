//! The node's role in the cluster: a server with a replica of the data, or a client of the servers.

use client::Client;
use server::replica::Replica;

/// How this node reads and writes the cluster's data.
pub(super) enum Role {
    /// A server uses its own replica, which takes part in Raft.
    Server(Replica),
    /// A client agent uses the replicas of the servers.
    Client(Remote),
}

impl Role {
    /// A client for the cluster's data, which works the same in both roles.
    pub(super) fn client(&self) -> Client {
        match self {
            Self::Server(replica) => Client::local(replica.clone()),
            Self::Client(remote) => Client::remote(remote.clone()),
        }
    }

    /// The replica, or `None` on a client agent.
    pub(super) fn replica(&self) -> Option<&Replica> {
        match self {
            Self::Server(replica) => Some(replica),
            Self::Client(_) => None,
        }
    }

    /// Waits until the replica fails, because of the disk or damaged data, and returns the reason.
    /// On a client agent, this never returns.
    pub(super) async fn fault(&self) -> String {
        if let Self::Server(replica) = self
            && let Ok(what) = replica.fault().wait_for(Option::is_some).await
        {
            return what.clone().unwrap_or_default();
        }
        std::future::pending().await
    }

    /// Transfers leadership to another server if this one is the leader.
    pub(super) async fn step_down(&self) {
        if let Self::Server(replica) = self {
            replica.step_down().await;
        }
    }

    /// On a server, waits until the leader has removed this server from Raft's membership. On a
    /// client agent, does nothing.
    pub(super) async fn leave(&self) {
        if let Self::Server(replica) = self {
            replica.leave().await;
        }
    }

    /// Stops the replica, or closes the connections to the servers.
    pub(super) async fn stop(&self) {
        match self {
            Self::Server(replica) => replica.stop().await,
            Self::Client(remote) => remote.stop().await,
        }
    }
}

/// Sends requests to the servers, for an agent without a replica.
pub(super) type Remote = client::Remote<server::replica::ServerClient>;
