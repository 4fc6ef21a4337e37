//! The table of routes: the right that a route needs, its method, path and handler, and a short text for
//! the documentation.
//!
//! hyper serves the connections and axum provides the types of bodies and headers, but axum's
//! router is not used. Consul has rules of its own for cleaning and redirecting paths, and for
//! answering 404, 405 and OPTIONS. Also, a path can end with any key of the KV store. One table and
//! one search function are enough for all of that.

use std::collections::HashSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::LazyLock;

use acl::Resource;
use axum::http::Method;
use gossip::KeyringOperation;

use super::acl::ACL_ROUTES;
use super::call::{Call, Outcome, Output};
use super::caller::Right;
use super::fleet_routes::FLEET_ROUTES;
use super::{
    agent_health, agent_host, agent_members, agent_registrations, agent_self, autopilot, catalog,
    coordinate, event, health, keyring, kv, links, metrics, monitor, network, operator, prepared,
    session, snapshot, status, txn, unsupported, web,
};

/// The handler of a route.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// This handler answers at once, and cannot fail.
    Infallible(fn(&Call) -> Output),
    /// This handler answers at once, with data that this process has in memory.
    Immediate(fn(&Call) -> Outcome),
    /// This handler has to wait, for example for the cluster's data.
    Async(fn(Call) -> HandlerFuture),
}

/// The future of a handler.
pub(super) type HandlerFuture = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// One row of the table. A path that ends with a slash also matches everything below it.
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) run: Handler,
    pub(super) right: Right,
    pub(super) text: &'static str,
}

/// A route as the documentation shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteText {
    /// The HTTP method.
    pub method: &'static str,
    /// The path. If it ends with a slash, it also matches everything below it.
    pub path: &'static str,
    /// What the route does, in a few words.
    pub text: &'static str,
}

/// A route that needs no token. It must never lead to a deployment or a secret.
const fn open(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Open, text }
}

/// A route for the cluster's data. The server decides with the token of the request.
const fn store(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Store, text }
}

/// A route whose handler looks at the rights of the token.
const fn local(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Handler, text }
}

/// A route that needs the rule `agent` for this node.
const fn agent(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Rule(Resource::Agent), text }
}

/// A route that needs the rule `operator`.
const fn operator(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Rule(Resource::Operator), text }
}

/// A route that needs the rule `keyring`.
const fn keyring(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Rule(Resource::Keyring), text }
}

/// A route that needs `acl = "write"`.
const fn manager(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Manager, text }
}

use Handler::{Async, Immediate, Infallible};

const GET: Method = Method::GET;
const PUT: Method = Method::PUT;
const POST: Method = Method::POST;
const DELETE: Method = Method::DELETE;
const OPTIONS: Method = Method::OPTIONS;

/// The text of a route that does the same as the route before it.
pub(super) const LIKEWISE: &str = "likewise";

