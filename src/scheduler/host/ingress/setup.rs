//! All that Caddy's configuration depends on (pure). Caddy is reloaded only when this changes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use fleet_types::ingress::{Entry, Route, RouteOptions, Tls, Users, digest};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::folder::file_name;

/// The first version of Caddy that reloads on a signal. It has all else that the configuration can use.
const RECENT: [u32; 2] = [2, 11];
/// The first version that by default refuses headers of over 16 KiB, and ends streams that pause for a minute.
const STRICT: [u32; 3] = [2, 11, 5];

/// Raising this reloads each Caddy once after the upgrade, which closes its idle connections. So only a change of the
/// configuration that can't wait for Caddy's next start raises it, such as a fix for security.
const REVISION: u32 = 1;

/// What this host knows of its Caddy.
#[derive(Clone, Debug, Default)]
pub(super) struct Local {
    /// What `caddy version` prints.
    pub version: String,
    /// The host's addresses on Caddy's bridge.
    pub gateways: Vec<IpAddr>,
}

#[derive(Default, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Setup {
    /// Whether Caddy has at least the version [`RECENT`].
    pub is_recent: bool,
    /// Whether Caddy has at least the version [`STRICT`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_strict_defaults: bool,
    pub trusted: Vec<IpNet>,
    pub compresses: bool,
    pub has_access_log: bool,
    pub rules: Vec<Rule>,
    /// The headers that only a login service may set, by the folder of each host name on which a service may trust them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub identity_headers: BTreeMap<String, BTreeSet<String>>,
}

/// The options of one route. Its target and its port are not here, so they change without a reload.
#[derive(Serialize, Deserialize)]
pub(super) struct Rule {
    /// The folder of the host name.
    pub site: String,
    pub path: String,
    pub has_tls: bool,
    pub options: RouteOptions,
    /// `None` if the route needs no password, or if its users have not arrived.
    pub users: Option<Users>,
}

impl Setup {
    pub(super) fn new(entry: &Entry, users: &BTreeMap<String, Users>, local: &Local) -> Self {
        let rule = |Route { host, path, tls, options, .. }: &Route| {
            let users = options.users.as_ref().and_then(|id| users.get(id));
            Rule {
                site: file_name(host),
                path: path.clone(),
                has_tls: *tls != Tls::Off,
                options: RouteOptions { allow: local.narrow(&options.allow), ..options.clone() },
                users: users.filter(|users| users.is_valid()).cloned(),
            }
        };
        let routes = entry.routes.iter().filter(|route| route.has_options() && route.is_valid());
        Self {
            is_recent: local.is_at_least(&RECENT),
            has_strict_defaults: local.is_at_least(&STRICT),
            trusted: local.narrow(&entry.trusted_proxies),
            compresses: entry.compression,
            has_access_log: entry.access_log,
            rules: routes.map(rule).collect(),
            identity_headers: identity_headers(entry),
        }
    }

    /// What a Caddy with this setup reports.
    pub(super) fn id(&self) -> String {
        format!("{REVISION}-{}", digest(self))
    }

    /// Whether this Caddy would mistake a trusted proxy for the visitor whose address the rule checks.
    pub(super) fn is_too_old_for(&self, rule: &Rule) -> bool {
        !self.is_recent && !self.trusted.is_empty() && !rule.options.allow.is_empty()
    }
}

/// The header in which a service gets the user of `basic_auth`.
pub(super) const USER_HEADER: &str = "X-Forwarded-User";

/// A service can't tell through which of its routes a request has come. So its open routes lose these headers too.
fn identity_headers(entry: &Entry) -> BTreeMap<String, BTreeSet<String>> {
    let routes = || entry.routes.iter().filter(|route| route.is_valid());
    let mut by_target = BTreeMap::<_, BTreeSet<_>>::new();
    for route in routes() {
        if route.options.users.is_some() {
            by_target.entry(&route.target).or_default().insert(USER_HEADER.to_owned());
        }
        if let Some(login) = &route.options.forward_auth {
            // The login service itself may need this one. It is replaced after its answer.
            let names = login.headers.iter().filter(|name| *name != "Authorization");
            by_target.entry(&route.target).or_default().extend(names.cloned());
        }
    }

    let mut by_site = BTreeMap::<_, BTreeSet<_>>::new();
    for route in routes() {
        if let Some(names) = by_target.get(&route.target) {
            by_site.entry(file_name(&route.host)).or_default().extend(names.iter().cloned());
        }
    }
    by_site
}

