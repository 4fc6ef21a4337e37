//! Tests that two clusters stay separate when a member of one tries to join the other.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Agent, Cluster, Role, free_address, is_consul, program, skip, until, within};

/// The timeout of each step.
const LIMIT: Duration = Duration::from_mins(1);
/// An agent follows its only server to a new cluster within this time. Otherwise it would wait
/// until the old server is declared dead, which takes eleven seconds.
const FOLLOWED: Duration = Duration::from_secs(9);
/// How long the tests watch for something that must not happen.
const WATCHED: Duration = Duration::from_secs(3);

/// Runs the program with these arguments for an agent, and returns whether it succeeded and its
/// output.
fn run(agent: &Agent, args: &[&str]) -> (bool, String) {
    let address = format!("-http-addr={}:8500", agent.address());
    let out = Command::new(program()).args(&args[..1]).arg(address).args(&args[1..]).output();
    let out = out.expect("the program starts");
    let text = [out.stdout, out.stderr].concat();
    (out.status.success(), String::from_utf8(text).expect("the output is UTF-8"))
}

/// Starts a cluster of one server, and stores the server's name under the key `cluster`.
async fn bootstrap_cluster(name: &str) -> Agent {
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut server = Agent::new(name, free_address(), &role, &[]);
    server.start();
    server.wait_until_ready().await;
    server.http().put_ok("/v1/kv/cluster", name).await;
    server
}

/// Asks `agent` to join `other`, and checks that the command prints why it is refused.
fn assert_refused(agent: &Agent, other: &Agent) {
    let (joined, output) = run(agent, &["join", &other.address().to_string()]);
    assert!(!joined && output.contains("belongs to another cluster"), "{output}");
}

/// Returns the sorted names of the live members.
async fn members(agent: &Agent) -> Vec<String> {
    let members = agent.http().get("/v1/agent/members").await.json();
    let members =
        members.as_array().expect("the value is an array").iter().filter(|one| one["Status"] == 1);
    let mut names: Vec<String> =
        members.map(|one| one["Name"].as_str().expect("a name").to_owned()).collect();
    names.sort();
    names
}

async fn assert_members(agent: &Agent, expected: &[&str]) {
    let probe = || async { (members(agent).await == expected).then_some(()) };
    until(&format!("{} has the members {expected:?}", agent.name()), LIMIT, probe).await;
}

/// Checks for a while that a server leads its own cluster with its own data.
async fn assert_unchanged(server: &Agent, expected: &[&str]) {
    let leader = Value::from(format!("{}:8300", server.address()));
    let changed = || async {
        let now = server.http().get("/v1/status/leader").await.json();
        let names = members(server).await;
        (now != leader || names != expected).then(|| format!("leader {now}, members {names:?}"))
    };
    if let Some(changed) = within(WATCHED, changed).await {
        panic!("{}: {changed}", server.name());
    }
    let stored = server.http().get("/v1/kv/cluster?raw").await.text();
    assert_eq!(stored, server.name());
}

#[tokio::test]
async fn two_clusters_with_data_are_not_joined() {
    if is_consul() {
        return skip("two_clusters_with_data_are_not_joined", "Consul joins them");
    }
    let (one, mut two) = (bootstrap_cluster("one").await, bootstrap_cluster("two").await);
    assert_refused(&one, &two);
    assert_refused(&two, &one);
    assert_unchanged(&one, &["one"]).await;
    assert_unchanged(&two, &["two"]).await;

    // A new server joins, and an agent of one cluster is refused by the other.
    let join = vec![one.address()];
    let mut fresh = Agent::new("fresh", free_address(), &Role::Joining { join: join.clone() }, &[]);
    let mut client = Agent::new("client", free_address(), &Role::Client { join }, &[]);
    for agent in [&mut fresh, &mut client] {
        agent.start();
        agent.wait_until_ready().await;
    }
    let stored = fresh.http().get("/v1/kv/cluster?raw").await.text();
    assert_eq!(stored, "one");
    for agent in [&client, &fresh] {
        assert_refused(agent, &two);
        assert_refused(&two, agent);
    }
    assert_unchanged(&one, &["client", "fresh", "one"]).await;

    // A cluster keeps its id when it restores the other one's data, and after a restart.
    let file = two.data_dir().join("backup");
    let file = file.to_str().expect("the path is UTF-8");
    let snapshot = |agent: &Agent, verb| {
        let address = format!("-http-addr={}:8500", agent.address());
        let out = Command::new(program()).args(["snapshot", verb, &address, file]).output();
        let out = out.expect("the program starts");
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    };
    snapshot(&one, "save");
    snapshot(&two, "restore");
    two.http().put_ok("/v1/kv/cluster", "two").await;
    assert_refused(&two, &one);
    two.terminate();
    two.wait_for_exit().await;
    let mut two = two.with_fragment(&format!("retry_join = [\"{}\"]", one.address()));
    two.start();
    two.wait_until_ready().await;
    let refused = || async { (!two.logged("belongs to another cluster").is_empty()).then_some(()) };
    until("the refusal is logged", LIMIT, refused).await;
    assert_unchanged(&two, &["two"]).await;
    assert_unchanged(&one, &["client", "fresh", "one"]).await;
}

