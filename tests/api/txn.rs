//! Tests of `/v1/txn` with keys: a transaction applies all of its operations or none.

use crate::harness::{Agent, is_consul};

use super::table::Expected::{Is, Json, Like, Starts};
use super::table::{Row, get, other, put, run_table};

const ROWS: &[Row] = &[
    put("an empty list", "/v1/txn", "[]").returns(200, Like(r#"{"Results":[],"Errors":null}"#)),
    put("two writes", "/v1/txn", r#"[{"KV":{"Verb":"set","Key":"a","Value":"MQ==","Flags":7}},
        {"KV":{"Verb":"set","Key":"b","Value":"Mg=="}}]"#)
        .returns(200, Json(
            r##"{"Results":[
            {"KV":{"LockIndex":0,"Key":"a","Flags":7,"Value":null,"CreateIndex":"#","ModifyIndex":"#"}},
            {"KV":{"LockIndex":0,"Key":"b","Flags":0,"Value":null,"CreateIndex":"#","ModifyIndex":"#"}}],
            "Errors":null,"Index?":"*","LastContact?":"*","KnownLeader?":"*"}"##,
        ))
        .saves(&[("a", "/Results/0/KV/ModifyIndex"), ("b", "/Results/1/KV/ModifyIndex")]),
    put("reads give values", "/v1/txn", r#"[{"KV":{"Verb":"get","Key":"a"}}]"#)
        .returns(200, Like(
            r#"{"Results":[{"KV":{"Key":"a","Value":"MQ==","Flags":7}}],"Errors":null,
            "KnownLeader":true,"LastContact":0}"#,
        ))
        .returns_headers(&[("x-consul-knownleader", "true")]),
    put("a tree", "/v1/txn", r#"[{"KV":{"Verb":"get-tree","Key":"a"}}]"#)
        .returns(200, Like(r#"{"Results":[{"KV":{"Key":"a"}}]}"#)),
    put("get-tree needs a key", "/v1/txn", r#"[{"KV":{"Verb":"get-tree","Key":""}}]"#)
        .returns(409, Like(r#"{"Errors":[{"OpIndex":0,"What":"Must provide key"}]}"#)),
    put("reading a missing key fails the transaction", "/v1/txn", r#"[{"KV":{"Verb":"get","Key":"nope"}}]"#)
        .returns(409, Json(
            r#"{"Results":null,"Errors":[{"OpIndex":0,"What":"key \"nope\" doesn't exist"}],
            "Index?":"*","LastContact?":"*","KnownLeader?":"*","ConsistencyLevel?":"*"}"#,
        )),
    put("all failed operations are listed", "/v1/txn", r#"[{"KV":{"Verb":"check-not-exists","Key":"a"}},
        {"KV":{"Verb":"set","Key":"c","Value":"MQ=="}},{"KV":{"Verb":"cas","Key":"b","Index":1,"Value":"MQ=="}}]"#)
        .returns(409, Like(
            r#"{"Results":null,"Errors":[{"OpIndex":0,"What":"key \"a\" exists"},
            {"OpIndex":2,"What":"failed to set key \"b\", index is stale"}]}"#,
        )),
    get("a failed transaction writes nothing", "/v1/kv/c").returns(404, super::table::Expected::Empty),
    put("check-index", "/v1/txn", r#"[{"KV":{"Verb":"check-index","Key":"a","Index":{a}}}]"#)
        .returns(200, Like(r#"{"Results":[{"KV":{"Key":"a"}}]}"#)),
    put("check-index with a stale index", "/v1/txn", r#"[{"KV":{"Verb":"check-index","Key":"a","Index":1}}]"#)
        .returns(409, Like(
            r#"{"Errors":[{"What":"failed index check for key \"a\", current modify index {a} != 1"}]}"#,
        )),
    put("cas", "/v1/txn", r#"[{"KV":{"Verb":"cas","Key":"a","Index":{a},"Value":"OQ=="}}]"#)
        .returns(200, Like(r#"{"Results":[{"KV":{"Key":"a"}}]}"#)),
    put("delete-cas with a stale index", "/v1/txn", r#"[{"KV":{"Verb":"delete-cas","Key":"a","Index":1}}]"#)
        .returns(409, Like(r#"{"Errors":[{"What":"failed to delete key \"a\", index is stale"}]}"#)),
    put("deletes give no results", "/v1/txn", r#"[{"KV":{"Verb":"delete","Key":"a"}},
        {"KV":{"Verb":"delete-tree","Key":"b"}}]"#)
        .returns(200, Like(r#"{"Results":[],"Errors":null}"#)),
    put("an unknown verb", "/v1/txn", r#"[{"KV":{"Verb":"bogus","Key":"a"}}]"#)
        .returns(409, Like(r#"{"Errors":[{"OpIndex":0,"What":"unknown KV verb \"bogus\""}]}"#)),
    put("no key", "/v1/txn", r#"[{"KV":{"Verb":"set","Key":"","Value":"MQ=="}}]"#)
        .returns(409, Like(r#"{"Errors":[{"OpIndex":0,"What":"Must provide key"}]}"#)),
    put("a session", "/v1/session/create", r#"{"LockDelay":"0s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("s", "/ID")]),
    put("lock", "/v1/txn", r#"[{"KV":{"Verb":"lock","Key":"l","Value":"MQ==","Session":"{s}"}}]"#)
        .returns(200, Like(r#"{"Results":[{"KV":{"Key":"l","LockIndex":1,"Session":"{s}"}}]}"#)),
    put("check-session", "/v1/txn", r#"[{"KV":{"Verb":"check-session","Key":"l","Session":"{s}"}}]"#)
        .returns(200, Like(r#"{"Results":[{"KV":{"Key":"l"}}]}"#)),
    put("another session", "/v1/session/create", r#"{"LockDelay":"0s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("t", "/ID")]),
    put("lock a key that is already locked", "/v1/txn", r#"[{"KV":{"Verb":"lock","Key":"l","Session":"{t}"}}]"#)
        .returns(409, Like(r#"{"Errors":[{"What":"failed to lock key \"l\", lock is already held"}]}"#)),
    put("check-session with the wrong session", "/v1/txn",
        r#"[{"KV":{"Verb":"check-session","Key":"l","Session":"{t}"}}]"#)
        .returns(409, Like(
            r#"{"Errors":[{"What":"failed session check for key \"l\", current session \"{s}\" != \"{t}\""}]}"#,
        )),
    put("unlock with the wrong session", "/v1/txn", r#"[{"KV":{"Verb":"unlock","Key":"l","Session":"{t}"}}]"#)
        .returns(409, Like(
            r#"{"Errors":[{"What":"failed to unlock key \"l\", lock isn't held, or is held by another session"}]}"#,
        )),
    put("unlock", "/v1/txn", r#"[{"KV":{"Verb":"unlock","Key":"l","Session":"{s}"}}]"#)
        .returns(200, Like(r#"{"Results":[{"KV":{"Key":"l"}}]}"#)),
    put("not JSON", "/v1/txn", "nope").returns(400, Starts("Failed to parse body: ")),
    other("only PUT", "GET", "/v1/txn").returns(405, Is("method GET not allowed")),
];

#[tokio::test]
async fn transactions() {
    run_table(ROWS).await;
}

/// A transaction has at most 64 operations in Consul 1.8.7, and 128 since 1.14.
#[tokio::test]
async fn the_number_of_operations_is_limited() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let bound = if is_consul() { 64 } else { 128 };
    let operations = |count: usize| {
        let one = |nth| format!(r#"{{"KV":{{"Verb":"set","Key":"n/{nth}","Value":"MQ=="}}}}"#);
        format!("[{}]", (0..count).map(one).collect::<Vec<_>>().join(","))
    };
    assert_eq!(http.put("/v1/txn", &operations(bound)).await.status, 200);
    let refused = http.put("/v1/txn", &operations(bound + 1)).await;
    assert_eq!(refused.status, 413);
    let text = format!("Transaction contains too many operations ({} > {bound})", bound + 1);
    assert_eq!(refused.text(), text);
}
