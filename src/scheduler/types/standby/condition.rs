//! The one diagnosis of a project's standby, for `status`, alerts, commands and the leader (pure).

use std::fmt;

use jiff::Timestamp;

use super::handover::Handover;
use super::record::{Direction, Machine, Standby};
use super::report::{Contact, StandbyReport};
use crate::state::{Standing, State};

/// How well a project is protected. Its sentence follows the words "the standby of PROJECT".
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum Condition {
    /// The standby host has a recent snapshot. The lag is unknown without samples.
    Ready { host: String, behind_ms: Option<u64> },
    /// Data moves in or out.
    Converting { host: String, direction: Direction },
    /// A planned move is under way.
    Moving { from: String, to: String },
    /// A conversion or a planned move was given up.
    Failed { why: String },
    /// A host can't do its part.
    HostError { host: String, error: String },
    /// No host can be the standby host.
    NoHost { why: String },
    /// The first snapshot is on its way.
    Seeding { host: String },
    /// The standby host is down.
    Down { host: String },
    /// The standby host has the data, but could not run the services.
    Unfit { host: String, why: String },
    /// The standby host is too far behind.
    Late { host: String, behind_ms: Option<u64> },
    /// The active host is down, and the standby host will take over by itself.
    FailingOver { from: String, to: String, after_ms: u64 },
    /// The active host can't serve, and the standby host will take over by itself.
    HandingOver { from: String, to: String, why: String },
    /// The active host is down or can't serve, and only a command starts the services on the standby host.
    AwaitsCommand { project: String, from: String, to: String, why: Manual, loss: DataLoss },
    /// The active host is not up, but is known to run.
    StillRuns { host: String },
    /// The active host is down, and no host that is up has a snapshot.
    NoSnapshot { host: String },
}

/// Why a failover needs a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Manual {
    /// The file has `x-standby: true`.
    #[error("x-standby has no max_loss")]
    NoMaxLoss,
    /// The active host has disarmed the failover, or never armed it.
    #[error("the standby may be more than max_loss behind")]
    TooFarBehind,
    /// No agent would have fenced the active host.
    #[error("its agent had stopped, so its containers may still run")]
    Unattended,
    /// Its report is gone with it.
    #[error("it was removed from the cluster")]
    Removed,
    /// The services would get an empty folder.
    #[error("the standby host lacks {0}, which a service mounts")]
    LacksPath(String),
    /// That data would get another name.
    #[error("the standby host has other data at {0}")]
    OccupiedPath(String),
}

/// The writes that a failover gives up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataLoss {
    /// The time up to which the standby has all writes, in milliseconds since 1970; 0 until its host has reported that.
    pub as_of_ms: u64,
}

impl DataLoss {
    /// What the host with this report would lose.
    pub fn of(report: &StandbyReport) -> Self {
        let as_of_ms = report.newest.map_or(0, |(_, as_of_ms)| as_of_ms);
        Self { as_of_ms }
    }
}

impl fmt::Display for DataLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.as_of_ms == 0 {
            return f.write_str("the writes after the last snapshot");
        }

        write!(f, "the writes after {}", moment(self.as_of_ms))
    }
}

/// A time in milliseconds since 1970, to the second.
pub fn moment(millis: u64) -> String {
    let time = Timestamp::from_millisecond(i64::try_from(millis).unwrap_or_default());
    time.unwrap_or_default().strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

impl Condition {
    /// Whether the project would not fail over as its file asks, or doesn't run.
    pub fn is_problem(&self) -> bool {
        !matches!(self, Self::Ready { .. })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready { host, behind_ms: None } => write!(f, "is on {host}"),
            Self::Ready { host, behind_ms: Some(millis) } => {
                write!(f, "is on {host}, {} s behind", millis.div_ceil(1000))
            }
            Self::Converting { host, direction: Direction::In } => {
                write!(f, "is being set up: {host} moves the data in")
            }
            Self::Converting { host, .. } => write!(f, "is ending: {host} moves the data out"),
            Self::Moving { from, to } => write!(f, "on {to} is taking over from {from}"),
            Self::Failed { why } => write!(f, "has failed: {why}"),
            Self::HostError { host, error } => write!(f, "fails on {host}: {error}"),
            Self::NoHost { why } => write!(f, "is missing: {why}"),
            Self::Seeding { host } => write!(f, "is missing until {host} has its first snapshot"),
            Self::Down { host } => write!(f, "is missing: its host {host} is down"),
            Self::Unfit { host, why } => write!(f, "is on {host}, which can't take over: {why}"),
            Self::Late { host, behind_ms: None } => write!(f, "on {host} is late"),
            Self::Late { host, behind_ms: Some(millis) } => {
                write!(f, "on {host} is late: it is {} s behind", millis.div_ceil(1000))
            }
            Self::FailingOver { from, to, after_ms } => {
                write!(f, "on {to} takes over when {from} has been gone for {} s", after_ms / 1000)
            }
            Self::HandingOver { from, to, why } => {
                write!(f, "on {to} is about to take over, because {from} can't serve: {why}")
            }
            Self::AwaitsCommand { project, from, to, why, loss } => write!(
                f,
                "on {to} doesn't take over from {from} by itself: {why}. \"portolan compose -p {project} \
                 failover\" starts the services on {to}, and loses {loss}"
            ),
            Self::StillRuns { host } => write!(
                f,
                "doesn't take over, because {host} still answers and may run the services. Start its agent and its \
                 Docker Engine, or switch it off. If it was reinstalled, run \"portolan node rm {host}\" and then \"portolan compose failover\""
            ),
            Self::NoSnapshot { host } => write!(
                f,
                "can't take over from {host}, because no host that is up has a snapshot. Bring {host} or the standby \
                 host back. If both are gone for good, remove them with \"portolan node rm\", and restore a backup"
            ),
        }
    }
}

