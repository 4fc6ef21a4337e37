//! Finds what is wrong in the fleet at one moment (pure).
//!
//! A problem whose alert is open has to get clearly better before it counts as gone, and what can't be
//! seen at the moment doesn't count as gone either.
//!
//! | alert | opens | ends |
//! |---|---|---|
//! | `quorum_at_risk` | after 6 s | when the server has caught up, or was removed |
//! | `replicas_differ` | when no majority has the same data | when a comparison of all servers finds a majority |
//! | `host_down` | after 6 s, or 12 s for the Engine | when the host is back, or was removed |
//! | `datacenter_down` | after 6 s without any path | when requests arrive again, or after `unlink` |
//! | `etcd_full` | when the quota or an alarm stops writes | when writes are accepted |
//! | `zookeeper_full` | at 99 % of the quota | below 95 % |
//! | `etcd_nearly_full`, `zookeeper_nearly_full` | at 70 % | below 65 % |
//! | `disk_full` | at 90 %, on a host with `--docker` | below 85 % |
//! | `disk_damaged` | when a damaged file is found | when it is repaired, and 24 hours have passed |
//! | `update_failed` for `etcd` or `zookeeper` | when the port has waited ten minutes for an older server | when the port opens |
//! | `backup_failed` | see below | when a backup succeeds |
//! | `site_unreachable` | after 12 s; see below | when visitors reach the site |
//!
//! `backup_failed` opens if a backup, its test, a pruning or a check has failed, if the last backup may lack data, or if no backup has
//! succeeded for two intervals and ten minutes.
//!
//! `site_unreachable` opens if no entry host serves the name, if DNS leads to an address that doesn't serve it, if all replicas of its
//! service have exited, if its login service is missing, or if an order has failed while the site has no valid certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::model::{DataFindings, FindingKind, MemberStatus, Node, ServerHealth};
use client::Datacenter;
use fleet_types::limits::ABSENCE_DELAY;
use fleet_types::reasons::Explanation as _;
use fleet_types::{Problem, Standing, State};

use super::cause::Cause;
use super::records::{Alert, Kind, Subject};
use super::{keyspaces, services, standbys};

/// How long a problem that is certain waits for others, with which it shares a message.
pub(super) const BRIEFLY: Duration = Duration::from_secs(2);
/// How long a host or a server is missing before its alert. A crashed agent is back sooner.
const HOST_HOLD: Duration = Duration::from_secs(6);
/// How long a link is down before its alert. Another server takes a link over sooner.
const LINK_HOLD: Duration = Duration::from_secs(6);
/// How long visitors can't reach a site before its alert. A new route or a new Caddy answers sooner.
const SITE_HOLD: Duration = Duration::from_secs(12);
/// A server that has not answered the leader for this time is missing.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// A disk's alert begins at this percentage.
const DISK_FULL: u64 = 90;
/// It lasts down to this one.
const DISK_STILL_FULL: u64 = 85;
/// Maximum number of open alerts of one kind. One more stands for all others.
pub(super) const OF_A_KIND_MAX: usize = 50;
/// Maximum length of a text, in bytes.
const TEXT_BYTES_MAX: usize = 400;
/// Maximum length of a folder's name, in bytes.
const PATH_BYTES_MAX: usize = 200;

/// What the leader knows.
#[derive(Clone, Copy)]
pub(super) struct Facts<'a> {
    pub state: &'a State,
    /// The hosts that have an identity, each with what gossip knows of it.
    pub members: &'a BTreeMap<String, Option<MemberStatus>>,
    pub servers: &'a [ServerHealth],
    /// The servers that answer, but have not caught up.
    pub lagging: &'a [String],
    /// `None` while a server may not know the alerts for it.
    pub damage: Option<&'a DataFindings>,
    pub server_nodes: &'a [Arc<Node>],
    pub datacenters: &'a [Datacenter],
    /// Whether all servers know the alert for a site.
    pub reports_sites: bool,
    /// Whether they know those for standbys.
    pub reports_standbys: bool,
    /// Seconds since 1970.
    pub now: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub text: String,
    /// How long it must last until it is an alert.
    pub hold: Duration,
}

pub(super) type Findings = BTreeMap<Subject, Finding>;

/// Collects the findings.
pub(super) struct Search<'a> {
    open: BTreeMap<&'a Subject, &'a Alert>,
    found: Findings,
}

