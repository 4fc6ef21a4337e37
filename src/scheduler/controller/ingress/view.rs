//! What an administrator sees of the ingress (pure).

use std::collections::BTreeSet;

use fleet_types::ingress::{DAY, IngressView, Name, RouteView, Settings, Tls, is_crowded};
use fleet_types::limits::ERROR_CHARS_MAX;
use fleet_types::outcome::{EntryState, UnservedRoute};
use fleet_types::{IngressProblem, Project, State, date, refused_routes};

use super::entries::{Claim, Site, is_outdated, ready, sites};

/// How long before its end `status` names a certificate, at most.
const WARNING_SECONDS: u64 = 14 * DAY;

pub(crate) fn view(state: &State, now: u64) -> IngressView {
    let (mut routes, mut entry_hosts) = (Vec::new(), BTreeSet::new());
    for (name, site) in &sites(state) {
        entry_hosts.extend(site.hosts().into_iter().cloned());
        let ready = ready(state, name, site);
        let issued = state.ingress.names.get(name).and_then(|record| record.certificate.as_ref());
        for Claim { project, service, route, hosts } in site.claims.clone() {
            let certificate = match (site.own(), issued) {
                _ if route.tls == Tls::Off => "off".to_owned(),
                (Some((end, _)), _) => format!("own, until {}", date(end)),
                (None, Some(issued)) => format!("until {}", date(issued.not_after)),
                (None, None) => "none yet".to_owned(),
            };
            let hosts = hosts.into_iter().filter(|host| ready.contains(host)).collect();
            let (url, port, redirect) = (route.url(), route.port, route.options.redirect);
            routes.push(RouteView { url, project, service, port, redirect, hosts, certificate });
        }
    }
    let settings = state.ingress.settings.clone().unwrap_or_default();
    let mut problems: Vec<_> = problems(state, now).iter().map(ToString::to_string).collect();
    let refused = state.projects.keys().flat_map(|project| refused_routes(state, project));
    problems.extend(refused.map(|problem| problem.to_string()));
    IngressView { settings, routes, entry_hosts, problems }
}

/// What is wrong with the entry hosts and the names.
pub(crate) fn problems(state: &State, now: u64) -> Vec<IngressProblem> {
    let (sites, mut problems) = (sites(state), Vec::new());
    for host in sites.values().flat_map(Site::hosts).collect::<BTreeSet<_>>() {
        problems.extend(of_entry_host(state, host));
    }
    let (settings, none) = (state.ingress.settings.clone().unwrap_or_default(), Name::default());
    let needs_upgrade =
        |site: &&Site| !settings.trusted_proxies.is_empty() || site.options().is_some();
    let hosts: BTreeSet<_> = sites.values().filter(needs_upgrade).flat_map(Site::hosts).collect();
    let outdated = hosts.into_iter().filter(|host| is_outdated(state, host));
    problems.extend(outdated.map(|host| IngressProblem::EntryOutdated { host: host.clone() }));
    for (name, site) in &sites {
        let record = state.ingress.names.get(name).unwrap_or(&none);
        if site.claims.iter().any(|claim| claim.hosts.is_empty()) {
            problems.push(IngressProblem::NoEntry { name: name.clone() });
        }
        for Claim { project, service, route, .. } in site.duplicates.clone() {
            problems.push(IngressProblem::Duplicate { url: route.url(), project, service });
        }
        let finding = record.finding.clone().filter(|_| settings.probes);
        problems.extend(finding.map(|finding| IngressProblem::Probe { finding }));
        problems.extend(ending(name, site, record, now));
        if site.needs_acme() {
            problems.extend(of_order(state, &settings, (name, record), now));
        }
    }
    problems
}

fn of_entry_host(state: &State, host: &str) -> Option<IngressProblem> {
    if !state.live.contains(host) {
        return Some(IngressProblem::EntryDown { host: host.into() });
    }
    let why = state.ingress.served.get(host)?.problem.as_ref()?.chars().take(ERROR_CHARS_MAX);
    Some(IngressProblem::EntryFails { host: host.into(), why: why.collect() })
}

