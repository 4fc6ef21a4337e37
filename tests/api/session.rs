//! Tests of `/v1/session`: creating, reading, renewing and destroying sessions, and the effect on
//! their keys.

use std::time::Duration;

use crate::harness::{Agent, is_consul, until};

use super::table::Expected::{Is, Json, Like, Starts};
use super::table::{Row, get, put, run_table};

const UNKNOWN_ID: &str = "11111111-1111-1111-1111-111111111111";

const ROWS: &[Row] = &[
    get("no sessions at first", "/v1/session/list").returns(200, Json("[]")).returns_headers(&[("x-consul-index", "*")]),
    put("a session with an empty body", "/v1/session/create", "")
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("a", "/ID")]),
    get("the defaults", "/v1/session/info/{a}").returns(200, Json(
        r##"[{"ID":"{a}","Name":"","Node":"n1","LockDelay":15000000000,"Behavior":"release","TTL":"",
        "NodeChecks":["serfHealth"],"ServiceChecks":null,"CreateIndex":"#","ModifyIndex":"#"}]"##,
    )),
    put("a session with all fields", "/v1/session/create",
        r#"{"Name":"b","Node":"n1","LockDelay":"5s","Behavior":"delete","TTL":"30s","NodeChecks":[]}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("b", "/ID")]),
    get("all fields are stored", "/v1/session/info/{b}").returns(200, Like(
        r#"[{"ID":"{b}","Name":"b","Node":"n1","LockDelay":5000000000,"Behavior":"delete","TTL":"30s"}]"#,
    )),
    put("field names in lower case, and a numeric delay", "/v1/session/create", r#"{"name":"c","lockdelay":3}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("c", "/ID")]),
    get("a small number is seconds", "/v1/session/info/{c}")
        .returns(200, Like(r#"[{"Name":"c","LockDelay":3000000000}]"#)),
    put("unknown fields are ignored", "/v1/session/create", r#"{"Bogus":1}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    put("a TTL of zero means no TTL", "/v1/session/create", r#"{"TTL":"0s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    put("a TTL below the minimum", "/v1/session/create", r#"{"TTL":"9s"}"#)
        .returns(500, Is("Invalid Session TTL '9000000000', must be between [10s=24h0m0s]")),
    put("a TTL above the maximum", "/v1/session/create", r#"{"TTL":"86401s"}"#)
        .returns(500, Is("Invalid Session TTL '86401000000000', must be between [10s=24h0m0s]")),
    put("an invalid TTL", "/v1/session/create", r#"{"TTL":"abc"}"#)
        .returns(500, Starts("Session TTL 'abc' invalid: time: invalid duration")),
    put("an unknown behaviour", "/v1/session/create", r#"{"Behavior":"foo"}"#)
        .returns(500, Is("Invalid Behavior setting 'foo'")),
    put("an unknown node", "/v1/session/create", r#"{"Node":"nowhere"}"#)
        .returns(500, Is("Missing node registration")),
    put("an unknown check", "/v1/session/create", r#"{"Checks":["x"]}"#)
        .returns(500, Is("Missing check 'x' registration")),
    put("not JSON", "/v1/session/create", "nope").returns(400, Starts("Request decode failed: ")),
    get("the sessions of a node", "/v1/session/node/n1").returns(200, Like(r"[{},{},{},{},{}]")),
    get("a node without sessions", "/v1/session/node/n9").returns(200, Json("[]")),
    put("renew", "/v1/session/renew/{b}", "").returns(200, Like(r#"[{"ID":"{b}","TTL":"30s"}]"#)),
    put("renew an unknown session", "/v1/session/renew/11111111-1111-1111-1111-111111111111", "")
        .returns(404, Is("Session id '11111111-1111-1111-1111-111111111111' not found")),
    get("read an unknown session", "/v1/session/info/11111111-1111-1111-1111-111111111111")
        .returns(200, Json("[]")),
    put("destroy an unknown session", "/v1/session/destroy/11111111-1111-1111-1111-111111111111", "")
        .returns(200, Json("true")),
    put("destroy with an invalid id", "/v1/session/destroy/nope", "")
        .returns(500, Is("failed session lookup: index error: UUID must be 36 characters")),
    put("destroy without an id", "/v1/session/destroy/", "").returns(400, Starts("Missing session")),
    put("a key of the session that deletes", "/v1/kv/gone?acquire={b}", "x").returns(200, Json("true")),
    put("a key of the session that releases", "/v1/kv/kept?acquire={a}", "x").returns(200, Json("true")),
    put("destroy", "/v1/session/destroy/{b}", "").returns(200, Json("true")),
    put("destroy the other", "/v1/session/destroy/{a}", "").returns(200, Json("true")),
    get("the behavior delete removes the key", "/v1/kv/gone").returns(404, super::table::Expected::Empty),
    get("the behavior release keeps the key", "/v1/kv/kept?raw").returns(200, Is("x")),
    get("the session is gone", "/v1/session/info/{b}").returns(200, Json("[]")),
    put("another session", "/v1/session/create", "").returns(200, Json(r#"{"ID":"*"}"#)).saves(&[("d", "/ID")]),
    put("the lock delay blocks a new holder", "/v1/kv/kept?acquire={d}", "y").returns(200, Json("false")),
];

#[tokio::test]
async fn sessions() {
    assert_eq!(UNKNOWN_ID.len(), 36);
    run_table(ROWS).await;
}

/// A check that becomes critical ends the sessions that depend on it. A warning does not.
#[tokio::test]
async fn a_critical_check_ends_its_sessions() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let check = r#"{"ID":"alive","Name":"alive","TTL":"60s","Status":"passing"}"#;
    http.put_ok("/v1/agent/check/register", check).await;
    let create = || async {
        let reply = http.try_put("/v1/session/create", r#"{"NodeChecks":["alive"]}"#).await.ok()?;
        (reply.status == 200)
            .then(|| reply.json()["ID"].as_str().expect("the response has an id").to_owned())
    };
    let (session, _) = until("the check is in the catalog", Duration::from_secs(10), create).await;
    assert_eq!(http.put_ok(&format!("/v1/kv/held?acquire={session}"), "x").await, true);
    http.put_ok("/v1/agent/check/warn/alive", "").await;
    let warned = || async {
        let reply = http.get("/v1/health/node/n1").await.json();
        let checks = reply.as_array().cloned().unwrap_or_default();
        checks.iter().any(|check| check["Status"] == "warning").then_some(())
    };
    until("the warning is in the catalog", Duration::from_secs(10), warned).await;
    let held = http.get("/v1/kv/held").await.json();
    assert_eq!(held[0]["Session"], session.as_str());
    http.put_ok("/v1/agent/check/fail/alive", "").await;
    let freed = || async {
        let reply = http.get("/v1/kv/held").await.json();
        reply[0].get("Session").is_none().then_some(())
    };
    until("the key is unlocked", Duration::from_secs(10), freed).await;
    let gone = http.get(&format!("/v1/session/info/{session}")).await;
    assert_eq!(gone.text(), "[]");
    let refused = http.put("/v1/session/create", r#"{"NodeChecks":["alive"]}"#).await;
    assert_eq!(
        (refused.status, refused.text().as_str()),
        (500, "Check 'alive' is in critical state")
    );
}

const SESSION_CHECK: &[Row] = &[
    put("a check that follows a session", "/v1/catalog/register",
        r#"{"Node":"esm","Address":"esm","Check":{"Name":"alive","Type":"session","Definition":{"SessionName":"esm"}}}"#)
        .returns(200, Json("true")),
    put("a session of another name", "/v1/session/create", r#"{"Node":"esm","Name":"x","NodeChecks":["alive"]}"#)
        .returns(500, Is("Check 'alive' is in critical state")),
    put("its session", "/v1/session/create", r#"{"Node":"esm","Name":"esm","NodeChecks":["alive"]}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("a", "/ID")]),
    get("it passes", "/v1/health/node/esm")
        .returns(200, Like(r#"[{"Status":"passing","Type":"session","Definition":{"SessionName":"esm"}}]"#)),
    put("a session that depends on it", "/v1/session/create", r#"{"Node":"esm","Name":"x","NodeChecks":["alive"]}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    put("the end of its session", "/v1/session/destroy/{a}", "").returns(200, Json("true")),
    get("it fails", "/v1/health/node/esm").returns(200, Like(r#"[{"Status":"critical"}]"#)),
    get("both sessions have ended", "/v1/session/node/esm").returns(200, Json("[]")),
];

#[tokio::test]
async fn a_check_follows_its_session() {
    if !is_consul() {
        run_table(SESSION_CHECK).await;
    }
}
