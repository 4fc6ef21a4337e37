//! Derives from the projects what each entry host serves (pure).

use std::collections::{BTreeMap, BTreeSet};

use client::Raw;
use fleet_types::ingress::{Entry, KEY, ROUTES, Route, Settings, Tls, USERS, digest, wildcard_of};
use fleet_types::{State, keys};

/// The label of entry hosts.
const LABEL: &str = "ingress";

/// A route with its owner.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub project: String,
    pub service: String,
    pub route: Route,
    /// The entry hosts that serve it.
    pub hosts: BTreeSet<String>,
}

/// All routes of one host name.
#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    pub claims: Vec<Claim>,
    /// The routes whose path another service has. A rollback can bring one back.
    pub duplicates: Vec<Claim>,
}

/// The sites by host name.
pub(super) type Sites = BTreeMap<String, Site>;

impl Site {
    /// The entry hosts that serve one of the routes.
    pub(super) fn hosts(&self) -> BTreeSet<&String> {
        self.claims.iter().flat_map(|claim| &claim.hosts).collect()
    }

    /// The end and the key in the store of the own certificate that lasts longest.
    pub(super) fn own(&self) -> Option<(u64, String)> {
        let own = self.claims.iter().filter_map(|Claim { project, route, .. }| match &route.tls {
            Tls::Own { id, not_after } => {
                Some((*not_after, format!("{}{project}/{id}", keys::BLOB)))
            }
            Tls::Acme | Tls::Off => None,
        });
        own.max()
    }

    /// A hash of the options of its routes, if they have any.
    pub(super) fn options(&self) -> Option<String> {
        let routes =
            self.claims.iter().map(|claim| &claim.route).filter(|route| route.has_options());
        let all: Vec<_> = routes.map(|route| (route.url(), route.options.clone())).collect();
        (!all.is_empty()).then(|| digest(&all))
    }

    /// Whether the leader orders its certificate.
    pub(super) fn needs_acme(&self) -> bool {
        self.own().is_none() && self.claims.iter().any(|claim| claim.route.tls == Tls::Acme)
    }
}

pub(super) fn sites(state: &State) -> Sites {
    let is_entry = |host: &&String| {
        let label = state.settings.get(*host).and_then(|settings| settings.labels.get(LABEL));
        label.is_some_and(|value| !matches!(value.as_str(), "false" | "no"))
    };
    let labelled: BTreeSet<_> = state.hosts.keys().filter(is_entry).cloned().collect();
    let mut sites = Sites::new();
    for (name, project) in &state.projects {
        for (service, route) in project.routes().filter(|(_, route)| route.is_valid()) {
            let mut hosts = labelled.clone();
            if hosts.is_empty() && state.hosts.contains_key(&project.home) {
                hosts.insert(project.home.clone());
            }
            let site = sites.entry(route.host.clone()).or_default();
            let is_taken = site.claims.iter().any(|other| other.route.path == route.path);
            let route = project.services[service].served(route);
            let (project, service) = (name.clone(), service.to_owned());
            let list = if is_taken { &mut site.duplicates } else { &mut site.claims };
            list.push(Claim { project, service, route, hosts });
        }
    }
    // DNS leads all paths of a name to the same hosts, also if their projects have different homes.
    // The hosts of a wildcard need the names below it too, or the wildcard would answer for these.
    let wildcards = sites.iter().filter(|(name, _)| name.starts_with('*'));
    let wildcards: Sites = wildcards.map(|(name, site)| (name.clone(), site.clone())).collect();
    for (name, site) in &mut sites {
        let both = wildcards.get(&wildcard_of(name)).into_iter().chain([&*site]);
        let hosts: BTreeSet<_> = both.flat_map(Site::hosts).cloned().collect();
        site.claims.iter_mut().for_each(|claim| claim.hosts.clone_from(&hosts));
    }
    sites
}

/// The thumbprint with which entry hosts answer the challenges of a site; empty if it has none.
pub(super) fn thumbprint<'a>(state: &'a State, site: &Site) -> &'a str {
    let account = state.ingress.account.as_ref().filter(|_| site.needs_acme());
    account.map_or("", |account| &account.thumbprint)
}

/// The entry hosts of a site that have reported that they serve it.
pub(super) fn ready<'a>(state: &State, name: &str, site: &'a Site) -> BTreeSet<&'a String> {
    let options = site.options();
    let is_ready = |host: &&String| {
        let Some(served) = state.ingress.served.get(*host) else { return false };
        state.live.contains(*host)
            && served.names.get(name).is_some_and(|served| served == thumbprint(state, site))
            && served.options.as_ref().and_then(|all| all.get(name)) == options.as_ref()
    };
    site.hosts().into_iter().filter(is_ready).collect()
}

/// Whether an entry host runs a release without the options of routes.
pub(super) fn is_outdated(state: &State, host: &str) -> bool {
    state.ingress.served.get(host).is_some_and(|served| served.options.is_none())
}

/// All records below `entry/`, by the rest of their keys. `stored` finds a blob.
pub(super) fn entries(
    state: &State,
    sites: &Sites,
    settings: &Settings,
    stored: impl Fn(&str) -> Option<Raw>,
) -> BTreeMap<String, Raw> {
    let (mut records, mut entries) = (BTreeMap::new(), BTreeMap::<_, Entry>::new());
    for (name, site) in sites {
        let options = site.options();
        for Claim { project, route, hosts, .. } in &site.claims {
            let tls = if route.tls == Tls::Off { Tls::Off } else { Tls::Acme };
            let blob =
                route.options.users.as_ref().map(|id| format!("{}{project}/{id}", keys::BLOB));
            let mut route = Route { tls, ..route.clone() };
            // The id of a blob is the permission to read it, also after the host has lost the route.
            route.options.users = blob.as_ref().map(digest);
            let users = route.options.users.as_ref().zip(blob.as_deref().and_then(&stored));
            for host in hosts {
                records.extend(users.clone().map(|(id, raw)| (format!("{host}/{USERS}{id}"), raw)));
                let entry = entries.entry(host).or_default();
                entry.routes.push(route.clone());
                entry.options.extend(options.clone().map(|options| (name.clone(), options)));
                entry.names.insert(name.clone(), thumbprint(state, site).to_owned());
            }
        }
        let issued = state.ingress.names.get(name).and_then(|record| record.certificate.as_ref());
        let bundle = match site.own() {
            Some((_, blob)) => stored(&blob),
            None => issued.filter(|_| site.needs_acme()).map(|issued| Raw::of(&issued.bundle)),
        };
        for host in site.hosts() {
            records.extend(bundle.clone().map(|bundle| (format!("{host}/{KEY}{name}"), bundle)));
        }
    }
    for (host, entry) in entries {
        let entry = Entry {
            image: settings.image.clone(),
            trusted_proxies: settings.trusted_proxies.clone(),
            compression: settings.compression,
            access_log: settings.access_log,
            ..entry
        };
        records.insert(format!("{host}/{ROUTES}"), Raw::of(&entry));
    }
    records
}
