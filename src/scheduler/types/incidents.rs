//! What has happened to the containers of a project in the last week (pure).
//!
//! An Engine remembers only its last 256 events, and nothing after its host's death. So the leader compares the reports
//! of the hosts with this record, and adds what is new. The record has all that this comparison needs, so a new leader
//! repeats nothing. An incident that recurs stays one entry with a count, and a busy service pushes out only its own.
//!
//! An incident recurs if it happens again within ten minutes, and its count may be two minutes behind. A project keeps
//! 500 entries, and a service 100 of them. An exit is shown with the command that prints the log of that run.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::records::{Exit, Health, Instance, Report, Wanted};
use crate::state::{Standing, State};

/// For how long an incident is kept, in seconds.
pub const KEPT_SECONDS: u64 = 7 * 24 * 60 * 60;
/// An incident joins an equal one that has happened within this many seconds.
const REPEAT_SECONDS: u64 = 600;
/// Maximum number of entries, and of those of one service.
const ENTRIES_MAX: usize = 500;
const OF_A_SERVICE_MAX: usize = 100;
/// Maximum number of containers or hosts that are noted with the same trouble.
const TROUBLED_MAX: usize = 200;

/// The incidents of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incidents {
    /// The incidents, in the order in which they began.
    pub entries: Vec<Incident>,
    /// For each service, the last time of an entry that was pushed out. Hosts may still report such an exit.
    forgotten: BTreeMap<String, u64>,
    /// The containers that were last seen unhealthy.
    unhealthy: BTreeSet<String>,
    /// The containers that were last seen with a process killed for memory.
    short_of_memory: BTreeSet<String>,
    /// The hosts that were last seen down.
    hosts_down: BTreeSet<String>,
}

/// Something that has happened once, or several times in a row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incident {
    /// What has happened.
    pub kind: IncidentKind,
    /// When it has first happened, in seconds since 1970.
    pub at: u64,
    /// When it has last happened.
    pub last_at: u64,
    /// How often it was seen.
    pub count: u32,
    /// The container; empty for an outage.
    pub container: String,
    /// Its service.
    pub service: String,
    /// Its number.
    pub number: u32,
    /// The host.
    pub host: String,
    /// The code of an exit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
}

/// What an [`Incident`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentKind {
    /// The container has exited, and Portolan has not stopped it.
    Exit,
    /// The kernel has killed one of its processes for lack of memory.
    OutOfMemory,
    /// Its health check has begun to fail.
    Unhealthy,
    /// Its health check passes again.
    Healthy,
    /// It has come to this host, because its last one was lost or drained.
    Move,
    /// The host has stopped answering.
    HostDown,
    /// The host is back.
    HostUp,
    /// A later release has noted it.
    #[default]
    #[serde(other)]
    Unknown,
}

impl Incident {
    /// An incident of a container.
    pub fn of(kind: IncidentKind, name: &str, instance: &Instance, host: &str, at: u64) -> Self {
        Self {
            container: name.to_owned(),
            service: instance.service.clone(),
            number: instance.number,
            ..Self::of_host(kind, host, at)
        }
    }

    fn of_host(kind: IncidentKind, host: &str, at: u64) -> Self {
        Self { kind, at, last_at: at, count: 1, host: host.to_owned(), ..Self::default() }
    }

