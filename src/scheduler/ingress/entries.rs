//! Derives from the projects what each entry host serves (pure).

use std::collections::{BTreeMap, BTreeSet};

use client::Raw;
use fleet_types::ingress::{
    Addresses, Entry, ForwardAuth, KEY, ROUTES, Route, Settings, Tls, USERS, digest,
    has_zone_for_challenge, inherit_protection, wildcard_of, zone_of,
};
use fleet_types::{State, keys};

use super::choice::{Choice, addresses};
use super::dns::tested_addresses;

/// A route with its owner.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub project: String,
    pub service: String,
    /// In [`Site::claims`], it includes the protection that it inherits.
    pub route: Route,
}

/// All routes of one host name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    pub claims: Vec<Claim>,
    /// The routes whose path another service has. A rollback can bring one back.
    pub duplicates: Vec<Claim>,
    /// Its entry hosts.
    pub chosen: BTreeSet<String>,
    /// The former ones, which serve it until DNS has left them.
    pub leaving: BTreeSet<String>,
}

/// The sites by host name.
pub(crate) type Sites = BTreeMap<String, Site>;

impl Site {
    /// All hosts that have to serve it.
    pub(crate) fn hosts(&self) -> BTreeSet<&String> {
        self.chosen.union(&self.leaving).collect()
    }

    /// Its entry hosts, each with its addresses.
    pub(crate) fn addresses(&self, state: &State) -> Addresses {
        self.chosen.iter().map(|host| (host.clone(), addresses(state, host))).collect()
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.claims.iter().any(|claim| claim.route.tls != Tls::Off)
    }

    /// Whether a route or the authority depends on port 80.
    pub(crate) fn needs_http(&self, state: &State, name: &str) -> bool {
        !has_zone_for_challenge(&state.ingress.zones, name)
            || self.claims.iter().any(|claim| claim.route.tls == Tls::Off)
    }

    /// The end and the key in the store of the own certificate that lasts longest.
    pub(crate) fn own(&self) -> Option<(u64, String)> {
        let own = self.claims.iter().filter_map(|Claim { project, route, .. }| match &route.tls {
            Tls::Own { id, not_after } => {
                Some((*not_after, format!("{}{project}/{id}", keys::BLOB)))
            }
            Tls::Acme | Tls::Off => None,
        });
        own.max()
    }

    /// The key in the store of the users with this id. They belong to the project of the shortest route that has them, because
    /// the other routes may have inherited them.
    fn users_key(&self, id: &str) -> Option<String> {
        let with_users =
            self.claims.iter().filter(|claim| claim.route.options.users.as_deref() == Some(id));
        let Claim { project, .. } = with_users.min_by_key(|claim| claim.route.path.len())?;
        Some(format!("{}{project}/{id}", keys::BLOB))
    }

    /// A hash of the options of its routes, if they have any.
    pub(crate) fn options(&self) -> Option<String> {
        let routes =
            self.claims.iter().map(|claim| &claim.route).filter(|route| route.has_options());
        let all: Vec<_> = routes.map(|route| (route.url(), route.options.clone())).collect();
        (!all.is_empty()).then(|| digest(&all))
    }

    /// Whether the leader orders its certificate.
    pub(crate) fn needs_acme(&self) -> bool {
        self.own().is_none() && self.claims.iter().any(|claim| claim.route.tls == Tls::Acme)
    }
}

pub(crate) fn sites(state: &State) -> Sites {
    let (choice, mut sites) = (Choice::new(state), Sites::new());
    for (name, project) in &state.projects {
        for (service, route) in project.routes().filter(|(_, route)| route.is_valid()) {
            let mut route = project.services[service].served(route);
            if let Some(login) = &mut route.options.forward_auth {
                login.network = login_network(state, login);
            }

            // DNS leads all paths of a name to the same hosts, also if their projects have different homes.
            let site = sites.entry(route.host.clone()).or_default();
            let is_taken = site.claims.iter().any(|other| other.route.path == route.path);
            let claim = Claim { project: name.clone(), service: service.to_owned(), route };
            if is_taken {
                site.duplicates.push(claim);
            } else {
                site.claims.push(claim);
                site.chosen.extend(choice.entry_hosts(project));
            }
        }
    }

    // The hosts of a wildcard need the names below it too, or the wildcard would answer for these.
    let wildcards = sites.iter().filter(|(name, _)| name.starts_with('*'));
    let wildcards: BTreeMap<_, _> =
        wildcards.map(|(name, site)| (name.clone(), site.chosen.clone())).collect();
    for (name, site) in &mut sites {
        inherit_protection(site.claims.iter_mut().map(|claim| &mut claim.route));

        let wildcard = wildcard_of(name);
        site.chosen.extend(wildcards.get(&wildcard).into_iter().flatten().cloned());

        let entrances = [name, &wildcard].map(|name| state.ingress.entrances.get(name));
        let former = entrances.into_iter().flatten().flat_map(|entrance| &entrance.hosts);
        let former =
            former.filter(|host| state.hosts.contains_key(*host) && !site.chosen.contains(*host));
        site.leaving = former.cloned().collect();
    }
    sites
}