impl Search<'_> {
    pub(super) fn is_open(&self, subject: &Subject) -> bool {
        self.open.contains_key(subject)
    }

    /// Of two findings for a subject, the first one counts.
    pub(super) fn add(&mut self, subject: Subject, hold: Duration, cause: &Cause<'_>) {
        self.found.entry(subject).or_insert_with(|| Finding {
            text: one_line(&cause.sentence().redacted(), TEXT_BYTES_MAX),
            hold,
        });
    }

    /// Keeps the open alerts of a kind about which nothing is known.
    pub(super) fn keep(&mut self, kind: Kind, is_unknown: impl Fn(&Subject) -> bool) {
        let open = self.open.values().filter(|alert| alert.subject.kind == kind);
        for alert in open.filter(|alert| is_unknown(&alert.subject)).copied().collect::<Vec<_>>() {
            self.add(alert.subject.clone(), BRIEFLY, &Cause::Recorded(&alert.text));
        }
    }

    /// Replaces what is too many of a kind by one finding. Open alerts keep their places.
    fn bounded(self) -> Findings {
        let (mut all, new): (Findings, Findings) =
            self.found.into_iter().partition(|(subject, _)| self.open.contains_key(subject));
        let mut counts = BTreeMap::<_, usize>::new();
        for subject in all.keys() {
            *counts.entry(subject.kind).or_default() += 1;
        }
        for (subject, finding) in new {
            let (kind, count) = (subject.kind, counts.entry(subject.kind).or_default());
            *count += 1;
            if *count <= OF_A_KIND_MAX {
                all.insert(subject, finding);
            } else {
                let text = Cause::Others { count: *count - OF_A_KIND_MAX, kind }.to_string();
                let others = Subject { name: "others".to_owned(), ..Subject::of(kind) };
                all.insert(others, Finding { text, ..finding });
            }
        }
        all
    }
}

pub(super) fn find(facts: Facts<'_>, open: &[Alert]) -> Findings {
    let open = open.iter().map(|alert| (&alert.subject, alert)).collect();
    let mut search = Search { open, found: Findings::new() };
    quorum(facts, &mut search);
    hosts(facts, &mut search);
    links(facts.datacenters, &mut search);
    disks(facts.state, &mut search);
    damage(facts.damage, &mut search);
    keyspaces::search(facts.server_nodes, &mut search);
    services::search(facts.state, facts.now, &mut search);
    if facts.reports_standbys {
        standbys::search(facts.state, facts.now, &mut search);
    }
    if facts.reports_sites {
        for (name, problem) in ingress::outages(facts.state, facts.now) {
            let subject = Subject { name, ..Subject::of(Kind::SiteUnreachable) };
            search.add(subject, SITE_HOLD, &Cause::Problem(Problem::Ingress(problem)));
        }
    }
    for (name, problem) in ingress::endings(facts.state, facts.now) {
        let subject = Subject { name, ..Subject::of(Kind::CertificateEnding) };
        search.add(subject, BRIEFLY, &Cause::Problem(Problem::Ingress(problem)));
    }
    for (name, problem) in fleet_types::backups::problems(facts.state, facts.now) {
        search.add(
            Subject { name, ..Subject::of(Kind::BackupFailed) },
            BRIEFLY,
            &Cause::Problem(problem),
        );
    }
    search.bounded()
}

/// A datacenter that is only reached through others is reported by those.
fn links(datacenters: &[Datacenter], search: &mut Search<'_>) {
    for other in datacenters.iter().filter(|other| other.is_linked && !other.is_up) {
        let subject = Subject { name: other.name.clone(), ..Subject::of(Kind::DatacenterDown) };
        let cause = Cause::DatacenterDown { name: &other.name, why: other.last_error.as_deref() };
        search.add(subject, LINK_HOLD, &cause);
    }
}

/// Whether the agent was stopped on purpose, as for an upgrade.
fn is_away(facts: Facts<'_>, host: &str) -> bool {
    let status = facts.members.get(host).copied().flatten();
    matches!(status, Some(MemberStatus::Leaving | MemberStatus::Left))
        || facts.state.hosts.get(host).is_some_and(|record| record.is_away)
}

fn is_silent(server: &ServerHealth) -> bool {
    !server.leader && server.last_contact.is_none_or(|age| age > SILENCE_MAX)
}

