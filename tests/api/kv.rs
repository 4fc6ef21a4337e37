//! Tests of `/v1/kv`: single keys, prefixes, check-and-set, locks and limits.

use crate::harness::Agent;

use super::table::Expected::{Any, Empty, Is, Json, Like, Starts};
use super::table::{Row, delete, get, put, run_table};

const KEYS: &[Row] = &[
    get("no key", "/v1/kv/").returns(400, Is("Missing key name")),
    put("no key to write", "/v1/kv/", "x").returns(400, Is("Missing key name")),
    delete("no key to delete", "/v1/kv/").returns(400, Is("Missing key name")),
    get("a missing key", "/v1/kv/a").returns(404, Empty).returns_headers(&[("x-consul-index", "*")]),
    get("nothing under a prefix", "/v1/kv/a?recurse").returns(404, Empty),
    put("a key", "/v1/kv/a", "one").returns(200, Json("true")),
    get("the fields of an entry", "/v1/kv/a").returns(200, Json(
        r##"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"b25l","CreateIndex":"#","ModifyIndex":"#"}]"##,
    )),
    put("flags", "/v1/kv/a?flags=42", "two").returns(200, Json("true")),
    get("flags are kept", "/v1/kv/a").returns(200, Like(r#"[{"Flags":42,"Value":"dHdv"}]"#)),
    put("a write without flags clears them", "/v1/kv/a", "two").returns(200, Json("true")),
    get("flags are cleared", "/v1/kv/a").returns(200, Like(r#"[{"Flags":0}]"#)),
    put("the largest flags", "/v1/kv/a?flags=18446744073709551615", "x").returns(200, Json("true")),
    get("the largest flags are returned exactly", "/v1/kv/a")
        .returns(200, Like(r#"[{"Flags":18446744073709551615}]"#)),
    put("flags below zero", "/v1/kv/a?flags=-1", "x")
        .returns(500, Is("strconv.ParseUint: parsing \"-1\": invalid syntax")),
    put("an invalid cas index", "/v1/kv/a?cas=abc", "x")
        .returns(500, Is("strconv.ParseUint: parsing \"abc\": invalid syntax")),
    put("an empty value", "/v1/kv/empty", "").returns(200, Json("true")),
    get("an empty value is null", "/v1/kv/empty").returns(200, Like(r#"[{"Value":null}]"#)),
    get("raw", "/v1/kv/a?raw").returns(200, Is("x")).returns_headers(&[
        ("content-type", "text/plain"),
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", "sandbox"),
        ("x-consul-index", "*"),
    ]),
    get("raw and missing", "/v1/kv/none?raw").returns(404, Empty),
    get("raw and empty", "/v1/kv/empty?raw").returns(200, Empty),
    put("a key with an escaped slash", "/v1/kv/p%2Fq", "x").returns(200, Json("true")),
    get("an escaped slash equals a plain one", "/v1/kv/p/q").returns(200, Like(r#"[{"Key":"p/q"}]"#)),
    put("a key that a redirect would change", "/v1/kv/p//q", "y")
        .returns(400, Starts("Invalid path: \"p//q\" is not \"p/q\";"))
        .consul_returns(301, Empty),
    delete("a prefix that a redirect would change", "/v1/kv/p//?recurse")
        .returns(400, Starts("Invalid path: \"p//\" is not \"p/\";"))
        .consul_returns(301, Empty),
    put("a key with two escaped slashes", "/v1/kv/p%2F%2Fq", "z")
        .returns(200, Json("true"))
        .consul_returns(301, Empty),
    get("a key with two escaped slashes is read", "/v1/kv/p%2F%2Fq?raw")
        .returns(200, Is("z"))
        .consul_returns(301, Any),
    delete("a key with two escaped slashes is deleted", "/v1/kv/p%2F%2Fq")
        .returns(200, Json("true"))
        .consul_returns(301, Empty),
    get("the key with one slash is untouched", "/v1/kv/p/q?raw").returns(200, Is("x")),
    put("a key that ends with a slash", "/v1/kv/p/", "").returns(200, Json("true")),
    get("a key that ends with a slash is read", "/v1/kv/p/").returns(200, Like(r#"[{"Key":"p/"}]"#)),
    put("a key with spaces and special characters", "/v1/kv/p/%C3%BC%20%3F%26", "x").returns(200, Json("true")),
    get("special characters are preserved", "/v1/kv/p/%C3%BC%20%3F%26").returns(200, Like(r#"[{"Key":"p/ü ?&"}]"#)),
    put("a key deeper down", "/v1/kv/p/q/r", "x").returns(200, Json("true")),
    put("a key that only shares the prefix", "/v1/kv/pq", "x").returns(200, Json("true")),
    get("a prefix matches as a string, not as a folder", "/v1/kv/p?keys")
        .returns(200, Json(r#"["p/","p/q","p/q/r","p/ü ?&","pq"]"#)),
    get("keys up to a separator", "/v1/kv/p?keys&separator=/").returns(200, Json(r#"["p/","pq"]"#)),
    get("the old spelling of separator", "/v1/kv/p?keys&seperator=/")
        .returns(200, Json(r#"["p/","pq"]"#)),
    get("keys below a folder", "/v1/kv/p/?keys&separator=/")
        .returns(200, Json(r#"["p/","p/q","p/q/","p/ü ?&"]"#)),
    get("keys of an empty prefix", "/v1/kv/zz?keys").returns(404, Any),
    get("everything below a prefix", "/v1/kv/p/q?recurse")
        .returns(200, Like(r#"[{"Key":"p/q"},{"Key":"p/q/r"}]"#)),
    get("a parameter with an empty value is set", "/v1/kv/p/q?recurse=")
        .returns(200, Like(r#"[{"Key":"p/q"},{"Key":"p/q/r"}]"#)),
    delete("a missing key", "/v1/kv/none").returns(200, Json("true")),
    delete("a key", "/v1/kv/pq").returns(200, Json("true")),
    get("the key is deleted", "/v1/kv/pq").returns(404, Empty),
    delete("recurse together with cas", "/v1/kv/p?recurse&cas=1")
        .returns(400, Starts("Conflicting flags: ")),
    delete("a tree", "/v1/kv/p/q?recurse").returns(200, Json("true")),
    get("only keys with the prefix are deleted", "/v1/kv/p?keys")
        .returns(200, Json(r#"["p/","p/ü ?&"]"#)),
];

const CONDITIONS: &[Row] = &[
    put("cas=0 creates", "/v1/kv/c?cas=0", "1").returns(200, Json("true")),
    put("cas=0 does not overwrite", "/v1/kv/c?cas=0", "2").returns(200, Json("false")),
    get("read the index", "/v1/kv/c").returns(200, Any).saves(&[("m", "/0/ModifyIndex")]),
    put("a stale index", "/v1/kv/c?cas=1", "2").returns(200, Json("false")),
    put("the current index", "/v1/kv/c?cas={m}", "2").returns(200, Json("true")),
    put("the same index a second time", "/v1/kv/c?cas={m}", "3").returns(200, Json("false")),
    get("the stored value", "/v1/kv/c?raw").returns(200, Is("2")),
    get("read the index", "/v1/kv/c").returns(200, Any).saves(&[("m", "/0/ModifyIndex")]),
    delete("cas=0 does not delete an existing key", "/v1/kv/c?cas=0").returns(200, Json("false")),
    delete("a stale index does not delete", "/v1/kv/c?cas=1").returns(200, Json("false")),
    delete("the current index deletes", "/v1/kv/c?cas={m}").returns(200, Json("true")),
    delete("a cas delete of a missing key succeeds", "/v1/kv/c?cas=7").returns(200, Json("true")),
    put("cas together with acquire", "/v1/kv/c?cas=1&acquire=x", "1")
        .returns(400, Starts("Conflicting flags: ")),
    put("a key", "/v1/kv/same", "v").returns(200, Json("true")),
    get("read the index", "/v1/kv/same").returns(200, Any).saves(&[("s", "/0/ModifyIndex")]),
    put("write the same value again", "/v1/kv/same", "v").returns(200, Json("true")),
    get("an identical write keeps the index", "/v1/kv/same")
        .returns(200, Like(r#"[{"ModifyIndex":{s}}]"#)),
];

const LOCKS: &[Row] = &[
    put("a session", "/v1/session/create", r#"{"Name":"one","LockDelay":"0s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("one", "/ID")]),
    put("another", "/v1/session/create", r#"{"Name":"two","LockDelay":"0s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("two", "/ID")]),
    put("no session", "/v1/kv/l?acquire=", "x").returns(500, Is("missing session")),
    put("a session id that is not a UUID", "/v1/kv/l?acquire=nope", "x")
        .returns(500, Is("failed session lookup: index error: UUID must be 36 characters")),
    put("an unknown session", "/v1/kv/l?acquire=11111111-1111-1111-1111-111111111111", "x")
        .returns(500, Is("invalid session \"11111111-1111-1111-1111-111111111111\"")),
    put("acquire", "/v1/kv/l?acquire={one}", "1").returns(200, Json("true")),
    get("the lock holder", "/v1/kv/l")
        .returns(200, Like(r#"[{"LockIndex":1,"Session":"{one}","Value":"MQ=="}]"#)),
    put("acquire again", "/v1/kv/l?acquire={one}", "2").returns(200, Json("true")),
    get("the value changes, but LockIndex does not", "/v1/kv/l")
        .returns(200, Like(r#"[{"LockIndex":1,"Session":"{one}","Value":"Mg=="}]"#)),
    put("another session cannot acquire", "/v1/kv/l?acquire={two}", "3").returns(200, Json("false")),
    put("another session cannot release", "/v1/kv/l?release={two}", "3").returns(200, Json("false")),
    put("locks are advisory, so a plain write succeeds", "/v1/kv/l", "4").returns(200, Json("true")),
    get("a plain write keeps the holder", "/v1/kv/l").returns(200, Like(r#"[{"Session":"{one}"}]"#)),
    put("release", "/v1/kv/l?release={one}", "").returns(200, Json("true")),
    get("the key is unlocked and has the value of the release", "/v1/kv/l")
        .returns(200, Json(
            r##"[{"LockIndex":"*","Key":"l","Flags":0,"Value":null,"CreateIndex":"#","ModifyIndex":"#"}]"##,
        )),
    put("release an unlocked key", "/v1/kv/l?release={one}", "").returns(200, Json("false")),
    put("release a missing key", "/v1/kv/none?release={one}", "").returns(200, Json("false")),
    put("the second session acquires", "/v1/kv/l?acquire={two}", "5").returns(200, Json("true")),
    put("destroy the second session", "/v1/session/destroy/{two}", "").returns(200, Json("true")),
    get("the key is unlocked and keeps its value", "/v1/kv/l?raw").returns(200, Is("5")),
    put("acquire succeeds, because there is no lock delay", "/v1/kv/l?acquire={one}", "6")
        .returns(200, Json("true")),
];

#[tokio::test]
async fn keys() {
    run_table(KEYS).await;
}

#[tokio::test]
async fn conditions() {
    run_table(CONDITIONS).await;
}

#[tokio::test]
async fn locks() {
    run_table(LOCKS).await;
}

#[tokio::test]
async fn the_size_of_a_value_is_limited() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let (fits, too_long) = ("x".repeat(524_288), "x".repeat(524_289));
    assert_eq!(http.put_ok("/v1/kv/fits", &fits).await, true);
    assert_eq!(http.get("/v1/kv/fits?raw").await.body.len(), 524_288);
    let refused = http.put("/v1/kv/long", &too_long).await;
    assert_eq!(refused.status, 413);
    let text = refused.text();
    let begins = "Request body(524289 bytes) too large, max size: 524288 bytes.";
    assert!(text.starts_with(begins), "{text}");
    assert_eq!(http.get("/v1/kv/long").await.status, 404);
}

/// In an empty store, `?keys` returns an empty list, but `?recurse` returns 404.
#[tokio::test]
async fn an_empty_store_has_no_keys() {
    let agent = Agent::dev().await;
    let http = agent.http();
    http.send("DELETE", "/v1/kv/?recurse", &[], "").await.expect("the server responds");
    let keys = http.get("/v1/kv/?keys").await;
    assert_eq!((keys.status, keys.text().as_str()), (200, "[]"));
    assert_eq!(http.get("/v1/kv/?recurse").await.status, 404);
    assert!(keys.index() >= 1);
}
