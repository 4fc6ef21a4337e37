//! What a report says besides the problems.

use fleet_types::standby::StandbyLine;
use serde_json::{Value, json};

use super::answers::Member;
use super::problems::{Problem, Urgency};
use super::report::Report;

impl Report {
    /// The name of the datacenter.
    pub fn datacenter(&self) -> &str {
        &self.datacenter
    }

    /// The address of the leader, if there is one.
    pub fn leader(&self) -> Option<&str> {
        Some(self.leader.as_str()).filter(|address| !address.is_empty())
    }

    /// The number of members that are alive, and of those that have failed.
    pub fn hosts(&self) -> (usize, usize) {
        let count =
            |is: fn(&Member) -> bool| self.members.iter().filter(|member| is(member)).count();
        (count(Member::is_alive), count(Member::is_gone))
    }

    /// The names of the servers that are alive.
    pub fn server_names(&self) -> Vec<&str> {
        self.servers().map(|member| member.name.as_str()).collect()
    }

    /// The number of services.
    pub fn services(&self) -> usize {
        self.services
    }

    /// Whether any check is critical.
    pub fn has_critical_checks(&self) -> bool {
        self.checks.iter().any(|check| check.status == "critical")
    }

    /// Whether the problems include those of Compose projects.
    pub fn covers_projects(&self) -> bool {
        self.of_projects.is_some()
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_server() && member.is_alive())
    }

    /// The name of the leader, or `none`.
    pub fn leader_name(&self) -> &str {
        self.servers()
            .find(|member| member.is_at(&self.leader))
            .map_or("none", |member| &member.name)
    }

    /// The cluster in one line.
    pub fn summary(&self) -> String {
        if self.members.is_empty() {
            return format!("{}: no host may be shown", self.datacenter);
        }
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

    /// A line for each standby that is ready. The others are among the problems.
    pub fn ready_standbys(&self) -> Vec<String> {
        self.standbys.iter().filter(|line| line.is_ready).map(standby_sentence).collect()
    }

    /// The report as `status -json` prints it.
    pub fn json(&self, problems: &[Problem]) -> String {
        let problems: Vec<_> = problems
            .iter()
            .map(|problem| {
                let is_critical = problem.urgency == Urgency::Critical;
                let urgency = if is_critical { "critical" } else { "warning" };
                json!({"Urgency": urgency, "Problem": problem.cause.to_string()})
            })
            .collect();
        let names = |members: Vec<&Member>| -> Vec<String> {
            members.into_iter().map(|member| member.name.clone()).collect()
        };
        let deployments = self.deployments.iter().map(|(project, last)| {
            json!({"Project": project, "Version": last.version, "State": last.state, "Reason": last.reason})
        });
        let value = json!({
            "Datacenter": self.datacenter,
            "Leader": self.leader_name(),
            "Servers": names(self.servers().collect()),
            "Hosts": names(self.members.iter().filter(|member| member.is_alive()).collect()),
            "Services": self.services,
            "Problems": problems,
            "Healings": self.healings(),
            "SlowServers": self.slow_servers(),
            "Backups": self.backups,
            "Standbys": self.standbys.iter().map(standby_json).collect::<Vec<_>>(),
            "Etcd": self.etcd,
            "ZooKeeper": self.zookeeper,
            "OtherDatacenters": self.datacenters(),
            "LocalUsers": self.local_users(),
            "TrafficUndecided": self.is_traffic_undecided,
            "Deployments": deployments.collect::<Vec<_>>(),
        });
        format!("{value:#}")
    }
}

fn standby_sentence(line: &StandbyLine) -> String {
    format!("{} has its data on {}; {}.", line.project, line.active_host, line.text)
}

fn standby_json(line: &StandbyLine) -> Value {
    json!({
        "Project": line.project,
        "ActiveHost": line.active_host,
        "StandbyHost": line.standby_host,
        "BehindMilliseconds": line.behind_ms,
        "Ready": line.is_ready,
        "Condition": line.text,
    })
}