/// The table. The rows of one path stand together, because the header `Allow` lists its methods in
/// this order. The most frequent requests come first, because handlers are searched from the top.
static ROUTES: &[Route] = &[
    store(
        GET,
        "/v1/kv/",
        Async(|call| Box::pin(kv::get(call))),
        "a key, or all keys with a prefix",
    ),
    store(
        PUT,
        "/v1/kv/",
        Async(|call| Box::pin(kv::put(call))),
        "writes a key, also conditionally or with a lock",
    ),
    store(
        DELETE,
        "/v1/kv/",
        Async(|call| Box::pin(kv::delete(call))),
        "deletes a key, or all keys with a prefix",
    ),
    store(
        PUT,
        "/v1/txn",
        Async(|call| Box::pin(txn::put(call))),
        "operations on keys and the catalog, all or none of them",
    ),
    store(
        GET,
        "/v1/health/service/",
        Async(|call| Box::pin(health::service(call))),
        "instances with checks",
    ),
    store(
        GET,
        "/v1/health/checks/",
        Async(|call| Box::pin(health::service_checks(call))),
        "checks of a service",
    ),
    store(GET, "/v1/health/node/", Async(|call| Box::pin(health::node(call))), "checks of a node"),
    store(
        GET,
        "/v1/health/state/",
        Async(|call| Box::pin(health::state(call))),
        "checks in a state",
    ),
    store(
        GET,
        "/v1/catalog/service/",
        Async(|call| Box::pin(catalog::service(call))),
        "instances of a service",
    ),
    store(
        GET,
        "/v1/catalog/services",
        Async(|call| Box::pin(catalog::services(call))),
        "all services with their tags",
    ),
    store(GET, "/v1/catalog/nodes", Async(|call| Box::pin(catalog::nodes(call))), "all nodes"),
    store(
        GET,
        "/v1/catalog/node/",
        Async(|call| Box::pin(catalog::node(call))),
        "a node with its services by id",
    ),
    store(
        GET,
        "/v1/catalog/node-services/",
        Async(|call| Box::pin(catalog::node_services(call))),
        "a node with a list of its services",
    ),
    open(
        GET,
        "/v1/catalog/datacenters",
        Async(|call| Box::pin(catalog::datacenters(call))),
        "the data centers known here",
    ),
    store(
        PUT,
        "/v1/catalog/register",
        Async(|call| Box::pin(catalog::register(call))),
        "a node, with a service and checks",
    ),
    store(
        PUT,
        "/v1/catalog/deregister",
        Async(|call| Box::pin(catalog::deregister(call))),
        "removes a node, a service or a check",
    ),
    store(
        PUT,
        "/v1/session/create",
        Async(|call| Box::pin(session::create(call))),
        "a new session",
    ),
    store(
        PUT,
        "/v1/session/destroy/",
        Async(|call| Box::pin(session::destroy(call))),
        "ends a session",
    ),
    store(
        PUT,
        "/v1/session/renew/",
        Async(|call| Box::pin(session::renew(call))),
        "renews a session's TTL",
    ),
    store(GET, "/v1/session/info/", Async(|call| Box::pin(session::info(call))), "one session"),
    store(
        GET,
        "/v1/session/node/",
        Async(|call| Box::pin(session::of_node(call))),
        "a node's sessions",
    ),
    store(GET, "/v1/session/list", Async(|call| Box::pin(session::list(call))), "all sessions"),
    store(GET, "/v1/query", Async(|call| Box::pin(prepared::list(call))), "all prepared queries"),
    store(
        POST,
        "/v1/query",
        Async(|call| Box::pin(prepared::create(call))),
        "a new prepared query",
    ),
    store(
        GET,
        "/v1/query/",
        Async(|call| Box::pin(prepared::get(call))),
        "a prepared query; runs or explains it",
    ),
    store(
        PUT,
        "/v1/query/",
        Async(|call| Box::pin(prepared::update(call))),
        "changes a prepared query",
    ),
    store(
        DELETE,
        "/v1/query/",
        Async(|call| Box::pin(prepared::delete(call))),
        "removes a prepared query",
    ),
    open(OPTIONS, "/v1/query/", Infallible(prepared::options), "the methods, with an empty object"),
    operator(
        GET,
        "/v1/internal/network/",
        Async(|call| Box::pin(network::get(call))),
        "the networks of containers, or one with its hosts",
    ),
    operator(
        PUT,
        "/v1/internal/network/",
        Async(|call| Box::pin(network::put(call))),
        "creates a network of containers",
    ),
    operator(
        DELETE,
        "/v1/internal/network/",
        Async(|call| Box::pin(network::delete(call))),
        "removes a network of containers",
    ),
    operator(
        PUT,
        "/v1/internal/network-check",
        Async(|call| Box::pin(network::check(call))),
        "tests the ways between all hosts with networks",
    ),
    operator(
        GET,
        "/v1/internal/network-problems",
        Async(|call| Box::pin(network::problems(call))),
        "what hosts report to be wrong with the networks",
    ),
    operator(
        GET,
        "/v1/internal/network-encryption",
        Async(|call| Box::pin(network::is_encrypted(call))),
        "whether the traffic of containers is encrypted between hosts",
    ),
    open(
        PUT,
        "/v1/internal/network-attach/",
        Async(|call| Box::pin(network::attach(call))),
        "gives a running container of this host one more interface",
    ),
    open(
        GET,
        "/v1/coordinate/datacenters",
        Async(|call| Box::pin(coordinate::datacenters(call))),
        "the servers' network coordinates",
    ),
    store(
        GET,
        "/v1/coordinate/nodes",
        Async(|call| Box::pin(coordinate::nodes(call))),
        "all nodes' network coordinates",
    ),
    store(
        GET,
        "/v1/coordinate/node/",
        Async(|call| Box::pin(coordinate::node(call))),
        "a node's network coordinates",
    ),
    store(
        PUT,
        "/v1/coordinate/update",
        Async(|call| Box::pin(coordinate::update(call))),
        "a node's network coordinate",
    ),
    agent(
        GET,
        "/v1/agent/self",
        Async(|call| Box::pin(agent_self::own(call))),
        "this agent: settings, member, counters",
    ),
    open(GET, "/v1/agent/version", Infallible(agent_self::version), "this binary's version"),
    operator(
        GET,
        "/v1/agent/host",
        Async(|call| Box::pin(agent_host::host(call))),
        "this agent's machine",
    ),
    agent(GET, "/v1/agent/monitor", Immediate(monitor::monitor), "streams the log"),
    local(
        GET,
        "/v1/agent/members",
        Immediate(agent_members::members),
        "the members that this agent knows",
    ),
    local(
        GET,
        "/v1/agent/services",
        Async(|call| Box::pin(agent_registrations::services(call))),
        "this agent's services",
    ),
    local(
        GET,
        "/v1/agent/service/",
        Async(|call| Box::pin(agent_registrations::service(call))),
        "one of this agent's services",
    ),
    local(
        GET,
        "/v1/agent/checks",
        Async(|call| Box::pin(agent_registrations::checks(call))),
        "this agent's checks",
    ),
    local(
        PUT,
        "/v1/agent/service/register",
        Async(|call| Box::pin(agent_registrations::register_service(call))),
        "adds a service with its checks",
    ),
    local(
        PUT,
        "/v1/agent/service/deregister/",
        Async(|call| Box::pin(agent_registrations::deregister_service(call))),
        "removes a service",
    ),
    local(
        PUT,
        "/v1/agent/service/maintenance/",
        Async(|call| Box::pin(agent_registrations::service_maintenance(call))),
        "maintenance of a service",
    ),
    local(
        PUT,
        "/v1/agent/check/register",
        Async(|call| Box::pin(agent_registrations::register_check(call))),
        "adds a check",
    ),
    local(
        PUT,
        "/v1/agent/check/deregister/",
        Async(|call| Box::pin(agent_registrations::deregister_check(call))),
        "removes a check",
    ),
    local(
        PUT,
        "/v1/agent/check/pass/",
        Async(|call| Box::pin(agent_registrations::pass(call))),
        "a TTL check passes",
    ),
    local(
        PUT,
        "/v1/agent/check/warn/",
        Async(|call| Box::pin(agent_registrations::warn(call))),
        "a TTL check warns",
    ),
    local(
        PUT,
        "/v1/agent/check/fail/",
        Async(|call| Box::pin(agent_registrations::fail(call))),
        "a TTL check is critical",
    ),
    local(
        PUT,
        "/v1/agent/check/update/",
        Async(|call| Box::pin(agent_registrations::update(call))),
        "the status and output of a TTL check",
    ),
    local(
        PUT,
        "/v1/agent/maintenance",
        Async(|call| Box::pin(agent_registrations::maintenance(call))),
        "maintenance of this node",
    ),
    agent(
        PUT,
        "/v1/agent/join/",
        Async(|call| Box::pin(agent_members::join(call))),
        "joins a cluster",
    ),
    agent(
        PUT,
        "/v1/agent/leave",
        Async(|call| Box::pin(agent_members::leave(call))),
        "leaves the cluster and stops",
    ),
    agent(
        PUT,
        "/v1/agent/reload",
        Async(|call| Box::pin(agent_self::reload(call))),
        "reads the configuration anew",
    ),
    operator(
        PUT,
        "/v1/agent/force-leave/",
        Async(|call| Box::pin(agent_members::force_leave(call))),
        "removes a failed member",
    ),
    agent(
        GET,
        "/v1/agent/metrics",
        Immediate(metrics::metrics),
        "metrics as JSON or for Prometheus",
    ),
    agent(GET, "/v1/agent/metrics/stream", Immediate(metrics::stream), "streams the metrics"),
    open(GET, "/v1/agent/connect/", Immediate(unsupported::refuse), "says that there is no mesh"),
    open(POST, "/v1/agent/connect/", Immediate(unsupported::refuse), LIKEWISE),
    local(
        GET,
        "/v1/agent/health/service/id/",
        Immediate(agent_health::by_id),
        "whether one of this agent's services is healthy",
    ),
    local(
        GET,
        "/v1/agent/health/service/name/",
        Immediate(agent_health::by_name),
        "whether this agent's services with a name are healthy",
    ),
    local(
        PUT,
        "/v1/event/fire/",
        Async(|call| Box::pin(event::fire(call))),
        "sends an event to all members",
    ),
    local(
        GET,
        "/v1/event/list",
        Async(|call| Box::pin(event::list(call))),
        "the last events that this agent received",
    ),
    open(
        GET,
        "/v1/status/leader",
        Async(|call| Box::pin(status::leader(call))),
        "the leader's address",
    ),
    open(
        GET,
        "/v1/status/peers",
        Async(|call| Box::pin(status::peers(call))),
        "the servers' addresses",
    ),
    operator(GET, "/v1/operator/usage", Async(|call| Box::pin(catalog::usage(call))), "counts"),
    operator(
        GET,
        "/v1/operator/raft/configuration",
        Async(|call| Box::pin(operator::configuration(call))),
        "the servers",
    ),
    operator(
        DELETE,
        "/v1/operator/raft/peer",
        Async(|call| Box::pin(operator::remove_peer(call))),
        "removes a server",
    ),
    operator(
        PUT,
        "/v1/operator/raft/transfer-leader",
        Async(|call| Box::pin(operator::transfer_leader(call))),
        "makes another server the leader",
    ),
    operator(
        POST,
        "/v1/operator/raft/transfer-leader",
        Async(|call| Box::pin(operator::transfer_leader(call))),
        "makes another server the leader",
    ),
    operator(
        GET,
        "/v1/operator/autopilot/configuration",
        Async(|call| Box::pin(autopilot::configuration(call))),
        "autopilot's settings",
    ),
    operator(
        PUT,
        "/v1/operator/autopilot/configuration",
        Async(|call| Box::pin(autopilot::configure(call))),
        "changes autopilot's settings",
    ),
    operator(
        GET,
        "/v1/internal/damage",
        Async(|call| Box::pin(autopilot::findings(call))),
        "the damage that the servers have found in their data",
    ),
    operator(
        PUT,
        "/v1/internal/verify",
        Async(|call| Box::pin(autopilot::verify(call))),
        "compares the servers' data, and reads their files back",
    ),
    operator(
        GET,
        "/v1/internal/servers",
        Async(|call| Box::pin(autopilot::conditions(call))),
        "which servers have caught up, and how slow their disks and links are",
    ),
    operator(
        GET,
        "/v1/operator/autopilot/health",
        Async(|call| Box::pin(autopilot::health(call))),
        "whether the servers are healthy",
    ),
    operator(
        GET,
        "/v1/operator/autopilot/state",
        Async(|call| Box::pin(autopilot::state(call))),
        "the health of each server",
    ),
    keyring(
        GET,
        "/v1/operator/keyring",
        Async(|call| Box::pin(keyring::list(call))),
        "the encryption keys of the cluster",
    ),
    keyring(
        POST,
        "/v1/operator/keyring",
        Async(|call| Box::pin(keyring::change(call, KeyringOperation::Install))),
        "adds an encryption key at every member",
    ),
    keyring(
        PUT,
        "/v1/operator/keyring",
        Async(|call| Box::pin(keyring::change(call, KeyringOperation::Use))),
        "makes every member encrypt with a key",
    ),
    keyring(
        DELETE,
        "/v1/operator/keyring",
        Async(|call| Box::pin(keyring::change(call, KeyringOperation::Remove))),
        "removes a key from every member",
    ),
    store(
        GET,
        "/v1/catalog/connect/",
        Async(|call| Box::pin(catalog::connect(call))),
        "the proxies of a service",
    ),
    store(
        GET,
        "/v1/health/connect/",
        Async(|call| Box::pin(health::connect(call))),
        "the proxies of a service, with checks",
    ),
    open(
        GET,
        "/v1/health/ingress/",
        Immediate(unsupported::ingress),
        "no instances, because there are no gateways",
    ),
    open(
        GET,
        "/v1/catalog/gateway-services/",
        Immediate(unsupported::gateway_services),
        "no services, because there are no gateways",
    ),
    open(GET, "/v1/config/", Immediate(unsupported::config), "no configuration entries"),
    open(
        DELETE,
        "/v1/config/",
        Immediate(unsupported::forget),
        "does nothing, because there are no entries",
    ),
    open(PUT, "/v1/config", Immediate(unsupported::refuse), "says that there is no mesh"),
    open(GET, "/v1/connect/intentions", Immediate(unsupported::intentions), "no intentions"),
    open(
        POST,
        "/v1/connect/intentions",
        Immediate(unsupported::refuse),
        "says that there is no mesh",
    ),
    open(
        GET,
        "/v1/connect/intentions/",
        Immediate(unsupported::intention),
        "allows all connections",
    ),
    open(
        PUT,
        "/v1/connect/intentions/",
        Immediate(unsupported::refuse),
        "says that there is no mesh",
    ),
    open(DELETE, "/v1/connect/intentions/", Immediate(unsupported::refuse), LIKEWISE),
    open(GET, "/v1/connect/ca/", Immediate(unsupported::refuse), LIKEWISE),
    open(PUT, "/v1/connect/ca/", Immediate(unsupported::refuse), LIKEWISE),
    open(GET, "/v1/discovery-chain/", Immediate(unsupported::refuse), LIKEWISE),
    open(POST, "/v1/discovery-chain/", Immediate(unsupported::refuse), LIKEWISE),
    open(
        GET,
        "/v1/internal/ui/",
        Immediate(unsupported::no_page),
        "says that there is no bundled page",
    ),
    manager(GET, "/v1/snapshot", Async(|call| Box::pin(snapshot::save(call))), "saves everything"),
    manager(
        PUT,
        "/v1/snapshot",
        Async(|call| Box::pin(snapshot::restore(call))),
        "restores everything",
    ),
    operator(
        GET,
        "/v1/internal/restore",
        Immediate(snapshot::progress),
        "how far a restore through this port has come",
    ),
    operator(
        GET,
        "/v1/internal/datacenters",
        Async(|call| Box::pin(links::list(call))),
        "the state of the other datacenters",
    ),
    operator(
        GET,
        "/v1/internal/state",
        Async(|call| Box::pin(status::state(call))),
        "a hash of this server's state",
    ),
    open(GET, "/ui/", Async(|call| Box::pin(web::page(call, false))), "a page of the web UI"),
    open(
        POST,
        "/ui/",
        Async(|call| Box::pin(web::page(call, true))),
        "carries out one of its forms",
    ),
    agent(GET, "/metrics", Infallible(metrics::prometheus), "metrics for Prometheus"),
];

