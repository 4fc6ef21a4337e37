//! Finds the services of one project that the loss of a single host would stop until that host is back.
//!
//! `up` asks right after a deployment. So this looks at the project as it is going to be, when its containers are healthy and its
//! standby has the first snapshot.
//!
//! A host name with one entry host counts too. A published port doesn't: it opens wherever its service starts again, and no key
//! helps a client that knows only one address. `status --what-if` names those ports.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::template::Blobs;
use fleet_types::what_if::{KnownRisks, Risks};
use fleet_types::{Health, Service, Standing, State, Wanted};
use planner::dry_run;

use crate::advisor::{Advisor, Outage, local_volumes};
use crate::effects::{Copies, count_copies, plan_without};
use crate::fingerprint::{fingerprint, takes_room};
use crate::remedy::Remedy;

/// For how many containers one answer makes plans. The loss of a host costs a dry run of the whole project.
const CONTAINERS_MAX: usize = 20_000;
/// The number of dry runs that even the largest project gets.
const DRY_RUNS_MIN: usize = 16;
/// With fewer servers, the loss of any one of them ends the quorum.
const SERVERS_MIN: usize = 3;

/// The result of a look at a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// The risks that no earlier `up` has named.
    pub new: Risks,
    /// What to remember for the next `up`.
    pub known: KnownRisks,
}

/// A host name of the project that has only one entry host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// The host name.
    pub name: String,
    /// The entry host.
    pub host: String,
    /// The command that gives it a second one.
    pub remedy: &'static str,
}

/// What the loss of its only host does to a service.
enum Fate {
    GoesOn,
    /// It waits for that host, unless the user takes these steps.
    Stops(Vec<Remedy>),
    /// Only a dry run would tell, and the project is too large for another one.
    Unknown,
}

/// Compares the risks of a project with those that the user knows. A cluster of one host has no other choice, and so no risks.
///
/// If the project [needs room](crate::needs_room), the state should have the assignments of the other projects too.
#[must_use]
pub fn review(
    mut state: State,
    project: &str,
    before: &KnownRisks,
    sites: &[Site],
    blobs: &Blobs,
) -> Review {
    if state.hosts.len() < 2 || !state.projects.contains_key(project) {
        return Review::default();
    }
    let mut known = KnownRisks {
        services: before.services.clone(),
        sites: sites.iter().map(|site| site.name.clone()).collect(),
        fingerprint: Some(fingerprint(&state, project, sites)),
    };
    assume_ready(&mut state, project);

    // Stopped services and those on a host that is down aren't examined, so what is known of them stays.
    let services = &state.projects[project].services;
    let working = count_copies(&state, project, "");
    known.services.retain(|name| services.contains_key(name) && !working.contains_key(name));

    let mut new = Risks::default();
    let mut remedies = BTreeSet::new();
    for (host, name, fate) in fates(&mut state, project, &mut Advisor::new(blobs)) {
        let was_known = before.services.contains(&name);
        match fate {
            Fate::Stops(advice) if !was_known => {
                new.hosts.entry(host).or_default().push(name.clone());
                remedies.extend(advice);
            }
            Fate::Stops(_) | Fate::Unknown if was_known => {}
            _ => continue,
        }
        known.services.insert(name);
    }
    new.remedies = remedies.iter().map(Remedy::to_string).collect();
    new.has_earlier = !known.services.is_disjoint(&before.services);

    for site in sites.iter().filter(|site| !before.sites.contains(&site.name)) {
        new.hosts.entry(site.host.clone()).or_default().push(site.name.clone());
        if !new.remedies.iter().any(|remedy| remedy == site.remedy) {
            new.remedies.push(site.remedy.to_owned());
        }
    }
    Review { new, known }
}

/// Takes the steps that are still to come, and lets all health checks pass.
fn assume_ready(state: &mut State, project: &str) {
    dry_run(state, project, 1);
    let statuses = state.statuses.get_mut(project).into_iter().flat_map(BTreeMap::values_mut);
    for report in statuses.flat_map(|status| status.reports.values_mut()) {
        report.health = report.health.and(Some(Health::Healthy));
    }
}

