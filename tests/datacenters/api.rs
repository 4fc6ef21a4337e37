//! Consul's routes and commands with another datacenter, at a server and at an agent without one.

use serde_json::{Value, json};

use super::sites::{LIMIT, Site};
use crate::harness::{DENY_BY_DEFAULT, Http, MANAGEMENT_TOKEN, command, create_token, until};

const READER: &str = "bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb";
const ONLY_OWN: &str = "only in the agent's own datacenter";

async fn read(http: &Http, path: &str) -> Value {
    let reply = http.get(path).await;
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    reply.json()
}

async fn until_text(http: &Http, path: &str, text: &str) {
    let probe = || async { http.get(path).await.text().contains(text).then_some(()) };
    until(&format!("{path} shows {text}"), LIMIT, probe).await;
}

#[tokio::test]
async fn the_named_datacenter_carries_out_requests() {
    let (here, mut there) = tokio::join!(Site::start("dc1", &[]), Site::start("dc2", &[]));
    here.join_wan(&there).await;
    let agent = here.agent("a1", &["translate_wan_addrs = true"]).await;
    keys(&here.http(), &there.http(), "server").await;
    keys(&agent.http(), &there.http(), "agent").await;
    catalog(&here, &there).await;
    translation(&here.http(), &agent.http()).await;
    cache(&agent.http(), &there).await;
    commands(&here).await;
    refusals(&here).await;
    snapshots(&here, &there).await;
    assert_eq!(read(&agent.http(), "/v1/catalog/datacenters").await, json!(["dc1", "dc2"]));
    let joined =
        agent.http().put(&format!("/v1/agent/join/{}?wan=1", there.server().address()), "").await;
    assert_eq!(joined.text(), "Must be a server to join WAN cluster");

    there.kill().await;
    let http = here.http();
    until_text(&http, "/v1/agent/members?wan=1", "\"Status\":4").await;
    let failed = http.get("/v1/kv/server?dc=dc2").await;
    assert_eq!(
        (failed.status, &*failed.text()),
        (500, "Remote DC has no server currently reachable")
    );
    let cached = "/v1/health/service/db?dc=dc2&cached";
    assert_eq!(agent.http().get(cached).await.header("x-cache"), Some("HIT"));
    here.run(&["force-leave", "-wan", "-prune", "dc2-s1.dc2"]).await;
    until_text(&http, "/v1/catalog/datacenters", "[\"dc1\"]").await;
    until_text(&agent.http(), cached, "No path to datacenter").await;
}

