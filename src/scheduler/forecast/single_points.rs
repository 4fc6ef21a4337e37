//! Finds the services of one project that the loss of a single host would stop until that host is back.
//!
//! `up` asks right after a deployment. So this looks at the project as it is going to be, when its containers are healthy and its
//! standby has the first snapshot.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::what_if::{KnownRisks, Risks};
use fleet_types::{Health, Standing, State, Wanted};
use planner::dry_run;

use crate::effects::{count_copies, plan_without};
use crate::remedy::{Remedy, follows_standby};

/// Maximum number of hosts whose loss is planned for one answer. Each costs a dry run of the project.
const HOSTS_MAX: usize = 16;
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

/// Compares the risks of a project with those that the user knows. A cluster of one host has no other choice, and so no risks.
#[must_use]
pub fn review(mut state: State, project: &str, before: &KnownRisks) -> Review {
    if state.hosts.len() < 2 || !state.projects.contains_key(project) {
        return Review::default();
    }
    assume_ready(&mut state, project);

    // Stopped services and those on a host that is down aren't examined, so what is known of them stays.
    let (mut known, mut new) = (before.clone(), Risks::default());
    let services = &state.projects[project].services;
    let working = count_copies(&state, project, "");
    let lonely = services_on_one_host(&state, project);
    let left_out: BTreeSet<_> = lonely.values().skip(HOSTS_MAX).flatten().collect();
    known.services.retain(|name| {
        services.contains_key(name) && (!working.contains_key(name) || left_out.contains(name))
    });

    let mut remedies = BTreeSet::new();
    for (host, names) in lonely.iter().take(HOSTS_MAX) {
        for (name, advice) in stopped_without(&mut state, project, host, names) {
            if !before.services.contains(&name) {
                new.hosts.entry(host.clone()).or_default().push(name.clone());
                remedies.extend(advice);
            }
            known.services.insert(name);
        }
    }
    new.remedies = remedies.iter().map(Remedy::to_string).collect();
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

/// Those of `names` that stop with `host`, each with all that it takes to prevent that.
fn stopped_without(
    state: &mut State,
    project: &str,
    host: &str,
    names: &[String],
) -> Vec<(String, Vec<Remedy>)> {
    let outcome = plan_without(state, host, &[project.to_owned()]).pop();
    let after = outcome.map(|outcome| outcome.copies).unwrap_or_default();
    let has_few_servers = state.servers.len() < SERVERS_MIN;
    let loses_quorum = has_few_servers && state.servers.contains(host);

    let mut stopped = Vec::new();
    for name in names {
        let service = &state.projects[project].services[name];
        let (is_replaced, remedy) = if follows_standby(state, project, (name, service)) {
            let is_automatic =
                state.standby(project).is_some_and(|own| own.rule.max_loss_ms.is_some());
            (is_automatic, (!is_automatic).then_some(Remedy::MaxLoss))
        } else if after.get(name).is_some_and(|copies| copies.elsewhere > 0) {
            (true, None)
        } else {
            (false, Remedy::for_outage(state, project, name, host))
        };
        if remedy == Some(Remedy::PeersGoOn) || is_replaced && !loses_quorum {
            continue;
        }

        let mut advice = Vec::from_iter(remedy);
        if is_replaced || loses_quorum && remedy.is_some_and(Remedy::is_standby) {
            advice.push(Remedy::ThreeServers);
        }
        stopped.push((name.clone(), advice));
    }
    stopped
}
