//! Compares `/v1/agent/`: the agent itself, its members, metrics, maintenance and tokens.

use std::time::Duration;

use crate::harness::until;

use super::ask::{Request, get, post, put};
use super::intended::{
    ACL_POLICY, CHECK_FIELDS, FILTER_CHECKED, FILTER_ERROR_TEXT, NEWER, NO_MESH_SELF, PROMETHEUS,
    WAN_FLAG,
};
use super::run::{Pair, compare};

const ITSELF: &[Request] = &[
    get("/v1/agent/self")
        .masking(&["Version", "DebugConfig", "Stats", "Tags", "Meta", "Coord"])
        .differs(&[&NO_MESH_SELF]),
    get("/v1/agent/self?dc=nowhere")
        .masking(&["Version", "DebugConfig", "Stats", "Tags", "Meta", "Coord"])
        .differs(&[&NO_MESH_SELF]),
    get("/v1/agent/members").masking(&["Tags"]),
    get("/v1/agent/members?wan").masking(&["Tags"]).differs(&[&WAN_FLAG]),
    get("/v1/agent/members?wan=1").masking(&["Tags"]),
    get("/v1/agent/members?segment=nope").masking(&["Tags"]),
    get("/v1/agent/members?segment=_all").masking(&["Tags"]),
    get("/v1/agent/host").masking(&["Memory", "CPU", "Host", "Disk", "CollectionTime", "Errors"]),
    get("/v1/agent/metrics").masking(&["Timestamp", "Gauges", "Points", "Counters", "Samples"]),
    get("/v1/agent/metrics?format=prometheus").differs(&[&PROMETHEUS]),
    get("/v1/agent/metrics?format=bogus").masking(&[
        "Timestamp",
        "Gauges",
        "Points",
        "Counters",
        "Samples",
    ]),
    get("/v1/agent/monitor?loglevel=bogus"),
    get("/v1/agent/version").differs(&[&NEWER]),
    get("/v1/agent/services"),
    get("/v1/agent/checks"),
    get("/v1/agent/services?filter=zz%3D%3D").differs(&[&FILTER_ERROR_TEXT]),
    get("/v1/agent/checks?filter=Bogus==1").differs(&[&FILTER_CHECKED]),
];

const MEMBERSHIP: &[Request] = &[
    put("/v1/agent/join/127.255.255.254:1", ""),
    put("/v1/agent/join/{ip}", ""),
    put("/v1/agent/force-leave/nobody", ""),
    put("/v1/agent/force-leave/", ""),
    put("/v1/agent/force-leave/nobody?prune", ""),
    get("/v1/agent/join/{ip}"),
    get("/v1/agent/leave"),
    get("/v1/agent/force-leave/x"),
    put("/v1/agent/reload", ""),
    get("/v1/agent/reload"),
    put("/v1/agent/self", ""),
    post("/v1/agent/members", ""),
];

const MAINTENANCE: &[Request] = &[
    put("/v1/agent/maintenance", ""),
    put("/v1/agent/maintenance?enable=", ""),
    put("/v1/agent/maintenance?enable=maybe", ""),
    put("/v1/agent/maintenance?enable=false", ""),
    put("/v1/agent/maintenance?enable=true", ""),
    get("/v1/agent/checks"),
    get("/v1/health/node/n1").eventually().unordered(),
    put("/v1/agent/maintenance?enable=true&reason=other", ""),
    get("/v1/agent/checks"),
    put("/v1/agent/maintenance?enable=0", ""),
    get("/v1/agent/checks"),
    put("/v1/agent/maintenance?enable=1&reason=dry+dock", ""),
    get("/v1/health/state/critical").eventually(),
    put("/v1/agent/check/deregister/_node_maintenance", ""),
    get("/v1/agent/checks"),
    put("/v1/agent/maintenance?enable=false", ""),
    get("/v1/health/node/n1").eventually(),
];