/// Writes, waits for, locks and deletes a key of dc2 that dc1 has too.
async fn keys(http: &Http, there: &Http, key: &str) {
    let (local, remote) = (format!("/v1/kv/{key}?raw"), format!("/v1/kv/{key}?raw&dc=dc2"));
    http.put_ok(&local, "local").await;
    http.put_ok(&remote, "first").await;
    let direct = there.get(&local).await;
    assert_eq!((&*direct.text(), direct.index()), ("first", http.get(&remote).await.index()));
    let waiting = format!("{remote}&index={}", direct.index());
    let change = async {
        assert_eq!(http.get(&format!("{waiting}&wait=50ms")).await.text(), "first");
        there.put_ok(&local, "second").await;
    };
    assert_eq!(tokio::join!(http.get(&waiting), change).0.text(), "second");

    let create = "/v1/session/create?dc=dc2";
    assert!(http.put(create, "").await.text().contains("Missing node registration"));
    until_text(there, "/v1/health/node/dc2-s1", "passing").await;
    let session = http.put_ok(create, r#"{"Node":"dc2-s1","TTL":"10m"}"#).await;
    let id = session["ID"].as_str().unwrap();
    http.put_ok(&format!("/v1/session/renew/{id}?dc=dc2"), "").await;
    let lock = json!([{"KV": {"Verb": "lock", "Key": key, "Session": id}}]);
    http.put_ok("/v1/txn?dc=dc2", &lock.to_string()).await;
    assert_eq!(read(there, &format!("/v1/kv/{key}")).await[0]["Session"], id);
    assert_eq!(http.send_bytes("DELETE", &remote, Vec::new()).await.status, 200);
    assert_eq!(there.get(&local).await.status, 404);
    assert_eq!(http.get(&local).await.text(), "local");
}

async fn catalog(here: &Site, there: &Site) {
    let http = here.http();
    for (node, query, datacenter, position) in
        [("n1", "dc1", "dc2", 0), ("n2", "dc2", "", 1), ("n3", "dc2", "dc1", 2)]
    {
        let wan = json!({"wan": {"Address": "192.0.2.2", "Port": 443}});
        let body = json!({"Datacenter": datacenter, "Node": node, "Address": "10.0.0.1",
            "TaggedAddresses": {"wan": "192.0.2.1"}, "NodeMeta": {"name": node},
            "Service": {"Service": "web", "Tags": [node], "Port": 80, "TaggedAddresses": wan}});
        http.put_ok(&format!("/v1/catalog/register?dc={query}"), &body.to_string()).await;
        let body = json!({"Node": node, "Coord": {"Vec": vec![position; 8]}});
        assert_eq!(http.put("/v1/coordinate/update?dc=dc2", &body.to_string()).await.status, 200);
    }
    for (path, pointer, expected) in [
        ("catalog/service/web?", "/0/Datacenter", "dc2"),
        ("catalog/service/web?near=n2", "/0/Node", "n2"),
        ("catalog/services?node-meta=name:n2", "/web/0", "n2"),
        ("catalog/services?filter=Node==n2", "/web/0", "n2"),
        ("health/service/web?filter=Node.Node==n2", "/0/Node/Node", "n2"),
        ("coordinate/node/n1?", "/0/Node", "n1"),
        ("operator/raft/configuration?", "/Servers/0/Node", "dc2-s1"),
        ("operator/raft/configuration?stale", "/Servers/0/Node", "dc2-s1"),
    ] {
        let found = read(&http, &format!("/v1/{path}&dc=dc2")).await;
        assert_eq!(found.pointer(pointer), Some(&json!(expected)), "{path}");
        assert_eq!(found, read(&there.http(), &format!("/v1/{path}")).await, "{path}");
    }
    assert_eq!(read(&http, "/v1/catalog/service/web").await[0]["Node"], "n3");
    http.put_ok("/v1/catalog/deregister", r#"{"Datacenter":"dc2","Node":"n2"}"#).await;
    assert_eq!(read(&there.http(), "/v1/catalog/node/n2").await, Value::Null);
}

async fn translation(plain: &Http, translating: &Http) {
    for (path, pointer, lan, wan) in [
        (
            "catalog/nodes?filter=Address==%2210.0.0.1%22",
            "/0/Address",
            json!("10.0.0.1"),
            json!("192.0.2.1"),
        ),
        ("catalog/service/web?", "/0/ServicePort", json!(80), json!(443)),
        ("catalog/node/n1?", "/Services/web/Port", json!(80), json!(443)),
        ("health/service/web?cached", "/0/Service/Address", json!(""), json!("192.0.2.2")),
    ] {
        let path = format!("/v1/{path}&dc=dc2");
        assert_eq!(read(plain, &path).await.pointer(pointer), Some(&lan), "{path}");
        assert_eq!(read(translating, &path).await.pointer(pointer), Some(&wan), "{path}");
    }
    for (http, header) in [(plain, None), (translating, Some("true"))] {
        let local = http.get("/v1/catalog/service/web").await;
        assert_eq!(local.header("x-consul-translate-addresses"), header);
        assert_eq!(local.json()[0]["ServicePort"], 80);
    }
}

async fn cache(http: &Http, there: &Site) {
    let (local, remote) = ("/v1/health/service/db?cached", "/v1/health/service/db?cached&dc=dc2");
    for (path, word) in [(local, "MISS"), (remote, "MISS"), (remote, "HIT")] {
        assert_eq!(http.get(path).await.header("x-cache"), Some(word), "{path}");
    }
    there.register("db", "10.0.0.2", "passing").await;
    until_text(http, remote, "db-dc2").await;
    assert_eq!(read(http, local).await, json!([]));
}

async fn commands(here: &Site) {
    until_text(&here.http(), "/v1/coordinate/datacenters", "dc2-s1").await;
    for (line, expected) in [
        ("kv put -datacenter=dc2 command far", "Success"),
        ("watch -datacenter=dc2 -type=key -key=command", "ZmFy"),
        ("catalog nodes -datacenter=dc2", "dc2-s1"),
        ("operator raft list-peers -datacenter=dc2", "dc2-s1"),
        ("members -wan", "dc2-s1.dc2"),
        ("rtt -wan dc2-s1.dc2", "dc2-s1.dc2 <-> dc1-s1.dc1"),
        ("info", "known_datacenters = 2"),
    ] {
        let text = here.run(&line.split(' ').collect::<Vec<_>>()).await;
        assert!(text.contains(expected), "{line}: {text}");
    }
}

async fn refusals(here: &Site) {
    let refused = here.http().put("/v1/internal/network/shop?dc=dc2", "{}").await;
    assert!(refused.status == 400 && refused.text().contains(ONLY_OWN), "{}", refused.text());
    let address = here.http().address().to_string();
    let environment = [("CONSUL_HTTP_ADDR", &*address), ("PORTOLAN_DATACENTER", "dc2")];
    for (code, text) in [
        here.command(&["services", "register", "-datacenter=dc2", "-name=x"]).await,
        command(&["force-leave", "dc2-s1"], &environment).await,
    ] {
        assert!(code == 1 && text.contains(ONLY_OWN), "{text}");
    }
}

async fn snapshots(here: &Site, there: &Site) {
    let http = here.http();
    let saved = http.get("/v1/snapshot?dc=dc2").await;
    assert!(saved.header("x-portolan-warning").is_some(), "{}", saved.text());
    there.http().put_ok("/v1/kv/command", "later").await;
    let restored = http.send_bytes("PUT", "/v1/snapshot?dc=dc2", saved.body).await;
    assert_eq!(restored.status, 200, "{}", restored.text());
    assert_eq!(http.get("/v1/kv/command?raw&dc=dc2").await.text(), "far");
    assert_eq!(http.get("/v1/kv/command").await.status, 404);
}

#[tokio::test]
async fn the_target_decides_about_a_token_that_means_nothing_here() {
    let (here, there) =
        tokio::join!(Site::start("dc2", &[]), Site::start("dc1", &[DENY_BY_DEFAULT]));
    here.link(&there).await;
    let rules = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    create_token(there.server(), READER, rules).await;
    there.register("web", "10.0.0.1", "passing").await;
    let with = |token| here.http().with_token(Some(token));
    let (anonymous, reader, manager) = (here.http(), with(READER), with(MANAGEMENT_TOKEN));
    manager.put_ok("/v1/kv/a?dc=dc1", "1").await;
    for path in
        ["kv/a?", "snapshot?", "operator/raft/configuration?stale", "operator/autopilot/state?"]
    {
        let path = format!("/v1/{path}&dc=dc1");
        for (http, status) in [(&anonymous, 403), (&reader, 403), (&manager, 200)] {
            assert_eq!(http.get(&path).await.status, status, "{path}");
        }
    }
    let socket = format!("unix://{}/admin.sock", here.server().data_dir().display());
    let (_, text) =
        command(&["kv", "get", "-datacenter=dc1", "a"], &[("CONSUL_HTTP_ADDR", &socket)]).await;
    assert!(text.contains("Permission denied"), "{text}");

    let cached = "/v1/health/service/web?cached&dc=dc1";
    assert_eq!(read(&reader, cached).await[0]["Node"]["Node"], "web-dc1");
    assert_eq!(read(&anonymous, cached).await, json!([]));
    let agent =
        here.agent("a1", &[&format!("acl {{ tokens {{ default = \"{READER}\" }} }}")]).await;
    assert_eq!(read(&agent.http(), cached).await[0]["Node"]["Node"], "web-dc1");

    let token = read(&there.http().with_token(Some(READER)), "/v1/acl/token/self").await;
    let path = format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap());
    assert_eq!(there.http().send("DELETE", &path, &[], "").await.unwrap().status, 200);
    until_text(&reader, cached, "ACL not found").await;
}
