//! Tests of `/v1/coordinate`, and of `?near=` on every endpoint that Consul sorts by it.

use std::time::Duration;

use crate::harness::{Agent, Http, until};

use super::table::Expected::{Any, Empty, Is, Json, Like, Starts};
use super::table::{Row, get, other, post, put, run_table_on};

/// Consul collects coordinates for five seconds before it stores them.
const STORED: Duration = Duration::from_secs(15);

/// Four nodes, each with an instance of `web`. The order of their names is not that of their
/// distances.
const NODES: &[Row] = &[
    put(
        "the reference node",
        "/v1/catalog/register",
        r#"{"Node":"d","Address":"10.0.0.4","NodeMeta":{"t":"1"},"Service":{"Service":"web"},
        "Check":{"CheckID":"c","Name":"c","ServiceID":"web","Status":"passing"}}"#,
    )
    .returns(200, Json("true")),
    put(
        "a near node",
        "/v1/catalog/register",
        r#"{"Node":"c","Address":"10.0.0.3","NodeMeta":{"t":"1"},"Service":{"Service":"web"},
        "Check":{"CheckID":"c","Name":"c","ServiceID":"web","Status":"passing"}}"#,
    )
    .returns(200, Json("true")),
    put(
        "a node without coordinates",
        "/v1/catalog/register",
        r#"{"Node":"a","Address":"10.0.0.1","NodeMeta":{"t":"1"},"Service":{"Service":"web"},
        "Check":{"CheckID":"c","Name":"c","ServiceID":"web","Status":"passing"}}"#,
    )
    .returns(200, Json("true")),
    put(
        "a distant node",
        "/v1/catalog/register",
        r#"{"Node":"b","Address":"10.0.0.2","NodeMeta":{"t":"1"},"Service":{"Service":"web"},
        "Check":{"CheckID":"c","Name":"c","ServiceID":"web","Status":"passing"}}"#,
    )
    .returns(200, Json("true")),
];

