//! Asks an agent for all that a report needs.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use base::model::{DataFinding, ServerConditions};
use fleet_types::Summary;
use fleet_types::outcome::LastDeployment;
use fleet_types::standby::StandbyLine;
use serde::de::DeserializeOwned;

use super::answers::{Agent, Check, Member, NetworkProblem, Node, Peer, Peers};
use super::cause::Cause;
use super::datacenters::{self, DatacenterView, LinkProblem};
use super::identity::OwnIdentity;
use super::openness::Openness;
use super::servers::{self, ServerProblem};

/// How long the agent may take for its first answer, for which it needs no other agent.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// The parameters that select the checks which don't pass.
const FAILING: &[(&str, &str)] = &[("stale", ""), ("filter", "Status != passing")];

/// A client of an agent's HTTP API.
pub trait Source: Sync {
    /// Reads a route below `/v1/`. A status other than 200 is an error.
    fn json<T: DeserializeOwned>(
        &self,
        route: &'static str,
        query: &[(&str, &str)],
    ) -> impl Future<Output = Result<T>> + Send;

    /// The HTTP status in an error of [`Self::json`], if the agent has answered.
    fn status_of(error: &anyhow::Error) -> Option<u16>;

    /// The summary of Compose projects; `None` if this client may not know.
    fn projects(&self) -> impl Future<Output = Result<Option<Summary>>> + Send;
}

/// What the agents of the cluster report.
#[derive(Debug)]
pub struct Report {
    pub(crate) datacenter: String,
    /// The address of the leader; empty if there is none.
    pub(crate) leader: String,
    pub(crate) members: Vec<Member>,
    pub(crate) services: usize,
    pub(crate) checks: Vec<Check>,
    pub(crate) nodes: Vec<Node>,
    /// Why the catalog can't be read, if so.
    pub(crate) unreadable: Option<String>,
    /// Why the agent can't join its cluster, if so.
    pub(crate) join_error: Option<String>,
    /// Whether that is because the cluster has another key.
    pub(crate) is_key_refused: bool,
    /// The servers in Raft. They are only read if there is no leader, or if there are two.
    pub(crate) peers: Vec<Peer>,
    /// The servers as their leader sees them.
    pub(crate) conditions: Result<ServerConditions, ServerProblem>,
    /// What the servers have found in their data.
    pub(crate) damage: Result<Vec<DataFinding>, ServerProblem>,
    /// A sentence about each agent that this one has refused.
    pub(crate) refused: Vec<String>,
    /// The agent's certificates that expire soon, or can't be read.
    pub(crate) of_certificates: Vec<String>,
    /// What hosts report to be wrong with the networks, each with its cure.
    pub(crate) of_networks: Vec<Cause>,
    /// What is wrong in Compose projects. `None` if this caller may not know.
    pub(crate) of_projects: Option<Vec<Cause>>,
    /// What has become of the newest version of each project.
    pub(crate) deployments: BTreeMap<String, LastDeployment>,
    /// Sentences on the last backups, and on the data that has none.
    pub backups: Vec<String>,
    /// The standby of each project that has one.
    pub(crate) standbys: Vec<StandbyLine>,
    /// The problems of projects with which nothing fails yet.
    pub warnings: Vec<String>,
    /// What etcd's keyspaces use, if the agent is a server of a cluster that has them.
    pub etcd: Option<fleet_types::etcd::EtcdUsage>,
    /// What ZooKeeper's tree uses, if the agent is a server that has the port or a tree.
    pub zookeeper: Option<fleet_types::zookeeper::ZooKeeperUsage>,
    /// The other datacenters.
    pub(crate) datacenters: Result<Vec<DatacenterView>, LinkProblem>,
    /// Why these can't connect to the agent, if it is a server.
    pub(crate) of_links: Vec<String>,
    /// The agent's identity, in a secure cluster.
    pub(crate) identity: Option<OwnIdentity>,
    /// Whether every client of the agent's HTTP port may register a check that runs a program.
    pub(crate) runs_scripts: bool,
    /// What the agent finds wrong with access control.
    pub(crate) of_tokens: Vec<String>,
    /// What callers without a token may do at the agent.
    pub(crate) openness: Openness,
    /// Whether a secure cluster sends the packets of containers unencrypted, although nobody has chosen that.
    pub is_traffic_undecided: bool,
}

