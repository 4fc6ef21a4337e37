//! Tests the recovery from a lost quorum: one of three servers survives, and the cluster continues
//! from it.

use std::process::Command;
use std::time::Duration;

use futures::future::join_all;

use crate::harness::{Agent, Cluster, Role, free_address, is_consul, program, skip, until};

/// The number of keys that are written before the servers are lost.
const KEYS: usize = 300;
/// The timeout of each step.
const LIMIT: Duration = Duration::from_mins(1);

/// Runs `operator recover` on an agent's folder, and returns whether it succeeded and its output.
fn recover(agent: &Agent, flags: &[&str]) -> (bool, String) {
    let dir = format!("-data-dir={}", agent.data_dir().display());
    let mut command = Command::new(program());
    let out = command.args(["operator", "recover", &dir]).args(flags).output();
    let out = out.expect("the program starts");
    let text = [out.stdout, out.stderr].concat();
    (out.status.success(), String::from_utf8(text).expect("the output is UTF-8"))
}

/// Checks that every acknowledged key exists.
async fn assert_all_keys(agent: &Agent) {
    let http = agent.http();
    let mut values = Vec::new();
    for at in 0..KEYS {
        values.push(http.get(&format!("/v1/kv/kept/{at}?raw")).await.text());
    }
    let expected: Vec<String> = (0..KEYS).map(|at| format!("value {at}")).collect();
    assert_eq!(values, expected);
}

#[tokio::test]
async fn one_server_of_three_is_left_and_two_new_ones_join() {
    if is_consul() {
        return skip("recover", "Consul recovers with a peers.json file");
    }
    let mut cluster = Cluster::start().await;
    let http = cluster.servers[0].http();
    let writes = (0..KEYS).map(|at| {
        let http = &http;
        async move { http.put_ok(&format!("/v1/kv/kept/{at}"), &format!("value {at}")).await }
    });
    join_all(writes).await;
    let session = http.put_ok("/v1/session/create", r#"{"TTL": "1h"}"#).await;
    let id = session["ID"].as_str().expect("a session").to_owned();
    let locked = http.put_ok(&format!("/v1/kv/locked?acquire={id}"), "x").await;
    assert_eq!(locked, true);
    cluster.wait_for_same_state(LIMIT).await;
    let mut last = cluster.servers.remove(cluster.followers().await[0]);

    let (done, output) = recover(&last, &["-yes"]);
    assert!(!done && output.contains("in use by another process"), "{output}");
    for mut lost in cluster.servers {
        lost.kill().await; // dropping it deletes its folder
    }
    last.kill().await;
    let (done, output) = recover(&last, &[]);
    assert!(done && output.contains("Nothing was changed"), "{output}");
    assert!(output.contains(&format!("These servers continue: {}.", last.name())), "{output}");
    let (done, again) = recover(&last, &["-yes", "-dry-run"]);
    assert!(done, "{again}");
    assert_eq!(again, output, "a dry run changes nothing");
    let (done, refused) = recover(&last, &["-survivor=nobody", "-yes"]);
    assert!(!done && refused.contains("must be among the survivors"), "{refused}");
    let (done, output) = recover(&last, &["-yes"]);
    assert!(done && output.contains("Recovered."), "{output}");

    last.start();
    last.wait_until_ready().await;
    assert_all_keys(&last).await;
    let kept = last.http().get("/v1/kv/locked").await.json();
    assert_eq!(kept[0]["Session"].as_str(), Some(id.as_str()), "the lock is held");
    let role = Role::Server { expect: 3, join: vec![last.address()] };
    let mut fresh: Vec<Agent> =
        ["f1", "f2"].map(|name| Agent::new(name, free_address(), &role, &[])).into();
    for server in &mut fresh {
        server.start();
    }
    for server in &mut fresh {
        server.wait_until_ready().await;
    }
    fresh.push(last);
    let cluster = Cluster { servers: fresh };
    cluster.wait_for_voters().await;
    let mut servers = cluster.servers;
    // The new servers have all data, so they continue without the recovered one.
    servers.pop().expect("the recovered server is last").kill().await;
    let http = servers[0].http();
    let probe = || async {
        let reply = http.try_put("/v1/kv/after", "yes").await.ok()?;
        (reply.text() == "true").then_some(())
    };
    until("the new servers accept a write", LIMIT, probe).await;
    assert_all_keys(&servers[1]).await;
}
