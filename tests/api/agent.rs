//! Tests of `/v1/agent`: local registrations, and their sync to the catalog.

use std::time::Duration;

use serde_json::Value;

use crate::harness::{Agent, Http, Role, free_address, until};

use super::table::Expected::{Any, Empty, Is, Json, Like, Starts};
use super::table::{Row, get, put, run_table};

const SERVICES: &[Row] = &[
    get("no services at first", "/v1/agent/services").returns(200, Json("{}")),
    put("a service", "/v1/agent/service/register",
        r#"{"Name":"web","ID":"web1","Port":80,"Tags":["v1"],"Meta":{"k":"v"},"Address":"10.1.1.1",
        "Check":{"TTL":"30s","Status":"passing"}}"#)
        .returns(200, Empty),
    get("the registered services", "/v1/agent/services").returns(200, Like(
        r#"{"web1":{"ID":"web1","Service":"web","Tags":["v1"],"Meta":{"k":"v"},"Port":80,"Address":"10.1.1.1",
        "Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false}}"#,
    )),
    get("one service, with its hash", "/v1/agent/service/web1")
        .returns(200, Like(r#"{"ID":"web1","Service":"web","ContentHash":"*"}"#))
        .returns_headers(&[("x-consul-contenthash", "*")]),
    get("an unknown service", "/v1/agent/service/none").returns(404, Is("unknown service ID: none")),
    get("the service's check", "/v1/agent/checks").returns(200, Like(
        r#"{"service:web1":{"Node":"n1","CheckID":"service:web1","Name":"Service 'web' check","Status":"passing",
        "ServiceID":"web1","ServiceName":"web","Type":"ttl","ServiceTags":["v1"]}}"#,
    )),
    put("field names in lower case with underscores", "/v1/agent/service/register",
        r#"{"name":"db","port":5432,"enable_tag_override":true,"checks":[{"ttl":"30s"},{"ttl":"40s",
        "deregister_critical_service_after":"1h"}]}"#)
        .returns(200, Empty),
    get("two checks are numbered, and start critical", "/v1/agent/checks").returns(200, Like(
        r#"{"service:web1":{},"service:db:1":{"Status":"critical"},"service:db:2":{"Status":"critical"}}"#,
    )),
    put("no name", "/v1/agent/service/register", r#"{"ID":"x"}"#).returns(400, Is("Missing service name")),
    put("an unknown field", "/v1/agent/service/register", r#"{"Name":"x","Bogus":1}"#)
        .returns(400, Starts("Request decode failed: json: unknown field \"Bogus\"")),
    put("the unspecified address", "/v1/agent/service/register", r#"{"Name":"x","Address":"0.0.0.0"}"#)
        .returns(400, Is("Invalid service address")),
    put("a check without an interval", "/v1/agent/service/register",
        r#"{"Name":"x","Check":{"HTTP":"http://127.0.0.1/"}}"#)
        .returns(400, Is("Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks")),
    put("an invalid status", "/v1/agent/service/register",
        r#"{"Name":"x","Check":{"TTL":"10s","Status":"weird"}}"#)
        .returns(400, Is("Status for checks must 'passing', 'warning', 'critical'")),
    put("warn", "/v1/agent/check/warn/service:web1?note=slow", "").returns(200, Empty),
    get("the check's status", "/v1/agent/checks")
        .returns(200, Like(r#"{"service:web1":{"Status":"warning","Output":"slow"}}"#)),
    put("fail", "/v1/agent/check/fail/service:web1", "").returns(200, Empty),
    put("pass", "/v1/agent/check/pass/service:web1", "").returns(200, Empty),
    put("update", "/v1/agent/check/update/service:web1", r#"{"Status":"warning","Output":"hot"}"#)
        .returns(200, Empty),
    get("the check's output", "/v1/agent/checks")
        .returns(200, Like(r#"{"service:web1":{"Status":"warning","Output":"hot"}}"#)),
    put("update to an invalid status", "/v1/agent/check/update/service:web1", r#"{"Status":"bogus"}"#)
        .returns(400, Is("Invalid check status: 'bogus'")),
    put("pass an unknown check", "/v1/agent/check/pass/none", "")
        .returns(500, Is("CheckID \"none\" does not have associated TTL")),
    put("maintenance without `enable`", "/v1/agent/service/maintenance/web1", "")
        .returns(400, Is("Missing value for enable")),
    put("maintenance of an unknown service", "/v1/agent/service/maintenance/none?enable=true", "")
        .returns(404, Is("No service registered with ID \"none\"")),
    put("maintenance on", "/v1/agent/service/maintenance/web1?enable=true&reason=paint", "")
        .returns(200, Empty),
    get("maintenance is a critical check", "/v1/agent/checks").returns(200, Like(
        r#"{"_service_maintenance:web1":{"Status":"critical","Notes":"paint"}}"#,
    )),
    put("maintenance off", "/v1/agent/service/maintenance/web1?enable=false", "").returns(200, Empty),
    put("node maintenance on", "/v1/agent/maintenance?enable=true", "").returns(200, Empty),
    get("node maintenance is a critical check", "/v1/agent/checks")
        .returns(200, Like(r#"{"_node_maintenance":{"Status":"critical"}}"#)),
    put("node maintenance off", "/v1/agent/maintenance?enable=false", "").returns(200, Empty),
    put("deregister a service", "/v1/agent/service/deregister/web1", "").returns(200, Empty),
    get("the service's check is removed too", "/v1/agent/checks")
        .returns(200, Json(r#"{"service:db:1":"*","service:db:2":"*"}"#)),
    put("deregister an unknown service", "/v1/agent/service/deregister/web1", "")
        .returns(404, Starts("Unknown service ID \"web1\"."))
        .consul_returns(200, Empty),
    put("reload the configuration", "/v1/agent/reload", "").returns(200, Empty),
    get("access control is off", "/v1/acl/tokens").returns(401, Is("ACL support disabled")),
    get("access control is off for the caller's own token", "/v1/acl/token/self")
        .returns(401, Is("ACL support disabled")),
];

const CHECKS: &[Row] = &[
    put("a check of the node", "/v1/agent/check/register",
        r#"{"ID":"mem","Name":"memory","TTL":"30s","Notes":"n"}"#)
        .returns(200, Empty),
    get("the initial state", "/v1/agent/checks").returns(200, Like(
        r#"{"mem":{"Node":"n1","CheckID":"mem","Name":"memory","Status":"critical","Notes":"n","Output":"",
        "ServiceID":"","ServiceName":"","Type":"ttl"}}"#,
    )),
    put("no name", "/v1/agent/check/register", r#"{"ID":"x","TTL":"10s"}"#).returns(400, Is("Missing check name")),
    put("an invalid status", "/v1/agent/check/register", r#"{"Name":"x","TTL":"10s","Status":"weird"}"#)
        .returns(400, Is("Bad check status")),
    put("a check without a type", "/v1/agent/check/register", r#"{"Name":"x"}"#)
        .returns(400, Starts("Invalid check: ")),
    put("a check of an unknown service", "/v1/agent/check/register",
        r#"{"Name":"x","TTL":"10s","ServiceID":"x"}"#)
        .returns(500, Is("ServiceID \"x\" does not exist")),
    put("an unknown field", "/v1/agent/check/register", r#"{"Name":"x","TTL":"10s","Bogus":1}"#)
        .returns(400, Starts("Request decode failed: json: unknown field \"Bogus\"")),
    put("deregister a check", "/v1/agent/check/deregister/mem", "").returns(200, Empty),
    put("deregister the check again", "/v1/agent/check/deregister/mem", "").returns(404, Any).consul_returns(200, Empty),
    get("no check is left", "/v1/agent/checks").returns(200, Json("{}")),
];

#[tokio::test]
async fn services() {
    run_table(SERVICES).await;
}

#[tokio::test]
async fn checks() {
    run_table(CHECKS).await;
}

/// Returns the ids of an agent's local services and checks.
async fn local_ids(http: &Http) -> Vec<String> {
    let mut ids = Vec::new();
    for path in ["/v1/agent/services", "/v1/agent/checks"] {
        let all = http.get(path).await.json();
        ids.extend(all.as_object().expect("the value is an object").keys().cloned());
    }
    ids.sort();
    ids
}

/// A service that is removed from a configuration file is gone after a reload or a restart.
/// Services registered through the API stay. A file with an error changes nothing.
#[tokio::test]
async fn services_removed_from_the_configuration_are_deregistered() {
    let file = tempfile::Builder::new().suffix(".json").tempfile().expect("the file is created");
    let write = |text: &str| std::fs::write(file.path(), text).expect("the file is written");
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut agent = Agent::new("n1", free_address(), &role, &[]).with_file(file.path());
    write(
        r#"{"services":[{"name":"a"},{"name":"b","check":{"ttl":"60s"}}],
        "check":{"name":"c","ttl":"60s"}}"#,
    );
    agent.start();
    agent.wait_until_ready().await;
    let http = agent.http();
    http.put_ok("/v1/agent/service/register", r#"{"Name":"api"}"#).await;
    assert_eq!(local_ids(&http).await, ["a", "api", "b", "c", "service:b"]);

    write(r#"{"services":[{"name":"a"},{"name":"d"}]}"#);
    assert_eq!(http.put("/v1/agent/reload", "").await.status, 200);
    assert_eq!(local_ids(&http).await, ["a", "api", "d"]);
    write(r#"{"services":[{"name":"e"},{"name":""}]}"#);
    assert_eq!(http.put("/v1/agent/reload", "").await.status, 500);
    assert_eq!(local_ids(&http).await, ["a", "api", "d"]);

    write(r#"{"service":{"name":"f"}}"#);
    agent.terminate();
    agent.wait_for_exit().await;
    agent.start();
    agent.wait_until_ready().await;
    assert_eq!(local_ids(&http).await, ["api", "f"]);
}

/// A service in maintenance stays in maintenance: a reload or a restart removes only the checks
/// that the file itself defined. A check that has not passed since the restart is critical.
#[tokio::test]
async fn api_checks_on_a_service_from_a_file_survive_reload_and_restart() {
    let file = tempfile::Builder::new().suffix(".json").tempfile().expect("the file is created");
    let write = |text: &str| std::fs::write(file.path(), text).expect("the file is written");
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut agent = Agent::new("n1", free_address(), &role, &[]).with_file(file.path());
    write(r#"{"service":{"name":"web","checks":[{"ttl":"60s"},{"ttl":"60s"}]}}"#);
    agent.start();
    agent.wait_until_ready().await;
    let http = agent.http();
    http.put_ok("/v1/agent/service/maintenance/web?enable=true&reason=paint", "").await;
    http.put_ok("/v1/agent/check/register", r#"{"Name":"own","ServiceID":"web","TTL":"60s"}"#)
        .await;
    let api = r#"{"Name":"api","Check":{"HTTP":"http://127.0.0.1:1/","Interval":"1h","Status":"passing"}}"#;
    http.put_ok("/v1/agent/service/register", api).await;
    http.put_ok("/v1/agent/check/pass/own", "").await;

    write(r#"{"services":[{"name":"web"},{"name":"api","check":{"id":"of-file","ttl":"60s"}}]}"#);
    assert_eq!(http.put("/v1/agent/reload", "").await.status, 200);
    let all = ["_service_maintenance:web", "api", "of-file", "own", "service:api", "web"];
    assert_eq!(local_ids(&http).await, all);
    agent.terminate();
    agent.wait_for_exit().await;
    agent.start();
    agent.wait_until_ready().await;
    assert_eq!(local_ids(&http).await, all);
    let checks = http.get("/v1/agent/checks").await.json();
    assert_eq!(checks["service:api"]["Status"], "critical", "the check has never passed");
    assert_eq!(checks["own"]["Status"], "passing", "the check passed just before the restart");
}

async fn instances(http: &Http, query: &str) -> Vec<Value> {
    let reply = http.get(&format!("/v1/health/service/web{query}")).await.json();
    reply.as_array().cloned().expect("the value is an array")
}

/// The registration, check status and deregistration of a local service reach the catalog.
#[tokio::test]
async fn local_registrations_are_synced_to_the_catalog() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let limit = Duration::from_secs(10);
    let service = r#"{"Name":"web","Port":80,"Check":{"TTL":"60s"}}"#;
    http.put_ok("/v1/agent/service/register", service).await;
    let registered = || async { (instances(&http, "").await.len() == 1).then_some(()) };
    until("the instance is in the catalog", limit, registered).await;
    assert!(instances(&http, "?passing").await.is_empty(), "a TTL check starts critical");
    http.put_ok("/v1/agent/check/pass/service:web", "").await;
    let passing = || async { (instances(&http, "?passing").await.len() == 1).then_some(()) };
    until("the passing status is in the catalog", limit, passing).await;
    http.put_ok("/v1/agent/service/deregister/web", "").await;
    let gone = || async { instances(&http, "").await.is_empty().then_some(()) };
    until("the instance is removed from the catalog", limit, gone).await;
}

/// HTTP and TCP checks probe their target: they pass while it is up, and fail once it is gone.
#[tokio::test]
async fn http_and_tcp_checks_probe_their_targets() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let at = listener.local_addr().expect("the socket has an address");
    let own = http.address();
    let service = format!(
        r#"{{"Name":"web","Port":1,"Checks":[{{"TCP":"{at}","Interval":"1s","Timeout":"1s"}},
        {{"HTTP":"http://{own}/v1/status/leader","Interval":"1s"}}]}}"#
    );
    http.put_ok("/v1/agent/service/register", &service).await;
    let limit = Duration::from_secs(15);
    let passing = || async { (instances(&http, "?passing").await.len() == 1).then_some(()) };
    until("both checks pass", limit, passing).await;
    drop(listener);
    let failing = || async { instances(&http, "?passing").await.is_empty().then_some(()) };
    until("the check detects the closed port", limit, failing).await;
    let checks = http.get("/v1/agent/checks").await.json();
    assert_eq!(checks["service:web:1"]["Status"], "critical");
    assert_eq!(checks["service:web:2"]["Status"], "passing");
    let output = checks["service:web:2"]["Output"].as_str().unwrap_or_default().to_owned();
    assert!(
        output.starts_with(&format!("HTTP GET http://{own}/v1/status/leader: 200 OK")),
        "{output}"
    );
}