impl Report {
    /// Asks the agent. Any server may answer, so that the report also works without a leader.
    ///
    /// # Errors
    ///
    /// If the agent doesn't describe itself and the members.
    pub async fn read(api: &impl Source) -> Result<Self> {
        let stale: &[(&str, &str)] = &[("stale", "")];
        let agent = tokio::time::timeout(ANSWER_MAX, api.json("agent/self", &[])).await;
        let agent =
            agent.with_context(|| format!("The agent does not answer within {ANSWER_MAX:?}"))?;
        let agent: Agent = agent.context("Error asking the agent")?;
        let members = api.json("agent/members", &[]).await;
        let leader = api.json("status/leader", &[]).await;
        let catalog = read_catalog(api).await;
        let unreadable = catalog.as_ref().err().map(|error| format!("{error:#}"));
        let (services, checks, nodes) = catalog.unwrap_or_default();
        let leader: String = leader.unwrap_or_default();
        let members: Vec<Member> = members.context("Error reading the members")?;
        // A server that has left still has the leader of its last log, who no longer serves it.
        let is_outside = matches!(members.as_slice(), [own] if !own.is_at(&leader));
        let leader = if is_outside { String::new() } else { leader };
        let alive = members.iter().filter(|member| member.is_server() && member.is_alive());
        let peers: Peers = if leader.is_empty() || alive.count() == 2 {
            api.json("operator/raft/configuration", stale).await.unwrap_or_default()
        } else {
            Peers::default()
        };
        let is_guest = agent.identity.as_ref().is_some_and(|identity| identity.role.is_none());
        let (of_networks, datacenters) = if leader.is_empty() || is_guest {
            (Vec::new(), Ok(Vec::new()))
        } else {
            (problems_of_networks(api).await, datacenters::read(api, &members).await)
        };
        let may_choose = agent.identity.is_some() && !leader.is_empty() && !is_guest;
        let is_traffic_undecided = may_choose && !is_traffic_decided(api).await;
        let may_deploy = agent.identity.is_some() || agent.debug_config["DevMode"] == true;
        let (of_projects, Summary { deployments, backups, standbys, warnings, .. }) =
            if may_deploy && !leader.is_empty() {
                read_projects(api).await
            } else {
                (Some(Vec::new()), Summary::default())
            };
        let is_reachable = unreadable.is_none()
            || members.iter().any(|member| member.is_server() && member.is_alive());
        Ok(Self {
            conditions: servers::read(api, !leader.is_empty()).await,
            openness: Openness::of(&agent),
            is_traffic_undecided,
            // Otherwise no server answers, and a second wait would only delay the report.
            damage: if is_reachable { super::damage::read(api).await } else { Ok(Vec::new()) },
            of_networks,
            of_projects,
            deployments,
            backups,
            standbys,
            warnings,
            etcd: agent.etcd,
            zookeeper: agent.zookeeper,
            datacenters,
            of_links: agent.problems.links,
            datacenter: agent.config.datacenter,
            leader,
            members,
            peers: peers.servers,
            services,
            checks,
            nodes,
            unreadable,
            join_error: agent.join_error,
            is_key_refused: agent.join_key_refused,
            refused: agent.refused_agents,
            of_tokens: agent.problems.tokens,
            of_certificates: agent.problems.certificates,
            identity: agent.identity,
            runs_scripts: agent.debug_config["EnableRemoteScriptChecks"] == true,
        })
    }
}

/// Whether the traffic between hosts is encrypted, or a user has declined that. An agent that doesn't say so raises no doubt.
async fn is_traffic_decided(api: &impl Source) -> bool {
    api.json("internal/network-encryption", &[("or-declined", "")]).await.unwrap_or(true)
}

/// The number of services, the checks that don't pass, and the nodes.
async fn read_catalog(api: &impl Source) -> Result<(usize, Vec<Check>, Vec<Node>)> {
    let stale: &[(&str, &str)] = &[("stale", "")];
    let services: BTreeMap<String, Vec<String>> = api.json("catalog/services", stale).await?;
    let mut checks: Vec<Check> = api.json("health/state/any", FAILING).await?;
    checks.retain(|check| !check.is_of_balancer());
    Ok((services.len(), checks, api.json("catalog/nodes", stale).await?))
}

/// What hosts report to be wrong without a test, each with its cure. An earlier version reports nothing.
async fn problems_of_networks<S: Source>(api: &S) -> Vec<Cause> {
    let found: Vec<NetworkProblem> = match api.json("internal/network-problems", &[]).await {
        Ok(found) => found,
        // With 403, `Problems` of the agent reports that the token lacks rights.
        Err(error) if matches!(S::status_of(&error), Some(403 | 404)) => Vec::new(),
        Err(error) => return vec![Cause::NetworksUnreadable { why: format!("{error:#}") }],
    };
    let cause = |NetworkProblem { problem, cure }| Cause::Network { problem, cure };
    found.into_iter().map(cause).collect()
}

/// What is wrong in the projects, if this client may know that, and their summary.
async fn read_projects(api: &impl Source) -> (Option<Vec<Cause>>, Summary) {
    match api.projects().await {
        Ok(Some(summary)) => {
            let critical = summary.problems.iter().filter(|text| !summary.warnings.contains(text));
            (Some(critical.cloned().map(|text| Cause::Reported { text }).collect()), summary)
        }
        Ok(None) => (None, Summary::default()),
        Err(error) => (
            Some(vec![Cause::ProjectsUnreadable { why: format!("{error:#}") }]),
            Summary::default(),
        ),
    }
}
