//! Tests of `/v1/operator`: autopilot's configuration and health report, and the keyring while
//! encryption is off.

use std::time::Duration;

use crate::harness::{Agent, Cluster, is_consul, until};

use super::table::Expected::{Any, Is, Json, Like};
use super::table::{Row, delete, get, other, put, run_table, run_table_on};

const CONFIGURATION: &str = "/v1/operator/autopilot/configuration";

const AUTOPILOT: &[Row] = &[
    put("leadership transfer to an unknown server", "/v1/operator/raft/transfer-leader?id=nope", "")
        .returns(500, Is("id \"nope\" was not found in the Raft configuration"))
        .consul_returns(404, Any),
    get("the settings of a new cluster", CONFIGURATION).returns(200, Json(
        r##"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,
        "ServerStabilizationTime":"10s","RedundancyZoneTag":"","DisableUpgradeMigration":false,
        "UpgradeVersionTag":"","CreateIndex":"#","ModifyIndex":"#"}"##,
    ))
    .returns_headers(&[("x-consul-index", "-")])
    .saves(&[("first", "/ModifyIndex")]),
    get("the settings of another data center", "/v1/operator/autopilot/configuration?dc=x")
        .returns(500, Is("No path to datacenter")),
    get("stale", "/v1/operator/autopilot/configuration?stale").returns(200, Any),
    get("two consistency modes", "/v1/operator/autopilot/configuration?stale&consistent")
        .returns(400, Is("Cannot specify ?stale with ?consistent, conflicting semantics.")),
    put("an invalid index", "/v1/operator/autopilot/configuration?cas=x", "{}").returns(400, Is(
        "Bad request: Error parsing cas value: strconv.ParseUint: parsing \"x\": invalid syntax",
    )),
    put("an invalid boolean", CONFIGURATION, r#"{"CleanupDeadServers":3}"#).returns(400, Is(
        "Bad request: Error parsing autopilot config: json: cannot unmarshal number into Go struct field \
         AutopilotConfiguration.CleanupDeadServers of type bool",
    )),
    put("an invalid duration", CONFIGURATION, r#"{"LastContactThreshold":"zz"}"#)
        .returns(400, Is("Bad request: Error parsing autopilot config: time: invalid duration \"zz\"")),
    put("a count below zero", CONFIGURATION, r#"{"MaxTrailingLogs":-1}"#).returns(400, Is(
        "Bad request: Error parsing autopilot config: json: cannot unmarshal number -1 into Go struct field \
         AutopilotConfiguration.MaxTrailingLogs of type uint64",
    )),
    put("an unknown field", CONFIGURATION, r#"{"bogus":1}"#)
        .returns(400, Is("Bad request: Error parsing autopilot config: json: unknown field \"bogus\"")),
    put("no settings", CONFIGURATION, "").returns(400, Is("Bad request: Error parsing autopilot config: EOF")),
    put("settings for another data center", "/v1/operator/autopilot/configuration?dc=x", "{}")
        .returns(500, Is("No path to datacenter")),
    put("settings with a stale index", "/v1/operator/autopilot/configuration?cas=999999", "{}")
        .returns(200, Json("false")),
    put("settings with the current index", "/v1/operator/autopilot/configuration?cas={first}",
        r#"{"MinQuorum":3,"LastContactThreshold":"300ms","MaxTrailingLogs":9,"CleanupDeadServers":true,
        "ServerStabilizationTime":"1m0s"}"#)
        .returns(200, Json("true")),
    get("the stored settings", CONFIGURATION).returns(200, Like(
        r#"{"CleanupDeadServers":true,"LastContactThreshold":"300ms","MaxTrailingLogs":9,"MinQuorum":3,
        "ServerStabilizationTime":"1m0s"}"#,
    )),
    put("a single setting", CONFIGURATION, r#"{"MaxTrailingLogs":7}"#).returns(200, Json("true")),
    // Consul sets omitted fields to zero. That was fixed in 1.11.
    get("omitted settings get their defaults", CONFIGURATION)
        .returns(200, Like(
            r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":7,"MinQuorum":0}"#,
        ))
        .consul_returns(200, Like(r#"{"CleanupDeadServers":false,"LastContactThreshold":"0s","MaxTrailingLogs":7}"#)),
    put("the defaults again", CONFIGURATION,
        r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250}"#)
        .returns(200, Any),
    get("another data center's health", "/v1/operator/autopilot/health?dc=x")
        .returns(500, Is("No path to datacenter")),
    get("the state", "/v1/operator/autopilot/state")
        .returns(200, Like(r#"{"FailureTolerance":0,"Servers":"*","Leader":"*","Voters":["*"]}"#))
        .consul_returns(404, Any),
];

#[tokio::test]
async fn autopilot() {
    let agent = Agent::dev().await;
    let http = agent.http();
    // The first leader stores the settings right after its election.
    let stored =
        || async { http.get(CONFIGURATION).await.json()["ModifyIndex"].as_u64() != Some(0) };
    let probe = || async { stored().await.then_some(()) };
    until("a leader has stored the settings", Duration::from_secs(10), probe).await;
    run_table_on(&agent, AUTOPILOT).await;
}

#[tokio::test]
async fn a_single_server_is_healthy_with_zero_failure_tolerance() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let probe = || async {
        let reply = http.get("/v1/operator/autopilot/health").await;
        (reply.status == 200).then(|| reply.json())
    };
    let (health, _) = until("the server is healthy", Duration::from_secs(30), probe).await;
    let server = &health["Servers"][0];
    assert_eq!((&health["Healthy"], &health["FailureTolerance"]), (&true.into(), &0.into()));
    assert_eq!(server["Address"], format!("{}:8300", agent.address()));
    for (name, value) in [("SerfStatus", "alive"), ("LastContact", "0s"), ("Name", "n1")] {
        assert_eq!(server[name], value, "{health}");
    }
    assert_eq!((&server["Leader"], &server["Voter"]), (&true.into(), &true.into()), "{health}");
}

/// Every remaining server reports a dead one with status 429. The settings are replicated and
/// survive its loss.
#[tokio::test]
async fn autopilot_reports_a_dead_server() {
    if is_consul() {
        return;
    }
    let mut cluster = Cluster::start().await;
    cluster.wait_for_voters().await;
    let limit = Duration::from_secs(30);
    for http in cluster.http_clients() {
        let healthy = || async {
            let reply = http.get("/v1/operator/autopilot/health").await;
            let tolerates = reply.json()["FailureTolerance"] == 1;
            (reply.status == 200 && tolerates).then_some(())
        };
        until("all three servers are healthy", limit, healthy).await;
    }
    let settings = r#"{"MaxTrailingLogs":77}"#;
    cluster.http_clients()[0].put_ok(CONFIGURATION, settings).await;
    let gone = cluster.followers().await[0];
    cluster.servers[gone].kill().await;
    for (nth, http) in
        cluster.http_clients().into_iter().enumerate().filter(|(nth, _)| *nth != gone)
    {
        let unhealthy = || async {
            let reply = http.get("/v1/operator/autopilot/health").await;
            (reply.status == 429 && reply.json()["FailureTolerance"] == 0).then_some(())
        };
        until("the dead server is reported", limit, unhealthy).await;
        let body = http.get(CONFIGURATION).await.json();
        assert_eq!(body["MaxTrailingLogs"], 77, "server {nth}");
    }
}

const KEYRING: &str = "/v1/operator/keyring";

const KEYS: &[Row] = &[
    get("the keys", KEYRING).returns(500, Is(
        "4 errors occurred:\n\t* WAN error: 1/1 nodes reported failure\n\t* n1.dc1: Keyring is empty (encryption \
         not enabled)\n\t* dc1 (LAN) error: 1/1 nodes reported failure\n\t* n1: Keyring is empty (encryption not \
         enabled)\n\n",
    )),
    get("the keys with local-only", "/v1/operator/keyring?local-only=1").returns(500, Is(
        "2 errors occurred:\n\t* dc1 (LAN) error: 1/1 nodes reported failure\n\t* n1: Keyring is empty (encryption \
         not enabled)\n\n",
    )),
    get("too many relays", "/v1/operator/keyring?relay-factor=9")
        .returns(400, Is("Bad request: Invalid relay-factor: Relay factor must be in range: [0, 5]")),
    get("an invalid relay factor", "/v1/operator/keyring?relay-factor=x").returns(400, Is(
        "Bad request: Error parsing relay factor: strconv.Atoi: parsing \"x\": invalid syntax",
    )),
    get("an invalid boolean", "/v1/operator/keyring?local-only=x").returns(400, Is(
        "Bad request: Error parsing local-only: strconv.ParseBool: parsing \"x\": invalid syntax",
    )),
    put("no key", KEYRING, "").returns(400, Is("Bad request: Request decode failed: EOF")),
    put("an unknown field", KEYRING, r#"{"Kex":"a"}"#)
        .returns(400, Is("Bad request: Request decode failed: json: unknown field \"Kex\"")),
    put("an invalid key", KEYRING, r#"{"Key":"x"}"#).returns(500, Is(
        "2 errors occurred:\n\t* WAN error: illegal base64 data at input byte 0\n\t* dc1 (LAN) error: illegal base64 \
         data at input byte 0\n\n",
    )),
    put("a change with local-only", "/v1/operator/keyring?local-only=1", r#"{"Key":"x"}"#).returns(400, Is(
        "Bad request: Invalid use of local-only: local-only can only be set for list requests",
    )),
    other("install without a key", "POST", KEYRING).returns(400, Is("Bad request: Request decode failed: EOF")),
    delete("remove without a key", KEYRING).returns(400, Is("Bad request: Request decode failed: EOF")),
];

#[tokio::test]
async fn keyring() {
    run_table(KEYS).await;
}

const USAGE: &[Row] = &[
    put("an instance", "/v1/catalog/register",
        r#"{"Node":"a","Address":"a","Partition":"default","Service":{"Service":"db","Connect":{"Native":true}}}"#)
        .returns(200, Json("true")),
    put("another one", "/v1/catalog/register", r#"{"Node":"b","Address":"b","Service":{"Service":"db"}}"#)
        .returns(200, Json("true")),
    put("the node of a peer", "/v1/catalog/deregister", r#"{"Node":"b","PeerName":"other"}"#).returns(400, Any),
    get("the instances of a peer", "/v1/health/service/db?peer=other").returns(400, Any),
    get("the counts", "/v1/operator/usage?global").returns(200, Like(
        r#"{"Usage":{"dc1":{"Nodes":3,"Services":2,"ServiceInstances":3,"BillableServiceInstances":2,
        "ConnectServiceInstances":{"connect-native":1,"connect-proxy":0}}}}"#,
    )),
];

#[tokio::test]
async fn usage_counts_the_local_catalog() {
    if !is_consul() {
        run_table(USAGE).await;
    }
}
