//! Tests of `?cached`: the agent's cache, `Cache-Control`, and background refresh.

use std::time::Duration;

use crate::harness::{Agent, Http, Reply, is_consul, until};

use super::table::Expected::{Any, Is, Json};
use super::table::{Row, get, run_table};

const MISS: &[(&str, &str)] = &[("x-cache", "MISS"), ("age", "-")];
const HIT: &[(&str, &str)] = &[("x-cache", "HIT"), ("age", "0")];

const ROWS: &[Row] = &[
    get("without ?cached", "/v1/health/service/web")
        .returns(200, Json("[]"))
        .returns_headers(&[("x-cache", "-")]),
    get("the first request", "/v1/health/service/web?cached")
        .returns(200, Json("[]"))
        .returns_headers(MISS),
    get("the second request", "/v1/health/service/web?cached")
        .returns(200, Json("[]"))
        .returns_headers(HIT),
    get("a cached response has an index", "/v1/health/service/web?cached")
        .returns(200, Any)
        .returns_headers(&[("x-consul-index", "*"), ("x-consul-knownleader", "true")]),
    get("a request that accepts an old response", "/v1/health/service/web?cached")
        .with_headers(&[("cache-control", "max-age=60, stale-if-error=600")])
        .returns(200, Any)
        .returns_headers(HIT),
    get("nonsense", "/v1/health/service/web?cached")
        .with_headers(&[("cache-control", "max-age=x")])
        .returns(400, Is("Invalid Cache-Control header.")),
    get("cached and consistent together", "/v1/health/service/web?cached&consistent")
        .returns(400, Is("Cannot specify ?cached with ?consistent, conflicting semantics.")),
    get("catalog, first", "/v1/catalog/service/web?cached").returns(200, Any).returns_headers(MISS),
    get("catalog, second", "/v1/catalog/service/web?cached").returns(200, Any).returns_headers(HIT),
    get("services, first", "/v1/catalog/services?cached").returns(200, Any).returns_headers(MISS),
    get("services, second", "/v1/catalog/services?cached").returns(200, Any).returns_headers(HIT),
    get("data centers, first", "/v1/catalog/datacenters?cached")
        .returns(200, Any)
        .returns_headers(MISS),
    get("data centers, second", "/v1/catalog/datacenters?cached")
        .returns(200, Any)
        .returns_headers(HIT),
    get("nodes are never cached", "/v1/catalog/nodes?cached")
        .returns(200, Any)
        .returns_headers(&[("x-cache", "-")]),
];

/// We obey these `Cache-Control` directives. Consul ignores them for entries that it refreshes in
/// the background.
const FORCED_REFRESH: &[Row] = &[
    get("the first request", "/v1/health/service/web?cached")
        .returns(200, Any)
        .returns_headers(MISS),
    get("must-revalidate", "/v1/health/service/web?cached")
        .with_headers(&[("cache-control", "must-revalidate")])
        .returns(200, Any)
        .returns_headers(MISS),
    get("max-age=0", "/v1/health/service/web?cached")
        .with_headers(&[("cache-control", "max-age=0")])
        .returns(200, Any)
        .returns_headers(MISS),
    get("no-cache", "/v1/health/service/web?cached")
        .with_headers(&[("cache-control", "no-cache")])
        .returns(200, Any)
        .returns_headers(MISS),
    get("the next request gets the refreshed entry", "/v1/health/service/web?cached")
        .returns(200, Any)
        .returns_headers(HIT),
];

#[tokio::test]
async fn cache_control_forces_a_refresh() {
    if !is_consul() {
        run_table(FORCED_REFRESH).await;
    }
}

#[tokio::test]
async fn hits_and_misses() {
    run_table(ROWS).await;
}

fn cache(reply: &Reply) -> &str {
    reply.header("x-cache").unwrap_or("-")
}

async fn register(http: &Http, id: &str) {
    let service = format!(
        r#"{{"Node":"far","Address":"10.0.0.1","SkipNodeUpdate":false,
        "Service":{{"Service":"web","ID":"{id}","Port":80}}}}"#
    );
    http.put_ok("/v1/catalog/register", &service).await;
}

/// A change refreshes the cached entry and wakes the blocking reads of it.
#[tokio::test]
async fn a_cached_response_is_refreshed_when_the_catalog_changes() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let path = "/v1/health/service/web?cached";
    let first = http.get(path).await;
    assert_eq!((cache(&first), first.text().as_str()), ("MISS", "[]"));
    let waits = format!("{path}&index={}&wait=30s", http.get(path).await.index());
    let (woken, ()) = tokio::join!(http.get(&waits), register(&http, "one"));
    assert_eq!(woken.json().as_array().map(Vec::len), Some(1), "{}", woken.text());
    assert!(woken.index() > first.index() && woken.took < Duration::from_secs(20));
    register(&http, "two").await;
    let limit = Duration::from_secs(10);
    let both = || async {
        let reply = http.get(path).await;
        let found = reply.json().as_array().map(Vec::len) == Some(2);
        (found && cache(&reply) == "HIT").then_some(())
    };
    until("the cached response has both instances", limit, both).await;
    // A request with an old index is served from the cache at once.
    let behind = http.get(&format!("{path}&index={}&wait=30s", first.index())).await;
    assert_eq!(cache(&behind), "HIT");
    assert!(behind.took < Duration::from_secs(10));
    // A blocking read that times out returns the current entry.
    let last = http.get(&format!("{path}&index={}&wait=1s", behind.index())).await;
    assert_eq!(last.body, behind.body);
    assert!(last.took >= Duration::from_millis(900), "{:?}", last.took);
}

/// One cache entry serves requests with different tag filters.
#[tokio::test]
async fn filtered_requests_share_a_cache_entry() {
    if is_consul() {
        return; // Consul has an entry for each filter
    }
    let agent = Agent::dev().await;
    let http = agent.http();
    register(&http, "one").await;
    assert_eq!(cache(&http.get("/v1/health/service/web?cached").await), "MISS");
    let tagged = http.get("/v1/health/service/web?cached&tag=none").await;
    assert_eq!((cache(&tagged), tagged.text().as_str()), ("HIT", "[]"));
}
