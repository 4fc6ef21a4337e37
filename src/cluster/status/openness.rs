//! What local users and other machines may do without a token (pure).

use base::model::{PORT_PROBLEM, PROBLEM_META};

use super::answers::Agent;
use super::cause::Cause;
use super::report::Report;

const RIGHTS: &str = "may make a host leave, change servers and networks, and read the gossip key and the \
    output of containers' health checks";
/// Maximum number of hosts that a note names.
const NAMED_MAX: usize = 5;

/// What the asked agent reports about itself.
#[derive(Debug)]
pub(crate) struct Openness {
    host: String,
    ports: Vec<String>,
    /// `None` if the agent doesn't tell, if tokens decide, or if it is only for development.
    limits_local_users: Option<bool>,
}

impl Openness {
    pub(crate) fn of(agent: &Agent) -> Self {
        let config = &agent.debug_config;
        let denies = config["ACLsEnabled"] == true && config["ACLDefaultPolicy"] == "deny";
        let counts = !denies && config["DevMode"] != true;
        Self {
            host: agent.config.node_name.clone(),
            ports: agent.problems.ports.clone(),
            limits_local_users: config["LimitsLocalUsers"].as_bool().filter(|_| counts),
        }
    }
}

/// Whether this key of a node's metadata has the warning about its ports.
pub(crate) fn is_of_ports(key: &str) -> bool {
    key.strip_prefix(PROBLEM_META) == Some(PORT_PROBLEM)
}

impl Report {
    /// The ports at which other machines need no token.
    pub(crate) fn open_ports(&self) -> impl Iterator<Item = Cause> {
        let Openness { host, ports, .. } = &self.openness;
        let others = self.nodes.iter().filter(move |node| node.name != *host).filter_map(|node| {
            let (_, text) = node.meta.iter().flatten().find(|(key, _)| is_of_ports(key))?;
            Some((&node.name, text))
        });
        let all = ports.iter().map(move |text| (host, text)).chain(others);
        all.map(|(name, text)| Cause::Host { name: name.clone(), text: text.clone() })
    }

    /// Names the rights that local users have beyond those in a new cluster. This is no warning, because an upgrade
    /// must not change the exit code of `status`.
    pub fn local_users(&self) -> Option<String> {
        self.leader()?; // without one, other things matter more
        if !self.openness.limits_local_users? {
            return Some(format!(
                "Every local user {RIGHTS}. \"portolan secure --local-users\" ends that."
            ));
        }
        let earlier = self.members.iter().filter(|member| {
            member.is_alive() && member.tags.get("identity").is_none_or(|version| version == "1")
        });
        let names: Vec<_> = earlier.take(NAMED_MAX).map(|member| member.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!("Every user of {} {RIGHTS}. An upgrade there ends that.", names.join(", "))
        })
    }
}
