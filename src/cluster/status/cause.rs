//! What can be wrong in a cluster, and the sentences that report it.

use std::fmt;

use super::datacenters::LinkProblem;
use super::servers::ServerProblem;

/// What is wrong. Each `why` and `text` is what an agent has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum Cause {
    /// An agent or the controller reports this in a sentence of its own.
    Reported { text: String },
    /// This host waits for an administrator's approval.
    AwaitsApproval { text: String, key: String },
    /// Every user of this host may register a check that runs a program.
    RunsScripts,
    /// This agent can't join its cluster.
    NotJoined { why: String, is_key_refused: bool },
    /// There is no leader, and no other member.
    Alone,
    /// There is no leader, although enough servers may run.
    NoLeader,
    /// Too few voting servers run.
    QuorumLost { needed: usize, voters: usize, missing: Vec<String> },
    /// There are two servers, and only one of them votes.
    OneVoter { name: String },
    /// There are two servers, and both vote.
    TwoVoters,
    /// The cluster survives less than its servers promise.
    Server(ServerProblem),
    /// The data of a server is damaged.
    Data(base::model::DataFinding),
    /// The catalog can't be read.
    ServicesUnreadable { why: String },
    /// The problems of the networks can't be read.
    NetworksUnreadable { why: String },
    /// The problems of Compose projects can't be read.
    ProjectsUnreadable { why: String },
    /// The last deployment of a project has failed. An earlier version may run well.
    DeploymentFailed { text: String },
    /// A host reports a problem of a network.
    Network { problem: String, cure: String },
    /// This agent has refused another one. The text begins with its name.
    AgentRefused { text: String },
    /// Another node has a member's name in the catalog.
    NameTaken { name: String, address: String },
    /// The members run several versions. Each comes with the names of its hosts.
    VersionsDiffer { versions: Vec<(String, Vec<String>)> },
    /// A member has failed.
    MemberGone { name: String, address: String, is_server: bool },
    /// An agent reports a problem of its host, such as a stopped Docker.
    Host { name: String, text: String },
    /// etcd's quota is nearly or fully used. `largest` has prefixes with their bytes, if the caller may see them.
    EtcdQuota { text: String, largest: Vec<(String, u64)> },
    /// The way to another datacenter has a problem.
    Link(LinkProblem),
    /// A check doesn't pass. `service` is empty for a check of the host, and `output` if there is none yet.
    Check { host: String, service: String, name: String, status: String, output: String },
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reported { text } | Self::DeploymentFailed { text } => f.write_str(text),
            Self::AwaitsApproval { text, key } => write!(f, "{text}. Its key is {key}"),
            Self::RunsScripts => f.write_str(
                "enable_script_checks lets every user of this host run programs as the agent, which \
                 undoes the protection of a secure cluster. Use enable_local_script_checks",
            ),
            Self::NotJoined { why, is_key_refused } => {
                let cure = if *is_key_refused { OTHER_KEY } else { "" };
                write!(f, "this agent has not joined its cluster: {why}{cure}")
            }
            Self::Alone => f.write_str(ALONE),
            Self::NoLeader => f.write_str(
                "there is no leader: nothing can be written. A quorum, more than half of the \
                 servers, must run and reach each other",
            ),
            Self::QuorumLost { needed, voters, missing } => write!(
                f,
                "there is no leader, because the quorum is lost: nothing can be written. It takes \
                 {needed} of {voters} voting servers. Start {}; for servers that are lost for good, see \
                 \"portolan operator recover --help\"",
                missing.join(" or ")
            ),
            Self::OneVoter { name } => write!(
                f,
                "only server {name} votes, so its loss stops all writes. The second server has a \
                 copy of the data, and gets its vote together with a third; add one"
            ),
            Self::TwoVoters => {
                f.write_str("with two servers, the loss of either stops all writes; add a third")
            }
            Self::ServicesUnreadable { why } => write!(f, "the services can't be read: {why}"),
            Self::NetworksUnreadable { why } => {
                write!(f, "the state of the networks can't be read: {why}")
            }
            Self::ProjectsUnreadable { why } => write!(f, "the projects can't be read: {why}"),
            Self::Network { problem, cure } => write!(f, "{problem} {cure}"),
            Self::AgentRefused { text } => write!(f, "host {text}"),
            Self::NameTaken { name, address } => write!(
                f,
                "host {name} ({address}) can't register its services, because another node has this name \
                 in the catalog. Give the host another node_name, or stop the other one"
            ),
            Self::VersionsDiffer { versions } => {
                let versions: Vec<_> = versions.iter().map(with_hosts).collect();
                write!(f, "versions differ: {}", versions.join(", "))
            }
            Self::MemberGone { name, address, is_server } => write!(
                f,
                "{} {name} ({address}) does not answer. If it runs, \"portolan status\" there says why",
                if *is_server { "server" } else { "host" }
            ),
            Self::Host { name, text } => write!(f, "host {name}: {text}"),
            Self::Data(finding) => finding.fmt(f),
            Self::Link(problem) => problem.fmt(f),
            Self::Server(problem) => problem.fmt(f),
            Self::EtcdQuota { text, largest } => write!(f, "{text}{}", prefixes(largest)),
            Self::Check { host, service, name, status, output } => {
                match service.as_str() {
                    "" => write!(f, "host {host} is {status}, check \"{name}\"")?,
                    _ => write!(f, "service {service} on {host} is {status}, check \"{name}\"")?,
                }
                match output.as_str() {
                    "" => f.write_str(", which has reported no output yet"),
                    _ => write!(f, ": {output}"),
                }
            }
        }
    }
}

fn prefixes(largest: &[(String, u64)]) -> String {
    let named: Vec<_> = largest
        .iter()
        .map(|(prefix, bytes)| format!("{prefix} ({})", fleet_types::backups::size(*bytes)))
        .collect();
    if named.is_empty() { String::new() } else { format!(". Most is used by {}", named.join(", ")) }
}

fn with_hosts((version, hosts): &(String, Vec<String>)) -> String {
    match hosts.as_slice() {
        [name] => format!("{version} on {name}"),
        _ => format!("{version} on {} hosts", hosts.len()),
    }
}

const ALONE: &str = "there is no leader, and this host knows no other member. If it has left a \
    cluster, run the line here that \"portolan cluster token\" prints on a member";

/// The cure for an agent whose key is not that of its cluster.
const OTHER_KEY: &str = ". \"portolan cluster token\" on a server prints a line with the key of the \
    cluster. Run that line here: it says how to start over";
