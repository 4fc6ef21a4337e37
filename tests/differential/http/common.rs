//! Compares the behaviour that all endpoints share. Valid and invalid requests are generated from
//! the table of endpoints.

use crate::endpoints::{Endpoint, SECTIONS, State};

use super::ask::{Payload, Request, get, other};
use super::intended::{
    ACL_POLICY, ARCHIVE_ERROR_TEXT, DEREGISTER_UNKNOWN, FILTER_ERROR_TEXT, GZIP_SHORT,
    JSON_ERROR_TEXT, KnownDifference, NO_MESH_SELF, NO_NAME_REDIRECT, NO_UI, ONE_BODY,
    OPERATOR_ERROR_TEXT, OTHER_DATACENTER, PANICS, QUERY_ALLOW, QUERY_BACKEND, QUERY_PANICS,
    SERVICES_FILTER, STRICT, TXN_JSON_ERROR_TEXT, UNKNOWN_PATH, WRITE_INDEX,
};
use super::run::compare;

/// The name that is put into paths. No object has it.
const UNKNOWN_NAME: &str = "nobody";
/// Each read is repeated with each of these queries.
const READ_WITH: [&str; 16] = [
    "",
    "pretty",
    "dc=nowhere",
    "dc=dc1",
    "stale",
    "consistent",
    "stale&consistent",
    "index=abc",
    "index=-1",
    "index=1&wait=10",
    "index=1&wait=abc",
    "max_stale=xx",
    "filter=zz%3D%3D",
    "token=anything",
    "unknown=1&unknown=2",
    "%zz",
];
/// Each write is repeated with each of these bodies.
const WRITE_WITH: [&str; 7] = ["", "{", "[]", "null", "\"text\"", "{\"Bogus\":1}", "\u{0}\u{1}"];
/// Fields that depend on the machine or the time. Other tables check the important ones.
const VOLATILE_FIELDS: &[&str] = &[
    "DebugConfig",
    "Stats",
    "Tags",
    "Meta",
    "Coord",
    "xDS",
    "Version",
    "Memory",
    "CPU",
    "Host",
    "Disk",
    "CollectionTime",
    "Errors",
    "Timestamp",
    "Gauges",
    "Points",
    "Counters",
    "Samples",
    "ProtocolVersion",
    "LastTerm",
    "LastIndex",
    "StableSince",
    "LastContact",
    "TaggedAddresses",
    "Coordinates",
];
/// Writes that are skipped, because they stop the agent or resolve an address for a long time.
const NOT_WRITTEN: [&str; 2] = ["/v1/agent/leave", "/v1/agent/join/<address>"];
/// Reads that are skipped, because they never end or have their own table.
const NOT_READ: [&str; 2] = ["/v1/agent/monitor", "/v1/snapshot"];

/// The endpoints that both sides are meant to have.
fn endpoints() -> impl Iterator<Item = &'static Endpoint> {
    let all = SECTIONS.iter().flat_map(|section| section.rows);
    all.filter(|row| row.in_consul_1_8 && matches!(row.state, State::Yes(_)))
}

fn generated(method: &'static str, path: String, query: &str, body: &'static str) -> Request {
    let differs = known_differences(method, &path, query, body);
    let path = if query.is_empty() { path } else { format!("{path}?{query}") };
    other(method, path.leak(), Payload::Text(body)).masking(VOLATILE_FIELDS).differs(differs)
}