#[tokio::test]
async fn a_new_agent_with_addresses_of_two_clusters_joins_one() {
    if is_consul() {
        return skip("a_new_agent_with_addresses_of_two_clusters_joins_one", "Consul joins them");
    }
    let (one, two) = (bootstrap_cluster("one").await, bootstrap_cluster("two").await);
    let join = vec![one.address(), two.address()];
    let mut client = Agent::new("client", free_address(), &Role::Client { join }, &[]);
    client.start();
    client.wait_until_ready().await;
    let stored = client.http().get("/v1/kv/cluster?raw").await.text();
    let (joined, other) = if stored == "one" { (&one, &two) } else { (&two, &one) };
    let both = ["client", joined.name()];
    assert_members(joined, &both).await;
    assert_unchanged(joined, &both).await;
    assert_unchanged(other, &[other.name()]).await;
}

/// The only server loses its data and bootstraps again, as after a mistake or on a test machine.
#[tokio::test]
async fn an_agent_follows_its_only_server_to_a_new_cluster() {
    if is_consul() {
        return skip("an_agent_follows_its_only_server_to_a_new_cluster", "Consul has no such id");
    }
    let mut server = bootstrap_cluster("one").await;
    let join = vec![server.address()];
    let mut client = Agent::new("client", free_address(), &Role::Client { join }, &[]);
    client.start();
    client.wait_until_ready().await;
    server.kill().await;
    server.wipe();
    server.start();
    server.wait_until_ready().await;
    let probe = || async { (members(&server).await == ["client", "one"]).then_some(()) };
    until("the agent is a member of the new cluster", FOLLOWED, probe).await;
}

/// This happens after a lost disk if the server still has its bootstrap configuration. The new
/// cluster must not reach the servers of the old one, because a server stops if two leaders
/// replicate to it.
#[tokio::test]
async fn a_wiped_server_that_bootstraps_does_not_disturb_its_old_cluster() {
    let test = "a_wiped_server_that_bootstraps_does_not_disturb_its_old_cluster";
    if is_consul() {
        return skip(test, "Consul joins them");
    }
    let mut cluster = Cluster::start().await;
    let mut lost = cluster.servers.remove(cluster.followers().await[0]);
    lost.kill().await;
    let role = Role::Server { expect: 1, join: cluster.addresses() };
    let mut replacement = Agent::new(lost.name(), lost.address(), &role, &[]);
    replacement.start();
    replacement.wait_until_ready().await;
    let refused =
        || async { (!replacement.logged("belongs to another cluster").is_empty()).then_some(()) };
    until("the refusal is logged", LIMIT, refused).await;
    let joined = || async {
        let alone = members(&replacement).await == [replacement.name()];
        let leader = cluster.leader().await;
        let written = cluster.servers[leader].http().try_put("/v1/kv/a", "x").await;
        let works = written.is_ok_and(|reply| reply.text() == "true");
        (!alone || !works).then(|| format!("alone: {alone}, the old cluster works: {works}"))
    };
    if let Some(problem) = within(WATCHED, joined).await {
        panic!("{problem}");
    }
}
