//! Checks that the table of Consul's endpoints matches the program. Each route has a row. Each
//! supported row has a route, tests that mention it, and requests in `docs/http-api.md` whose
//! examples work.

mod acl_requests;
mod examples;
mod page;
mod requests;
mod table;

use std::path::{Path, PathBuf};

use portolan::http::{RouteText, routes};

pub(crate) use page::endpoints;
use requests::REQUESTS;
pub(crate) use table::{Endpoint, SECTIONS, State, Tier};

/// Routes that Consul does not have.
const OWN_ROUTES: [&str; 8] = [
    "/metrics",
    "/ui/",
    "/v1/internal/damage",
    "/v1/internal/datacenters",
    "/v1/internal/restore",
    "/v1/internal/servers",
    "/v1/internal/state",
    "/v1/internal/verify",
];
/// The routes of the networks. Consul doesn't have them either, but they have requests.
const NETWORK_ROUTES: [&str; 5] = [
    "/v1/internal/network/",
    "/v1/internal/network-check",
    "/v1/internal/network-problems",
    "/v1/internal/network-encryption",
    "/v1/internal/network-attach/",
];
/// The routes of administrators, which `docs/http-api.md` lists.
pub(crate) const FLEET_ROUTES: [&str; 35] = [
    "/v1/internal/nodes",
    "/v1/internal/context",
    "/v1/internal/node/",
    "/v1/internal/node-approve/",
    "/v1/internal/node-promote/",
    "/v1/internal/node-demote/",
    "/v1/internal/secure",
    "/v1/internal/secure-survey",
    "/v1/internal/secure-acl",
    "/v1/internal/secure-local-users",
    "/v1/internal/secure-traffic",
    "/v1/internal/join-line",
    "/v1/internal/datacenter-invite",
    "/v1/internal/datacenter-link",
    "/v1/internal/datacenter/",
    "/v1/internal/compose/volumes",
    "/v1/internal/compose/alerts",
    "/v1/internal/compose/backups",
    "/v1/internal/compose/engines",
    "/v1/internal/compose/projects",
    "/v1/internal/compose/project/",
    "/v1/internal/compose/files/",
    "/v1/internal/compose/secrets/",
    "/v1/internal/compose/images/",
    "/v1/internal/compose/incidents/",
    "/v1/internal/compose/risks/",
    "/v1/internal/compose/activity/",
    "/v1/internal/compose/summary",
    "/v1/internal/compose/glance/",
    "/v1/internal/compose/hosts",
    "/v1/internal/compose/use",
    "/v1/internal/compose/host/",
    "/v1/internal/compose/options",
    "/v1/internal/compose/ingress",
    "/v1/internal/zookeeper/tree",
];
/// Route prefixes that respond with "not supported" for a whole group of endpoints. The table lists
/// only the important endpoints of each group.
const GROUPS: [&str; 7] = [
    "/v1/acl/",
    "/v1/internal/acl/",
    "/v1/agent/connect/",
    "/v1/config/",
    "/v1/connect/intentions/",
    "/v1/connect/ca/",
    "/v1/internal/ui/",
];

fn all() -> impl Iterator<Item = &'static Endpoint> {
    SECTIONS.iter().flat_map(|section| section.rows)
}

/// Whether a route serves the path of a row.
fn route_matches(route: &str, path: &str) -> bool {
    let sample = path.split('<').next().unwrap_or(path);
    let fixed = path.rsplit_once('>').is_some_and(|(_, suffix)| !suffix.is_empty());
    // A route that ends with a slash serves all paths below it.
    if fixed { route == sample } else { route == sample || route == path }
}

/// Whether the table or one of the lists says that the open port answers this route.
pub(crate) fn is_open(route: &RouteText) -> bool {
    let has = |row: &Endpoint| {
        route_matches(route.path, row.path) && row.methods.split(' ').any(|one| one == route.method)
    };
    let is_own = OWN_ROUTES.contains(&route.path) || NETWORK_ROUTES.contains(&route.path);
    let is_grouped = GROUPS.iter().any(|group| route.path.starts_with(group));
    // Every path responds to OPTIONS. A separate route for it only adds details.
    is_own || is_grouped || route.method == "OPTIONS" || all().any(has)
}

