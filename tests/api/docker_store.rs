//! The requests of a Docker Engine with `--cluster-store=consul://…`, in the order and the form in
//! which it sends them.

use std::time::Duration;

use crate::harness::{Agent, report_time};

use super::table::Expected::{Any, Empty, Is, Json, Like};
use super::table::{Row, delete, get, put, run_table};

const ROWS: &[Row] = &[
    get("discovery checks whether the folder exists", "/v1/kv/docker/nodes?consistent=")
        .returns(404, Empty)
        .returns_headers(&[("x-consul-index", "*")]),
    put("make the folder", "/v1/kv/docker/nodes?flags=3304740253564472344", "").returns(200, Json("true")),
    get("flags beyond what a float can hold", "/v1/kv/docker/nodes?consistent=")
        .returns(200, Like(r#"[{"Key":"docker/nodes","Flags":3304740253564472344,"Value":null}]"#)),
    get("a wait in milliseconds without an index answers at once", "/v1/kv/docker/nodes?recurse=&wait=15000ms")
        .returns(200, Like(r#"[{"Key":"docker/nodes"}]"#)),
    put("the heartbeat's session", "/v1/session/create",
        r#"{"Behavior":"delete","LockDelay":"1ms","TTL":"30s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("s", "/ID")]),
    get("a delay in milliseconds", "/v1/session/info/{s}")
        .returns(200, Like(r#"[{"LockDelay":1000000,"TTL":"30s","Behavior":"delete"}]"#)),
    put("the session locks the node's key", "/v1/kv/docker/nodes/10.99.0.1:2376?acquire={s}&flags=3304740253564472344", "")
        .returns(200, Json("true")),
    put("renew", "/v1/session/renew/{s}", "").returns(200, Like(r#"[{"ID":"{s}"}]"#)),
    put("the heartbeat writes without acquiring", "/v1/kv/docker/nodes/10.99.0.1:2376?flags=3304740253564472344",
        "10.99.0.1:2376")
        .returns(200, Json("true")),
    get("the session stays on the key", "/v1/kv/docker/nodes/10.99.0.1:2376")
        .returns(200, Like(r#"[{"Session":"{s}","Value":"MTAuOTkuMC4xOjIzNzY="}]"#))
        .saves(&[("m", "/0/ModifyIndex")]),
    put("the next heartbeat changes nothing", "/v1/kv/docker/nodes/10.99.0.1:2376?flags=3304740253564472344",
        "10.99.0.1:2376")
        .returns(200, Json("true")),
    get("the index stays the same", "/v1/kv/docker/nodes/10.99.0.1:2376")
        .returns(200, Like(r#"[{"ModifyIndex":{m},"Session":"{s}"}]"#)),
    get("a prefix matches as a string", "/v1/kv/docker/nodes?recurse=")
        .returns(200, Like(r#"[{"Key":"docker/nodes"},{"Key":"docker/nodes/10.99.0.1:2376"}]"#)),
    get("no network yet", "/v1/kv/docker/network/v1.0/network/?consistent=").returns(404, Empty),
    put("a folder is a key with a slash", "/v1/kv/docker/network/v1.0/network/?flags=3304740253564472344", "")
        .returns(200, Json("true")),
    get("the folder is listed as a key", "/v1/kv/docker/network/v1.0/network/?recurse=")
        .returns(200, Like(r#"[{"Key":"docker/network/v1.0/network/","Value":null}]"#)),
    put("an address pool's key holds a slash of its own",
        "/v1/kv/docker/network/v1.0/ipam/default/data/GlobalDefault/10.201.0.0/24/?cas=0&flags=3304740253564472344",
        "bitmap")
        .returns(200, Json("true")),
    put("two engines at once: one loses",
        "/v1/kv/docker/network/v1.0/ipam/default/data/GlobalDefault/10.201.0.0/24/?cas=0&flags=3304740253564472344",
        "other")
        .returns(200, Json("false")),
    get("the loser reads again",
        "/v1/kv/docker/network/v1.0/ipam/default/data/GlobalDefault/10.201.0.0/24/?consistent=")
        .returns(200, Like(r#"[{"Value":"Yml0bWFw"}]"#))
        .saves(&[("b", "/0/ModifyIndex")]),
    put("the loser retries with the new index",
        "/v1/kv/docker/network/v1.0/ipam/default/data/GlobalDefault/10.201.0.0/24/?cas={b}&flags=3304740253564472344",
        "bitmap2")
        .returns(200, Json("true")),
    delete("a stale delete",
        "/v1/kv/docker/network/v1.0/ipam/default/data/GlobalDefault/10.201.0.0/24/?cas={b}")
        .returns(200, Json("false")),
    put("the count of endpoints", "/v1/kv/docker/network/v1.0/endpoint_count/nid/?cas=0&flags=3304740253564472344", "0")
        .returns(200, Json("true")),
    get("its watch begins without an index", "/v1/kv/docker/network/v1.0/endpoint_count/nid/?wait=15000ms")
        .returns(200, Like(r#"[{"Value":"MA=="}]"#)),
    put("the session of a dead engine ends", "/v1/session/destroy/{s}", "")
        .returns(200, Json("true")),
    get("the key is deleted with the session", "/v1/kv/docker/nodes/10.99.0.1:2376").returns(404, Empty),
    put("renew the ended session", "/v1/session/renew/{s}", "").returns(404, Is("Session id '{s}' not found")),
    put("the engine creates a new session", "/v1/session/create",
        r#"{"Behavior":"delete","LockDelay":"1ms","TTL":"30s"}"#)
        .returns(200, Json(r#"{"ID":"*"}"#))
        .saves(&[("s", "/ID")]),
    put("the key can be locked again, because the delay was a millisecond",
        "/v1/kv/docker/nodes/10.99.0.1:2376?acquire={s}&flags=3304740253564472344", "")
        .returns(200, Json("true")),
    get("an engine asks for gzip", "/v1/kv/docker/?recurse=")
        .with_headers(&[("accept-encoding", "gzip")])
        .returns(200, Any)
        .returns_headers(&[("vary", "Accept-Encoding")]),
];

#[tokio::test]
async fn requests_of_a_docker_engine() {
    run_table(ROWS).await;
}

/// A heartbeat that changes nothing must not wake the discovery watch, but a new node must.
#[tokio::test]
async fn heartbeats_do_not_wake_watches() {
    let agent = Agent::dev().await;
    let http = agent.http();
    http.put_ok("/v1/kv/docker/nodes/a", "a").await;
    let index = http.get("/v1/kv/docker/nodes?recurse=").await.index();
    let path = format!("/v1/kv/docker/nodes?recurse=&index={index}&wait=2000ms");
    let (timed_out, _) = tokio::join!(http.get(&path), http.put_ok("/v1/kv/docker/nodes/a", "a"));
    assert!(timed_out.took >= Duration::from_secs(2), "woken after {:?}", timed_out.took);
    report_time("a wait of 2 s", timed_out.took, Duration::from_millis(2600));
    assert_eq!(timed_out.index(), index);
    let path = path.replace("wait=2000ms", "wait=20s");
    let (woken, _) = tokio::join!(http.get(&path), http.put_ok("/v1/kv/docker/nodes/b", "b"));
    assert!(woken.took < Duration::from_secs(20), "woken, not timed out: {:?}", woken.took);
    assert!(woken.index() > index);
}

/// A session that isn't renewed expires after one to two TTLs, and its key is deleted.
#[tokio::test]
async fn a_dead_engine_disappears() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let session = r#"{"Behavior":"delete","LockDelay":"1ms","TTL":"10s"}"#;
    let id = http.put_ok("/v1/session/create", session).await["ID"].as_str().map(str::to_owned);
    let id = id.expect("the response has an id");
    http.put_ok(&format!("/v1/kv/docker/nodes/a?acquire={id}"), "").await;
    let index = http.get("/v1/kv/docker/nodes?recurse=").await.index();
    let path = format!("/v1/kv/docker/nodes?recurse=&index={index}&wait=30s");
    let woken = http.get(&path).await;
    assert!(woken.took >= Duration::from_millis(9900), "after {:?}", woken.took);
    report_time("a TTL of 10 s ended", woken.took, Duration::from_secs(21));
    assert_eq!(woken.status, 404);
    assert_eq!(http.put(&format!("/v1/session/renew/{id}"), "").await.status, 404);
}