/// Returns the intended differences of a generated request.
fn known_differences(
    method: &str,
    path: &str,
    query: &str,
    body: &str,
) -> &'static [&'static KnownDifference] {
    let strict = ["stale&consistent", "max_stale=xx"].contains(&query);
    match (method, path) {
        ("PUT", "/v1/agent/service/deregister/nobody" | "/v1/agent/check/deregister/nobody")
            if query != "%zz" =>
        {
            &[&DEREGISTER_UNKNOWN]
        }
        ("GET", "/v1/agent/service/nobody" | "/v1/event/list") if strict => &[&STRICT],
        ("GET", "/v1/coordinate/datacenters") if strict || query.starts_with("index") => &[&STRICT],
        ("GET", "/v1/catalog/datacenters") if strict => &[&ONE_BODY],
        ("GET", "/v1/catalog/datacenters") if query.starts_with("index") => &[&STRICT],
        ("GET", "/v1/catalog/services") if query.starts_with("filter") => &[&SERVICES_FILTER],
        ("GET", "/v1/agent/self") if query != "%zz" => &[&NO_MESH_SELF],
        ("HEAD" | "PATCH" | "TRACE" | "BREW" | "POST", path) if path.starts_with("/v1/query/") => {
            &[&QUERY_ALLOW]
        }
        ("POST", "/v1/query") if body == "null" => &[&QUERY_PANICS],
        ("PUT", "/v1/coordinate/update") if ["null", "{}"].contains(&body) => &[&PANICS],
        ("PUT", "/v1/catalog/register" | "/v1/catalog/deregister") if query == "dc=nowhere" => {
            &[&OTHER_DATACENTER]
        }
        ("PUT", "/v1/snapshot") if query.is_empty() && body.is_empty() => &[&ARCHIVE_ERROR_TEXT],
        _ => &[],
    }
}

/// Generates requests with methods that the route doesn't support, and with OPTIONS and HEAD.
fn methods(row: &Endpoint) -> Vec<Request> {
    let others = ["OPTIONS", "HEAD", "PATCH", "TRACE", "BREW"].into_iter();
    let verbs = ["GET", "PUT", "POST", "DELETE"].into_iter();
    let verbs = verbs.filter(|verb| !row.methods.split(' ').any(|one| one == *verb));
    let path = row.sample(UNKNOWN_NAME);
    others.chain(verbs).map(|method| generated(method, path.clone(), "", "")).collect()
}

fn reads(row: &Endpoint) -> Vec<Request> {
    if !row.methods.split(' ').any(|one| one == "GET") || NOT_READ.contains(&row.path) {
        return Vec::new();
    }
    let path = row.sample(UNKNOWN_NAME);
    let with = |query: &&str| generated("GET", path.clone(), query, "");
    let mut requests: Vec<Request> = READ_WITH.iter().map(with).collect();
    let bad_header = [("cache-control", "max-age=x")];
    let with_bad_header =
        generated("GET", path.clone(), "", "").with_headers(Box::leak(Box::new(bad_header)));
    requests.push(match row.path {
        "/v1/agent/service/<id>" | "/v1/event/list" | "/v1/coordinate/datacenters" => {
            with_bad_header.differs(&[&STRICT])
        }
        "/v1/catalog/datacenters" => with_bad_header.differs(&[&ONE_BODY]),
        _ => with_bad_header,
    });
    let slash = generated("GET", format!("{path}/"), "", "");
    let is_leaf = is_leaf(row) && path != "/v1/acl/token/self"; // that of any token lies below
    requests.push(if is_leaf { slash.differs(&[&UNKNOWN_PATH]) } else { slash });
    requests.push(generated("GET", format!("/{path}"), "", ""));
    requests.push(generated("GET", row.sample("%01"), "", ""));
    requests
}

/// Whether no endpoint lies below this path.
fn is_leaf(row: &Endpoint) -> bool {
    let below = format!("{}/<", row.path);
    let all = || SECTIONS.iter().flat_map(|section| section.rows);
    !row.path.contains('<') && !all().any(|other| other.path.starts_with(&below))
}

