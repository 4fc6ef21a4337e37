//! The ensemble as clients see it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use node::zookeeper::count_followers;
use server::replica::ExplicitReplica;
use zookeeper_api::{Ensemble, Mode};

use super::local::LocalServer;

/// A server with its replica.
pub(super) struct RosterEnsemble {
    pub(super) local: Arc<LocalServer>,
    pub(super) server: ExplicitReplica,
    /// Whether this server has its place in the roster and in Raft.
    pub(super) is_member: AtomicBool,
}

impl RosterEnsemble {
    /// The leader's number in Raft, if this server can serve clients.
    pub(super) fn leader(&self) -> Option<u64> {
        self.server.replica.consensus().leader.filter(|_| self.is_member.load(Ordering::Relaxed))
    }
}

impl Ensemble for RosterEnsemble {
    fn id(&self) -> u64 {
        self.local.options.id
    }

    fn mode(&self) -> Mode {
        match self.leader() {
            None => Mode::Looking,
            Some(_) if self.local.is_standalone() => Mode::Standalone,
            Some(leader) if leader == self.local.disk => Mode::Leader,
            Some(_) if self.server.replica.is_voter(self.local.disk) => Mode::Follower,
            Some(_) => Mode::Observer,
        }
    }

    fn config(&self) -> String {
        let Some(roster) = self.local.roster().filter(|_| !self.local.is_standalone()) else {
            return String::new();
        };
        let lines =
            roster.servers.iter().map(|(id, entry)| format!("server.{id}={}\n", entry.line));
        lines.chain([format!("version={:x}", roster.serial)]).collect()
    }

    fn followers(&self) -> Option<(usize, usize)> {
        count_followers(&self.server.replica)
    }

    fn settings(&self) -> Vec<(String, String)> {
        let options = &self.local.options;
        let ports = ["clientPort", "secureClientPort"].map(|key| {
            let port = options.client_ports.iter().find(|port| port.key == key);
            (key.to_owned(), port.map_or(-1, |port| i32::from(port.endpoint.port)).to_string())
        });
        let folders = [("dataDir", &options.data_dir), ("dataLogDir", &options.log_dir)];
        [ports, folders.map(|(key, path)| (key.to_owned(), path.display().to_string()))].concat()
    }
}