const UPDATES: &[Row] = &[
    put("at the origin", "/v1/coordinate/update", r#"{"Node":"d","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#)
        .returns(200, Empty),
    put("near the origin, with field names in lower case", "/v1/coordinate/update",
        r#"{"node":"c","segment":"","coord":{"vec":[0.01,0,0,0,0,0,0,0],"error":0.5,"height":0.00001,
        "adjustment":-1e-7}}"#)
        .returns(200, Empty),
    put("far away", "/v1/coordinate/update", r#"{"Node":"b","Coord":{"Vec":[3,4,0,0,0,0,0,0]}}"#)
        .returns(200, Empty),
    put("in a segment", "/v1/coordinate/update",
        r#"{"Node":"b","Segment":"alpha","Coord":{"Vec":[1,2,3,4,5,6,7,8],"Error":1.5}}"#)
        .returns(200, Empty),
    put("update of an unknown node", "/v1/coordinate/update", r#"{"Node":"zz","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#)
        .returns(200, Empty),
    put("update without a node", "/v1/coordinate/update", r#"{"Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#)
        .returns(200, Empty),
    put("a vector with two dimensions", "/v1/coordinate/update", r#"{"Node":"a","Coord":{"Vec":[1,2]}}"#)
        .returns(500, Is("incompatible coordinate")),
    put("an unknown field", "/v1/coordinate/update", r#"{"Node":"a","Bogus":1}"#)
        .returns(400, Is(r#"Request decode failed: json: unknown field "Bogus""#)),
    put("a string instead of a number", "/v1/coordinate/update", r#"{"Node":"a","Coord":{"Vec":["x"]}}"#)
        .returns(400, Starts("Request decode failed: json: cannot unmarshal string into Go struct field")),
    put("nothing", "/v1/coordinate/update", "").returns(400, Is("Request decode failed: EOF")),
    put("another data center", "/v1/coordinate/update?dc=zz", r#"{"Node":"a","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#)
        .returns(500, Is("No path to datacenter")),
    put("another data center in the body", "/v1/coordinate/update",
        r#"{"Datacenter":"zz","Node":"a","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#)
        .returns(500, Is("No path to datacenter")),
    post("another method", "/v1/coordinate/update", "{}")
        .returns(405, Is("method POST not allowed")).returns_headers(&[("allow", "OPTIONS,PUT")]),
    other("the allowed methods", "OPTIONS", "/v1/coordinate/nodes").returns(200, Empty).returns_headers(&[("allow", "OPTIONS,GET")]),
];

const READS: &[Row] = &[
    get("coordinates of a node", "/v1/coordinate/node/c").returns(200, Is(
        r#"[{"Node":"c","Segment":"","Coord":{"Vec":[0.01,0,0,0,0,0,0,0],"Error":0.5,"Adjustment":-1e-7,"Height":0.00001}}]"#,
    )).consul_returns(200, Json(
        r#"[{"Node":"c","Segment":"","Coord":{"Vec":[0.01,0,0,0,0,0,0,0],"Error":0.5,"Adjustment":-1e-7,"Height":0.00001}}]"#,
    )).returns_headers(&[
        ("x-consul-index", "*"),
        ("x-consul-knownleader", "true"),
        ("x-consul-effective-consistency", "-"),
    ]),
    get("coordinates of a node in two segments", "/v1/coordinate/node/b")
        .returns(200, Like(r#"[{"Node":"b","Segment":""},{"Node":"b","Segment":"alpha"}]"#)),
    get("one segment of a node", "/v1/coordinate/node/b?segment=alpha")
        .returns(200, Like(r#"[{"Node":"b","Segment":"alpha","Coord":{"Vec":[1,2,3,4,5,6,7,8],"Error":1.5}}]"#)),
    get("an unknown segment of a node", "/v1/coordinate/node/b?segment=beta").returns(404, Empty),
    get("a node without coordinates", "/v1/coordinate/node/a").returns(404, Empty).returns_headers(&[("x-consul-index", "-")]),
    get("an unknown node", "/v1/coordinate/node/zz").returns(404, Empty),
    get("no node name", "/v1/coordinate/node/").returns(404, Empty),
    get("all nodes of a segment", "/v1/coordinate/nodes?segment=alpha")
        .returns(200, Like(r#"[{"Node":"b","Segment":"alpha"}]"#))
        .returns_headers(&[("x-consul-index", "*"), ("x-consul-knownleader", "true")]),
    get("an empty segment", "/v1/coordinate/nodes?segment=beta").returns(200, Json("[]")),
    get("nodes of another data center", "/v1/coordinate/nodes?dc=zz")
        .returns(500, Is("No path to datacenter")).returns_headers(&[("x-consul-index", "1")]),
    get("coordinates of the servers", "/v1/coordinate/datacenters").returns(200, Json(
        r#"[{"Datacenter":"dc1","AreaID":"wan","Coordinates":[{"Node":"n1","Segment":"",
        "Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}}]}]"#,
    )).returns_headers(&[("x-consul-index", "-")]),
];

const NEAR: &[Row] = &[
    get("nodes", "/v1/catalog/nodes?node-meta=t:1&near=d")
        .returns(200, Like(r#"[{"Node":"d"},{"Node":"c"},{"Node":"b"},{"Node":"a"}]"#)),
    get("nodes near another node", "/v1/catalog/nodes?node-meta=t:1&near=B")
        .returns(200, Like(r#"[{"Node":"b"},{"Node":"c"},{"Node":"d"},{"Node":"a"}]"#)),
    get("nodes near a node without coordinates", "/v1/catalog/nodes?node-meta=t:1&near=a")
        .returns(200, Like(r#"[{"Node":"a"},{"Node":"b"},{"Node":"c"},{"Node":"d"}]"#)),
    get("nodes near this agent", "/v1/catalog/nodes?node-meta=t:1&near=_agent").returns(200, Any),
    get("instances", "/v1/catalog/service/web?near=d")
        .returns(200, Like(r#"[{"Node":"d"},{"Node":"c"},{"Node":"b"},{"Node":"a"}]"#)),
    get("instances with checks", "/v1/health/service/web?near=d").returns(200, Like(
        r#"[{"Node":{"Node":"d"}},{"Node":{"Node":"c"}},{"Node":{"Node":"b"}},{"Node":{"Node":"a"}}]"#,
    )),
    get("checks of a service", "/v1/health/checks/web?near=d")
        .returns(200, Like(r#"[{"Node":"d"},{"Node":"c"},{"Node":"b"},{"Node":"a"}]"#)),
    get("checks in a state", "/v1/health/state/passing?near=d&node-meta=t:1")
        .returns(200, Like(r#"[{"Node":"d"},{"Node":"c"},{"Node":"b"},{"Node":"a"}]"#)),
    post("a query", "/v1/query", r#"{"Name":"q","Service":{"Service":"web","Near":"d"}}"#)
        .returns(200, Json(r#"{"ID":"*"}"#)),
    get("sorted by the query's Near", "/v1/query/q/execute").returns(200, Like(
        r#"{"Nodes":[{"Node":{"Node":"d"}},{"Node":{"Node":"c"}},{"Node":{"Node":"b"}},{"Node":{"Node":"a"}}]}"#,
    )),
    get("?near overrides the query's Near", "/v1/query/q/execute?near=b&limit=3").returns(200, Like(
        r#"{"Nodes":[{"Node":{"Node":"b"}},{"Node":{"Node":"c"}},{"Node":{"Node":"d"}}]}"#,
    )),
    get("by the caller's address", "/v1/query/q/execute?near=_ip&limit=2")
        .with_headers(&[("x-forwarded-for", "10.0.0.2")])
        .returns(200, Like(r#"{"Nodes":[{"Node":{"Node":"b"}},{"Node":{"Node":"c"}}]}"#)),
    put("deregister a node", "/v1/catalog/deregister", r#"{"Node":"b"}"#).returns(200, Json("true")),
    get("the node's coordinates are removed too", "/v1/coordinate/node/b").returns(404, Empty),
];

async fn stored(http: &Http) {
    let probe = || async {
        let reply = http.get("/v1/coordinate/node/b?segment=alpha").await;
        (reply.status == 200).then_some(())
    };
    until("coordinates are stored", STORED, probe).await;
}

#[tokio::test]
async fn coordinates_are_stored_and_used_for_sorting() {
    let agent = Agent::dev().await;
    run_table_on(&agent, NODES).await;
    run_table_on(&agent, UPDATES).await;
    stored(&agent.http()).await;
    run_table_on(&agent, READS).await;
    run_table_on(&agent, NEAR).await;
}

/// A new coordinate wakes a blocking read of the list.
#[tokio::test]
async fn the_list_supports_blocking_reads() {
    let agent = Agent::dev().await;
    run_table_on(&agent, NODES).await;
    let http = agent.http();
    let before = http.get("/v1/coordinate/nodes?segment=alpha").await;
    let index = before.header("x-consul-index").expect("the response has an index").to_owned();
    let body = r#"{"Node":"a","Segment":"alpha","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}"#;
    let path = format!("/v1/coordinate/nodes?segment=alpha&index={index}&wait=30s");
    let (woken, put) = tokio::join!(http.get(&path), http.put("/v1/coordinate/update", body));
    assert_eq!(put.status, 200);
    assert_ne!(woken.header("x-consul-index"), Some(index.as_str()), "the read was woken");
}