#[test]
fn every_route_has_a_row() {
    let missing = routes().filter(|route| !is_open(route) && !FLEET_ROUTES.contains(&route.path));
    let missing: Vec<_> = missing.map(|route| format!("{} {}", route.method, route.path)).collect();
    assert!(missing.is_empty(), "routes without a row: {missing:#?}");
}

#[test]
fn every_supported_endpoint_has_a_route_and_tests() {
    let mut failures = Vec::new();
    for row in all() {
        let State::Yes(tests) = row.state else { continue };
        for method in row.methods.split(' ') {
            let serves = |path: &str| route_matches(path, row.path);
            if !routes().any(|route| route.method == method && serves(route.path)) {
                failures.push(format!("{method} {}: no route", row.path));
            }
        }
        if tests.is_empty() {
            failures.push(format!("{}: no test", row.path));
        }
        for test in tests.split_whitespace() {
            failures.extend(missing_coverage(test, row).map(|why| format!("{}: {why}", row.path)));
        }
    }
    assert!(failures.is_empty(), "{} rows are wrong\n{}\n", failures.len(), failures.join("\n"));
}

/// Returns the reason why a test module doesn't cover an endpoint, or `None` if it does.
fn missing_coverage(module: &str, row: &Endpoint) -> Option<String> {
    let file = root().join("tests").join(module.replace("::", "/")).with_extension("rs");
    let Ok(text) = std::fs::read_to_string(&file) else {
        return Some(format!("the test module {module} does not exist"));
    };
    if !text.contains("#[tokio::test]") && !text.contains("#[test]") {
        return Some(format!("{module} contains no test"));
    }
    let begin = row.path.split('<').next().unwrap_or(row.path);
    let rest = row.path.rsplit_once('>').map_or("", |(_, rest)| rest);
    let names = |line: &str| {
        line.split_once(begin).is_some_and(|(_, suffix)| {
            let more = suffix.starts_with(|sign: char| sign.is_alphanumeric() || sign == '-');
            suffix.contains(rest) && (begin.ends_with('/') || !more)
        })
    };
    (!text.lines().any(names)).then(|| format!("{module} does not mention the path"))
}

#[test]
fn tiers_1_and_2_are_supported() {
    let mut missing = Vec::new();
    for row in all().filter(|row| row.tier != Tier::T3) {
        match row.state {
            State::Yes(_) => {}
            State::No(why) => missing.push(format!("{}: {why}", row.path)),
        }
    }
    assert!(missing.is_empty(), "tiers 1 and 2 are incomplete: {missing:#?}");
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

#[test]
fn every_endpoint_has_its_requests() {
    let mut failures = Vec::new();
    let requests = || REQUESTS.iter().flat_map(|(_, requests)| *requests);
    for row in all().filter(|row| matches!(row.state, State::Yes(_))) {
        for method in row.methods.split(' ') {
            if !requests().any(|request| request.method == method && request.path == row.path) {
                failures.push(format!("{method} {} has no request", row.path));
            }
        }
    }
    let network_routes = || routes().filter(|route| NETWORK_ROUTES.contains(&route.path));
    for route in network_routes() {
        let mut of_method = requests().filter(|request| request.method == route.method);
        if !of_method.any(|request| route_matches(route.path, request.path)) {
            failures.push(format!("{} {} has no request", route.method, route.path));
        }
    }
    for request in requests() {
        let is_network = network_routes()
            .any(|route| route.method == request.method && route_matches(route.path, request.path));
        let known = |row: &Endpoint| {
            row.path == request.path
                && row.methods.split(' ').any(|method| method == request.method)
        };
        if !is_network && !all().any(known) {
            failures.push(format!("{} {} has no endpoint", request.method, request.path));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