    /// What has happened in one word, as the actions of the journal have it.
    pub fn action(&self) -> &'static str {
        match self.kind {
            IncidentKind::Exit => "exit",
            IncidentKind::OutOfMemory => "out_of_memory",
            IncidentKind::Unhealthy => "unhealthy",
            IncidentKind::Healthy => "healthy",
            IncidentKind::Move => "move",
            IncidentKind::HostDown => "host_down",
            IncidentKind::HostUp => "host_up",
            IncidentKind::Unknown => "unknown",
        }
    }

    /// The container, or else the host.
    pub fn subject(&self) -> &str {
        if self.container.is_empty() { &self.host } else { &self.container }
    }

    /// What has happened in a few words, without its count.
    pub fn reason(&self) -> String {
        let text = match (self.kind, self.exit_code) {
            (IncidentKind::OutOfMemory, Some(code)) => {
                return format!("killed for lack of memory, exit code {code}");
            }
            (_, Some(code)) => return format!("exit code {code}"),
            (IncidentKind::OutOfMemory, _) => "a process was killed for lack of memory",
            (IncidentKind::Unhealthy, _) => "its health check fails",
            (IncidentKind::Healthy, _) => "its health check passes again",
            (IncidentKind::Move, _) => "its last host was lost or drained",
            (IncidentKind::HostDown, _) => "its agent or its Engine doesn't answer",
            (IncidentKind::HostUp, _) => "it answers again",
            (IncidentKind::Exit | IncidentKind::Unknown, _) => "unknown",
        };
        text.to_owned()
    }

    /// Whether the container's log may say why.
    pub fn has_log(&self) -> bool {
        matches!(
            self.kind,
            IncidentKind::Exit | IncidentKind::OutOfMemory | IncidentKind::Unhealthy
        )
    }

    fn is_repeated_by(&self, new: &Self) -> bool {
        self.kind == new.kind
            && self.container == new.container
            && self.host == new.host
            && self.exit_code == new.exit_code
            && new.at <= self.last_at.saturating_add(REPEAT_SECONDS)
    }
}

impl Incidents {
    /// Adds what the state has of a project, and this record doesn't.
    pub fn observe(&mut self, state: &State, project: &str) {
        let now = state.now;
        self.expire(now);
        self.observe_hosts(state, project);

        let mut last_exits = BTreeMap::new();
        for entry in self.entries.iter().filter(|entry| entry.exit_code.is_some()) {
            let last = last_exits.entry(entry.container.clone()).or_insert(0);
            *last = entry.last_at.max(*last);
        }

        let mut names = BTreeSet::new();
        for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
            let status = state.statuses.get(project).and_then(|all| all.get(host));
            for (name, instance) in &assignment.instances {
                names.insert(name);
                let report = status.and_then(|status| status.reports.get(name));
                let is_wanted = matches!(instance.wanted, Wanted::Run | Wanted::Keep);
                let Some(report) = report.filter(|_| is_wanted) else { continue };

                let seen = |kind| Incident::of(kind, name, instance, host, now);
                let is_new = |exit: &Exit| last_exits.get(name).is_none_or(|last| *last < exit.at);
                if let Some(exit) = report.last_exit.filter(is_new) {
                    self.add_exit(seen(IncidentKind::Exit), exit, now);
                }
                for kind in self.changed_conditions(name, report, now) {
                    self.add(seen(kind));
                }
            }
        }

