//! Tests of `/v1/event`: firing, filtering by receiver, and listing on this agent and others.

use std::time::Duration;

use serde_json::Value;

use crate::harness::{Agent, Cluster, Http, until};

use super::table::Expected::{Any, Empty, Is, Json, Starts};
use super::table::{Row, get, other, put, run_table};

/// How long an event may take to reach all agents.
const SPREAD_LIMIT: Duration = Duration::from_secs(15);

#[rustfmt::skip]
static ROWS: &[Row] = &[
    get("no events at first", "/v1/event/list").returns(200, Json("[]")).returns_headers(&[
        ("x-consul-index", "1"), ("x-consul-knownleader", "-"), ("content-type", "application/json"),
    ]),
    put("no name", "/v1/event/fire/", "").returns(400, Is("Missing name")),
    put("no slash", "/v1/event/fire", "").returns(301, Empty).returns_headers(&[("location", "/v1/event/fire/")]),
    put("with a payload", "/v1/event/fire/deploy", "hello").returns(200, Json(
        r#"{"ID":"*","Name":"deploy","Payload":"aGVsbG8=","NodeFilter":"","ServiceFilter":"","TagFilter":"",
        "Version":1,"LTime":0}"#,
    )).returns_headers(&[("x-consul-index", "-")]),
    put("without", "/v1/event/fire/deploy", "").returns(200, Json(
        r#"{"ID":"*","Name":"deploy","Payload":null,"NodeFilter":"","ServiceFilter":"","TagFilter":"",
        "Version":1,"LTime":0}"#,
    )),
    put("with filters", "/v1/event/fire/deploy?node=n.*&service=web&tag=a|b", "").returns(200, Json(
        r#"{"ID":"*","Name":"deploy","Payload":null,"NodeFilter":"n.*","ServiceFilter":"web","TagFilter":"a|b",
        "Version":1,"LTime":0}"#,
    )),
    put("a name with a slash", "/v1/event/fire/a/b", "").returns(200, Any),
    put("an invalid node pattern", "/v1/event/fire/x?node=(", "")
        .returns(500, Starts("Invalid node filter: error parsing regexp: ")),
    put("an invalid service pattern", "/v1/event/fire/x?service=(", "")
        .returns(500, Starts("Invalid service filter: error parsing regexp: ")),
    put("an invalid tag pattern", "/v1/event/fire/x?service=a&tag=(", "")
        .returns(500, Starts("Invalid tag filter: error parsing regexp: ")),
    put("a tag without a service", "/v1/event/fire/x?tag=a", "")
        .returns(500, Is("Cannot provide tag filter without service filter")),
    put("another data center", "/v1/event/fire/x?dc=dc9", "").returns(500, Is("No path to datacenter")),
    put("our own data center", "/v1/event/fire/x?dc=dc1", "").returns(200, Any),
    other("GET on fire", "GET", "/v1/event/fire/x").returns(405, Is("method GET not allowed"))
        .returns_headers(&[("allow", "OPTIONS,PUT")]),
    other("PUT on list", "PUT", "/v1/event/list").returns(405, Is("method PUT not allowed"))
        .returns_headers(&[("allow", "OPTIONS,GET")]),
    get("a path below the list", "/v1/event/list/x").returns(404, Any),
    get("a name without events", "/v1/event/list?name=none").returns(200, Json("[]"))
        .returns_headers(&[("x-consul-index", "1")]),
    get("a blocking read of a name without events", "/v1/event/list?name=none&index=1&wait=100ms").returns(200, Json("[]")),
    get("an invalid index", "/v1/event/list?index=abc").returns(400, Is("Invalid index")),
    get("an invalid wait time", "/v1/event/list?index=5&wait=zz").returns(400, Is("Invalid wait time")),
    get("the list ignores ?dc", "/v1/event/list?dc=dc9").returns(200, Any),
];

#[tokio::test]
async fn events() {
    run_table(ROWS).await;
}

/// Waits until an agent lists `count` events of this name, and returns them with the index.
async fn listed(http: &Http, name: &str, count: usize) -> (Vec<Value>, String) {
    let path = format!("/v1/event/list?name={name}");
    let probe = || async {
        let reply = http.get(&path).await;
        let events = reply.json().as_array().cloned().unwrap_or_default();
        let index = reply.header("x-consul-index").unwrap_or_default().to_owned();
        (events.len() == count).then_some((events, index))
    };
    until(&format!("{count} events {name}"), SPREAD_LIMIT, probe).await.0
}

