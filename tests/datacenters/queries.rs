//! Prepared queries in other datacenters, and their failover.

use std::time::Duration;

use hickory_proto::rr::RecordType::{A, SRV};
use serde_json::{Value, json};

use super::dns::resolve;
use super::sites::{LIMIT, Site};
use crate::harness::{DENY_BY_DEFAULT, Http, create_token, report_time, until};

/// How soon a query has the instances of another datacenter.
const FAILOVER_LIMIT: Duration = Duration::from_secs(3);
/// A token that reads the catalog.
const READER: &str = "bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb";

/// Stores a query, and returns its path.
async fn create(http: &Http, parameters: &str, query: Value) -> String {
    let (path, body) = (format!("/v1/query{parameters}"), query.to_string());
    let reply = http.send("POST", &path, &[], &body).await.expect("the agent answers");
    assert_eq!(reply.status, 200, "{}", reply.text());
    format!("/v1/query/{}{parameters}", reply.json()["ID"].as_str().expect("an id"))
}

/// Runs `NAME[?PARAMETERS]`. Returns its datacenter, its number of failovers, and the addresses of its nodes.
async fn execute(http: &Http, query: &str) -> String {
    let (name, parameters) = query.split_once('?').unwrap_or((query, ""));
    let reply = http.get(&format!("/v1/query/{name}/execute?{parameters}")).await;
    assert_eq!(reply.status, 200, "{query}: {}", reply.text());
    assert!(!reply.text().contains(READER), "{}", reply.text());
    let found = reply.json();
    let nodes =
        found["Nodes"].as_array().expect("a list").iter().map(|one| &one["Node"]["Address"]);
    let parts = [&found["Datacenter"], &found["Failovers"]].into_iter().chain(nodes);
    parts.map(Value::to_string).collect::<Vec<_>>().join(" ").replace('"', "")
}

/// Waits for this result. On a busy machine, a query may skip a datacenter because it is slow.
async fn wait_for(http: &Http, query: &str, expected: &str) -> Duration {
    let probe = || async { (execute(http, query).await == expected).then_some(()) };
    until(&format!("{query} gives {expected}"), LIMIT, probe).await.1
}

/// Only `dc3` has instances of `db` that the strict queries accept.
async fn conditions_apply_in_each_datacenter(http: &Http, dc2: &Site, dc3: &Site) {
    dc2.register("db", "10.2.0.2", "warning").await;
    for node in ["a", "b"] {
        let registration = json!({"Node": node, "Address": "10.3.0.2", "NodeMeta": {"rack": "1"},
            "TaggedAddresses": {"wan": "192.0.2.3"},
            "Service": {"Service": "db", "Tags": ["main"], "Meta": {"v": "2"}}});
        dc3.http().put_ok("/v1/catalog/register", &registration.to_string()).await;
    }
    let (second, third) = ("dc2 1 10.2.0.2", "dc3 2 192.0.2.3");
    for (name, mut service, expected) in [
        ("any", json!({"Near": "_agent"}), second),
        ("passing", json!({"OnlyPassing": true}), third),
        ("ignoring", json!({"OnlyPassing": true, "IgnoreCheckIDs": ["db"]}), second),
        ("tag", json!({"Tags": ["main"]}), third),
        ("rack", json!({"NodeMeta": {"rack": "1"}}), third),
        ("version", json!({"ServiceMeta": {"v": "2"}}), third),
        ("nothing", json!({"Tags": ["other"]}), "dc3 2"),
    ] {
        let targets = ["dc2", "dc3"].map(|name| json!({"Peer": "", "Datacenter": name}));
        let failover = json!({"NearestN": 0, "Datacenters": null, "Targets": targets});
        (service["Service"], service["Failover"]) = (json!("db"), failover.clone());
        let path = create(http, "", json!({"Name": name, "Service": service})).await;
        assert_eq!(http.get(&path).await.json()[0]["Service"]["Failover"], failover);
        wait_for(http, &format!("{name}?limit=1"), expected).await;
    }
}

/// `http` is in `dc1`, which has `web` only in a critical state.
async fn queries_are_managed_in_another_datacenter(http: &Http, dc1: &Site) {
    let path = create(http, "?dc=dc2", json!({"Name": "far", "Service": {"Service": "web"}})).await;
    assert_eq!(http.get("/v1/query?dc=dc2").await.json()[0]["Name"], "far");
    assert_eq!(http.get("/v1/query/far/explain?dc=dc2").await.json()["Query"]["Name"], "far");
    assert_eq!(http.get("/v1/query/far/execute").await.status, 404);
    assert_eq!(http.get("/v1/query/far/execute?dc=dc9").await.text(), "No path to datacenter");
    assert_eq!(execute(http, "far?dc=dc2&cached").await, "dc2 0 10.2.0.1");
    assert_eq!(resolve(dc1.server(), "far.query.dc2.consul", A).await, "A 10.2.0.1");

    dc1.register("home", "10.1.0.7", "passing").await;
    let back = json!({"Name": "far", "Service": {"Service": "home", "Failover": {"Datacenters": ["dc1"]}}});
    assert_eq!(http.put(&path, &back.to_string()).await.status, 200);
    wait_for(http, "far?dc=dc2&cached", "dc1 1 10.1.0.7").await;
    assert_eq!(http.send_bytes("DELETE", &path, Vec::new()).await.status, 200);
    assert_eq!(http.get(&path).await.status, 404);
}

