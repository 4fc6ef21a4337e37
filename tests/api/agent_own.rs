//! Tests of `/v1/agent` that concern the agent itself: its host, log and metrics, cluster
//! membership, and the aggregated health of its services.

use std::time::Duration;

use crate::harness::{Agent, is_consul};

use super::table::Expected::{Any, Empty, Is, Json, Like, Starts};
use super::table::{Row, get, other, put, run_table, run_table_on};

const AGENT_INFO: &[Row] = &[
    get("the machine", "/v1/agent/host").returns(200, Like(
        r##"{"Memory":{"total":"#","available":"#","used":"#","usedPercent":"*","free":"*","hugepagesize":"*"},
        "CPU":"*","Host":{"hostname":"*","uptime":"*","bootTime":"#","procs":"#","os":"linux","platform":"*",
        "kernelVersion":"*","kernelArch":"*","hostid":"*"},
        "Disk":{"path":"*","total":"#","free":"*","used":"*","inodesTotal":"*"},
        "CollectionTime":"#","Errors":null}"##,
    )),
    get("the version", "/v1/agent/version")
        .returns(200, Json(r#"{"SHA":"*","BuildDate":"*","HumanVersion":"*","FIPS":"*"}"#))
        .consul_returns(404, Any),
    get("the settings", "/v1/agent/self").returns(200, Like(
        r#"{"DebugConfig":{"NodeName":"n1","Datacenter":"dc1","ServerMode":true,"HTTPPort":8500,"DNSPort":8600,
        "KVMaxValueSize":524288,"MaxQueryTime":"10m0s","HTTPAddrs":["tcp://{ip}:8500"],
        "SerfAdvertiseAddrLAN":"tcp://{ip}:8301","SerfAdvertiseAddrWAN":"tcp://{ip}:8302","SerfPortWAN":8302,
        "HTTPBlockEndpoints":[],"AllowWriteHTTPFrom":[],"HTTPUseCache":true,"LeaveDrainTime":"5s",
        "AutopilotMaxTrailingLogs":250,"DNSDomain":"consul.","ClientAddrs":["{ip}"]},
        "Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":"*"},
        "Stats":{"agent":{"checks":"0","services":"0","check_ttls":"0","check_monitors":"0"},
        "raft":{"state":"Leader","num_peers":"0"},"runtime":{"os":"linux","cpu_count":"*","goroutines":"*"},
        "serf_lan":{"members":"1","encrypted":"false"},"build":{"version":"*"}}}"#,
    )),
    put("a token", "/v1/agent/token/default", r#"{"Token":"x"}"#).returns(401, Is("ACL support disabled")),
    put("a token of an unknown kind", "/v1/agent/token/bogus", "{}").returns(401, Is("ACL support disabled")),
    get("tokens are not shown", "/v1/agent/token/default").returns(405, Is("method GET not allowed")),
    get("an invalid log level", "/v1/agent/monitor?loglevel=zz")
        .returns(400, Is("Bad request: Unknown log level: zz")),
    other("the log is read-only", "PUT", "/v1/agent/monitor").returns(405, Is("method PUT not allowed")),
    get("metrics as text, turned off", "/v1/agent/metrics?format=prometheus").returns(415, Is(
        "Prometheus is not enabled since its retention time is not positive",
    )),
    get("metrics in an unknown format", "/v1/agent/metrics?format=bogus")
        .returns(200, Like(r#"{"Gauges":"*"}"#)),
    other("metrics are read-only", "PUT", "/v1/agent/metrics").returns(405, Is("method PUT not allowed")),
];

const MEMBERSHIP: &[Row] = &[
    get("members of all data centers", "/v1/agent/members?wan=0").returns(200, Like(
        r#"[{"Name":"n1.dc1","Addr":"{ip}","Port":8302,"Status":1,"Tags":{"role":"consul","ft_fs":"1"}}]"#,
    )),
    get("members with their WAN port", "/v1/agent/members")
        .returns(200, Like(r#"[{"Name":"n1","Port":8301,"Tags":{"wan_join_port":"8302"}}]"#)),
    get("members of every segment", "/v1/agent/members?segment=_all").returns(200, Like(r#"[{"Name":"n1"}]"#)),
    get("members of a segment", "/v1/agent/members?segment=x").returns(500, Is(
        "Network segments are not supported in this version of Consul",
    )),
    put("join an unreachable address", "/v1/agent/join/127.0.0.99:9", "").returns(500, Is(
        "1 error occurred:\n\t* Failed to join 127.0.0.99: dial tcp 127.0.0.99:9: connect: connection refused\n\n",
    )),
    put("join without an address", "/v1/agent/join/", "").returns(500, Starts("1 error occurred:\n\t* Failed to resolve")),
    put("force-leave of an unknown member", "/v1/agent/force-leave/xx", "")
        .returns(500, Is("agent: No node found with name 'xx'")),
    put("force-leave of an unknown member with prune", "/v1/agent/force-leave/xx?prune", "")
        .returns(500, Is("agent: No node found with name 'xx'")),
    put("force-leave without a name", "/v1/agent/force-leave/", "").returns(500, Is("agent: No node found with name ''")),
    get("reload is a write", "/v1/agent/reload").returns(405, Is("method GET not allowed")),
    put("maintenance without a service id", "/v1/agent/service/maintenance/?enable=true", "")
        .returns(400, Is("Missing service ID")),
    put("maintenance without `enable`", "/v1/agent/maintenance", "").returns(400, Is("Missing value for enable")),
    put("maintenance with an invalid `enable`", "/v1/agent/maintenance?enable=x", "")
        .returns(400, Is("Invalid value for enable: \"x\"")),
    put("maintenance of the node", "/v1/agent/maintenance?enable=true", "").returns(200, Empty),
    get("maintenance has a default reason", "/v1/agent/checks").returns(200, Like(
        r#"{"_node_maintenance":{"Status":"critical","Type":"maintenance","Notes":"*"}}"#,
    )),
    put("maintenance of the node ends", "/v1/agent/maintenance?enable=false", "").returns(200, Empty),
    put("deregister without a service id", "/v1/agent/service/deregister/", "").returns(500, Any),
    put("deregister without a check id", "/v1/agent/check/deregister/", "").returns(500, Any),
    put("pass without a check id", "/v1/agent/check/pass/", "").returns(500, Any),
    put("update without a body", "/v1/agent/check/update/x", "")
        .returns(400, Is("Request decode failed: EOF")),
];

const SERVICE_HEALTH: &[Row] = &[
    put("a service with a check", "/v1/agent/service/register",
        r#"{"Name":"web","ID":"w1","Port":80,"Check":{"TTL":"60s","Status":"passing"}}"#)
        .returns(200, Empty),
    get("passing", "/v1/agent/health/service/id/w1")
        .returns(200, Like(r#"{"AggregatedStatus":"passing","Service":{"ID":"w1"},"Checks":[{"CheckID":"service:w1"}]}"#))
        .returns_headers(&[("x-consul-reason", "passing")]),
    get("passing, as text", "/v1/agent/health/service/id/w1?format=text").returns(200, Is("passing")),
    get("passing, as text by Accept", "/v1/agent/health/service/id/w1")
        .with_headers(&[("accept", "text/plain")])
        .returns(200, Is("passing")),
    get("passing, by name", "/v1/agent/health/service/name/web")
        .returns(200, Like(r#"[{"AggregatedStatus":"passing"}]"#)),
    put("warn", "/v1/agent/check/warn/service:w1", "").returns(200, Empty),
    get("warning", "/v1/agent/health/service/id/w1?format=text").returns(429, Is("warning")),
    get("warning, by name", "/v1/agent/health/service/name/web?format=text").returns(429, Is("warning")),
    put("fail", "/v1/agent/check/fail/service:w1", "").returns(200, Empty),
    get("critical", "/v1/agent/health/service/id/w1?format=text").returns(503, Is("critical")),
    get("critical, by name", "/v1/agent/health/service/name/web?format=text").returns(503, Is("critical")),
    put("pass", "/v1/agent/check/pass/service:w1", "").returns(200, Empty),
    put("maintenance on", "/v1/agent/service/maintenance/w1?enable=true", "").returns(200, Empty),
    get("in maintenance", "/v1/agent/health/service/id/w1?format=text").returns(503, Is("maintenance")),
    get("in maintenance, by name", "/v1/agent/health/service/name/web")
        .returns(503, Like(r#"[{"AggregatedStatus":"maintenance"}]"#)),
    put("maintenance off", "/v1/agent/service/maintenance/w1?enable=false", "").returns(200, Empty),
    get("an unknown id", "/v1/agent/health/service/id/x")
        .returns(404, Json(r#"{"AggregatedStatus":"critical","Service":null,"Checks":null}"#))
        .returns_headers(&[("x-consul-reason", "ServiceId x not found")]),
    get("an unknown id, as text", "/v1/agent/health/service/id/x?format=text")
        .returns(404, Json(r#""ServiceId x not found""#)),
    get("an unknown name, as text", "/v1/agent/health/service/name/x?format=text")
        .returns(404, Is("ServiceName x Not Found")),
    get("an unknown name", "/v1/agent/health/service/name/x")
        .returns(404, Json("[]"))
        .returns_headers(&[("x-consul-reason", "ServiceName x Not Found")]),
    get("no id", "/v1/agent/health/service/id/").returns(500, Is("Bad request: Missing serviceID")),
    get("no name", "/v1/agent/health/service/name/").returns(500, Is("Bad request: Missing service Name")),
    get("no service", "/v1/agent/service/").returns(404, Is("unknown service ID: ")),
    get("an invalid wait time", "/v1/agent/service/w1?hash=1&wait=zz").returns(400, Any),
];

#[tokio::test]
async fn host_version_and_metrics() {
    run_table(AGENT_INFO).await;
}

#[tokio::test]
async fn members_join_and_leave() {
    run_table(MEMBERSHIP).await;
}

#[tokio::test]
async fn service_health_is_reported_in_the_status_code() {
    run_table(SERVICE_HEALTH).await;
}

/// A read with `?hash` blocks until the service changes, the service is removed, or the wait time
/// ends.
#[tokio::test]
async fn a_read_with_a_hash_blocks_until_the_service_changes() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let register = "/v1/agent/service/register";
    http.put_ok(register, r#"{"Name":"web","Port":1}"#).await;
    let hash = async || {
        let reply = http.get("/v1/agent/service/web").await;
        reply.header("x-consul-contenthash").expect("a hash").to_owned()
    };
    let first = hash().await;
    let timed = http.get(&format!("/v1/agent/service/web?hash={first}&wait=1s")).await;
    assert!(timed.took >= Duration::from_millis(900) && timed.status == 200, "{:?}", timed.took);
    let waits = format!("/v1/agent/service/web?hash={first}&wait=30s");
    let other = http.put_ok(register, r#"{"Name":"other","Port":1}"#);
    let (woken, ()) = tokio::join!(http.get(&waits), async {
        other.await;
        http.put_ok(register, r#"{"Name":"web","Port":2}"#).await;
    });
    assert_eq!(woken.json()["Port"], 2);
    assert!(woken.took < Duration::from_secs(20), "{:?}", woken.took);
    let second = hash().await;
    assert_ne!(first, second);
    let waits = format!("/v1/agent/service/web?hash={second}&wait=30s");
    let gone = http.put_ok("/v1/agent/service/deregister/web", "");
    let (woken, _) = tokio::join!(http.get(&waits), gone);
    assert_eq!((woken.status, woken.text().as_str()), (404, "unknown service ID: web"));
}

const TELEMETRY: &str = r#"telemetry { prometheus_retention_time = "60s" metrics_prefix = "sea" }"#;

/// With a metrics sink configured, gauges include the host name. The Prometheus text has both our
/// names and Consul's.
#[tokio::test]
async fn metric_names_follow_the_configuration() {
    if is_consul() {
        return; // Consul treats the prefix and the host name differently
    }
    let agent = Agent::dev_with(&[TELEMETRY]).await;
    let http = agent.http();
    let names = async || {
        let body = http.get("/v1/agent/metrics").await.json();
        let gauges = body["Gauges"].as_array().cloned().expect("the value is an array");
        gauges
            .iter()
            .map(|one| one["Name"].as_str().unwrap_or_default().to_owned())
            .collect::<Vec<_>>()
    };
    let all = names().await;
    let with_host =
        |name: &String| name.starts_with("sea.") && name.ends_with(".runtime.alloc_bytes");
    assert!(all.iter().any(with_host), "{all:?}");
    assert!(!all.iter().any(|name| name == "sea.runtime.alloc_bytes"), "{all:?}");
    for path in ["/v1/agent/metrics?format=prometheus", "/metrics"] {
        let reply = http.get(path).await;
        assert_eq!(reply.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
        assert!(reply.text().contains("\nportolan_raft_leader 1"), "{}", reply.text());
    }
    let text = http.get("/v1/agent/metrics?format=prometheus").await.text();
    assert!(text.contains("\nsea_http_requests{route="), "{text}");
    let plain = Agent::dev_with(&[TELEMETRY, "telemetry { disable_hostname = true }"]).await;
    let body = plain.http().get("/v1/agent/metrics").await.text();
    assert!(body.contains("\"sea.runtime.alloc_bytes\""), "{body}");
}

/// Starts a request whose response is streamed in chunks.
async fn stream(agent: &Agent, path: &str) -> reqwest::Response {
    let client = base::http_client::builder().build().expect("the HTTP client can be built");
    let url = format!("http://{}{path}", agent.http().address());
    let response = client.get(url).send().await.expect("the response headers arrive");
    assert_eq!(response.status().as_u16(), 200);
    response
}

async fn read_until(response: &mut reqwest::Response, wanted: &str) -> String {
    let mut text = String::new();
    while !text.contains(wanted) {
        let chunk = tokio::time::timeout(Duration::from_secs(30), response.chunk()).await;
        let chunk = chunk.unwrap_or_else(|_| panic!("no {wanted:?} in {text:?}"));
        let chunk = chunk
            .expect("the chunk can be read")
            .unwrap_or_else(|| panic!("the stream ended with {text:?}"));
        text.push_str(&String::from_utf8_lossy(&chunk));
    }
    text
}

/// Log lines are streamed at the level and in the format that the client requests. The stream ends
/// when the agent stops.
#[tokio::test]
async fn monitor_streams_the_log() {
    if is_consul() {
        return; // Debian's build labels the stream as gzip
    }
    let agent = Agent::dev_with(&["log_level = \"ERR\""]).await;
    let mut text = stream(&agent, "/v1/agent/monitor").await;
    let mut json = stream(&agent, "/v1/agent/monitor?loglevel=debug&logjson").await;
    let mut quiet = stream(&agent, "/v1/agent/monitor?loglevel=err").await;
    assert_eq!(agent.http().put("/v1/agent/reload", "").await.status, 200);
    let line = read_until(&mut text, "configuration reloaded").await;
    assert!(line.contains(" [INFO]  node::"), "{line}");
    let line = read_until(&mut json, "configuration reloaded").await;
    let last = line.lines().last().expect("the output has the line");
    let body: serde_json::Value = serde_json::from_str(last).expect("each line is a JSON object");
    assert_eq!((&body["@level"], body["@message"].is_string()), (&"info".into(), true), "{line}");
    agent.terminate();
    while let Some(chunk) = quiet.chunk().await.expect("the stream ends cleanly") {
        let line = String::from_utf8_lossy(&chunk).into_owned();
        assert!(!line.contains("[INFO]"), "{line}");
    }
}

#[tokio::test]
async fn metrics_are_streamed() {
    if is_consul() {
        return; // Consul has this only since 1.10
    }
    let agent = Agent::dev().await;
    let mut chunks = stream(&agent, "/v1/agent/metrics/stream").await;
    let first = read_until(&mut chunks, "\n").await;
    let body: serde_json::Value = serde_json::from_str(&first).expect("each line is a JSON object");
    assert!(body["Gauges"].is_array());
    run_table_on(
        &agent,
        &[get("other requests are still served", "/v1/agent/metrics").returns(200, Any)],
    )
    .await;
}

/// An agent with `retry_max` exits with an error when it has used up its attempts.
#[tokio::test]
async fn the_agent_exits_after_retry_max_failed_joins() {
    let unreachable = crate::harness::free_address();
    let role = crate::harness::Role::Server { expect: 3, join: vec![unreachable] };
    let at = crate::harness::free_address();
    let mut agent = Agent::new("n1", at, &role, &["retry_max = 2"]);
    agent.start();
    assert_eq!(agent.wait_for_exit().await.code(), Some(1));
}

/// After leaving, an agent serves for the drain time, so that clients that were just sent to it get
/// a response.
#[tokio::test]
async fn a_leaving_agent_serves_for_the_drain_time() {
    let mut agent = Agent::dev_with(&["performance { leave_drain_time = \"3s\" }"]).await;
    let http = agent.http();
    let began = tokio::time::Instant::now();
    http.put_ok("/v1/agent/leave", "").await;
    if !is_consul() {
        assert_eq!(http.get("/v1/agent/self").await.status, 200);
    }
    agent.wait_for_exit().await;
    assert!(began.elapsed() >= Duration::from_secs(3), "{:?}", began.elapsed());
}