#[tokio::test]
async fn filters_are_evaluated_by_the_receiver() {
    let agent = Agent::dev().await;
    let http = agent.http();
    http.put_ok("/v1/agent/service/register", r#"{"Name":"web","Tags":["blue"]}"#).await;
    for query in [
        "node=n2",
        "node=^n1$",
        "service=web",
        "service=w",
        "service=db",
        "service=web&tag=blue",
        "service=web&tag=red",
        "node=n2&service=web",
    ] {
        http.put_ok(&format!("/v1/event/fire/judged?{query}"), query).await;
    }
    let (events, _) = listed(&http, "judged", 4).await;
    let filters = |event: &Value| {
        let field = |name: &str| event[name].as_str().unwrap_or_default().to_owned();
        [field("NodeFilter"), field("ServiceFilter"), field("TagFilter")].join(" ")
    };
    let accepted: Vec<String> = events.iter().map(filters).collect();
    assert_eq!(accepted, ["^n1$  ", " web ", " w ", " web blue"]);
    let times: Vec<u64> = events.iter().filter_map(|event| event["LTime"].as_u64()).collect();
    assert!(times.is_sorted() && times[0] > 0, "{times:?}");
}

#[tokio::test]
async fn the_index_identifies_the_newest_event_and_a_new_event_wakes_reads() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let fired = http.put_ok("/v1/event/fire/first", "").await;
    let (events, index) = listed(&http, "first", 1).await;
    assert_eq!(events[0]["ID"], fired["ID"]);
    let plain = fired["ID"].as_str().expect("the response has an id").replace('-', "");
    let id = u128::from_str_radix(&plain, 16).expect("hexadecimal");
    assert_eq!(index, ((id >> 64) ^ (id & u128::from(u64::MAX))).to_string());

    let path = format!("/v1/event/list?index={index}&wait=30s");
    let fire = http.put_ok("/v1/event/fire/second", "");
    let (reply, _) = tokio::join!(http.get(&path), fire);
    assert!(reply.took < Duration::from_secs(20), "woken, not timed out: {:?}", reply.took);
    assert_eq!(reply.json()[1]["Name"], "second");
    let other = http.get(&format!("/v1/event/list?index={index}&wait=30s")).await;
    assert!(other.took < Duration::from_secs(20), "a read with a different index returns at once");
}

#[tokio::test]
async fn large_events_are_refused_and_the_last_256_are_kept() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let fits = "x".repeat(400);
    assert_eq!(http.put("/v1/event/fire/e", &fits).await.status, 200);
    for (bytes, message) in [
        (430, "encoded user event exceeds configured limit of 512 bytes after encoding"),
        (600, ": user event exceeds configured limit of 512 bytes before encoding"),
    ] {
        let refused = http.put("/v1/event/fire/e", &"x".repeat(bytes)).await;
        assert_eq!(refused.status, 500);
        assert!(refused.text().contains(message), "{bytes}: {}", refused.text());
    }
    for nth in 0..256 {
        http.put_ok("/v1/event/fire/many", &nth.to_string()).await;
    }
    let (events, _) = listed(&http, "many", 256).await;
    assert_eq!((&events[0]["Payload"], &events[255]["Payload"]), (&"MA==".into(), &"MjU1".into()));
    assert!(http.get("/v1/event/list?name=e").await.json().as_array().is_some_and(Vec::is_empty));
}

/// All servers list an event that was fired at one of them, once and in the same order.
#[tokio::test]
async fn an_event_reaches_every_server_once() {
    let cluster = Cluster::start().await;
    let clients = cluster.http_clients();
    for (nth, http) in clients.iter().enumerate() {
        http.put_ok("/v1/event/fire/spread", &nth.to_string()).await;
        for http in &clients {
            listed(http, "spread", nth + 1).await;
        }
    }
    clients[0].put_ok("/v1/event/fire/one-node?node=c2", "").await;
    listed(&clients[1], "one-node", 1).await;
    clients[0].put_ok("/v1/event/fire/spread", "last").await;
    let mut lists = Vec::new();
    for http in &clients {
        lists.push(listed(http, "spread", 4).await);
    }
    assert!(lists[0] == lists[1] && lists[1] == lists[2], "{lists:?}");
    for nth in [0, 2] {
        let events = clients[nth].get("/v1/event/list?name=one-node").await.json();
        assert_eq!(events, serde_json::json!([]), "server {nth} ignores an event for another node");
    }
}
