//! What is read of the answers of an agent.

use std::collections::BTreeMap;

use base::model::split_host_port;
use serde::Deserialize;

use super::cause::Cause;
use super::identity::OwnIdentity;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) addr: String,
    #[serde(default)]
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) status: u8,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Peers {
    pub(crate) servers: Vec<Peer>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Peer {
    pub(crate) node: String,
    pub(crate) voter: bool,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Node {
    #[serde(rename = "Node")]
    pub(crate) name: String,
    #[serde(rename = "ID", default)]
    pub(crate) id: String,
    #[serde(rename = "Meta")]
    pub(crate) meta: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Check {
    pub(crate) node: String,
    #[serde(rename = "CheckID")]
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) status: String,
    #[serde(default)]
    pub(crate) output: String,
    #[serde(default)]
    pub(crate) notes: String,
    #[serde(default)]
    pub(crate) service_name: String,
}

impl Check {
    /// Whether it only shows the balancer's choice among the copies of a service. Each update and each move passes
    /// copies over, and the scheduler reports those that fail.
    pub(crate) fn is_of_balancer(&self) -> bool {
        self.name == "Ready" && self.id.ends_with(":ready")
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Agent {
    pub(crate) config: AgentConfig,
    pub(crate) join_error: Option<String>,
    #[serde(default)]
    pub(crate) join_key_refused: bool,
    #[serde(default)]
    pub(crate) refused_agents: Vec<String>,
    #[serde(default)]
    pub(crate) problems: OwnProblems,
    pub(crate) identity: Option<OwnIdentity>,
    pub(crate) etcd: Option<fleet_types::etcd::EtcdUsage>,
    #[serde(rename = "ZooKeeper")]
    pub(crate) zookeeper: Option<fleet_types::zookeeper::ZooKeeperUsage>,
    #[serde(default)]
    pub(crate) debug_config: serde_json::Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct OwnProblems {
    pub(crate) tokens: Vec<String>,
    pub(crate) certificates: Vec<String>,
    pub(crate) ports: Vec<String>,
    pub(crate) links: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AgentConfig {
    pub(crate) datacenter: String,
    #[serde(default)]
    pub(crate) node_name: String,
}

impl Member {
    pub(crate) fn is_alive(&self) -> bool {
        self.status == 1
    }

    /// Whether this is the server with this address in Raft.
    pub(crate) fn is_at(&self, address: &str) -> bool {
        let (host, port) = split_host_port(address);
        self.addr == host && self.tags.get("port").is_some_and(|own| own == port)
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.status == 4
    }

    pub(crate) fn is_server(&self) -> bool {
        self.tags.get("role").is_some_and(|role| role == "consul")
    }
}

impl Check {
    pub(crate) fn cause(&self) -> Cause {
        let Self { node, id, name, status, output, notes, service_name } = self;
        // The notes have the reason of a maintenance.
        let text = if id.contains("_maintenance") { notes } else { output };
        let first = text.lines().map(str::trim).find(|line| !line.is_empty());
        Cause::Check {
            host: node.clone(),
            service: service_name.clone(),
            name: if name.is_empty() { id } else { name }.clone(),
            status: status.clone(),
            output: first.unwrap_or_default().to_owned(),
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NetworkProblem {
    pub(crate) problem: String,
    pub(crate) cure: String,
}
