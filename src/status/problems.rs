//! Finds what is wrong in a report (pure).

use std::collections::{BTreeMap, BTreeSet};

use base::model::PROBLEM_META;

use super::answers::Member;
use super::report::Report;

/// The cure for an agent whose key is not that of its cluster.
const OTHER_KEY: &str = ". \"portolan cluster token\" on a server prints a line with the key of the \
    cluster. Run that line here: it says how to start over";

/// How urgent a problem is. The value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Something may fail.
    Warning = 1,
    /// Something fails.
    Critical = 2,
}

/// Where a problem has its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Nowhere but in its text.
    Cluster,
    /// At the host with this name.
    Host(String),
    /// At the service with this name.
    Service(String),
}

/// Something that is wrong.
#[derive(Debug)]
pub struct Problem {
    /// How urgent it is.
    pub urgency: Urgency,
    /// What it is, and its cure if there is a known one.
    pub what: String,
    /// What it is about.
    pub subject: Subject,
}

impl Problem {
    fn new(urgency: Urgency, what: String) -> Self {
        Self { urgency, what, subject: Subject::Cluster }
    }
}

impl Report {
    /// Everything that is wrong, the most urgent first.
    pub fn problems(&self) -> Vec<Problem> {
        if let Some(removed) = self.identity.as_ref().and_then(|it| it.problem("removed")) {
            // All other problems follow from this one.
            return vec![Problem::new(Urgency::Critical, removed.text.clone())];
        }
        let mut problems = self.problems_of_identity();
        if self.members.is_empty() {
            // The caller may not even see this host, so all else would be a guess.
            problems
                .extend(self.of_tokens.iter().map(|it| Problem::new(Urgency::Warning, it.clone())));
            if !problems.is_empty() {
                return problems;
            }
        }
        problems.extend(self.problems_of_cluster());
        let warning = |what: &String| Problem::new(Urgency::Warning, what.clone());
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
            problems.push(Problem::new(urgency, what));
        }
        if self.runs_scripts {
            let what = "enable_script_checks lets every user of this host run programs as the agent, which \
                        undoes the protection of a secure cluster. Use enable_local_script_checks";
            problems.push(Problem::new(Urgency::Warning, what.to_owned()));
        }
        problems
    }

    fn problems_of_cluster(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |urgency, what: String| problems.push(Problem::new(urgency, what));
        if let Some(why) = &self.join_error {
            let cure = if self.is_key_refused { OTHER_KEY } else { "" };
            let what = format!("this agent has not joined its cluster: {why}{cure}");
            if self.leader.is_empty() {
                // All other problems follow from this one.
                return vec![Problem::new(Urgency::Critical, what)];
            }
            add(Urgency::Warning, what);
        }
        let of_leader = self.leader.is_empty().then(|| self.why_no_leader());
        let of_reading =
            self.unreadable.as_ref().map(|why| format!("the services can't be read: {why}"));
        // A host whose certificate is refused can't know whether there is a leader.
        let is_refused = self.unreadable.as_ref().is_some_and(|why| why.contains("certificate"));
        for what in of_leader.filter(|_| !is_refused).into_iter().chain(of_reading) {
            add(Urgency::Critical, what);
        }
        problems.extend(self.problems_of_members_and_checks());
        let mut add = |urgency, what: String| problems.push(Problem::new(urgency, what));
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

    fn problems_of_members_and_checks(&self) -> Vec<Problem> {
        let gone = self.members.iter().filter(|member| member.is_gone());
        let lost = |member: &Member| {
            let Member { name, addr, .. } = member;
            let kind = if member.is_server() { "server" } else { "host" };
            let what = format!(
                "{kind} {name} ({addr}) does not answer. If it runs, \"portolan status\" there says why"
            );
            Problem { urgency: Urgency::Critical, what, subject: Subject::Host(name.clone()) }
        };
        let mut problems: Vec<_> = gone.clone().map(lost).collect();
        // The services of a lost host fail with it, and are not listed one by one.
        let gone: BTreeSet<_> = gone.map(|member| &member.name).collect();
        for check in self.checks.iter().filter(|check| !gone.contains(&check.node)) {
            let urgency = match check.status.as_str() {
                "passing" => continue,
                "warning" => Urgency::Warning,
                _ => Urgency::Critical,
            };
            let subject = match check.service_name.as_str() {
                "" => Subject::Host(check.node.clone()),
                service => Subject::Service(service.to_owned()),
            };
            problems.push(Problem { urgency, what: check.describe(), subject });
        }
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
                subject: Subject::Host(node.name.clone()),
                ..Problem::new(Urgency::Critical, format!("host {}: {what}", node.name))
            })
        })
    }

    fn problems_of_networks(&self) -> impl Iterator<Item = Problem> {
        let problem = |what: &String| Problem::new(Urgency::Critical, what.clone());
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
    pub fn versions(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut versions = BTreeMap::<_, Vec<_>>::new();
        for member in self.members.iter().filter(|member| member.is_alive()) {
            let version = member.tags.get("portolan").map_or("an unknown version", String::as_str);
            versions.entry(version).or_default().push(member.name.as_str());
        }
        versions
    }
}