/// The routes of a project that no entry host serves. One host is enough, so that a deployment doesn't fail
/// while another one is down.
pub(crate) fn unserved(state: &State, name: &str, project: &Project) -> Vec<UnservedRoute> {
    if project.routes().next().is_none() {
        return Vec::new();
    }
    let mut all = Vec::new();
    for (host_name, site) in &sites(state) {
        let (ready, mut hosts) = (ready(state, host_name, site), site.hosts());
        if !ready.is_empty() {
            // A running host that serves the name with earlier options may still let everybody in.
            let serves = |host: &str| {
                state
                    .ingress
                    .served
                    .get(host)
                    .is_some_and(|served| served.names.contains_key(host_name))
            };
            hosts
                .retain(|host| !ready.contains(host) && state.live.contains(*host) && serves(host));
            if hosts.is_empty() || site.options().is_none() {
                continue;
            }
        }
        let hosts = hosts.into_iter().map(|host| why_not_serving(state, site, host));
        let none = || (EntryState::Failing, IngressProblem::NoEntry { name: host_name.clone() });
        let (entry, why) = hosts.min_by_key(|(entry, _)| *entry).unwrap_or_else(none);
        all.extend(site.claims.iter().filter(|claim| claim.project == name).map(|claim| {
            let (service, url) = (claim.service.clone(), claim.route.url());
            UnservedRoute { service, url, state: entry, why: why.to_string() }
        }));
    }
    all
}

fn why_not_serving(state: &State, site: &Site, host: &str) -> (EntryState, IngressProblem) {
    if is_outdated(state, host) && site.options().is_some() {
        return (EntryState::Failing, IngressProblem::EntryOutdated { host: host.into() });
    }
    let Some(problem) = of_entry_host(state, host) else {
        return (EntryState::Starting, IngressProblem::EntryStarts { host: host.into() });
    };
    let entry = match state.ingress.served.get(host).filter(|_| state.live.contains(host)) {
        Some(served) if served.is_pulling => EntryState::Starting,
        Some(served) if served.lacks_image.is_some() => EntryState::LacksImage,
        _ => EntryState::Failing,
    };
    (entry, problem)
}

fn of_order(
    state: &State,
    settings: &Settings,
    (name, record): (&str, &Name),
    now: u64,
) -> Option<IngressProblem> {
    let due_at = record.due_at(&settings.directory);
    if let Some(error) = record.error.clone() {
        let next_at = due_at.max(now);
        return Some(IngressProblem::OrderFailed { name: name.to_owned(), next_at, error });
    }
    let waits = due_at <= now && is_crowded(&state.ingress.names, name, &settings.directory, now);
    waits.then(|| IngressProblem::OrderWaits { name: name.to_owned() })
}

/// The host names whose certificates are near their end, each with that problem.
pub(crate) fn endings(state: &State, now: u64) -> Vec<(String, IngressProblem)> {
    let none = Name::default();
    let of = |(name, site): (String, Site)| {
        let problem = ending(&name, &site, state.ingress.names.get(&name).unwrap_or(&none), now)?;
        Some((name, problem))
    };
    sites(state).into_iter().filter_map(of).collect()
}

fn ending(name: &str, site: &Site, record: &Name, now: u64) -> Option<IngressProblem> {
    let (at, warning, is_own) = if let Some((end, _)) = site.own() {
        (end, WARNING_SECONDS, true)
    } else {
        let issued = record.certificate.as_ref().filter(|_| site.needs_acme())?;
        (issued.not_after, (issued.lifetime() / 7).min(WARNING_SECONDS), false)
    };
    let (name, has_ended) = (name.to_owned(), at < now);
    (at < now + warning).then_some(IngressProblem::CertificateEnds { name, at, has_ended, is_own })
}