impl Local {
    fn is_at_least(&self, version: &[u32]) -> bool {
        let numbers = self.version.trim_start_matches('v').split(['.', '-', ' ', '\n']);
        numbers.map_while(|number| number.parse::<u32>().ok()).ge(version.iter().copied())
    }

    /// Takes the gateways out of ranges. Docker's userland proxy gives their address to all visitors over
    /// IPv6, so a private range would cover the internet. A gateway counts only if it is named alone.
    fn narrow(&self, ranges: &[IpNet]) -> Vec<IpNet> {
        let is_meant = |range: &IpNet| [0, range.max_prefix_len()].contains(&range.prefix_len());
        let (mut kept, mut open): (Vec<_>, Vec<_>) = ranges.iter().copied().partition(is_meant);
        while let Some(range) = open.pop() {
            if self.gateways.iter().any(|gateway| range.contains(gateway)) {
                open.extend(range.subnets(range.prefix_len() + 1).into_iter().flatten());
            } else {
                kept.push(range);
            }
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_range_does_not_cover_the_gateway() {
        let local = Local { gateways: vec![[172, 18, 0, 1].into()], ..Local::default() };
        for (range, expected) in [
            ("172.16.0.0/12", [false, true]),
            ("172.18.0.1/32", [true, false]),
            ("0.0.0.0/0", [true; 2]),
        ] {
            let ranges = local.narrow(&[range.parse().unwrap()]);
            let has =
                |last| ranges.iter().any(|range| range.contains(&IpAddr::from([172, 18, 0, last])));
            assert_eq!([1, 2].map(has), expected, "{range}");
        }
    }

    #[test]
    fn versions_are_compared_by_their_numbers() {
        for (version, is_recent, is_strict) in [
            ("unknown", false, false),
            ("2.6.2\n", false, false),
            ("v2.10.2 h1:abc=", false, false),
            ("v2.11.4 h1:abc=", true, false),
            ("2.11.4\n", true, false),
            ("2.11.5\n", true, true),
            ("v2.11.10 h1:abc=", true, true),
            ("v3.0.0-beta.1", true, true),
        ] {
            let local = Local { version: version.to_owned(), ..Local::default() };
            let setup = Setup::new(&Entry::default(), &BTreeMap::new(), &local);
            assert_eq!(
                (setup.is_recent, setup.has_strict_defaults),
                (is_recent, is_strict),
                "{version}"
            );

            // An earlier Caddy refuses the keys that lift the limits.
            let configuration = super::super::caddy::configuration(&setup).to_string();
            assert_eq!(configuration.contains("read_idle_timeout"), is_strict, "{version}");
        }
    }

    #[test]
    fn only_options_and_settings_need_a_reload() {
        let id = |port, is_sticky| {
            let [host, network, target] = ["a.b", "n", "web.n"].map(str::to_owned);
            let options = RouteOptions { is_sticky, ..RouteOptions::default() };
            let routes = vec![Route { host, network, target, port, options, ..Route::default() }];
            Setup::new(&Entry { routes, ..Entry::default() }, &BTreeMap::new(), &Local::default())
                .id()
        };
        assert_eq!(id(80, false), id(81, false));
        assert_ne!(id(80, true), id(80, false));
        assert_eq!(id(80, true), id(81, true));
    }

    #[test]
    fn no_route_to_a_service_with_a_password_passes_a_visitors_user_header() {
        let route = |host: &str, target: &str, users: Option<&str>| Route {
            host: host.to_owned(),
            network: "n".to_owned(),
            target: target.to_owned(),
            port: 80,
            options: RouteOptions { users: users.map(str::to_owned), ..RouteOptions::default() },
            ..Route::default()
        };
        let routes = vec![
            route("admin.b", "web.n", Some("id")),
            route("open.b", "web.n", None),
            route("other.b", "blog.n", None),
        ];
        let headers = identity_headers(&Entry { routes, ..Entry::default() });
        let sites =
            ["admin.b", "open.b"].map(|host| (file_name(host), [USER_HEADER.to_owned()].into()));
        assert_eq!(headers, sites.into());
    }

    #[test]
    fn the_caddy_of_a_release_that_passes_forged_headers_is_reloaded() {
        // Up to 0.7.0, Caddy reports the digest, or nothing if there are neither options nor settings.
        let setup = Setup::default();
        assert!(![String::new(), digest(&setup)].contains(&setup.id()));
    }
}