const TOKENS: &[Request] = &[
    put("/v1/acl/login", "{}"),
    get("/v1/acl/policy"),
    put("/v1/acl/token/self", ""),
    post("/v1/internal/acl/authorize", "[]"),
    put("/v1/internal/acl/authorize", "[]"),
    put("/v1/agent/token/default", r#"{"Token":"x"}"#),
    put("/v1/agent/token/bogus", r#"{"Token":"x"}"#),
    put("/v1/agent/token/", r#"{"Token":"x"}"#),
    put("/v1/agent/token/default", "nope"),
    get("/v1/agent/token/default"),
    put("/v1/acl/bootstrap", ""),
    get("/v1/acl/tokens"),
    get("/v1/acl/token/self"),
    get("/v1/acl/policies"),
    get("/v1/acl/roles"),
    put("/v1/acl/policy", "{}"),
    get("/v1/acl/replication"),
    post("/v1/acl/login", "{}"),
    post("/v1/acl/logout", ""),
];

#[tokio::test]
async fn agent() {
    let rows = [ITSELF, MEMBERSHIP, MAINTENANCE, TOKENS].concat();
    compare("agent", &rows, &[&ACL_POLICY, &CHECK_FIELDS]).await;
}

/// The metrics that dashboards for Consul use.
const USED_BY_DASHBOARDS: &[&str] = &[
    "consul_raft_commitTime summary",
    "consul_raft_apply counter",
    "consul_raft_fsm_apply summary",
    "consul_raft_applied_index gauge",
    "consul_raft_last_index gauge",
    "consul_kvs_apply summary",
    "consul_txn_apply summary",
    "consul_session_apply summary",
    "consul_catalog_register summary",
    "consul_catalog_deregister summary",
    "consul_http_GET_v1_kv__ summary",
    "consul_http_PUT_v1_txn summary",
    "consul_rpc_query counter",
    "consul_rpc_request counter",
    "consul_client_rpc counter",
    "consul_runtime_alloc_bytes gauge",
    "consul_runtime_sys_bytes gauge",
    "consul_runtime_num_goroutines gauge",
    "consul_autopilot_healthy gauge",
    "consul_autopilot_failure_tolerance gauge",
];

#[tokio::test]
async fn metrics_that_dashboards_use() {
    let settings = r#"telemetry { prometheus_retention_time = "1h" disable_hostname = true }"#;
    let started = Pair::start("metrics_that_dashboards_use", &[], &[settings]).await;
    let Some(mut pair) = started else { return };
    let mut texts = Vec::new();
    for http in pair.clients() {
        for (path, body) in [
            ("/v1/kv/a", "x"),
            ("/v1/txn", r#"[{"KV":{"Verb":"set","Key":"a"}}]"#),
            ("/v1/session/create", "{}"),
            ("/v1/catalog/register", r#"{"Node":"far","Address":"10.0.0.9"}"#),
            ("/v1/catalog/deregister", r#"{"Node":"far"}"#),
        ] {
            assert_eq!(http.put(path, body).await.status, 200, "{path}");
        }
        assert_eq!(http.get("/v1/kv/a").await.status, 200);
        // Consul's autopilot checks its servers only every few seconds.
        let whole = || async {
            let text = http.get("/v1/agent/metrics?format=prometheus").await.text();
            text.contains("consul_autopilot_healthy").then_some(text)
        };
        texts.push(
            until("autopilot has reported its health", Duration::from_secs(30), whole).await.0,
        );
    }
    for name in USED_BY_DASHBOARDS {
        let has = |text: &String| text.contains(&format!("# TYPE {name}\n"));
        pair.same(name, &has(&texts[0]), &has(&texts[1]));
        assert!(has(&texts[0]), "the real Consul has {name}");
    }
    pair.end();
}

/// The fields of `/v1/agent/self` that clients read.
const READ_BY_CLIENTS: &[&str] = &[
    "/Config/Datacenter",
    "/Config/NodeName",
    "/Config/Server",
    "/Config/Revision",
    "/Config/Version",
    "/DebugConfig/Datacenter",
    "/DebugConfig/NodeName",
    "/DebugConfig/ServerPort",
    "/DebugConfig/ServerMode",
    "/DebugConfig/SerfPortLAN",
    "/DebugConfig/KVMaxValueSize",
    "/Stats/consul/leader",
    "/Stats/consul/server",
    "/Stats/consul/known_datacenters",
    "/Stats/raft/state",
    "/Stats/raft/num_peers",
    "/Stats/raft/last_contact",
    "/Stats/agent/checks",
    "/Stats/agent/services",
    "/Stats/agent/check_monitors",
    "/Stats/agent/check_ttls",
    "/Stats/serf_wan/members",
    "/Stats/build/version",
    "/Member/Name",
    "/Member/Port",
    "/Member/Status",
    "/Member/Tags/role",
    "/Member/Tags/dc",
    "/Member/Tags/port",
    "/Member/Tags/segment",
    "/Member/Tags/wan_join_port",
    "/Member/Tags/vsn",
    "/Member/Tags/raft_vsn",
];

#[tokio::test]
async fn agent_fields_that_clients_read() {
    let Some(mut pair) = Pair::start("agent_fields_that_clients_read", &[], &[]).await else {
        return;
    };
    let [theirs, ours] = pair.clients();
    let (theirs, ours) = (theirs.get("/v1/agent/self").await, ours.get("/v1/agent/self").await);
    let (theirs, ours) = (theirs.json(), ours.json());
    for pointer in READ_BY_CLIENTS {
        let (a, b) = (theirs.pointer(pointer).cloned(), ours.pointer(pointer).cloned());
        pair.same(pointer, &a, &b);
    }
    let [consul, own] = pair.agents();
    let serf = |ip: std::net::Ipv4Addr| format!("tcp://{ip}:8301");
    let (consul, own) = (serf(consul.address()), serf(own.address()));
    assert_eq!(theirs["DebugConfig"]["SerfAdvertiseAddrLAN"], consul.as_str());
    assert_eq!(ours["DebugConfig"]["SerfAdvertiseAddrLAN"], own.as_str());
    pair.end();
}