#[tokio::test]
async fn a_query_fails_over_and_returns() {
    let (dc1, dc2, dc3) =
        tokio::join!(Site::start("dc1", &[]), Site::start("dc2", &[]), Site::start("dc3", &[]));
    let (client, ()) =
        tokio::join!(dc1.agent("client", &["translate_wan_addrs = true"]), dc1.link(&dc2));
    dc1.link(&dc3).await;
    for (site, address) in [(&dc1, "10.1.0.1"), (&dc2, "10.2.0.1"), (&dc3, "10.3.0.1")] {
        site.register("web", address, "passing").await;
    }
    let http = client.http();
    let service = json!({"Service": "${name.suffix}", "Failover": {"Datacenters": ["dc9", "dc1", "dc2", "dc3"]}});
    let template = json!({"Type": "name_prefix_match"});
    create(&http, "", json!({"Name": "geo-", "Template": template, "Service": service})).await;
    assert_eq!(execute(&http, "geo-web?cached").await, "dc1 0 10.1.0.1");

    dc1.register("web", "10.1.0.1", "critical").await;
    let took = wait_for(&http, "geo-web?cached", "dc2 1 10.2.0.1").await;
    report_time("the failover", took, FAILOVER_LIMIT);
    conditions_apply_in_each_datacenter(&http, &dc2, &dc3).await;
    queries_are_managed_in_another_datacenter(&http, &dc1).await;

    dc2.server().pause();
    let expected = "SRV 1 1 80 web-dc3.node.dc3.consul., A 10.3.0.1";
    let probe = || async {
        (resolve(&client, "geo-web.query.consul", SRV).await == expected).then_some(())
    };
    let ((), took) = until("DNS skips the silent datacenter", LIMIT, probe).await;
    report_time("the failover past a silent datacenter", took, FAILOVER_LIMIT);
    wait_for(&http, "geo-web?cached", "dc3 2 10.3.0.1").await;

    dc1.register("web", "10.1.0.1", "passing").await;
    assert_eq!(execute(&http, "geo-web?cached").await, "dc1 0 10.1.0.1");
    assert_eq!(resolve(&client, "geo-web.query.consul", A).await, "A 10.1.0.1");
}

#[tokio::test]
async fn the_other_datacenter_applies_the_token_of_the_query_or_the_caller() {
    let independent = DENY_BY_DEFAULT.replace("dc1", "dc2");
    let (dc1, dc2) =
        (Site::prepare("dc1", 1, &[DENY_BY_DEFAULT]), Site::prepare("dc2", 1, &[&independent]));
    let (dc1, dc2) = tokio::join!(dc1.started(), dc2.started());
    dc1.link(&dc2).await;
    dc2.register("web", "10.2.0.1", "passing").await;
    let rules = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;
    create_token(dc1.server(), READER, rules).await;
    create_token(dc2.server(), READER, rules).await;
    let (server, http) = (dc1.server(), dc1.http());
    let service = json!({"Service": "web", "Failover": {"NearestN": 1}});
    create(&http, "", json!({"Name": "plain", "Service": service})).await;
    create(&http, "", json!({"Name": "lent", "Service": service, "Token": READER})).await;

    let anonymous = dc1.http().with_token(None);
    wait_for(&anonymous, "lent", "dc2 1 10.2.0.1").await;
    wait_for(&anonymous, "plain", "dc2 1").await;
    wait_for(&dc1.http().with_token(Some(READER)), "plain", "dc2 1 10.2.0.1").await;
    assert_eq!(resolve(server, "web.service.dc2.consul", A).await, "NXDOMAIN");
    assert_eq!(resolve(server, "plain.query.consul", A).await, "NXDOMAIN");

    let token = json!({"Token": READER}).to_string();
    assert_eq!(http.put("/v1/agent/token/dns", &token).await.status, 200);
    for name in ["web.service.dc2.consul", "plain.query.consul"] {
        let probe = || async { (resolve(server, name, A).await == "A 10.2.0.1").then_some(()) };
        until(name, LIMIT, probe).await;
    }
}