fn writes(row: &Endpoint) -> Vec<Request> {
    let mut requests = Vec::new();
    let methods = ["PUT", "POST", "DELETE"].into_iter();
    for method in methods.filter(|method| row.methods.split(' ').any(|one| one == *method)) {
        if NOT_WRITTEN.contains(&row.path) {
            continue;
        }
        let path = row.sample(UNKNOWN_NAME);
        requests.extend(WRITE_WITH.map(|body| generated(method, path.clone(), "", body)));
        requests.extend(
            ["dc=nowhere", "stale&consistent", "%zz"]
                .map(|query| generated(method, path.clone(), query, "{}")),
        );
        requests.push(generated(method, format!("/{path}"), "", ""));
    }
    requests
}

#[tokio::test]
async fn methods_of_every_endpoint() {
    let rows: Vec<Request> = endpoints().flat_map(methods).collect();
    compare("common::methods_of_every_endpoint", &rows, &[&ACL_POLICY]).await;
}

#[tokio::test]
async fn reads_of_every_endpoint() {
    let mut rows: Vec<Request> = endpoints().flat_map(reads).collect();
    // Read coordinates first: after some seconds, each agent publishes its own at a different time.
    rows.sort_by_key(|row| !row.path.starts_with("/v1/coordinate/"));
    compare(
        "common::reads_of_every_endpoint",
        &rows,
        &[&ACL_POLICY, &FILTER_ERROR_TEXT, &QUERY_BACKEND],
    )
    .await;
}

#[tokio::test]
async fn writes_of_every_endpoint() {
    let rows: Vec<Request> = endpoints().flat_map(writes).collect();
    compare(
        "common::writes_of_every_endpoint",
        &rows,
        &[&ACL_POLICY, &WRITE_INDEX, &JSON_ERROR_TEXT, &TXN_JSON_ERROR_TEXT, &OPERATOR_ERROR_TEXT],
    )
    .await;
}

const PATHS: &[Request] = &[
    get("/").differs(&[&NO_UI]),
    get("/v1").differs(&[&UNKNOWN_PATH]),
    get("/v1/").differs(&[&UNKNOWN_PATH]),
    get("/v2/kv/a").differs(&[&UNKNOWN_PATH]),
    get("/v1/nope").differs(&[&UNKNOWN_PATH]),
    other("PUT", "/v1/nope", Payload::Text("x")).differs(&[&UNKNOWN_PATH]),
    other("OPTIONS", "/v1/nope", Payload::Text("")).differs(&[&UNKNOWN_PATH]),
    other("HEAD", "/v1/nope", Payload::Text("")).differs(&[&UNKNOWN_PATH]),
    get("/v1/catalog/nodes/").differs(&[&UNKNOWN_PATH]),
    get("/v1/session").differs(&[&UNKNOWN_PATH]),
    get("/v1/health/service"),
    get("/v1/catalog/service"),
    get("/v1/agent/service"),
    get("/v1/event/fire"),
    get("/V1/kv/a").differs(&[&UNKNOWN_PATH]),
    get("/v1/KV/a").differs(&[&UNKNOWN_PATH]),
    get("//v1/kv/a"),
    get("/v1//kv/a?raw&x=1"),
    get("/v1/kv/%2e%2e/a").differs(&[&UNKNOWN_PATH]),
    get("/v1/kv/a%2F%2Fb").differs(&[&NO_NAME_REDIRECT]),
    get("/v1/kv/a?pretty=false"),
    get("/v1/kv/a").with_headers(&[("x-consul-token", "anything")]),
    get("/v1/kv/a").with_headers(&[("authorization", "Bearer anything")]),
    get("/v1/catalog/services")
        .with_headers(&[("accept-encoding", "gzip")])
        .differs(&[&GZIP_SHORT]),
    get("/v1/catalog/services").with_headers(&[("accept-encoding", "identity")]),
    get("/v1/kv/a").with_headers(&[("x-consul-index", "5")]),
    get("/v1/kv/a").with_headers(&[("cache-control", "no-cache")]),
    get("/v1/catalog/services?pretty"),
    get("/v1/catalog/services?pretty=false"),
];

#[tokio::test]
async fn paths_and_headers() {
    compare("common::paths_and_headers", PATHS, &[&ACL_POLICY]).await;
}
