//! Tests of `/v1/catalog`: registering, listing by node and by service, and deregistering.

use super::table::Expected::{Is, Json, Like, Starts};
use super::table::{Row, get, put, run_table};

const ROWS: &[Row] = &[
    get("datacenters", "/v1/catalog/datacenters").returns(200, Json(r#"["dc1"]"#)),
    get("the node itself", "/v1/catalog/nodes").returns(200, Like(
        r##"[{"ID":"*","Node":"n1","Address":"{ip}","Datacenter":"dc1","TaggedAddresses":"*",
        "Meta":"*","CreateIndex":"#","ModifyIndex":"#"}]"##,
    )),
    get("the servers are a service", "/v1/catalog/services").returns(200, Json(r#"{"consul":[]}"#)),
    put("not JSON", "/v1/catalog/register", "nope").returns(400, Starts("Request decode failed: ")),
    put("an unknown field", "/v1/catalog/register", r#"{"Node":"e1","Address":"10.0.0.1","Bogus":1}"#)
        .returns(400, Starts("Request decode failed: json: unknown field \"Bogus\"")),
    put("no node", "/v1/catalog/register", r#"{"Address":"10.0.0.1"}"#)
        .returns(500, Is("Must provide node")),
    put("no address", "/v1/catalog/register", r#"{"Node":"e1"}"#)
        .returns(500, Is("Must provide address if SkipNodeUpdate is not set")),
    put("a node and a service", "/v1/catalog/register",
        r#"{"Node":"e1","Address":"10.0.0.1","NodeMeta":{"rack":"r1"},"Service":{"ID":"web1",
        "Service":"web","Port":80,"Tags":["v1","Blue"],"Meta":{"k":"v"}}}"#)
        .returns(200, Json("true")),
    put("an instance with its own address", "/v1/catalog/register",
        r#"{"node":"e2","address":"10.0.0.2","service":{"service":"web","port":81,
        "address":"10.9.9.9","tags":["v2"]}}"#)
        .returns(200, Json("true")),
    get("services and their tags", "/v1/catalog/services")
        .returns(200, Like(r#"{"consul":[],"web":["*","*","*"]}"#)),
    get("services filtered by node metadata", "/v1/catalog/services?node-meta=rack:r1")
        .returns(200, Like(r#"{"web":["*","*"]}"#)),
    get("a service", "/v1/catalog/service/web?tag=v1").returns(200, Json(
        r##"[{"ID":"","Node":"e1","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":"*",
        "NodeMeta":{"rack":"r1"},"ServiceKind":"","ServiceID":"web1","ServiceName":"web",
        "ServiceTags":["v1","Blue"],"ServiceAddress":"","ServiceTaggedAddresses?":"*",
        "ServiceWeights":{"Passing":1,"Warning":1},"ServiceMeta":{"k":"v"},"ServicePort":80,
        "ServiceEnableTagOverride":false,"ServiceProxy":"*","ServiceConnect":"*",
        "ServiceSocketPath?":"","CreateIndex":"#","ModifyIndex":"#"}]"##,
    )),
    get("all instances", "/v1/catalog/service/web").returns(200, Like(
        r#"[{"Node":"e1","ServicePort":80},{"Node":"e2","ServiceID":"web","ServiceAddress":"10.9.9.9"}]"#,
    )),
    get("tags ignore case", "/v1/catalog/service/web?tag=blue").returns(200, Like(r#"[{"Node":"e1"}]"#)),
    get("an instance must have both tags", "/v1/catalog/service/web?tag=v1&tag=blue")
        .returns(200, Like(r#"[{"Node":"e1"}]"#)),
    get("two tags that no instance combines", "/v1/catalog/service/web?tag=v1&tag=v2").returns(200, Json("[]")),
    get("instances filtered by node metadata", "/v1/catalog/service/web?node-meta=rack:r1")
        .returns(200, Like(r#"[{"Node":"e1"}]"#)),
    get("service names ignore case", "/v1/catalog/service/WEB").returns(200, Like(r"[{},{}]")),
    get("an unknown service", "/v1/catalog/service/none").returns(200, Json("[]")),
    get("no service", "/v1/catalog/service/").returns(400, Is("Missing service name")),
    get("a node", "/v1/catalog/node/e1").returns(200, Like(
        r#"{"Node":{"Node":"e1","Address":"10.0.0.1","Meta":{"rack":"r1"}},
        "Services":{"web1":{"ID":"web1","Service":"web","Port":80,"Tags":["v1","Blue"],"Meta":{"k":"v"},
        "Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"Address":""}}}"#,
    )),
    get("an unknown node", "/v1/catalog/node/none").returns(200, Json("null")),
    get("no node", "/v1/catalog/node/").returns(400, Is("Missing node name")),
    get("a node's services as a list", "/v1/catalog/node-services/e1").returns(200, Like(
        r#"{"Node":{"Node":"e1"},"Services":[{"ID":"web1"}]}"#,
    )),
    get("an unknown node's services", "/v1/catalog/node-services/none")
        .returns(200, Json(r#"{"Node":null,"Services":null}"#)),
    get("nodes filtered by node metadata", "/v1/catalog/nodes?node-meta=rack:r1").returns(200, Like(r#"[{"Node":"e1"}]"#)),
    put("a check", "/v1/catalog/register",
        r#"{"Node":"e1","Address":"10.0.0.1","Check":{"CheckID":"c1","Name":"c","Status":"passing",
        "ServiceID":"web1"}}"#)
        .returns(200, Json("true")),
    put("several checks", "/v1/catalog/register",
        r#"{"Node":"e1","Address":"10.0.0.1","Checks":[{"CheckID":"c2","Name":"c","Status":"critical"},
        {"CheckID":"c3","Name":"c","Status":"passing"}]}"#)
        .returns(200, Json("true")),
    put("a check of an unknown service", "/v1/catalog/register",
        r#"{"Node":"e1","Address":"10.0.0.1","Check":{"CheckID":"c4","Name":"c","ServiceID":"x"}}"#)
        .returns(500, Starts("failed inserting check: ")),
    put("an invalid node id", "/v1/catalog/register", r#"{"Node":"e3","ID":"x","Address":"10.0.0.3"}"#)
        .returns(500, Starts("Bad node ID: ")),
    get("earlier checks stay registered", "/v1/health/node/e1")
        .returns(200, Like(r#"[{"CheckID":"c1"},{"CheckID":"c2"},{"CheckID":"c3"}]"#)),
    put("deregister a check", "/v1/catalog/deregister", r#"{"Node":"e1","CheckID":"c2"}"#)
        .returns(200, Json("true")),
    put("deregister a service and its checks", "/v1/catalog/deregister",
        r#"{"Node":"e1","ServiceID":"web1"}"#)
        .returns(200, Json("true")),
    get("the remaining checks", "/v1/health/node/e1").returns(200, Like(r#"[{"CheckID":"c3"}]"#)),
    put("deregister a node", "/v1/catalog/deregister", r#"{"Node":"e1"}"#).returns(200, Json("true")),
    put("deregister the node again", "/v1/catalog/deregister", r#"{"Node":"e1"}"#).returns(200, Json("true")),
    put("deregister without a node", "/v1/catalog/deregister", "{}").returns(500, Is("Must provide node")),
    get("one instance is left", "/v1/catalog/service/web").returns(200, Like(r#"[{"Node":"e2"}]"#)),
    put("deregister the other node", "/v1/catalog/deregister", r#"{"Node":"e2"}"#).returns(200, Json("true")),
    get("the service is removed with its last node", "/v1/catalog/services").returns(200, Json(r#"{"consul":[]}"#)),
];

#[tokio::test]
async fn catalog() {
    run_table(ROWS).await;
}
