//! Tests of `http_config`: blocked endpoints, extra headers and restricted writes.

use crate::harness::Agent;

use super::table::Expected::{Any, Empty, Is, Json};
use super::table::{Row, get, other, put, run_table_on};

const BLOCKED: &str = "Endpoint is blocked by agent configuration";
const EXTRA_HEADERS: &[(&str, &str)] = &[("x-sea", "calm")];

const SETTINGS: &str = r#"
    session_ttl_min = "20s"
    disable_http_unprintable_char_filter = true
    http_config {
        block_endpoints = ["/v1/agent/checks", "/v1/agent/metrics"]
        response_headers { "X-Sea" = "calm" }
        use_cache = false
    }
"#;

const ROWS: &[Row] = &[
    get("a blocked path", "/v1/agent/checks")
        .returns(403, Is(BLOCKED))
        .returns_headers(EXTRA_HEADERS),
    other("a blocked path with another method", "POST", "/v1/agent/checks")
        .returns(403, Is(BLOCKED)),
    get("another path", "/v1/agent/services").returns(200, Any).returns_headers(EXTRA_HEADERS),
    get("a response without a body", "/v1/kv/none")
        .returns(404, Empty)
        .returns_headers(EXTRA_HEADERS),
    get("the cache is disabled", "/v1/health/service/web?cached")
        .returns(200, Json("[]"))
        .returns_headers(&[("x-cache", "-"), ("age", "-")]),
    put("an unprintable key is written", "/v1/kv/a%01b", "x").returns(200, Json("true")),
    get("an unprintable key is read", "/v1/kv/a%01b?raw").returns(200, Is("x")),
    put("a TTL below the configured minimum", "/v1/session/create", r#"{"TTL":"15s"}"#)
        .returns(500, Is("Invalid Session TTL '15000000000', must be between [20s=24h0m0s]")),
    put("a TTL equal to the minimum", "/v1/session/create", r#"{"TTL":"20s"}"#).returns(200, Any),
];

#[tokio::test]
async fn http_config_is_applied() {
    let agent = Agent::dev_with(&[SETTINGS]).await;
    run_table_on(&agent, ROWS).await;
}

const RESTRICTED: &[Row] = &[
    get("a read is allowed", "/v1/agent/services").returns(200, Any),
    put("a write is denied", "/v1/agent/service/register", r#"{"Name":"a"}"#)
        .returns(403, Is("Access is restricted")),
    other("a delete is denied", "DELETE", "/v1/kv/a").returns(403, Is("Access is restricted")),
    other("the method is validated first", "POST", "/v1/kv/a")
        .returns(405, Is("method POST not allowed")),
];

#[tokio::test]
async fn writes_are_restricted_by_source_address() {
    let fragment = r#"http_config { allow_write_http_from = ["10.0.0.0/8"] }"#;
    let role = crate::harness::Role::Dev;
    let mut agent = Agent::new("n1", crate::harness::free_address(), &role, &[fragment]);
    agent.start();
    // The agent accepts no writes from this address, so readiness is detected with a read.
    let http = agent.http();
    let limit = std::time::Duration::from_secs(30);
    let has_leader = || async {
        let reply = http.try_get("/v1/status/leader").await.ok()?;
        (reply.status == 200 && reply.text() != "\"\"").then_some(())
    };
    crate::harness::until("there is a leader", limit, has_leader).await;
    run_table_on(&agent, RESTRICTED).await;
}
