//! Chooses one copy of a service whose copies have their own volumes (pure).
//!
//! A backup names such a volume by its pattern. So the history goes on when another copy is saved, and any copy can
//! get the data.

use std::cmp::Reverse;

use super::records::{Machine, Method, deployed};
use crate::records::{Health, Phase, Report, Role, Wanted};
use crate::state::{Standing, State};

/// A copy with volumes of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataCopy {
    /// Its number.
    pub number: u32,
    /// The machine with its volumes.
    pub host: Machine,
}

/// Why no copy can be saved now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum NoCopy {
    #[error("no replica is ready for the command")]
    NotReady,
    #[error("no replica is a working primary, so none is known to have the present data")]
    NoPrimary,
    #[error("no replica is healthy, and a pause of the primary could cause a failover")]
    NoReplica,
    #[error(
        "without a health check, a replica that is still filling looks like a full one; add one, or use command"
    )]
    NoHealthCheck,
}

/// A copy whose container may run.
struct Candidate<'a> {
    copy: DataCopy,
    report: &'a Report,
    /// Whether it serves, and its report is up to date.
    works: bool,
}

fn candidates<'a>(state: &'a State, name: &str) -> Vec<Candidate<'a>> {
    let (project, service) = name.split_once('/').unwrap_or_default();
    let mut all = Vec::new();
    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let is_up = state.standing(host) == Standing::Up;
        let machine = Machine::named(state, host).filter(|_| is_up || state.is_unattended(host));
        let status = state.statuses.get(project).and_then(|all| all.get(host));
        let Some((machine, status)) = machine.zip(status) else { continue };
        let own = assignment.instances.iter().filter(|(_, instance)| instance.service == service);
        all.extend(own.filter_map(|(container, instance)| {
            let report = status.reports.get(container).filter(|report| report.phase.is_alive())?;
            let works = is_up
                && instance.wanted == Wanted::Run
                && report.order == instance.order
                && report.phase == Phase::Running
                && report.health.map_or(report.is_serving, |health| health == Health::Healthy);
            let copy = DataCopy { number: instance.number, host: machine.clone() };
            Some(Candidate { copy, report, works })
        }));
    }
    all
}

fn latest_primary<'a>(all: &'a [Candidate<'a>]) -> Option<&'a Candidate<'a>> {
    let primaries = all.iter().filter_map(|candidate| match candidate.report.role? {
        Role::Primary { term } => Some((term, candidate)),
        Role::Replica => None,
    });
    primaries.max_by_key(|(term, _)| *term).map(|(_, primary)| primary)
}

/// The copies of `PROJECT/SERVICE` that may be saved now, the best first. There are none if its copies share their volumes.
///
/// # Errors
///
/// If no copy is known to have all data, or if its pause could cause a failover.
pub fn copies_to_save(state: &State, name: &str) -> Result<Vec<DataCopy>, NoCopy> {
    let Some(service) = deployed(state, name).filter(|service| service.has_copy_volumes()) else {
        return Ok(Vec::new());
    };
    let mut all = candidates(state, name);
    let is_alone = all.len() == 1;
    all.retain(|candidate| candidate.works);
    // That host has a working copy, and its repository has most of the data.
    let last_host = state.backups.services.get(name).map(|record| &record.last.place.owner);
    all.sort_by_key(|Candidate { copy, .. }| (Some(&copy.host) != last_host, Reverse(copy.number)));
    let mut why = NoCopy::NotReady;
    if service.primary.is_some() {
        let primary = latest_primary(&all).ok_or(NoCopy::NoPrimary)?;
        let method = service.upkeep.backup.as_ref().map(|rule| &rule.method);
        if is_alone || matches!(method, Some(Method::Command(_))) {
            return Ok(vec![primary.copy.clone()]);
        }
        why =
            if primary.report.health.is_some() { NoCopy::NoReplica } else { NoCopy::NoHealthCheck };
        all.retain(|Candidate { report, .. }| {
            report.role == Some(Role::Replica) && report.health.is_some()
        });
    }
    if all.is_empty() {
        Err(why)
    } else {
        Ok(all.into_iter().map(|candidate| candidate.copy).collect())
    }
}

/// The copy of `PROJECT/SERVICE` that gets a backup. Its host is gone only if those of all copies are.
///
/// It is the primary, so that an interrupted restore leaves the newest data. Without one, it is the first whose host is up.
pub fn copy_to_restore(state: &State, name: &str) -> Option<DataCopy> {
    let service = deployed(state, name).filter(|service| service.has_copy_volumes())?;
    let primary = latest_primary(&candidates(state, name)).map(|primary| primary.copy.number);
    let all = (1..=service.replicas.max(1)).filter_map(|number| {
        let record = service.volumes_of_copy(number).find_map(|name| state.volumes.get(&name))?;
        Some(DataCopy {
            number,
            host: Machine { name: record.host.clone(), id: record.id.clone() },
        })
    });
    all.min_by_key(|DataCopy { number, host }| {
        let is_outdated = service
            .volumes_of_copy(*number)
            .any(|name| state.transfers.is_leftover(&host.name, &name));
        let is_down = state.standing(&host.name) != Standing::Up;
        (host.is_gone(state), is_down, is_outdated, primary != Some(*number))
    })
}
