//! Tests what a cluster reports without a quorum, and that two servers are as available as one.

use std::time::Duration;

use serde_json::Value;

use crate::harness::{Agent, Cluster, Role, command, free_address, is_consul, until, within};

const LIMIT: Duration = Duration::from_mins(1);
const QUICK_VOTE: &str = r#"autopilot { server_stabilization_time = "500ms" }"#;
const SHORT_DRAIN: &str = r#"performance { leave_drain_time = "0s" }"#;

/// Runs a command at an agent. Returns its exit code and its output.
async fn run(agent: &Agent, subcommand: &str) -> (i32, String) {
    command(&[subcommand, &format!("-http-addr={}:8500", agent.address())], &[]).await
}

async fn until_status(agent: &Agent, text: &str) -> (i32, String) {
    let probe = || async { Some(run(agent, "status").await).filter(|(_, out)| out.contains(text)) };
    until(&format!("status at {} prints {text:?}", agent.name()), LIMIT, probe).await.0
}

/// The servers in Raft by name. A learner is in brackets.
async fn servers(agent: &Agent) -> Option<String> {
    let reply = agent.http().try_get("/v1/operator/raft/configuration").await.ok()?;
    let list = (reply.status == 200).then(|| reply.json())?;
    let name = |server: &Value| {
        let name = server["Node"].as_str().unwrap();
        if server["Voter"] == true { name.to_owned() } else { format!("({name})") }
    };
    Some(list["Servers"].as_array()?.iter().map(name).collect::<Vec<_>>().join(" "))
}

async fn until_servers(agent: &Agent, want: &str) {
    let probe = || async { servers(agent).await.filter(|found| found == want) };
    until(&format!("the servers are {want}"), LIMIT, probe).await;
}

/// Starts a server as `cluster create` does, or, with a member to join, as `cluster join` does.
async fn host(name: &str, member: Option<&Agent>) -> Agent {
    let join = member.iter().map(|member| member.address()).collect();
    let role = Role::Server { expect: if member.is_some() { 3 } else { 1 }, join };
    let mut server = Agent::new(name, free_address(), &role, &[QUICK_VOTE, SHORT_DRAIN]);
    server.start();
    server.wait_until_ready().await;
    server
}

/// The leader keeps one follower, so heartbeats go on between them.
#[tokio::test]
async fn no_agent_reports_a_leader_that_has_lost_its_quorum() {
    if is_consul() {
        return;
    }
    let addresses: Vec<_> = (0..4).map(|_| free_address()).collect();
    let mut cluster = Cluster::start_at(&addresses, &[]).await;
    let mut agent = Agent::new("a", free_address(), &Role::Client { join: addresses }, &[]);
    agent.start();
    agent.wait_until_ready().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    for lost in &followers[1..] {
        cluster.servers[*lost].kill().await;
    }

    let (leader, follower) = (&cluster.servers[leader], &cluster.servers[followers[0]]);
    for member in [leader, follower, &agent] {
        let text = "the quorum is lost: nothing can be written. It takes 3 of 4 voting servers";
        let (code, out) = until_status(member, text).await;
        assert!(code == 2 && out.contains("leader none"), "{out}");
        let http = member.http();
        assert_eq!(http.get("/v1/status/leader").await.json(), "");
        let stale = http.get("/v1/catalog/nodes?stale").await;
        assert_eq!(stale.header("x-consul-knownleader"), Some("false"));
        for path in ["/v1/operator/raft/configuration", "/v1/operator/raft/configuration?stale"] {
            let list = http.get(path).await.json();
            let servers = list["Servers"].as_array().unwrap();
            assert!(servers.iter().all(|server| server["Leader"] == false), "{list}");
        }
    }
    let metrics = leader.http().get("/metrics").await.text();
    assert!(metrics.lines().any(|line| line == "portolan_raft_leader 0"), "{metrics}");
    let own = leader.http().get("/v1/agent/self").await.json();
    assert_eq!(own["Stats"]["consul"]["leader"], "false");

    for lost in &followers[1..] {
        let name = format!("server=\"{}\"", cluster.servers[*lost].name());
        let lines = || leader.logged("a server does not answer");
        let count = || lines().iter().filter(|line| line.contains(&name)).count();
        until("the leader logs the server", LIMIT, || async { (count() > 0).then_some(()) }).await;
        assert_eq!(count(), 1, "{:?}", lines());
    }
    let retries = leader.logged("Unreachable node");
    assert!(retries.is_empty(), "{retries:?}");

    cluster.servers[followers[1]].start();
    cluster.leader().await;
}

#[tokio::test]
async fn the_second_server_gets_its_vote_with_the_third() {
    if is_consul() {
        return;
    }
    let mut first = host("h1", None).await;
    let mut second = host("h2", Some(&first)).await;
    assert_eq!(until_status(&second, "only server h1 votes").await.0, 1);
    let changed = || async { servers(&first).await.filter(|found| found != "h1 (h2)") };
    assert_eq!(within(Duration::from_secs(2), changed).await, None);

    second.kill().await;
    assert_eq!(first.http().put_ok("/v1/kv/alone", "yes").await, true);
    // A restart, as for an upgrade, needs no other server either.
    first.terminate();
    first.wait_for_exit().await;
    first.start();
    first.wait_until_ready().await;
    second.start();
    second.wait_until_ready().await;
    until_servers(&first, "h1 (h2)").await;

    let third = host("h3", Some(&second)).await;
    until_servers(&third, "h1 h2 h3").await;
    until_status(&third, "All is well").await;
}

#[tokio::test]
async fn the_second_server_takes_over_when_the_first_leaves() {
    if is_consul() {
        return;
    }
    let mut first = host("h1", None).await;
    let second = host("h2", Some(&first)).await;
    assert_eq!(first.http().put_ok("/v1/kv/color", "blue").await, true);
    assert_eq!(run(&first, "leave").await.0, 0);
    first.wait_for_exit().await;
    until_servers(&second, "h2").await;
    assert_eq!(second.http().get("/v1/kv/color?raw").await.text(), "blue");
    assert_eq!(second.http().put_ok("/v1/kv/color", "red").await, true);
}

#[tokio::test]
async fn the_second_server_is_recovered_when_the_first_is_lost() {
    if is_consul() {
        return;
    }
    let mut first = host("h1", None).await;
    let mut second = host("h2", Some(&first)).await;
    assert_eq!(first.http().put_ok("/v1/kv/color", "blue").await, true);
    assert_eq!(second.http().get("/v1/kv/color?raw").await.text(), "blue");
    first.kill().await;
    until_status(&second, "there is no leader").await;
    second.kill().await;
    let folder = format!("-data-dir={}", second.data_dir().display());
    let (code, out) = command(&["operator", "recover", &folder, "-yes"], &[]).await;
    assert_eq!(code, 0, "{out}");
    second.start();
    second.wait_until_ready().await;
    assert_eq!(second.http().get("/v1/kv/color?raw").await.text(), "blue");
}
