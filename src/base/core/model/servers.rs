//! What the leader knows about the servers, and how many of them the cluster can lose.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::autopilot::ServerHealth;

/// For a leader of an earlier release, a server is silent after this time.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Whether a server could help to elect another leader and to commit writes at once. The leader decides this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerStanding {
    /// It answers the leader, and keeps up with the log.
    CaughtUp,
    /// It doesn't answer the leader.
    Silent,
    /// It has lost entries that it had acknowledged, and gets them again.
    Refilling,
    /// It answers, but lacks entries that were committed long ago.
    Lagging,
}

/// One server, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerCondition {
    /// Its name.
    pub name: String,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// Whether it votes.
    pub is_voter: bool,
    /// Whether the cluster can count on it.
    pub standing: ServerStanding,
    /// How many committed entries it lacks.
    pub behind: u64,
    /// The round trip between the leader and it, if that is measured.
    pub round_trip: Option<Duration>,
    /// How long its disk takes for a sync, if it reports that.
    pub sync: Option<Duration>,
}

/// All servers, as the leader sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerConditions {
    /// The servers in the order of their names.
    pub servers: Vec<ServerCondition>,
    /// How many elections in the last minute replaced a leader that had neither stopped nor handed over.
    pub recent_elections: usize,
}

impl ServerConditions {
    /// What can be told from the answer of a leader of an earlier release.
    pub fn from_health(all: &[ServerHealth]) -> Self {
        let newest = all.iter().map(|server| server.last_log).max().unwrap_or_default();
        let condition = |server: &ServerHealth| ServerCondition {
            name: server.name.clone(),
            is_leader: server.leader,
            is_voter: server.voter,
            standing: if server.last_contact.is_none_or(|age| age > SILENCE_MAX) {
                ServerStanding::Silent
            } else if server.healthy || server.last_log == newest {
                ServerStanding::CaughtUp
            } else {
                ServerStanding::Lagging
            },
            behind: newest - server.last_log,
            round_trip: None,
            sync: None,
        };
        Self { servers: all.iter().map(condition).collect(), recent_elections: 0 }
    }

    /// The servers with a vote.
    pub fn voters(&self) -> impl Iterator<Item = &ServerCondition> {
        self.servers.iter().filter(|server| server.is_voter)
    }

    /// The number of voters that have caught up.
    pub fn voters_caught_up(&self) -> usize {
        self.voters().filter(|server| server.standing == ServerStanding::CaughtUp).count()
    }

    /// How many of these may fail while the others go on with writes.
    pub fn failure_tolerance(&self) -> usize {
        self.voters_caught_up().saturating_sub(self.voters().count() / 2 + 1)
    }
}