/// A network of the login service's own project. In a shared one, another service could have its name.
fn login_network(state: &State, login: &ForwardAuth) -> Option<String> {
    let project = state.projects.get(&login.project).filter(|project| !project.is_ending)?;
    let prefix = format!("{}_", login.project);
    let is_own = |name: &&String| {
        name.starts_with(&prefix) && project.networks.get(*name).is_some_and(|own| !own.is_external)
    };
    project.services.get(&login.service)?.reach.networks.keys().find(is_own).cloned()
}

/// Whether the leader keeps the address records of a name.
pub(crate) fn is_kept(state: &State, name: &str) -> bool {
    let zone = zone_of(&state.ingress.zones, name);
    zone.is_some_and(|(_, zone)| zone.keeps_addresses) && !state.backups.settings.is_drill
}

/// The host name of a route whose CNAME leads to this name.
pub(crate) fn alias_of<'a>(state: &'a State, sites: &Sites, name: &str) -> Option<&'a String> {
    let mut aliases = state
        .ingress
        .entrances
        .iter()
        .filter(|(_, entrance)| entrance.alias.as_deref() == Some(name));
    aliases.find(|(alias, _)| sites.contains_key(*alias)).map(|(alias, _)| alias)
}

/// Whether a host has reported that its proxy answers for a name, with whichever options.
pub(crate) fn serves(state: &State, host: &str, name: &str) -> bool {
    state.ingress.served.get(host).is_some_and(|served| served.names.contains_key(name))
}

/// The thumbprint with which entry hosts answer the challenges of a site; empty if it has none.
pub(crate) fn thumbprint<'a>(state: &'a State, name: &str, site: &Site) -> &'a str {
    match &state.ingress.account {
        Some(account) if site.needs_acme() && !name.starts_with('*') => &account.thumbprint,
        _ => "",
    }
}

/// The entry hosts of a site that have reported that they serve it.
pub(crate) fn ready<'a>(state: &State, name: &str, site: &'a Site) -> BTreeSet<&'a String> {
    let options = site.options();
    let is_ready = |host: &&String| {
        let Some(served) = state.ingress.served.get(*host) else { return false };
        state.live.contains(*host)
            && served.names.get(name).is_some_and(|served| served == thumbprint(state, name, site))
            && served.options.as_ref().and_then(|all| all.get(name)) == options.as_ref()
    };
    site.hosts().into_iter().filter(is_ready).collect()
}

/// Whether an entry host runs a release without the options of routes.
pub(crate) fn is_outdated(state: &State, host: &str) -> bool {
    state.ingress.served.get(host).is_some_and(|served| served.options.is_none())
}

/// Whether a host runs a release that can't read the options of this route.
pub(crate) fn lacks_options(state: &State, host: &str, route: &Route) -> bool {
    route.options.are_recent() && state.hosts.get(host).is_some_and(|own| !own.knows_forward_auth)
}

/// All records below `entry/`, by the rest of their keys. `stored` finds a blob.
pub(crate) fn entries(
    state: &State,
    sites: &Sites,
    settings: &Settings,
    stored: impl Fn(&str) -> Option<Raw>,
) -> BTreeMap<String, Raw> {
    let (mut records, mut entries) = (BTreeMap::new(), BTreeMap::<_, Entry>::new());
    for (name, site) in sites {
        let options = site.options();
        for Claim { route, .. } in &site.claims {
            let tls = if route.tls == Tls::Off { Tls::Off } else { Tls::Acme };
            let blob = route.options.users.as_ref().and_then(|id| site.users_key(id));
            let mut route = Route { tls, ..route.clone() };
            // The id of a blob is the permission to read it, also after the host has lost the route.
            route.options.users = blob.as_ref().map(digest);
            let users = route.options.users.as_ref().zip(blob.as_deref().and_then(&stored));
            for host in site.hosts() {
                records.extend(users.clone().map(|(id, raw)| (format!("{host}/{USERS}{id}"), raw)));
                let entry = entries.entry(host).or_default();
                let is_unreadable = lacks_options(state, host, &route);
                entry.routes.push(if is_unreadable {
                    route.clone().into_dead_end()
                } else {
                    route.clone()
                });
                entry.options.extend(options.clone().map(|options| (name.clone(), options)));
                entry.names.insert(name.clone(), thumbprint(state, name, site).to_owned());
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
    let mut tested = tested_addresses(state, sites);
    for (host, entry) in entries {
        let entry = Entry {
            cluster: state.ingress.cluster().to_owned(),
            tested_addresses: tested.remove(host).unwrap_or_default(),
            image: settings.image.clone(),
            next_image: settings.next_image().map(str::to_owned),
            trusted_proxies: settings.trusted_proxies.clone(),
            compression: settings.compression,
            access_log: settings.access_log,
            ..entry
        };
        records.insert(format!("{host}/{ROUTES}"), Raw::of(&entry));
    }
    records
}
