//! What backups and `status` do with etcd's keyspaces.

use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use super::harness::{Endpoint, one_server};
use crate::harness::{Agent, Role, command, free_address, is_consul, until, within};

const LIMIT: Duration = Duration::from_mins(1);

pub(crate) fn admin_socket(agent: &Agent) -> String {
    format!("unix://{}/admin.sock", agent.data_dir().display())
}

pub(crate) fn open_port(agent: &Agent) -> String {
    agent.http().address().to_string()
}

pub(crate) async fn snapshot(address: &str, verb: &str, file: &str) -> String {
    let mut words = vec!["snapshot"];
    words.extend(verb.split(' ').chain([file]));
    let (code, text) = command(&words, &[("CONSUL_HTTP_ADDR", address)]).await;
    assert_eq!(code, 0, "{text}");
    text
}

/// Returns all that `status` prints.
pub(crate) async fn wait_for_status(address: &str, code: i32, text: &str) -> String {
    let status = || async { command(&["status"], &[("CONSUL_HTTP_ADDR", address)]).await };
    let probe =
        || async { Some(status().await).filter(|found| found.0 == code && found.1.contains(text)) };
    match within(LIMIT, probe).await {
        Some((_, all)) => all,
        None => panic!("status does not print {text:?}: {:?}", status().await),
    }
}

/// Sets the key `a` in all three keyspaces.
async fn write(server: &Agent, value: &str) {
    server.http().put_ok("/v1/kv/a", value).await;
    Endpoint::of(server).connect().await.put("a", value).await;
    assert_eq!(
        Endpoint::of(server).http().put(&format!("/v2/keys/a?value={value}"), "").await.status
            / 100,
        2
    );
}

/// The values of `a` in Consul's keys, in v3 and in v2.
async fn read(server: &Agent) -> [String; 3] {
    let v3 = Endpoint::of(server).connect().await.get("a").await.unwrap().value;
    let v2 = Endpoint::of(server).http().get("/v2/keys/a?quorum=true").await.json();
    let consul = server.http().get("/v1/kv/a?raw").await.text();
    [consul, v3.escape_ascii().to_string(), v2["node"]["value"].as_str().unwrap().to_owned()]
}

/// Stops the server gracefully, so that it starts from its rows and not from the log.
async fn restart(server: &mut Agent) {
    server.terminate();
    server.wait_for_exit().await;
    server.start();
    Endpoint::of(server).wait_until_ready().await;
    server.wait_until_ready().await;
}

pub(crate) fn files_of(archive: &str) -> Vec<String> {
    let mut archive =
        tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap()));
    archive
        .entries()
        .unwrap()
        .map(|entry| entry.unwrap().path().unwrap().display().to_string())
        .collect()
}

#[tokio::test]
async fn a_snapshot_through_an_agent_without_a_server_is_partial() {
    if is_consul() {
        return;
    }
    let server = one_server(&[]).await;
    let role = Role::Client { join: vec![server.address()] };
    let mut agent = Agent::new("a1", free_address(), &role, &[]);
    agent.start();
    agent.wait_until_ready().await;
    write(&server, "1").await;

    let folder = TempDir::new().unwrap();
    let file = folder.path().join("backup").display().to_string();
    let address = open_port(&agent);
    let (code, text) =
        command(&["snapshot", "save", &file], &[("CONSUL_HTTP_ADDR", &address)]).await;
    assert!(code == 1 && text.contains("whose data was left out"), "{text}");
}

#[tokio::test]
async fn only_a_full_backup_has_and_replaces_the_keyspaces() {
    if is_consul() {
        return;
    }
    let (folder, mut server) = (TempDir::new().unwrap(), one_server(&[]).await);
    let [early, full, consul] =
        ["early", "full", "consul"].map(|name| folder.path().join(name).display().to_string());
    let (admin, open) = (admin_socket(&server), open_port(&server));
    server.http().put_ok("/v1/kv/a", "0").await;
    snapshot(&admin, "save", &early).await;
    write(&server, "1").await;
    assert!(!snapshot(&admin, "save", &full).await.contains("etcd"));
    assert!(snapshot(&open, "save --partial", &consul).await.contains("etcd's API was left out"));
    assert_eq!(
        files_of(&full),
        ["meta.json", "state.bin", "etcd.bin", "etcd-v2.bin", "SHA256SUMS"]
    );
    assert_eq!([files_of(&early).len(), files_of(&consul).len()], [3, 3]);
    let shown = snapshot(&admin, "inspect", &full).await;
    assert!(shown.contains("\netcd.bin ") && shown.contains("\netcd-v2.bin "), "{shown}");
    assert!(!snapshot(&admin, "inspect", &consul).await.contains("etcd"));

    write(&server, "2").await;
    snapshot(&open, "restore", &consul).await;
    assert!(snapshot(&open, "restore", &full).await.contains("etcd's API was left out"));
    assert_eq!(read(&server).await, ["1", "2", "2"]);
    assert!(
        snapshot(&admin, "restore", &early).await.contains("has no etcd.bin and no etcd-v2.bin")
    );
    restart(&mut server).await;
    assert_eq!(read(&server).await, ["0", "2", "2"]);
    assert_eq!(snapshot(&admin, "restore", &full).await, "Restored snapshot\n");
    restart(&mut server).await;
    assert_eq!(read(&server).await, ["1", "1", "1"]);
}

#[tokio::test]
async fn status_reports_the_quota_and_shows_prefixes_only_to_administrators() {
    if is_consul() {
        return;
    }
    let server = one_server(&["etcd { quota_bytes = 1000000 }", "ui = true"]).await;
    let mut agent =
        Agent::new("agent", free_address(), &Role::Client { join: vec![server.address()] }, &[]);
    agent.start();
    let (admin, endpoint) = (admin_socket(&server), Endpoint::of(&server));
    assert!(!wait_for_status(&admin, 0, "All is well").await.contains("etcd"));

    let channel = endpoint.connect().await;
    channel.put("/private/events/1", &"x".repeat(750_000)).await;
    let shown = wait_for_status(&admin, 1, "Most is used by /private/events/ (751 kB)").await;
    assert!(shown.contains("etcd has 1 key, and uses 751 kB of its quota of 1000 kB"), "{shown}");
    for address in [open_port(&server), open_port(&agent)] {
        assert!(!wait_for_status(&address, 1, "has passed 70 %").await.contains("private"));
    }
    let page = server.http().get("/ui/").await.text();
    assert!(
        page.contains("751 kB of 1000 kB")
            && page.contains("has passed 70 %")
            && !page.contains("private"),
        "{page}"
    );

    channel.put("more", &"x".repeat(200_000)).await;
    let refused =
        endpoint.post("/v3/kv/put", &json!({"key": "YQ==", "value": "A".repeat(100_000)})).await;
    assert!(refused.text().contains("space exceeded"));
    wait_for_status(&open_port(&agent), 2, "refuses writes").await;
    endpoint.post("/v3/kv/deleterange", &json!({"key": "AA==", "range_end": "AA=="})).await;
    endpoint.post("/v3/kv/compaction", &json!({"revision": 4, "physical": true})).await;
    let put = || async {
        (endpoint.post("/v3/kv/put", &json!({"key": "YQ=="})).await.status == 200).then_some(())
    };
    until("there is room", LIMIT, put).await;
    wait_for_status(&admin, 0, "All is well").await;
}
