//! A route of a service, and the rules for routes (pure).
//!
//! The parts of a route become names of files on the entry hosts. So the command line, the server and the
//! host each check them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::options::RouteOptions;
use super::protection::{lost_protections, with_inherited};
use super::stored::{DEAD_END, StoredRoute};
use super::zone::has_zone_for_challenge;
use crate::records::Project;
use crate::state::State;

/// Maximum number of segments of a route's path. Caddy tries one folder for each.
pub const SEGMENTS_MAX: usize = 4;
/// Maximum number of routes in a cluster. Those of a host have to fit into one command of the store.
const ROUTES_MAX: usize = 1000;
/// Maximum length of the options of all these routes, in bytes, for the same reason.
const ALL_OPTIONS_BYTES_MAX: usize = 128 * 1024;
/// Maximum length of a path, and of the name of a route's target, in bytes.
const PART_BYTES_MAX: usize = 200;

/// Leads the requests for a host name and a path to a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredRoute", into = "StoredRoute")]
pub struct Route {
    /// The host name, in lower case and in ASCII. Its first label may be `*`.
    pub host: String,
    /// The first segments of the path, such as `/api`. It is empty for all paths.
    pub path: String,
    /// The network in which the proxy reaches the service.
    pub network: String,
    /// The service's name in DNS, which ends with that of the network.
    pub target: String,
    /// The port of the containers.
    pub port: u16,
    /// Where the certificate comes from.
    pub tls: Tls,
    /// Whether it goes without the protection of the routes with shorter paths (`inherit: false`).
    pub inherits_nothing: bool,
    /// What else it does.
    pub options: RouteOptions,
}

/// Where the certificate of a route comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tls {
    /// The leader orders it.
    #[default]
    Acme,
    /// The route is served over HTTP.
    Off,
    /// It comes with the project.
    Own {
        /// The blob with the certificate and its key. In a deployment, this is its key in `certificates`.
        id: String,
        /// When it ends, in seconds since 1970.
        not_after: u64,
    },
}

impl Route {
    /// The address for a browser.
    pub fn url(&self) -> String {
        format!("{}://{}{}", self.scheme(), self.host, self.path)
    }

    /// `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.tls == Tls::Off { "http" } else { "https" }
    }

    /// Whether it has an option or a wildcard, which earlier releases don't know.
    pub fn has_options(&self) -> bool {
        self.options != RouteOptions::default() || self.host.starts_with('*')
    }

    /// The port on which the copies have to listen. A redirect needs none.
    pub fn needed_port(&self) -> Option<u16> {
        self.options.redirect.is_none().then_some(self.port)
    }

    /// The ids of the blobs with its own certificate and with its users.
    pub fn blobs(&self) -> [Option<&str>; 2] {
        let own = if let Tls::Own { id, .. } = &self.tls { Some(id.as_str()) } else { None };
        [own, self.options.users.as_deref()]
    }

    /// Whether all parts are safe to use as names of files, and in Caddy's configuration.
    pub fn is_valid(&self) -> bool {
        is_site(&self.host)
            && is_path(&self.path)
            && is_target(&self.network)
            && is_target(&self.target)
            && self.port != 0
            && self.options.check().is_ok()
    }

    /// What an entry host gets that can't read the options. It answers with status 502, and so admits nobody.
    #[must_use]
    pub fn into_dead_end(self) -> Self {
        Self { target: DEAD_END.to_owned(), options: RouteOptions::default(), ..self }
    }
}

/// Whether a text is the name of a network or of a service in DNS.
pub(super) fn is_target(name: &str) -> bool {
    name.len() <= PART_BYTES_MAX && name.split('.').all(is_target_label)
}