/// The condition of a project's standby; `None` if it has none.
pub fn condition(state: &State, project: &str) -> Option<Condition> {
    let record = state.standbys.get(project).filter(|record| !record.has_ended)?;
    let active = record.active.name.clone();

    if let Some(handover) = Handover::of(state, project) {
        return Some(with_unable_active(project, record, handover));
    }
    if !record.parts.is_empty() && state.standing_of(&record.active) != Standing::Up {
        return Some(without_active(state, project, record));
    }
    if let Some(why) = record.failure.clone() {
        return Some(Condition::Failed { why });
    }
    if let Some(error) = host_error(state, project, record) {
        return Some(error);
    }
    if let Some(conversion) = &record.conversion {
        return Some(Condition::Converting { host: active, direction: conversion.direction });
    }
    if record.parts.is_empty() {
        // A project without data has nothing to protect.
        let has_data = !record.users.is_empty();
        return has_data
            .then_some(Condition::Converting { host: active, direction: Direction::In });
    }

    Some(with_active(state, project, record))
}

fn with_unable_active(project: &str, record: &Standby, handover: Handover) -> Condition {
    let from = record.active.name.clone();
    let to = record.standby.as_ref().map_or_default(|host| host.name.clone());
    let has_failed = record.switch.is_none() && record.failure.is_some();
    let needs = handover.needs.or(handover.loss_needs.filter(|_| has_failed));
    match needs.filter(|_| !record.is_failover_confirmed) {
        Some(why) => Condition::AwaitsCommand {
            project: project.to_owned(),
            from,
            to,
            why,
            loss: DataLoss::default(),
        },
        None => Condition::HandingOver { from, to, why: handover.why },
    }
}

fn host_error(state: &State, project: &str, record: &Standby) -> Option<Condition> {
    let hosts = [&record.active].into_iter().chain(&record.standby).chain(&record.candidate);
    let mut up = hosts.filter(|host| state.standing_of(host) == Standing::Up);

    // The cause of a failed transfer is rather a host that is down than the sender's error.
    if record.standby.as_ref().is_some_and(|host| state.standing_of(host) != Standing::Up) {
        up.next();
    }
    up.find_map(|host| {
        let report = state.standby_report(project, host)?;
        let mut error = report.error.clone()?;
        // This condition hides `Late`, which tells that a failover would need a command.
        if report.is_late && *host == record.active && record.standby.is_some() {
            error.push_str(". The standby is late");
        }
        Some(Condition::HostError { host: host.name.clone(), error })
    })
}

fn with_active(state: &State, project: &str, record: &Standby) -> Condition {
    let standby = record.standby.as_ref().filter(|host| state.standing_of(host) == Standing::Up);
    let Some(standby) = standby else {
        return match (&record.candidate, &record.standby, &record.misfit) {
            (Some(candidate), ..) => Condition::Seeding { host: candidate.name.clone() },
            (None, Some(down), _) => Condition::Down { host: down.name.clone() },
            (None, None, why) => Condition::NoHost {
                why: why.clone().unwrap_or_else(|| "the scheduler has yet to choose a host".into()),
            },
        };
    };

    let host = standby.name.clone();
    if record.switch.is_some() {
        return Condition::Moving { from: record.active.name.clone(), to: host };
    }
    if let Some(why) = record.misfit.clone() {
        return Condition::Unfit { host, why };
    }
    if let Some(path) = lacking_path(state, project, standby) {
        let why = format!("it lacks {path}, which a service mounts; copy that there");
        return Condition::Unfit { host, why };
    }
    if let Some(path) = occupied_path(state, project, standby) {
        return Condition::Unfit {
            host,
            why: format!("it has other data at {path}; move that away"),
        };
    }

    let lag = state.lags.get(&record.active.name).and_then(|lags| lags.get(project));
    let behind_ms = lag.and_then(|lag| lag.behind_ms);
    let is_late = state.standby_report(project, &record.active).is_none_or(|own| own.is_late);
    if is_late || report_with_snapshot(state, project, standby).is_none() {
        Condition::Late { host, behind_ms }
    } else {
        Condition::Ready { host, behind_ms }
    }
}

