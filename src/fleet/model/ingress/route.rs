//! A route of a service, and the rules for routes (pure).
//!
//! The parts of a route become names of files on the entry hosts. So the command line, the server and the
//! host each check them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::records::Project;
use crate::state::State;

/// Maximum number of segments of a route's path. Caddy tries one folder for each.
pub const SEGMENTS_MAX: usize = 4;
/// Maximum number of routes in a cluster. Those of a host have to fit into one command of the store.
const ROUTES_MAX: usize = 1000;
/// Maximum length of a path, and of the name of a route's target, in bytes.
const PART_BYTES_MAX: usize = 200;

/// Leads the requests for a host name and a path to a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// The host name, in lower case and in ASCII.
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
        let scheme = if self.tls == Tls::Off { "http" } else { "https" };
        format!("{scheme}://{}{}", self.host, self.path)
    }

    /// The id of the blob with its own certificate.
    pub fn blob(&self) -> Option<&str> {
        if let Tls::Own { id, .. } = &self.tls { Some(id) } else { None }
    }

    /// Whether all parts are safe to use as names of files.
    pub fn is_valid(&self) -> bool {
        let is_label = |label: &str| {
            let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            (1..=63).contains(&label.len()) && label.bytes().all(is_valid)
        };
        let is_name = |name: &str| name.len() <= PART_BYTES_MAX && name.split('.').all(is_label);
        is_host(&self.host)
            && is_path(&self.path)
            && is_name(&self.network)
            && is_name(&self.target)
            && self.port != 0
    }
}

/// Whether a text is a host name in lower case, and no address.
pub fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_valid = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        (1..=63).contains(&label.len())
            && label.bytes().all(is_valid)
            && label.trim_matches('-') == label
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    text.len() <= 253
        && text.split('.').all(is_label)
        && !text.rsplit('.').next().is_some_and(is_number)
}

/// Whether a text is empty, or a path of a few plain segments without a slash at its end.
pub fn is_path(text: &str) -> bool {
    let is_segment = |segment: &str| {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._~-".contains(&byte);
        !matches!(segment, "" | "." | "..") && segment.bytes().all(is_valid)
    };
    let mut segments = text.split('/');
    text.len() <= PART_BYTES_MAX
        && segments.next() == Some("")
        && segments.clone().count() <= SEGMENTS_MAX
        && segments.all(is_segment)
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
        let earlier =
            self.previous.iter().filter(|_| !self.has_worked).flat_map(|previous| &previous.routes);
        let mut earlier = earlier.filter(|old| old.is_valid());
        let old = earlier.find(|old| (&old.host, &old.path) == (&route.host, &route.path));
        Route { tls: route.tls.clone(), ..old.unwrap_or(route).clone() }
    }
}

/// Checks the routes that a command gives to the project `name`.
///
/// # Errors
///
/// The reason for the user, if a route is invalid or belongs to another service.
pub fn check_claims(state: &State, name: &str, project: &Project) -> Result<(), String> {
    if state.projects.get(name).is_some_and(|old| old.routes().eq(project.routes())) {
        return Ok(());
    }
    let mut owners = BTreeMap::new();
    for (other, record) in state.projects.iter().filter(|(other, _)| *other != name) {
        let routes = record.routes();
        owners.extend(routes.map(|(of, route)| ((&route.host, &route.path), (other.as_str(), of))));
    }
    for (service, route) in project.routes() {
        let Route { host, path, .. } = route;
        if !route.is_valid() {
            return Err(format!("{service} has an invalid x-ingress for {host:?}"));
        } else if let Some((other, its)) = owners.insert((host, path), (name, service)) {
            return Err(format!(
                "{host}{path} belongs to service {its} of project {other}; remove it there first, or \
                 give {service} another host or path"
            ));
        } else if owners.len() > ROUTES_MAX {
            return Err(format!("a cluster may have {ROUTES_MAX} routes of x-ingress"));
        }
    }
    Ok(())
}