/// The long-running services whose working replicas are all on one host, by that host. No loss can stop any other service.
fn services_on_one_host(state: &State, project: &str) -> BTreeMap<String, Vec<String>> {
    let mut hosts = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let running = assignment.instances.values().filter(|replica| replica.wanted == Wanted::Run);
        if state.standing(host) == Standing::Up {
            for replica in running {
                hosts.entry(&replica.service).or_default().insert(host);
            }
        }
    }

    let record = &state.projects[project];
    let jobs = record.jobs();
    let working = count_copies(state, project, "");
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (name, service) in &record.services {
        let is_task =
            service.cron.is_some() || service.one_off_of.is_some() || jobs.contains(name.as_str());
        let only = hosts.get(name.as_str()).filter(|all| all.len() == 1).and_then(BTreeSet::first);
        if let Some(host) = only
            && !is_task
            && working.contains_key(name)
        {
            found.entry((*host).to_owned()).or_default().push(name.clone());
        }
    }
    found
}

/// The host, the name and the fate of each service that has only one host.
fn fates(
    state: &mut State,
    project: &str,
    advisor: &mut Advisor<'_>,
) -> Vec<(String, String, Fate)> {
    let assignments = state.assignments.get(project).into_iter().flat_map(BTreeMap::values);
    let containers: usize = assignments.map(|assignment| assignment.instances.len()).sum();
    let mut dry_runs = (CONTAINERS_MAX / containers.max(1)).max(DRY_RUNS_MIN);

    // If the dry runs don't suffice, they go to the hosts whose services can't run just anywhere.
    let mut hosts = Vec::from_iter(services_on_one_host(state, project));
    let services = &state.projects[project].services;
    hosts.sort_by_cached_key(|(host, names)| {
        !loses_quorum(state, host) && names.iter().all(|name| runs_anywhere(&services[name]))
    });

    let mut all = Vec::new();
    for (host, names) in hosts {
        let is_open = names.iter().any(|name| !is_pinned(outage(state, project, &host, name)));
        let mut after = None;
        if is_open && dry_runs > 0 {
            dry_runs -= 1;
            let outcome = plan_without(state, &host, &[project.to_owned()]).pop();
            after = outcome.map(|outcome| outcome.copies);
        }

        for name in names {
            let fate = fate_of(outage(state, project, &host, &name), after.as_ref(), advisor);
            all.push((host.clone(), name, fate));
        }
    }
    all
}

fn outage<'a>(state: &'a State, project: &'a str, host: &'a str, name: &'a str) -> Outage<'a> {
    let record = &state.projects[project];
    Outage { state, host, project: (project, record), service: (name, &record.services[name]) }
}

fn loses_quorum(state: &State, host: &str) -> bool {
    state.servers.len() < SERVERS_MIN && state.servers.contains(host)
}

fn runs_anywhere(service: &Service) -> bool {
    let placement = &service.placement;
    placement.constraints.is_empty()
        && placement.with.is_empty()
        && placement.stays.is_none()
        && !service.has_copy_volumes()
        && !takes_room(service)
}

/// Whether the planner's invariants keep a service with its data or its home host, so that it needs no dry run.
fn is_pinned(outage: Outage<'_>) -> bool {
    let Outage { state, host, project, service } = outage;
    let mut volumes = local_volumes(project.1, service.1);
    outage.follows_standby()
        || service.1.needs_home() && project.1.home == host
        || volumes
            .any(|(name, _)| state.volumes.get(name).is_some_and(|record| record.host == host))
}

/// `after` has the replicas at the end of the dry run without the host, if there was one.
fn fate_of(
    outage: Outage<'_>,
    after: Option<&BTreeMap<String, Copies>>,
    advisor: &mut Advisor<'_>,
) -> Fate {
    let Outage { state, host, project, service } = outage;
    let is_replaced = match after {
        Some(after) => after.get(service.0).is_some_and(|copies| copies.elsewhere > 0),
        None if is_pinned(outage) => false,
        None => return Fate::Unknown,
    };

    let (goes_on, mut advice) = match state.standby(project.0) {
        Some(standby) if outage.follows_standby() => {
            let mut advice = Vec::new();
            if standby.rule.max_loss_ms.is_none() {
                advice.push(Remedy::max_loss(&standby.rule));
            }
            if standby.misfit.is_some() {
                advice.push(Remedy::ReadyStandby);
            }
            (advice.is_empty(), advice)
        }
        _ if is_replaced => (true, Vec::new()),
        _ => (false, advisor.for_outage(outage)),
    };

    if loses_quorum(state, host) && (goes_on || advice.iter().any(Remedy::needs_quorum)) {
        advice.push(Remedy::ThreeServers);
    } else if goes_on || advice == [Remedy::PeersGoOn] {
        return Fate::GoesOn;
    }
    Fate::Stops(advice)
}
