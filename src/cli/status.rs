//! `status`: says on one screen whether the cluster is well, and if not, what is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::json;

use super::api::Api;
use super::columns::printable;
use super::console::{Console, DONE};
use super::hints::Cause;
use super::own_identity::OwnIdentity;
use super::target::Target;
use crate::model::{PROBLEM_META, split_host_port};

/// Maximum number of problems that the screen shows. `-json` has them all.
const SHOWN_MAX: usize = 15;
/// Maximum length of a problem on the screen, in characters.
const PROBLEM_CHARS_MAX: usize = 400;

/// The cure for an agent whose key is not that of its cluster.
const OTHER_KEY: &str = ". \"portolan cluster token\" on a server prints a line with the key of the \
    cluster. Run that line here: it says how to start over";

/// How long the agent may take for its first answer, for which it needs no other agent.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Shows whether the cluster is well, and what is wrong, the most urgent first.
///
/// The exit code is made for monitoring: 0 if all is well, 1 for warnings, 2 if something fails, 3
/// if the agent can't be asked. "network check" tests the networks between containers.
#[derive(Debug, clap::Args)]
pub(super) struct Status {
    #[command(flatten)]
    target: Target,
    /// Print everything as JSON.
    #[arg(long)]
    json: bool,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Shows the name and the address of the server that leads the cluster.
#[derive(Debug, clap::Args)]
pub(super) struct Leader {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// How urgent a problem is. The value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Warning = 1,
    Critical = 2,
}

/// The exit code if the agent does not answer.
const UNKNOWN: u8 = 3;

/// Something that is wrong.
#[derive(Debug)]
struct Problem {
    urgency: Urgency,
    what: String,
}

/// What the agents of the cluster report.
#[derive(Debug)]
struct Report {
    datacenter: String,
    /// The address of the leader; empty if there is none.
    leader: String,
    members: Vec<Member>,
    services: usize,
    checks: Vec<Check>,
    nodes: Vec<Node>,
    /// Why the catalog can't be read, if so.
    unreadable: Option<String>,
    /// Why the agent can't join its cluster, if so.
    join_error: Option<String>,
    /// Whether that is because the cluster has another key.
    is_key_refused: bool,
    /// The servers in Raft. They are only read if there is no leader, or if there are two.
    peers: Vec<Peer>,
    /// A sentence about each agent that this one has refused.
    refused: Vec<String>,
    /// The agent's certificates that expire soon, or can't be read.
    of_certificates: Vec<String>,
    /// What hosts report to be wrong with the networks, each with its cure.
    of_networks: Vec<String>,
    /// What is wrong in Compose projects. `None` if this caller may not know.
    of_projects: Option<Vec<String>>,
    /// The agent's identity, in a secure cluster.
    identity: Option<OwnIdentity>,
    /// Whether every client of the agent's HTTP port may register a check that runs a program.
    runs_scripts: bool,
    /// What the agent finds wrong with access control.
    of_tokens: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    addr: String,
    #[serde(default)]
    tags: BTreeMap<String, String>,
    status: u8,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Peers {
    servers: Vec<Peer>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Peer {
    node: String,
    voter: bool,
}

#[derive(Debug, Deserialize)]
struct Node {
    #[serde(rename = "Node")]
    name: String,
    #[serde(rename = "ID", default)]
    id: String,
    #[serde(rename = "Meta")]
    meta: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    node: String,
    #[serde(rename = "CheckID")]
    id: String,
    name: String,
    status: String,
    #[serde(default)]
    output: String,
    #[serde(default)]
    service_name: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Agent {
    config: AgentConfig,
    join_error: Option<String>,
    #[serde(default)]
    join_key_refused: bool,
    #[serde(default)]
    refused_agents: Vec<String>,
    #[serde(default)]
    problems: OwnProblems,
    identity: Option<OwnIdentity>,
    #[serde(default)]
    debug_config: serde_json::Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct OwnProblems {
    tokens: Vec<String>,
    certificates: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AgentConfig {
    datacenter: String,
}

impl Status {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let api = self.target.open()?;
        let report = match Report::read(&api).await {
            Ok(report) => report,
            Err(error) => {
                let timed_out = error.is::<tokio::time::error::Elapsed>().then_some(Cause::NoAgent);
                console
                    .because(timed_out.or_else(|| Cause::of(&error)))
                    .print_error(format_args!("{error:#}"))?;
                return Ok(UNKNOWN);
            }
        };
        let problems = report.problems();
        if self.json {
            console.print(report.json(&problems))?;
        } else {
            console.print(report.summary())?;
            print_problems(&problems, console)?;
            if report.checks.iter().any(|check| check.status == "critical") {
                console.print(
                    "DNS leaves out critical services, and those of lost hosts. \
                     \"portolan catalog instances\" lists them.\n\
                     Containers set their checks with SERVICE_CHECK_…, see \"portolan docker -help\".",
                )?;
            }
            if !report.leader.is_empty() && super::network::exists_any(&api).await {
                console.print("Networks are not tested here: run \"portolan network check\".")?;
            }
            if report.of_projects.is_none() {
                console.print(
                    "Compose projects are not tested here: run this command with sudo on a server.",
                )?;
            }
        }
        Ok(problems.iter().map(|problem| problem.urgency as u8).max().unwrap_or_default())
    }
}

impl Leader {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let report = Report::read(&self.target.open()?).await?;
        if report.leader.is_empty() {
            return console.fail("There is no leader. \"status\" says what is wrong.");
        }
        console.print(format_args!("{}  {}", report.leader_name(), report.leader))?;
        Ok(DONE)
    }
}

impl Report {
    /// Asks the agent. Any server may answer, so that the report also works without a leader.
    async fn read(api: &Api) -> Result<Self> {
        let stale: &[(&str, &str)] = &[("stale", "")];
        let agent = tokio::time::timeout(ANSWER_MAX, api.get_json("agent/self", &[])).await;
        let agent =
            agent.with_context(|| format!("The agent does not answer within {ANSWER_MAX:?}"))?;
        let agent: Agent = agent.context("Error asking the agent")?;
        let members = api.get_json("agent/members", &[]).await;
        let leader = api.get_json("status/leader", &[]).await;
        let catalog = async {
            let services: BTreeMap<String, Vec<String>> =
                api.get_json("catalog/services", stale).await?;
            let checks = api.get_json("health/state/any", stale).await?;
            anyhow::Ok((services.len(), checks, api.get_json("catalog/nodes", stale).await?))
        };
        let catalog = catalog.await;
        let unreadable = catalog.as_ref().err().map(|error| format!("{error:#}"));
        let (services, checks, nodes) = catalog.unwrap_or_default();
        let leader: String = leader.unwrap_or_default();
        let members: Vec<Member> = members.context("Error reading the members")?;
        // A server that has left still has the leader of its last log, who no longer serves it.
        let is_outside = matches!(members.as_slice(), [own] if !own.is_at(&leader));
        let leader = if is_outside { String::new() } else { leader };
        let servers = members.iter().filter(|member| member.is_server() && member.is_alive());
        let peers: Peers = if leader.is_empty() || servers.count() == 2 {
            api.get_json("operator/raft/configuration", stale).await.unwrap_or_default()
        } else {
            Peers::default()
        };
        let is_guest = agent.identity.as_ref().is_some_and(|identity| identity.role.is_none());
        let of_networks = if leader.is_empty() || is_guest {
            Vec::new()
        } else {
            super::network::problems(api).await
        };
        let may_deploy = agent.identity.is_some() || agent.debug_config["DevMode"] == true;
        let of_projects = if may_deploy && !leader.is_empty() {
            super::compose::problems(api).await
        } else {
            Some(Vec::new())
        };
        Ok(Self {
            of_networks,
            of_projects,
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

    /// Everything that is wrong, the most urgent first.
    fn problems(&self) -> Vec<Problem> {
        if let Some(removed) = self.identity.as_ref().and_then(|it| it.problem("removed")) {
            // All other problems follow from this one.
            return vec![Problem { urgency: Urgency::Critical, what: removed.text.clone() }];
        }
        let mut problems = self.problems_of_identity();
        problems.extend(self.problems_of_cluster());
        let warning = |what: &String| Problem { urgency: Urgency::Warning, what: what.clone() };
        problems.extend(self.of_certificates.iter().map(warning));
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.urgency));
        problems
    }

    fn problems_of_identity(&self) -> Vec<Problem> {
        let Some(identity) = &self.identity else { return Vec::new() };
        let mut problems = Vec::new();
        for problem in &identity.problems {
            let (urgency, what) = match problem.kind.as_str() {
                // The agent asks again in a moment.
                "unconfirmed" if !self.leader.is_empty() => continue,
                "clock" | "role" => (Urgency::Warning, problem.text.clone()),
                "waiting" => {
                    (Urgency::Critical, format!("{}. Its key is {}", problem.text, identity.key))
                }
                _ => (Urgency::Critical, problem.text.clone()),
            };
            problems.push(Problem { urgency, what });
        }
        if self.runs_scripts {
            let what = "enable_script_checks lets every user of this host run programs as the agent, which \
                        undoes the protection of a secure cluster. Use enable_local_script_checks";
            problems.push(Problem { urgency: Urgency::Warning, what: what.to_owned() });
        }
        problems
    }

    fn problems_of_cluster(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |urgency, what: String| problems.push(Problem { urgency, what });
        if let Some(why) = &self.join_error {
            let cure = if self.is_key_refused { OTHER_KEY } else { "" };
            let what = format!("this agent has not joined its cluster: {why}{cure}");
            if self.leader.is_empty() {
                // All other problems follow from this one.
                return vec![Problem { urgency: Urgency::Critical, what }];
            }
            add(Urgency::Warning, what);
        }
        if self.leader.is_empty() {
            add(Urgency::Critical, self.why_no_leader());
        }
        if let Some(why) = &self.unreadable {
            add(Urgency::Critical, format!("the services can't be read: {why}"));
        }
        let gone: BTreeSet<_> = self
            .members
            .iter()
            .filter(|member| member.is_gone())
            .map(|member| &member.name)
            .collect();
        for member in self.members.iter().filter(|member| member.is_gone()) {
            let kind = if member.is_server() { "server" } else { "host" };
            add(
                Urgency::Critical,
                format!(
                    "{kind} {} ({}) does not answer. If it runs, \"portolan status\" there says why",
                    member.name, member.addr
                ),
            );
        }
        // The services of a lost host fail with it, and are not listed one by one.
        let failing = self.checks.iter().filter(|check| !gone.contains(&check.node));
        for check in failing {
            let urgency = match check.status.as_str() {
                "passing" => continue,
                "warning" => Urgency::Warning,
                _ => Urgency::Critical,
            };
            add(urgency, check.describe());
        }
        for what in &self.of_tokens {
            add(Urgency::Warning, what.clone());
        }
        for refused in &self.refused {
            add(Urgency::Warning, format!("host {refused}"));
        }
        for Member { name, addr, .. } in self.members_without_their_name() {
            let what = format!(
                "host {name} ({addr}) can't register its services, because another node has this name \
                 in the catalog. Give the host another node_name, or stop the other one"
            );
            add(Urgency::Warning, what);
        }
        let versions = self.versions();
        if versions.len() > 1 {
            let versions: Vec<_> = versions
                .iter()
                .map(|(version, names)| match names.as_slice() {
                    [name] => format!("{version} on {name}"),
                    names => format!("{version} on {} hosts", names.len()),
                })
                .collect();
            add(Urgency::Warning, format!("versions differ: {}", versions.join(", ")));
        }
        if self.servers().count() == 2 && !self.leader.is_empty() {
            add(Urgency::Warning, self.risk_of_two_servers());
        }
        problems.extend(self.problems_of_hosts().chain(self.problems_of_networks()));
        problems
    }

    /// The names of the servers that vote.
    fn voters(&self) -> Vec<&str> {
        self.peers.iter().filter(|peer| peer.voter).map(|peer| peer.node.as_str()).collect()
    }

    fn why_no_leader(&self) -> String {
        if self.members.len() == 1 {
            return "there is no leader, and this host knows no other member. If it has left a \
                    cluster, run the line here that \"portolan cluster token\" prints on a member"
                .to_owned();
        }
        let mut missing = self.voters();
        let voters = missing.len();
        missing.retain(|name| !self.servers().any(|server| server.name == *name));
        let (running, needed) = (voters - missing.len(), voters / 2 + 1);
        if missing.is_empty() || running >= needed {
            return "there is no leader: nothing can be written. A quorum, more than half of the \
                    servers, must run and reach each other"
                .to_owned();
        }
        format!(
            "there is no leader, because the quorum is lost: nothing can be written. It takes \
             {needed} of {voters} voting servers. Start {}; for servers that are lost for good, see \
             \"portolan operator recover -help\"",
            missing.join(" or ")
        )
    }

    fn risk_of_two_servers(&self) -> String {
        match self.voters().as_slice() {
            [only] => format!(
                "only server {only} votes, so its loss stops all writes. The second server has a \
                 copy of the data, and gets its vote together with a third; add one"
            ),
            _ => "with two servers, the loss of either stops all writes; add a third".to_owned(),
        }
    }

    /// What the agents that answer report about their hosts, such as a stopped Docker.
    fn problems_of_hosts(&self) -> impl Iterator<Item = Problem> {
        let alive = self.members.iter().filter(|member| member.is_alive());
        let alive: BTreeSet<_> = alive.map(|member| &member.name).collect();
        self.nodes.iter().filter(move |node| alive.contains(&node.name)).flat_map(|node| {
            let meta = node.meta.iter().flatten();
            meta.filter(|(key, _)| key.starts_with(PROBLEM_META)).map(|(_, what)| Problem {
                urgency: Urgency::Critical,
                what: format!("host {}: {what}", node.name),
            })
        })
    }

    fn problems_of_networks(&self) -> impl Iterator<Item = Problem> {
        let problem = |what: &String| Problem { urgency: Urgency::Critical, what: what.clone() };
        self.of_networks.iter().chain(self.of_projects.iter().flatten()).map(problem)
    }

    /// The living members whose name belongs to a node with another id.
    fn members_without_their_name(&self) -> impl Iterator<Item = &Member> {
        let nodes = self.nodes.iter().filter(|node| !node.id.is_empty());
        let ids: BTreeMap<_, _> = nodes.map(|node| (node.name.to_lowercase(), &node.id)).collect();
        self.members.iter().filter(move |member| {
            let both = ids.get(&member.name.to_lowercase()).zip(member.tags.get("id"));
            member.is_alive() && both.is_some_and(|(holder, own)| !holder.eq_ignore_ascii_case(own))
        })
    }

    /// The names of the living members by the version of their program.
    fn versions(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut versions = BTreeMap::<_, Vec<_>>::new();
        for member in self.members.iter().filter(|member| member.is_alive()) {
            let version = member.tags.get("portolan").map_or("an unknown version", String::as_str);
            versions.entry(version).or_default().push(member.name.as_str());
        }
        versions
    }

    fn servers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_server() && member.is_alive())
    }

    fn leader_name(&self) -> &str {
        self.servers().find(|it| it.is_at(&self.leader)).map_or("none", |member| &member.name)
    }

    fn summary(&self) -> String {
        let alive = self.members.iter().filter(|member| member.is_alive()).count();
        let count = |number: usize, what: &str| {
            format!("{number} {what}{}", if number == 1 { "" } else { "s" })
        };
        format!(
            "{}: {} with {}, leader {}; {}",
            self.datacenter,
            count(alive, "host"),
            count(self.servers().count(), "server"),
            self.leader_name(),
            count(self.services, "service"),
        )
    }

    fn json(&self, problems: &[Problem]) -> String {
        let problems: Vec<_> = problems
            .iter()
            .map(|problem| {
                let is_critical = problem.urgency == Urgency::Critical;
                let urgency = if is_critical { "critical" } else { "warning" };
                json!({"Urgency": urgency, "Problem": problem.what})
            })
            .collect();
        let names = |members: Vec<&Member>| -> Vec<String> {
            members.into_iter().map(|member| member.name.clone()).collect()
        };
        let value = json!({
            "Datacenter": self.datacenter,
            "Leader": self.leader_name(),
            "Servers": names(self.servers().collect()),
            "Hosts": names(self.members.iter().filter(|member| member.is_alive()).collect()),
            "Services": self.services,
            "Problems": problems,
        });
        format!("{value:#}")
    }
}

impl Member {
    fn is_alive(&self) -> bool {
        self.status == 1
    }

    /// Whether this is the server with this address in Raft.
    fn is_at(&self, address: &str) -> bool {
        let (host, port) = split_host_port(address);
        self.addr == host && self.tags.get("port").is_some_and(|own| own == port)
    }

    fn is_gone(&self) -> bool {
        self.status == 4
    }

    fn is_server(&self) -> bool {
        self.tags.get("role").is_some_and(|role| role == "consul")
    }
}

impl Check {
    fn describe(&self) -> String {
        let Self { node, id, name, status, output, service_name } = self;
        let name = if name.is_empty() { id } else { name };
        let of = match service_name.as_str() {
            "" => format!("host {node}"),
            service => format!("service {service} on {node}"),
        };
        let first = output.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
        let why = if first.is_empty() {
            ", which has reported no output yet".to_owned()
        } else {
            format!(": {}", first.trim())
        };
        format!("{of} is {status}, check \"{name}\"{why}")
    }
}

fn print_problems(problems: &[Problem], console: &mut Console<'_>) -> Result<()> {
    if problems.is_empty() {
        return console.print("All is well.");
    }
    for problem in problems.iter().take(SHOWN_MAX) {
        let mark = if problem.urgency == Urgency::Critical { "CRITICAL" } else { "WARNING " };
        let what: String = printable(&problem.what).take(PROBLEM_CHARS_MAX).collect();
        console.print(format_args!("{mark}  {what}"))?;
    }
    let more = problems.len().saturating_sub(SHOWN_MAX);
    if more > 0 {
        console.print(format_args!("and {more} more; -json shows all"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::fake_agent::run_with;

    const AGENT: (u16, &str) = (200, r#"{"Config":{"Datacenter":"dc1"}}"#);
    const SERVICES: (u16, &str) = (200, r#"{"consul":[],"web":["a"]}"#);

    fn members(lost: u8, version: &str) -> String {
        format!(
            r#"[{{"Name":"h1","Addr":"10.0.0.1","Status":1,
                "Tags":{{"role":"consul","port":"8300","portolan":"0.2.0"}}}},
              {{"Name":"h2","Addr":"10.0.0.2","Status":{lost},
                "Tags":{{"role":"node","id":"2","portolan":"{version}"}}}}]"#
        )
    }

    fn status(line: &[&str], members: &str, leader: &str, checks: &str) -> (u8, String) {
        let nodes = (200, r#"[{"Node":"h1","ID":""},{"Node":"H2","ID":"2"}]"#);
        let last = if leader == "\"\"" { (200, r#"{"Servers":[]}"#) } else { (200, "[]") };
        let answers = [AGENT, (200, members), (200, leader), SERVICES, (200, checks), nodes, last];
        let (code, out, err, _) = run_with(line, &answers);
        assert_eq!(err, "");
        (code, out)
    }

    #[test]
    fn only_an_earlier_version_may_fail_to_report_the_networks() {
        let (members, leader) = (members(1, "0.2.0"), (200, "\"10.0.0.1:8300\""));
        for (answer, expected) in [(404, 0), (500, 2)] {
            let none = (200, "[]");
            let answers = [AGENT, (200, &*members), leader, SERVICES, none, none, (answer, "no")];
            let (code, out, _, _) = run_with(&["status"], &answers);
            assert_eq!((code, out.contains("networks can't be read")), (expected, expected == 2));
        }
    }

    #[test]
    fn the_leader_is_named() {
        let shown = status(&["leader"], &members(1, "0.2.0"), "\"10.0.0.1:8300\"", "[]");
        assert_eq!(shown, (0, "h1  10.0.0.1:8300\n".to_owned()));
    }

    #[test]
    fn a_healthy_cluster_is_two_lines() {
        let checks = r#"[{"Node":"h1","CheckID":"serfHealth","Name":"alive","Status":"passing"}]"#;
        let (code, out) = status(&["status"], &members(1, "0.2.0"), "\"10.0.0.1:8300\"", checks);
        let want = "dc1: 2 hosts with 1 server, leader h1; 2 services\nAll is well.\n";
        assert_eq!((code, out.as_str()), (0, want));
    }

    #[test]
    fn problems_are_listed_by_urgency() {
        let checks = r#"[
            {"Node":"h1","CheckID":"disk","Name":"","Status":"warning","Output":"\n90 % full\nmore"},
            {"Node":"h1","CheckID":"c","Name":"HTTP","Status":"critical","ServiceName":"web",
             "Output":"refused\u001b[2J"},
            {"Node":"h2","CheckID":"d","Name":"lost with its host","Status":"critical"}]"#;
        let (code, out) = status(&["status"], &members(4, "0.2.0"), "\"\"", checks);
        let want = "dc1: 1 host with 1 server, leader none; 2 services\n\
            CRITICAL  there is no leader: nothing can be written. A quorum, more than half of the servers, must run and reach each other\n\
            CRITICAL  host h2 (10.0.0.2) does not answer. If it runs, \"portolan status\" there says why\n\
            CRITICAL  service web on h1 is critical, check \"HTTP\": refused[2J\n\
            WARNING   host h1 is warning, check \"disk\": 90 % full\n\
            DNS leaves out critical services, and those of lost hosts. \"portolan catalog instances\" lists them.\n\
            Containers set their checks with SERVICE_CHECK_…, see \"portolan docker -help\".\n";
        assert_eq!((code, out.as_str()), (2, want));
    }

    #[test]
    fn a_host_whose_name_another_node_has_is_a_warning() {
        let members = members(1, "0.2.0").replace(r#""id":"2""#, r#""id":"3""#);
        let (code, out) = status(&["status"], &members, "\"10.0.0.1:8300\"", "[]");
        assert!(
            code == 1 && out.contains("host h2 (10.0.0.2) can't register its services"),
            "{out}"
        );
    }

    #[test]
    fn versions_that_differ_are_a_warning_in_json_too() {
        let members = members(1, "0.1.0");
        let (code, out) = status(&["status", "-json"], &members, "\"10.0.0.1:8300\"", "[]");
        let report: serde_json::Value = serde_json::from_str(&out).unwrap();
        let problem = "versions differ: 0.1.0 on h2, 0.2.0 on h1";
        assert_eq!(report["Problems"][0]["Problem"], problem);
        assert_eq!((code, &report["Leader"]), (1, &"h1".into()));
    }

    #[test]
    fn an_agent_that_does_not_answer_is_an_exit_code_of_its_own() {
        let (code, out, err, _) = run_with(&["status"], &[(500, "no")]);
        assert_eq!((code, out.as_str()), (3, ""));
        assert!(err.contains("Error asking the agent"), "{err}");
    }
}
