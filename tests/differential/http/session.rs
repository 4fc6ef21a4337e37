//! Compares `/v1/session/`: creating, reading, renewing and destroying sessions.

use super::ask::{Payload, Request, get, other, post, put};
use super::intended::{
    ACL_POLICY, CHECK_FIELDS, JSON_ERROR_TEXT, NO_CHECKS, NO_DELAY, WHOLE_MILLIS, WRITE_INDEX,
};
use super::run::compare_also_at_agents;

const CREATE: &[Request] = &[
    get("/v1/session/list"),
    get("/v1/session/node/n1"),
    get("/v1/session/node/"),
    get("/v1/session/info/"),
    put("/v1/session/create", "").saves("a", "/ID"),
    get("/v1/session/info/{a}"),
    put("/v1/session/create", "{}").saves("b", "/ID"),
    put("/v1/session/create", "null"),
    put("/v1/session/create", "[]"),
    put("/v1/session/create", r#""x""#),
    put("/v1/session/create", "nope"),
    put("/v1/session/create", r#"{"Name":"#),
    put("/v1/session/create", r#"{"Name":7}"#),
    put("/v1/session/create", r#"{"Bogus":1}"#),
    put(
        "/v1/session/create",
        r#"{"name":"small","lockdelay":"3s","behavior":"delete","ttl":"10s"}"#,
    )
    .saves("c", "/ID"),
    get("/v1/session/info/{c}"),
    put(
        "/v1/session/create",
        r#"{"Name":"all","Node":"n1","LockDelay":"5s","Behavior":"release",
        "TTL":"1h","Checks":["serfHealth"]}"#,
    )
    .saves("d", "/ID"),
    get("/v1/session/info/{d}"),
    put("/v1/session/create", r#"{"NodeChecks":[]}"#).saves("e", "/ID"),
    get("/v1/session/info/{e}"),
    put("/v1/session/create", r#"{"Checks":[]}"#).saves("f", "/ID"),
    get("/v1/session/info/{f}"),
    put("/v1/session/create", r#"{"ServiceChecks":[{"ID":"nope"}]}"#),
    put("/v1/session/create", r#"{"NodeChecks":["serfHealth","serfHealth"]}"#).saves("g", "/ID"),
    get("/v1/session/info/{g}"),
    put("/v1/session/create?dc=nowhere", ""),
    put("/v1/session/create?dc=dc1", "").saves("h", "/ID"),
];

const DELAYS: &[Request] = &[
    put("/v1/session/create", r#"{"LockDelay":3}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":999}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":1000}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}").differs(&[&WHOLE_MILLIS]),
    put("/v1/session/destroy/{l}", ""),
    put("/v1/session/create", r#"{"LockDelay":5000000000}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":"61s"}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":"0"}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":"abc"}"#),
    put("/v1/session/create", r#"{"LockDelay":null}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
];

const BOUNDS: &[Request] = &[
    put("/v1/session/create", r#"{"TTL":"0s"}"#).saves("t", "/ID"),
    get("/v1/session/info/{t}"),
    put("/v1/session/create", r#"{"TTL":""}"#),
    put("/v1/session/create", r#"{"TTL":"9s"}"#),
    put("/v1/session/create", r#"{"TTL":"9999ms"}"#),
    put("/v1/session/create", r#"{"TTL":"24h"}"#),
    put("/v1/session/create", r#"{"TTL":"24h1s"}"#),
    put("/v1/session/create", r#"{"TTL":"-10s"}"#),
    put("/v1/session/create", r#"{"TTL":"abc"}"#),
    put("/v1/session/create", r#"{"TTL":"10"}"#),
    put("/v1/session/create", r#"{"TTL":10}"#),
    put("/v1/session/create", r#"{"Behavior":"foo"}"#),
    put("/v1/session/create", r#"{"Behavior":"Delete"}"#),
    put("/v1/session/create", r#"{"Node":"nowhere"}"#),
    put("/v1/session/create", r#"{"Checks":["x"]}"#),
    put("/v1/session/create", r#"{"NodeChecks":["x"]}"#),
    put("/v1/session/create", r#"{"Checks":"x"}"#),
];

const LIFECYCLE: &[Request] = &[
    put("/v1/session/renew/{c}", ""),
    put("/v1/session/renew/{a}", ""),
    put("/v1/session/renew/", ""),
    put("/v1/session/renew/nope", ""),
    put("/v1/session/renew/11111111-1111-1111-1111-111111111111", ""),
    put("/v1/session/renew/{c}?dc=nowhere", ""),
    get("/v1/session/info/nope"),
    get("/v1/session/info/11111111-1111-1111-1111-111111111111"),
    get("/v1/session/info/{c}?dc=nowhere"),
    get("/v1/session/info/{c}?stale"),
    get("/v1/session/info/{c}?consistent"),
    get("/v1/session/info/{c}?pretty"),
    get("/v1/session/node/nowhere"),
    get("/v1/session/node/n1").unordered(),
    get("/v1/session/node/N1").unordered(),
    get("/v1/session/list").unordered(),
    get("/v1/session/list").unordered().saves_index("i"),
    get("/v1/session/list?index={i}&wait=20ms").unordered(),
    get("/v1/session/info/{c}?index={i}&wait=20ms"),
    get("/v1/session/node/n1?index={i}&wait=20ms").unordered(),
    get("/v1/session/list?index=abc"),
    get("/v1/session/list?wait=abc"),
    put("/v1/kv/gone?acquire={c}", "x"),
    put("/v1/kv/kept?acquire={d}", "x"),
    put("/v1/session/destroy/{c}", ""),
    put("/v1/session/destroy/{c}", ""),
    put("/v1/session/destroy/{d}", ""),
    get("/v1/session/info/{c}"),
    get("/v1/kv/gone"),
    get("/v1/kv/kept"),
    put("/v1/kv/kept?acquire={a}", "delayed"),
    put("/v1/session/destroy/", ""),
    put("/v1/session/destroy/nope", ""),
    put("/v1/session/destroy/11111111-1111-1111-1111-111111111111", ""),
    put("/v1/session/destroy/{a}?dc=nowhere", ""),
    get("/v1/session/create"),
    get("/v1/session/destroy/{a}"),
    post("/v1/session/list", ""),
    other("DELETE", "/v1/session/destroy/{a}", Payload::Text("")),
];

/// A session ends when its check becomes critical, and can't be created while it is critical.
const CHECKS: &[Request] = &[
    put(
        "/v1/catalog/register",
        r#"{"Node":"far","Address":"10.0.0.9","Checks":[
        {"CheckID":"up","Name":"up","Status":"passing"},
        {"CheckID":"down","Name":"down","Status":"critical"}]}"#,
    ),
    put("/v1/session/create", r#"{"Node":"far"}"#),
    put("/v1/session/create", r#"{"Node":"far","NodeChecks":["down"]}"#),
    put("/v1/session/create", r#"{"Node":"far","Checks":["up","down"]}"#),
    put("/v1/session/create", r#"{"Node":"far","NodeChecks":["up"],"TTL":"30s"}"#)
        .saves("u", "/ID"),
    get("/v1/session/info/{u}"),
    get("/v1/session/node/far"),
    put("/v1/kv/far?acquire={u}", "x"),
    put(
        "/v1/catalog/register",
        r#"{"Node":"far","Address":"10.0.0.9","Check":
        {"CheckID":"up","Name":"up","Status":"warning"}}"#,
    ),
    get("/v1/session/info/{u}"),
    put(
        "/v1/catalog/register",
        r#"{"Node":"far","Address":"10.0.0.9","Check":
        {"CheckID":"up","Name":"up","Status":"critical"}}"#,
    ),
    get("/v1/session/info/{u}"),
    get("/v1/kv/far"),
    put("/v1/session/create", r#"{"Node":"far","NodeChecks":[]}"#).saves("v", "/ID"),
    put("/v1/catalog/deregister", r#"{"Node":"far"}"#),
    get("/v1/session/info/{v}"),
];

/// Both `Checks` and `NodeChecks` are used, and a session ends when a check of either list fails.
const LISTS: &[Request] = &[
    put("/v1/agent/check/register", r#"{"Name":"up","TTL":"1h","Status":"passing"}"#),
    put("/v1/agent/check/register", r#"{"Name":"on","TTL":"1h","Status":"passing"}"#),
    get("/v1/health/node/n1?filter=Name==up").eventually().differs(&[&CHECK_FIELDS]),
    get("/v1/health/node/n1?filter=Name==on").eventually().differs(&[&CHECK_FIELDS]),
    put("/v1/session/create", r#"{"Checks":["up"]}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"Checks":["up"],"NodeChecks":["on"]}"#).saves("m", "/ID"),
    get("/v1/session/info/{m}"),
    put("/v1/session/create", r#"{"Checks":["serfHealth"],"NodeChecks":["on"]}"#).saves("o", "/ID"),
    get("/v1/session/info/{o}"),
    put("/v1/session/create", r#"{"checks":["ON"]}"#).saves("p", "/ID"),
    get("/v1/session/info/{p}"),
    put("/v1/session/create", r#"{"Checks":["nope"]}"#),
    put("/v1/session/create", r#"{"Checks":["nope"],"NodeChecks":["none"]}"#),
    put("/v1/session/create", r#"{"Checks":["nope"],"NodeChecks":[]}"#).saves("q", "/ID"),
    get("/v1/session/info/{q}"),
    put("/v1/session/create", r#"{"Checks":[],"NodeChecks":["up"]}"#).saves("q", "/ID"),
    get("/v1/session/info/{q}"),
    put("/v1/session/create", r#"{"Checks":null}"#).saves("q", "/ID"),
    get("/v1/session/info/{q}"),
    put("/v1/session/create", r#"{"NodeChecks":null}"#).saves("q", "/ID"),
    get("/v1/session/info/{q}").differs(&[&NO_CHECKS]),
    put("/v1/session/create", r#"{"node_checks":["up"],"ServiceChecks":[]}"#).saves("q", "/ID"),
    get("/v1/session/info/{q}"),
    put("/v1/agent/check/fail/up", ""),
    get("/v1/session/info/{l}").eventually(),
    get("/v1/session/info/{m}").eventually(),
    get("/v1/session/info/{o}"),
    put("/v1/agent/check/fail/on", ""),
    get("/v1/session/info/{o}").eventually(),
    get("/v1/session/info/{p}").eventually(),
];

/// Unusual values of `LockDelay` and other fields.
const UNUSUAL: &[Request] = &[
    put("/v1/session/create", r#"{"LockDelay":true}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":[]}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":"1ns"}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create", r#"{"LockDelay":-5}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}").differs(&[&NO_DELAY]),
    put("/v1/session/create", r#"{"LockDelay":""}"#),
    put("/v1/session/create", r#"{"Datacenter":"dc2","Namespace":"x"}"#),
    put("/v1/session/create", r#"{"Name":"half \ud800 a pair"}"#).saves("l", "/ID"),
    get("/v1/session/info/{l}"),
    put("/v1/session/create?ns=default", "{}"),
    put("/v1/session/create?ns=", "{}"),
    put("/v1/session/create", "{}").with_headers(&[("x-consul-namespace", "x")]),
];

#[tokio::test]
async fn session() {
    let rows = [CREATE, DELAYS, BOUNDS, LIFECYCLE, CHECKS, LISTS, UNUSUAL].concat();
    compare_also_at_agents("session", &rows, &[&ACL_POLICY, &WRITE_INDEX, &JSON_ERROR_TEXT]).await;
}
