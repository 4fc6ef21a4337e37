//! What an administrator sees of the ingress (pure).

use std::collections::BTreeSet;

use model::State;
use model::ingress::{DAY, IngressView, Name, RouteView, Settings, Tls, is_crowded};
use model::limits::ERROR_CHARS_MAX;

use super::entries::{Claim, Site, ready, sites};

/// How long before its end `status` names a certificate, at most.
const WARNING_SECONDS: u64 = 14 * DAY;

pub(crate) fn view(state: &State, now: u64) -> IngressView {
    let mut routes = Vec::new();
    for (name, site) in &sites(state) {
        let ready = ready(state, name, site);
        let issued = state.ingress.names.get(name).and_then(|it| it.certificate.as_ref());
        for Claim { project, service, route, hosts } in site.claims.clone() {
            let certificate = match (site.own(), issued) {
                _ if route.tls == Tls::Off => "off".to_owned(),
                (Some((end, _)), _) => format!("own, until {}", date(end)),
                (None, Some(issued)) => format!("until {}", date(issued.not_after)),
                (None, None) => "none yet".to_owned(),
            };
            let hosts = hosts.into_iter().filter(|host| ready.contains(host)).collect();
            let (url, port) = (route.url(), route.port);
            routes.push(RouteView { url, project, service, port, hosts, certificate });
        }
    }
    let settings = state.ingress.settings.clone().unwrap_or_default();
    IngressView { settings, routes, problems: problems(state, now) }
}

/// What is wrong with the entry hosts and the names.
pub(crate) fn problems(state: &State, now: u64) -> Vec<String> {
    let (sites, mut problems) = (sites(state), Vec::new());
    for host in sites.values().flat_map(Site::hosts).collect::<BTreeSet<_>>() {
        let problem = state.ingress.served.get(host).and_then(|served| served.problem.as_ref());
        if !state.live.contains(host) {
            problems.push(format!("the entry host {host} is down, or its agent is"));
        } else if let Some(problem) = problem {
            let problem: String = problem.chars().take(ERROR_CHARS_MAX).collect();
            problems.push(format!("the entry host {host} {problem}"));
        }
    }
    let (settings, none) = (state.ingress.settings.clone().unwrap_or_default(), Name::default());
    for (name, site) in &sites {
        let record = state.ingress.names.get(name).unwrap_or(&none);
        if site.claims.iter().any(|claim| claim.hosts.is_empty()) {
            problems.push(format!(
                "{name} has no entry host; choose one with \"portolan node label HOST ingress=yes\""
            ));
        }
        problems.extend(site.duplicates.iter().map(|Claim { project, service, route, .. }| {
            format!(
                "{} doesn't lead to {service} of {project}: another service has it",
                route.url()
            )
        }));
        problems.extend(record.finding.clone().filter(|_| settings.probes));
        problems.extend(ending(name, site, record, now));
        if site.needs_acme() {
            problems.extend(of_orders(state, &settings, (name, record), now));
        }
    }
    problems
}

fn of_orders(
    state: &State,
    settings: &Settings,
    (name, record): (&str, &Name),
    now: u64,
) -> Vec<String> {
    let (due_at, mut problems) = (record.due_at(&settings.directory), Vec::new());
    if let Some(error) = &record.error {
        let next = date(due_at.max(now));
        problems
            .push(format!("the order for {name} has failed, and is repeated at {next}: {error}"));
    } else if due_at <= now && is_crowded(&state.ingress.names, name, &settings.directory, now) {
        problems.push(format!("the order for {name} waits, to stay below the authority's limits"));
    }
    problems
}

/// The host names whose certificates are near their end, each with a sentence.
pub(crate) fn endings(state: &State, now: u64) -> Vec<(String, String)> {
    let none = Name::default();
    let of = |(name, site): (String, Site)| {
        let text = ending(&name, &site, state.ingress.names.get(&name).unwrap_or(&none), now)?;
        Some((name, text))
    };
    sites(state).into_iter().filter_map(of).collect()
}

fn ending(name: &str, site: &Site, record: &Name, now: u64) -> Option<String> {
    let (end, warning, cure) = if let Some((end, _)) = site.own() {
        (end, WARNING_SECONDS, "; run \"compose up\" with a new one")
    } else {
        let issued = record.certificate.as_ref().filter(|_| site.needs_acme())?;
        (issued.not_after, (issued.lifetime() / 7).min(WARNING_SECONDS), "")
    };
    let verb = if end < now { "has ended" } else { "ends" };
    (end < now + warning)
        .then(|| format!("the certificate of {name} {verb} at {}{cure}", date(end)))
}

pub(super) fn date(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok().and_then(|it| chrono::DateTime::from_timestamp(it, 0));
    time.unwrap_or_default().format("%Y-%m-%d %H:%M UTC").to_string()
}