fn is_target_label(label: &str) -> bool {
    (1..=63).contains(&label.len())
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Whether a text is a host name, or a wildcard for the names that are one label longer than a host name.
pub fn is_site(text: &str) -> bool {
    text.len() <= 253 && is_host(text.strip_prefix("*.").unwrap_or(text))
}

/// The wildcard that covers a host name.
pub fn wildcard_of(host: &str) -> String {
    format!("*.{}", host.split_once('.').unwrap_or_default().1)
}

/// Whether a text is a host name in lower case, and no address.
pub fn is_host(text: &str) -> bool {
    text.len() <= 253
        && text.split('.').all(is_host_label)
        && !text.rsplit('.').next().is_some_and(is_number)
}

fn is_host_label(label: &str) -> bool {
    (1..=63).contains(&label.len())
        && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && label.trim_matches('-') == label
}

fn is_number(label: &str) -> bool {
    label.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a text is empty, or a path of a few plain segments without a slash at its end.
pub fn is_path(text: &str) -> bool {
    let mut segments = text.split('/');
    text.len() <= PART_BYTES_MAX
        && segments.next() == Some("")
        && segments.clone().count() <= SEGMENTS_MAX
        && segments.all(is_path_segment)
}

fn is_path_segment(segment: &str) -> bool {
    !matches!(segment, "" | "." | "..")
        && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._~-".contains(&byte))
}

impl Project {
    /// The routes that are served, each with the name of its service.
    pub fn routes(&self) -> impl Iterator<Item = (&str, &Route)> {
        let services = self.services.iter().filter(|_| !self.is_ending);
        services.flat_map(|(name, service)| {
            service.routes.iter().map(move |route| (name.as_str(), route))
        })
    }
}

impl crate::records::Service {
    /// A route as it is served now: until a copy of an update works, it leads to the old copies.
    pub fn served(&self, route: &Route) -> Route {
        let earlier = self
            .previous
            .iter()
            .filter(|_| self.is_changing() && !self.has_worked)
            .flat_map(|previous| &previous.routes);
        let mut earlier = earlier.filter(|old| old.is_valid() && old.needed_port().is_some());
        let old = earlier.find(|old| (&old.host, &old.path) == (&route.host, &route.path));
        let Route { network, target, port, .. } = old.unwrap_or(route);
        Route { network: network.clone(), target: target.clone(), port: *port, ..route.clone() }
    }
}

/// Why a project can't have its routes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the sentences explain the variants and their fields")]
pub enum ClaimError {
    #[error(
        "the options of all routes may have {ALL_OPTIONS_BYTES_MAX} bytes, including inherited ones"
    )]
    OptionsTooLarge,
    #[error("{url} has too many options together with those that it inherits")]
    InheritsTooMuch { url: String },
    #[error(
        "{url} of project {project} would lose the {key} that it inherits from this project; first \
         give that route its own {key} or \"inherit: false\", or remove it"
    )]
    OpensOther { url: String, project: String, key: &'static str },
    #[error("{service} has an invalid x-ingress for {host:?}")]
    Invalid { service: String, host: String },
    #[error(
        "the wildcard {host} of {service} needs your own certificate, tls: {{ cert_file, key_file }}, \
         or its zone: see \"portolan ingress dns add --help\""
    )]
    WildcardWithoutZone { service: String, host: String },
    #[error(
        "{address} belongs to service {owner} of project {project}; remove it there first, or \
         give {service} another host or path"
    )]
    Taken { service: String, address: String, owner: String, project: String },
    #[error("a cluster may have {ROUTES_MAX} routes of x-ingress")]
    TooMany,
}

/// Checks the routes that a command gives to the project `name`.
///
/// # Errors
///
/// If a route is invalid or belongs to another service, or if the route of another project would lose its protection.
pub fn check_claims(state: &State, name: &str, project: &Project) -> Result<(), ClaimError> {
    if state.projects.get(name).is_some_and(|old| old.routes().eq(project.routes())) {
        return Ok(());
    }
    let others = state.projects.iter().filter(|(other, _)| *other != name);
    let mut owners = BTreeMap::new();
    for (other, record) in others.clone() {
        let routes = record.routes();
        owners.extend(routes.map(|(of, route)| ((&route.host, &route.path), (other.as_str(), of))));
    }

    for (service, route) in project.routes() {
        let Route { host, path, .. } = route;
        let needs_zone = host.starts_with('*') && route.tls == Tls::Acme;
        if !route.is_valid() {
            return Err(ClaimError::Invalid { service: service.to_owned(), host: host.clone() });
        } else if needs_zone && !has_zone_for_challenge(&state.ingress.zones, host) {
            return Err(ClaimError::WildcardWithoutZone {
                service: service.to_owned(),
                host: host.clone(),
            });
        } else if let Some((project, owner)) = owners.insert((host, path), (name, service)) {
            return Err(ClaimError::Taken {
                service: service.to_owned(),
                address: format!("{host}{path}"),
                owner: owner.to_owned(),
                project: project.to_owned(),
            });
        } else if owners.len() > ROUTES_MAX {
            return Err(ClaimError::TooMany);
        }
    }

    let before = with_inherited(all_routes(state.projects.values()));
    let after = with_inherited(all_routes(others.map(|(_, record)| record).chain([project])));
    check_sizes(&before, &after)?;
    check_heirs(state, name, project)
}

/// Checks that the routes of other projects keep the protection that they inherit, when the project `name` changes or ends.
/// Nobody would notice the loss, because the files of these projects stay the same.
///
/// # Errors
///
/// For the first route that would lose it.
pub fn check_heirs(state: &State, name: &str, project: &Project) -> Result<(), ClaimError> {
    let others = state.projects.iter().filter(|(other, _)| *other != name);
    let before = all_routes(state.projects.values());
    let after = all_routes(others.clone().map(|(_, record)| record).chain([project]));

    for (lost, key) in lost_protections(before, after) {
        let url = lost.url();
        for (owner, record) in others.clone() {
            if record.routes().any(|(_, route)| route.url() == url) {
                return Err(ClaimError::OpensOther { url, project: owner.clone(), key });
            }
        }
    }
    Ok(())
}

fn all_routes<'a>(projects: impl Iterator<Item = &'a Project>) -> impl Iterator<Item = &'a Route> {
    projects.flat_map(Project::routes).map(|(_, route)| route)
}

/// Earlier releases didn't count inherited options, so only what a command adds is refused.
fn check_sizes(before: &[Route], after: &[Route]) -> Result<(), ClaimError> {
    if options_bytes(after) > ALL_OPTIONS_BYTES_MAX.max(options_bytes(before)) {
        return Err(ClaimError::OptionsTooLarge);
    }

    match after.iter().find(|route| !route.is_valid() && !before.contains(route)) {
        Some(route) => Err(ClaimError::InheritsTooMuch { url: route.url() }),
        None => Ok(()),
    }
}

fn options_bytes(routes: &[Route]) -> usize {
    routes.iter().map(|route| route.options.bytes()).sum()
}