fn all() -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().chain(ACL_ROUTES).chain(FLEET_ROUTES)
}

/// Every route in the order of the table, for the documentation.
pub fn routes() -> impl Iterator<Item = RouteText> {
    all().map(|route| RouteText {
        method: route.method.as_str(),
        path: route.path,
        text: route.text,
    })
}

/// The result of the search for a path in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// This path of the table matches.
    Path(&'static str),
    /// No path matches, but a path would match if a slash were added at the end of the request's
    /// path.
    AddSlash,
    /// No path matches.
    Nowhere,
}

/// Maximum length of a path in the table, in bytes.
const PATH_BYTES_MAX: usize = 64;

/// Finds the longest path of the table that matches a path.
pub(super) fn find(path: &str) -> Found {
    static PATHS: LazyLock<HashSet<&'static str>> =
        LazyLock::new(|| all().map(|route| route.path).collect());
    if let Some(exact) = PATHS.get(path) {
        return Found::Path(exact);
    }
    let slashes = path.match_indices('/').take_while(|(at, _)| *at < PATH_BYTES_MAX);
    let above = slashes.filter_map(|(at, _)| PATHS.get(path.get(..=at)?));
    match above.last() {
        Some(longest) => Found::Path(longest),
        None if PATHS.contains(format!("{path}/").as_str()) => Found::AddSlash,
        None => Found::Nowhere,
    }
}

