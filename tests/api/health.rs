//! Tests of `/v1/health`: checks, and instances with their checks.

use super::table::Expected::{Is, Json, Like};
use super::table::{Row, get, put, run_table};

const ROWS: &[Row] = &[
    put("a healthy instance", "/v1/catalog/register",
        r#"{"Node":"e1","Address":"10.0.0.1","NodeMeta":{"rack":"r1"},
        "Service":{"ID":"web1","Service":"web","Port":80,"Tags":["v1"]},
        "Checks":[{"CheckID":"c1","Name":"own","Status":"passing","ServiceID":"web1","Output":"fine",
        "Notes":"n"},{"CheckID":"node","Name":"node","Status":"passing"}]}"#)
        .returns(200, Json("true")),
    put("an unhealthy instance", "/v1/catalog/register",
        r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"web2","Service":"web","Port":81,
        "Tags":["v2"]},"Checks":[{"CheckID":"c2","Name":"own","Status":"critical","ServiceID":"web2"}]}"#)
        .returns(200, Json("true")),
    put("an instance on an unhealthy node", "/v1/catalog/register",
        r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"web3","Service":"web","Port":82},
        "Checks":[{"CheckID":"node","Name":"node","Status":"warning"}]}"#)
        .returns(200, Json("true")),
    get("a node's checks", "/v1/health/node/e1").returns(200, Json(
        r##"[{"Node":"e1","CheckID":"c1","Name":"own","Status":"passing","Notes":"n","Output":"fine",
        "ServiceID":"web1","ServiceName":"web","ServiceTags":["v1"],"Type":"","Definition":{},
        "Interval?":"*","Timeout?":"*","ExposedPort?":"*","CreateIndex":"#","ModifyIndex":"#"},
        {"Node":"e1","CheckID":"node","Name":"node","Status":"passing","Notes":"","Output":"",
        "ServiceID":"","ServiceName":"","ServiceTags":[],"Type":"","Definition":{},
        "Interval?":"*","Timeout?":"*","ExposedPort?":"*","CreateIndex":"#","ModifyIndex":"#"}]"##,
    )),
    get("checks of an unknown node", "/v1/health/node/none").returns(200, Json("[]")),
    get("no node", "/v1/health/node/").returns(400, Is("Missing node name")),
    get("a service's checks", "/v1/health/checks/web")
        .returns(200, Like(r#"[{"CheckID":"c1"},{"CheckID":"c2"}]"#)),
    get("checks of an unknown service", "/v1/health/checks/none").returns(200, Json("[]")),
    get("no service", "/v1/health/checks/").returns(400, Is("Missing service name")),
    get("all critical checks", "/v1/health/state/critical").returns(200, Like(r#"[{"CheckID":"c2"}]"#)),
    get("all warning checks", "/v1/health/state/warning").returns(200, Like(r#"[{"Node":"e3"}]"#)),
    get("all checks", "/v1/health/state/any")
        .returns(200, Like(r"[{},{},{},{},{}]")),
    get("checks filtered by node metadata", "/v1/health/state/any?node-meta=rack:r1")
        .returns(200, Like(r#"[{"Node":"e1"},{"Node":"e1"}]"#)),
    get("an unknown state", "/v1/health/state/weird").returns(200, Json("[]")),
    get("no state", "/v1/health/state/").returns(400, Is("Missing check state")),
    get("instances with node and checks", "/v1/health/service/web?tag=v1").returns(200, Like(
        r##"[{"Node":{"ID":"","Node":"e1","Address":"10.0.0.1","Datacenter":"dc1","Meta":{"rack":"r1"}},
        "Service":{"ID":"web1","Service":"web","Tags":["v1"],"Address":"","Port":80,
        "Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"CreateIndex":"#"},
        "Checks":[{"CheckID":"*"},{"CheckID":"*"}]}]"##,
    )),
    get("all instances", "/v1/health/service/web").returns(200, Like(r"[{},{},{}]")),
    get("only passing instances on passing nodes", "/v1/health/service/web?passing")
        .returns(200, Like(r#"[{"Node":{"Node":"e1"}}]"#)),
    get("passing=false", "/v1/health/service/web?passing=false").returns(200, Like(r"[{},{},{}]")),
    get("an invalid value for passing", "/v1/health/service/web?passing=zz")
        .returns(400, Is("Invalid value for ?passing")),
    get("instances filtered by node metadata", "/v1/health/service/web?node-meta=rack:r1")
        .returns(200, Like(r#"[{"Node":{"Node":"e1"}}]"#)),
    get("an unknown service", "/v1/health/service/none").returns(200, Json("[]")),
    get("instances without a service name", "/v1/health/service/").returns(400, Is("Missing service name")),
    get("the servers themselves", "/v1/health/service/consul?passing").returns(200, Like(
        r#"[{"Node":{"Node":"n1"},"Service":{"ID":"consul","Service":"consul","Port":8300},
        "Checks":[{"CheckID":"serfHealth","Name":"Serf Health Status","Status":"passing",
        "Output":"Agent alive and reachable"}]}]"#,
    )),
];

#[tokio::test]
async fn health() {
    run_table(ROWS).await;
}
