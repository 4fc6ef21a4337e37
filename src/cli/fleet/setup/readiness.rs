//! Whether the cluster can spare a host for a restart.

use std::collections::BTreeMap;

use anyhow::Result;
use base::limits::FIRST_SERVERS;
use serde::Deserialize;

use super::cluster::{Member, ask, members};
use super::facts::VERSION;
use super::host::Host;

/// The state of the cluster at one moment.
#[derive(Debug, Deserialize)]
pub(super) struct Observation {
    pub(super) members: Vec<Member>,
    autopilot: Autopilot,
    /// The critical problems of `status`.
    pub(super) problems: Vec<String>,
    /// Whether nobody has turned the encryption of the traffic on or off.
    #[serde(default)]
    pub(super) is_traffic_undecided: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Autopilot {
    failure_tolerance: u32,
    servers: BTreeMap<String, ServerHealth>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServerHealth {
    healthy: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Status {
    problems: Vec<Problem>,
    #[serde(default)]
    traffic_undecided: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Problem {
    urgency: String,
    problem: String,
}

/// Why no host may restart.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotReady {
    #[error("{0} is down. Start it, or remove it with \"portolan node rm {0}\"")]
    Down(String),
    #[error("{0} has not come back with Portolan {VERSION}. See \"journalctl -u portolan\" there")]
    NotUpgraded(String),
    #[error("the server {0} has not caught up with the leader")]
    Unhealthy(String),
    #[error("too few servers vote, so the others would lose their quorum")]
    NoTolerance,
    #[error("\"portolan status\" has a new problem: {0}")]
    NewProblem(String),
}

/// What the cluster has to reach.
#[derive(Default)]
pub(super) struct Expectation {
    /// The hosts that have got the new program.
    pub(super) upgraded: Vec<Member>,
    /// The critical problems before the upgrade. They don't stop it, because it may be their cure.
    pub(super) known_problems: Option<Vec<String>>,
}

impl Observation {
    pub(super) async fn read(server: &mut Host) -> Result<Self> {
        let members = members(server).await?;
        let autopilot = ask(server, &["operator", "autopilot", "state", "-format=json"]).await?;
        let status: Status = ask(server, &["status", "-json"]).await?;
        let critical = status.problems.into_iter().filter(|found| found.urgency == "critical");
        let problems = critical.map(|found| found.problem).collect();
        Ok(Self { members, autopilot, problems, is_traffic_undecided: status.traffic_undecided })
    }

    /// Whether there are enough servers to keep a quorum while one restarts.
    pub(super) fn is_redundant(&self) -> bool {
        self.members.iter().filter(|member| member.is_server()).count() >= FIRST_SERVERS
    }

    pub(super) fn is_leader(&self, member: &Member) -> bool {
        self.members.iter().any(|now| now.id == member.id && now.raft.as_deref() == Some("leader"))
    }

    pub(super) fn check(&self, expected: &Expectation) -> Result<(), NotReady> {
        for Member { id, name, .. } in &expected.upgraded {
            let now = self.members.iter().find(|member| member.id == *id);
            if !now.is_some_and(|member| member.version() == VERSION && member.status == "alive") {
                return Err(NotReady::NotUpgraded(name.clone()));
            }
        }
        for member in &self.members {
            if member.status != "alive" {
                return Err(NotReady::Down(member.name.clone()));
            }
            let health = self.autopilot.servers.get(&member.id);
            if member.is_server() && !health.is_some_and(|health| health.healthy) {
                return Err(NotReady::Unhealthy(member.name.clone()));
            }
        }
        if self.is_redundant() && self.autopilot.failure_tolerance == 0 {
            return Err(NotReady::NoTolerance);
        }
        // The text of a problem changes with time and between releases, so their number decides.
        if let Some(known) = &expected.known_problems
            && self.problems.len() > known.len()
            && let Some(new) = self.problems.iter().find(|problem| !known.contains(problem))
        {
            return Err(NotReady::NewProblem(new.clone()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_whole_cluster_can_spare_a_host() {
        let server = |id| json!({"ID": id, "Name": id, "Status": "alive", "Role": "server", "Version": VERSION});
        let healthy = json!({"Healthy": true});
        let whole = json!({
            "members": [server("a"), server("b"), server("c")],
            "autopilot": {"FailureTolerance": 1, "Servers": {"a": healthy, "b": healthy, "c": healthy}},
            "problems": ["old"],
        });
        let expected = Expectation {
            upgraded: vec![serde_json::from_value(server("a")).unwrap()],
            known_problems: Some(vec!["old".into()]),
        };
        for (place, value, result) in [
            ("/problems/0", json!("old, in other words"), Ok(())),
            ("/problems", json!(["old", "new"]), Err(NotReady::NewProblem("new".into()))),
            ("/members/0/Version", json!("0.1.0"), Err(NotReady::NotUpgraded("a".into()))),
            ("/members/1/Version", json!("0.1.0"), Ok(())),
            ("/members/1/Status", json!("failed"), Err(NotReady::Down("b".into()))),
            ("/autopilot/Servers/c/Healthy", json!(false), Err(NotReady::Unhealthy("c".into()))),
            ("/autopilot/FailureTolerance", json!(0), Err(NotReady::NoTolerance)),
        ] {
            let mut state = whole.clone();
            *state.pointer_mut(place).unwrap() = value;
            let observation: Observation = serde_json::from_value(state).unwrap();
            assert_eq!(observation.check(&expected), result, "{place}");
        }
    }
}