/// The handler for a path of the table and a method, and the right that it needs.
pub(super) fn handler(path: &'static str, method: &Method) -> Option<(Handler, Right)> {
    let found = all().find(|route| route.path == path && route.method == method);
    found.map(|route| (route.run, route.right))
}

/// The value of the header `Allow` for a path of the table.
pub(super) fn allowed(path: &'static str) -> String {
    let mut allowed = "OPTIONS".to_owned();
    let others = all().filter(|route| route.path == path && route.method != OPTIONS);
    for route in others {
        allowed.push(',');
        allowed.push_str(route.method.as_str());
    }
    allowed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_is_too_long_to_be_found() {
        for route in all() {
            assert!(route.path.len() <= PATH_BYTES_MAX, "{}", route.path);
            let name = if route.path.ends_with('/') { "name" } else { "" };
            assert!(matches!(find(&format!("{}{name}", route.path)), Found::Path(_)));
        }
    }

    #[test]
    fn the_longest_path_wins() {
        for (path, want) in [
            ("/v1/kv/", Found::Path("/v1/kv/")),
            ("/v1/kv/a/b/", Found::Path("/v1/kv/")),
            ("/v1/kv", Found::AddSlash),
            ("/v1/agent/service/register", Found::Path("/v1/agent/service/register")),
            ("/v1/agent/service/registers", Found::Path("/v1/agent/service/")),
            ("/v1/agent/service/maintenance/x", Found::Path("/v1/agent/service/maintenance/")),
            ("/v1/catalog/services", Found::Path("/v1/catalog/services")),
            ("/v1/catalog/nodes/", Found::Nowhere),
            ("/v1/nope", Found::Nowhere),
            ("/", Found::Nowhere),
        ] {
            assert_eq!(find(path), want, "{path}");
        }
    }

    #[test]
    fn methods_are_listed_in_the_order_of_the_table() {
        assert_eq!(allowed("/v1/kv/"), "OPTIONS,GET,PUT,DELETE");
        assert_eq!(allowed("/v1/catalog/nodes"), "OPTIONS,GET");
        assert!(handler("/v1/kv/", &Method::POST).is_none());
        assert!(handler("/v1/kv/", &Method::HEAD).is_none());
        assert!(handler("/v1/kv/", &Method::DELETE).is_some());
    }

    #[test]
    fn every_route_is_found_and_has_a_text() {
        for route in all() {
            assert_eq!(find(route.path), Found::Path(route.path));
            assert!(!route.text.is_empty());
        }
        assert_eq!(routes().count(), ROUTES.len() + ACL_ROUTES.len() + FLEET_ROUTES.len());
    }
}