        self.unhealthy.retain(|name| names.contains(name));
        self.short_of_memory.retain(|name| names.contains(name));
    }

    fn observe_hosts(&mut self, state: &State, project: &str) {
        let used = state.assignments.get(project).into_iter().flat_map(BTreeMap::keys);
        let hosts: BTreeSet<_> = used.chain(&self.hosts_down).cloned().collect();
        for host in hosts {
            let kind = match state.standing(&host) {
                Standing::Down | Standing::Lost if note(&mut self.hosts_down, &host) => {
                    IncidentKind::HostDown
                }
                Standing::Up if self.hosts_down.remove(&host) => IncidentKind::HostUp,
                Standing::Removed => {
                    self.hosts_down.remove(&host);
                    continue;
                }
                _ => continue,
            };
            self.add(Incident::of_host(kind, &host, state.now));
        }
    }

    fn add_exit(&mut self, mut incident: Incident, exit: Exit, now: u64) {
        let forgotten = self.forgotten.get(&incident.service).copied().unwrap_or(0);
        if exit.at <= forgotten || is_expired(exit.at, now) {
            return;
        }

        if exit.is_out_of_memory {
            incident.kind = IncidentKind::OutOfMemory;
        }
        self.add(Incident {
            at: exit.at,
            last_at: exit.at,
            exit_code: Some(exit.code),
            ..incident
        });
    }

    /// Notes the health and the memory of a container, and returns what has changed.
    fn changed_conditions(&mut self, name: &str, report: &Report, now: u64) -> Vec<IncidentKind> {
        let mut changes = Vec::new();

        // The Engine calls every container unhealthy that has ended.
        match report.health.filter(|_| report.phase == crate::Phase::Running) {
            Some(Health::Unhealthy) if note(&mut self.unhealthy, name) => {
                changes.push(IncidentKind::Unhealthy);
            }
            Some(Health::Healthy) if self.unhealthy.remove(name) => {
                changes.push(IncidentKind::Healthy);
            }
            _ => {}
        }

        let is_told_by_exit = report.last_exit.is_some_and(|exit| {
            exit.is_out_of_memory && now <= exit.at.saturating_add(REPEAT_SECONDS)
        });
        if !report.is_out_of_memory {
            self.short_of_memory.remove(name);
        } else if note(&mut self.short_of_memory, name) && !is_told_by_exit {
            changes.push(IncidentKind::OutOfMemory);
        }
        changes
    }

    /// Adds an incident, or counts it as a repetition.
    pub fn add(&mut self, new: Incident) {
        if let Some(same) = self.entries.iter_mut().rfind(|entry| entry.is_repeated_by(&new)) {
            same.last_at = same.last_at.max(new.at);
            same.count = same.count.saturating_add(1);
            return;
        }

        let is_alike = |entry: &Incident| entry.service == new.service;
        if self.entries.iter().filter(|entry| is_alike(entry)).count() >= OF_A_SERVICE_MAX {
            self.forget(self.entries.iter().position(is_alike).unwrap_or(0));
        } else if self.entries.len() >= ENTRIES_MAX {
            self.forget(0);
        }
        let place = self.entries.partition_point(|entry| entry.at <= new.at);
        self.entries.insert(place, new);
    }

    fn forget(&mut self, index: usize) {
        let Incident { service, last_at, .. } = self.entries.remove(index);
        let last = self.forgotten.entry(service).or_default();
        *last = last_at.max(*last);
    }

    /// Drops what is older than a week.
    pub fn expire(&mut self, now: u64) {
        self.entries.retain(|entry| !is_expired(entry.last_at, now));
        self.forgotten.retain(|_, at| !is_expired(*at, now));
    }

    /// Whether `earlier` has the same incidents, apart from their counts.
    pub fn only_repeats(&self, earlier: &Self) -> bool {
        let is_same = |(one, other): (&Incident, &Incident)| {
            one.at == other.at && one.kind == other.kind && one.container == other.container
        };
        self.entries.len() == earlier.entries.len()
            && self.entries.iter().zip(&earlier.entries).all(is_same)
    }
}

fn is_expired(at: u64, now: u64) -> bool {
    at.saturating_add(KEPT_SECONDS) < now
}