fn quorum(facts: Facts<'_>, search: &mut Search<'_>) {
    let voters = facts.servers.iter().filter(|server| server.voter);
    let missing: Vec<_> = voters
        .clone()
        .filter(|server| is_silent(server) || facts.lagging.contains(&server.name))
        .map(|server| server.name.as_str())
        .collect();
    let (count, there) = (voters.clone().count(), voters.count() - missing.len());
    if !missing.is_empty() && there <= count / 2 + 1 {
        let are_away = missing.iter().all(|host| is_away(facts, host));
        let cause = Cause::QuorumAtRisk { answering: there, voters: count, missing };
        let hold = if are_away { ABSENCE_DELAY } else { HOST_HOLD };
        search.add(Subject::of(Kind::QuorumAtRisk), hold, &cause);
    }
}

fn hosts(facts: Facts<'_>, search: &mut Search<'_>) {
    let Facts { state, members, .. } = facts;
    for host in members.keys().chain(state.hosts.keys()).collect::<BTreeSet<_>>() {
        let is_alive = members.get(host).is_none_or(|status| *status == Some(MemberStatus::Alive))
            && !facts
                .servers
                .iter()
                .any(|server| server.name == *host && server.voter && is_silent(server));
        let has_containers = matches!(state.standing(host), Standing::Up | Standing::Removed);
        if is_alive && has_containers {
            continue;
        }
        let subject = Subject { host: host.clone(), ..Subject::of(Kind::HostDown) };
        // A host is drained for its maintenance.
        if state.is_drained(host) && !search.is_open(&subject) {
            continue;
        }
        let problem = state.hosts.get(host).and_then(|record| record.problem.as_ref());
        let (hold, cause) = match problem.filter(|_| is_alive && state.live.contains(host)) {
            Some(why) => (HOST_HOLD * 2, Cause::EngineFails { host, why }),
            None if is_away(facts, host) => (ABSENCE_DELAY, Cause::AgentStopped { host }),
            None => (HOST_HOLD, Cause::HostSilent { host }),
        };
        search.add(subject, hold, &cause);
    }
}

fn disks(state: &State, search: &mut Search<'_>) {
    for (host, sample) in &state.samples {
        for disk in &sample.host.disks {
            let (name, percent) = (one_line(&disk.path, PATH_BYTES_MAX), disk.percent());
            let subject = Subject { host: host.clone(), name, ..Subject::of(Kind::DiskFull) };
            if percent >= if search.is_open(&subject) { DISK_STILL_FULL } else { DISK_FULL } {
                let cause =
                    Cause::DiskFull { host, path: &disk.path, percent, free_bytes: disk.free };
                search.add(subject, BRIEFLY, &cause);
            }
        }
    }
    search.keep(Kind::DiskFull, |Subject { host, .. }| {
        let is_measured =
            state.samples.get(host).is_some_and(|sample| !sample.host.disks.is_empty());
        !is_measured && state.hosts.contains_key(host)
    });
}

fn damage(findings: Option<&DataFindings>, search: &mut Search<'_>) {
    for finding in findings.iter().flat_map(|findings| &findings.found) {
        let kind = match finding.kind {
            // This server leads, so the other one is merely behind or cut off.
            FindingKind::Leaderless { .. } => continue,
            FindingKind::Disagreement { .. } | FindingKind::SetAside { .. } => Kind::ReplicasDiffer,
            _ => Kind::DiskDamaged,
        };
        let subject = Subject {
            host: finding.server.clone(),
            name: one_line(&finding.file, PATH_BYTES_MAX),
            ..Subject::of(kind)
        };
        search.add(subject, BRIEFLY, &Cause::Recorded(&finding.to_string()));
    }
    for kind in [Kind::DiskDamaged, Kind::ReplicasDiffer] {
        search.keep(kind, |subject| {
            findings.is_none_or(|findings| findings.silent.contains(&subject.host))
        });
    }
}

/// Shortens untrusted text, and takes out what could begin a line or change the direction of one.
pub(super) fn one_line(text: &str, bytes_max: usize) -> String {
    let is_layout = |sign: char| matches!(sign, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let mut line = String::new();
    for sign in text.chars() {
        if line.len() + sign.len_utf8() + '…'.len_utf8() > bytes_max {
            line.push('…');
            break;
        }
        line.push(if sign.is_control() || is_layout(sign) { ' ' } else { sign });
    }
    line
}
