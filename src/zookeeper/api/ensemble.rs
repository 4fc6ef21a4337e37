//! What a server needs to know about the ensemble that it belongs to.

/// The role of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It is the only server.
    Standalone,
    /// It leads the others.
    Leader,
    /// It follows a leader, and votes.
    Follower,
    /// It follows a leader without a vote.
    Observer,
    /// It can't serve clients, usually because it knows no leader.
    Looking,
}

/// The facts about the servers. All calls must be cheap.
pub trait Ensemble: Send + Sync {
    /// The number of this server.
    fn id(&self) -> u64;

    /// The present role of this server.
    fn mode(&self) -> Mode;

    /// The text of `/zookeeper/config`. Curator connects to the clients' addresses in it.
    fn config(&self) -> String;

    /// On the leader, the number of all followers and of those that are up to date.
    fn followers(&self) -> Option<(usize, usize)> {
        None
    }

    /// Further keys and values for the word `conf`.
    fn settings(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Whether clients must prove who they are, because the cluster requires tokens.
    fn refuses_anonymous(&self) -> bool {
        false
    }
}