/// Adds a name to a set that has room. Returns whether it is new there.
fn note(set: &mut BTreeSet<String>, name: &str) -> bool {
    set.len() < TROUBLED_MAX && set.insert(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Assignment, Host, Phase, Status};

    /// The project `p` on the host `h1`, which is up.
    struct Fleet {
        state: State,
        incidents: Incidents,
    }

    impl Fleet {
        fn new() -> Self {
            let mut state = State { now: 1_000_000, ..State::default() };
            state.hosts.insert("h1".to_owned(), Host::default());
            state.live.insert("h1".to_owned());
            Self { state, incidents: Incidents::default() }
        }

        /// Lets time pass, and the host report a container of this service.
        fn report(&mut self, seconds: u64, service: &str, change: impl Fn(&mut Report, u64)) {
            self.state.now += seconds;
            let name = format!("p-{service}-1");
            let instance = Instance {
                service: service.to_owned(),
                wanted: Wanted::Run,
                ..Instance::default()
            };
            let assignments = self.state.assignments.entry("p".to_owned()).or_default();
            let assignment: &mut Assignment = assignments.entry("h1".to_owned()).or_default();
            assignment.instances.insert(name.clone(), instance);

            let statuses = self.state.statuses.entry("p".to_owned()).or_default();
            let status: &mut Status = statuses.entry("h1".to_owned()).or_default();
            let report = status.reports.entry(name).or_default();
            report.phase = Phase::Running;
            change(report, self.state.now);

            // A second look, as by a new leader, must add nothing.
            self.incidents.observe(&self.state, "p");
            let first = self.incidents.clone();
            self.incidents.observe(&self.state, "p");
            assert_eq!(self.incidents, first);
        }

        fn exit(&mut self, seconds: u64, service: &str, code: i64) {
            self.report(seconds, service, |report, at| {
                report.last_exit = Some(Exit { at, code, is_out_of_memory: code == 137 });
                report.is_out_of_memory = code == 137;
            });
        }

        fn lines(&self) -> Vec<String> {
            let line = |entry: &Incident| {
                format!("{} x{}: {}", entry.subject(), entry.count, entry.reason())
            };
            self.incidents.entries.iter().map(line).collect()
        }
    }

    #[test]
    fn exits_kills_health_and_outages_are_noted_in_their_order() {
        let mut fleet = Fleet::new();
        fleet.report(1, "web", |report, _| report.health = Some(Health::Healthy));
        fleet.exit(1, "web", 77);
        fleet.exit(1, "web", 137);
        fleet.report(1, "db", |report, _| report.is_out_of_memory = true);
        fleet.report(1, "web", |report, _| report.health = Some(Health::Unhealthy));
        fleet.report(1, "web", |report, _| report.health = Some(Health::Healthy));
        fleet.state.live.clear();
        fleet.report(1, "web", |_, _| ());
        fleet.state.live.insert("h1".to_owned());
        fleet.report(1, "web", |_, _| ());
        assert_eq!(
            fleet.lines(),
            [
                "p-web-1 x1: exit code 77",
                "p-web-1 x1: killed for lack of memory, exit code 137",
                "p-db-1 x1: a process was killed for lack of memory",
                "p-web-1 x1: its health check fails",
                "p-web-1 x1: its health check passes again",
                "h1 x1: its agent or its Engine doesn't answer",
                "h1 x1: it answers again",
            ]
        );
    }

    #[test]
    fn a_restart_loop_is_one_entry() {
        let mut fleet = Fleet::new();
        fleet.exit(1, "web", 1);
        let first = fleet.incidents.clone();
        for _ in 1..1000 {
            fleet.exit(10, "web", 1);
        }
        assert_eq!(fleet.lines(), ["p-web-1 x1000: exit code 1"]);
        assert!(fleet.incidents.only_repeats(&first));
        fleet.exit(10, "web", 2);
        assert!(!fleet.incidents.only_repeats(&first));
    }

    #[test]
    fn a_busy_service_pushes_out_only_its_own_entries_and_all_go_after_a_week() {
        let mut fleet = Fleet::new();
        fleet.exit(1, "db", 3);
        for _ in 0..600 {
            fleet.exit(REPEAT_SECONDS + 1, "job", 0);
        }
        assert_eq!(fleet.lines().len(), OF_A_SERVICE_MAX + 1);
        assert_eq!(fleet.lines()[0], "p-db-1 x1: exit code 3");
        fleet.report(KEPT_SECONDS + 1, "db", |_, _| ());
        assert_eq!(fleet.incidents, Incidents::default());
    }

    #[test]
    fn an_exit_that_was_pushed_out_does_not_come_back() {
        let mut fleet = Fleet::new();
        for number in 0..ENTRIES_MAX + 20 {
            fleet.exit(1, &format!("s{number}"), 1);
        }
        assert_eq!(fleet.lines().len(), ENTRIES_MAX);
        assert_eq!(fleet.lines()[0], "p-s20-1 x1: exit code 1");
    }
}