fn without_active(state: &State, project: &str, record: &Standby) -> Condition {
    let from = record.active.name.clone();
    let standby = record.standby.as_ref();
    let report = standby.and_then(|host| report_with_snapshot(state, project, host));
    let Some((standby, report)) = standby.zip(report) else {
        return Condition::NoSnapshot { host: from };
    };

    let to = standby.name.clone();
    let is_same = state.standing_of(&record.active) != Standing::Removed;
    let has_lease = is_same && state.live.contains(&from);
    // Another machine may answer at the address of one that was removed.
    let may_serve = is_same && !is_fenced_by_kernel(state, record, report);
    if has_lease
        || report.contact == Contact::Heard
        || report.contact == Contact::Answering && may_serve
    {
        return Condition::StillRuns { host: from };
    }

    match why_manual(state, project, standby, report) {
        Some(why) if !record.is_failover_confirmed => {
            let loss = DataLoss::of(report);
            Condition::AwaitsCommand { project: project.to_owned(), from, to, why, loss }
        }
        _ => Condition::FailingOver { from, to, after_ms: record.rule.after_ms },
    }
}

/// The report of a host that is up, and has a snapshot on which the services could start.
pub fn report_with_snapshot<'a>(
    state: &'a State,
    project: &str,
    host: &Machine,
) -> Option<&'a StandbyReport> {
    let report = state.standby_report(project, host)?;
    let is_current = report.revision >= state.standbys.get(project)?.settled;
    (is_current && report.has_snapshot && state.standing_of(host) == Standing::Up).then_some(report)
}

/// A path that services read on the active host, and that another host doesn't have.
pub fn lacking_path<'a>(state: &'a State, project: &str, host: &Machine) -> Option<&'a String> {
    let record = state.standbys.get(project)?;
    let theirs = &state.standby_report(project, host)?.present_paths;
    let needed = &state.standby_report(project, &record.active)?.present_paths;
    needed.difference(theirs).find(|path| record.other_paths.contains(*path))
}

/// A path of the data at which another host has something else.
pub fn occupied_path<'a>(state: &'a State, project: &str, host: &Machine) -> Option<&'a String> {
    let theirs = &state.standby_report(project, host)?.present_paths;
    state.standbys.get(project)?.paths().find(|path| theirs.contains(*path))
}

pub(super) fn misplaced_path(state: &State, project: &str, host: &Machine) -> Option<Manual> {
    let lacking = lacking_path(state, project, host).cloned().map(Manual::LacksPath);
    lacking.or_else(|| occupied_path(state, project, host).cloned().map(Manual::OccupiedPath))
}

/// Whether the active host's kernel has ended the project's traffic, by this report of the standby host. An agent that has recorded
/// its stop has lifted the lease.
pub fn is_fenced_by_kernel(state: &State, record: &Standby, report: &StandbyReport) -> bool {
    report.has_lease_ended
        && report.generation == record.generation
        && record.rule.max_loss_ms.is_some()
        && state.hosts.get(&record.active.name).is_some_and(|host| !host.is_away)
}

/// Why the loss of the active host would cause no automatic failover to the standby host with this report.
pub fn why_manual(
    state: &State,
    project: &str,
    standby: &Machine,
    report: &StandbyReport,
) -> Option<Manual> {
    let record = state.standbys.get(project)?;
    if record.rule.max_loss_ms.is_none() {
        return Some(Manual::NoMaxLoss);
    }
    let Some(of_active) = state.standby_report(project, &record.active) else {
        return Some(Manual::Removed);
    };
    let is_unattended =
        report.contact == Contact::Unattended && !is_fenced_by_kernel(state, record, report);
    if is_unattended || state.hosts[&record.active.name].is_away {
        return Some(Manual::Unattended);
    }

    let is_armed = report.armed.is_some_and(|number| number > of_active.disarmed);
    if !is_armed || report.generation != record.generation {
        return Some(Manual::TooFarBehind);
    }
    misplaced_path(state, project, standby)
}
