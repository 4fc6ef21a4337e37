//! Tests five nodes with an encryption key: their traffic reveals no names, a node with another key
//! can't join, and key rotation causes no failures.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_ROTATION_SECONDS` | how long the key is rotated every 10 s; by default it is rotated three times |
//!
//! `make long NAME=encryption` rotates keys for five minutes, against the release program.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use crate::harness::{
    Agent, Capture, Captured, Cluster, Host, Http, Network, Role, is_consul, on_network, setting,
    skip, until, within,
};
use crate::real_clients::{Cli, peers};

/// Keys as operators write them: 32 bytes in base64.
const KEY: &str = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=";
const OTHER_KEY: &str = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIHR3byAhISE=";
/// The interval between two key rotations, if `PORTOLAN_ROTATION_SECONDS` is set.
const ROTATION: Duration = Duration::from_secs(10);
/// The number of rotations otherwise.
const ROTATIONS: usize = 3;
/// How many join attempts the node with another key gets.
const ATTEMPTS: usize = 5;
const LIMIT: Duration = Duration::from_mins(1);

/// Unique names, which appear in a capture only if they are sent as plain text.
const SERVICE: &str = "service-obsidian";
const TAG: &str = "tag-porphyry";
const STORED: &str = "key-malachite";
const VALUE: &str = "value-feldspar";
const EVENT: &str = "event-travertine";
const SESSION: &str = "session-alabaster";

/// Three servers and two agents without one, on five hosts.
struct Nodes {
    cluster: Cluster,
    agents: Vec<Agent>,
}

impl Nodes {
    async fn start(hosts: &[Host], fragments: &[&str]) -> Self {
        let cluster = Cluster::start_on(&hosts[..3], fragments).await;
        let role = Role::Client { join: cluster.addresses() };
        let agent = |(nth, host): (usize, &Host)| {
            Agent::on_host(&format!("agent-basalt-{nth}"), host, &role, fragments)
        };
        let mut agents: Vec<Agent> = hosts[3..5].iter().enumerate().map(agent).collect();
        for agent in &mut agents {
            agent.start();
        }
        for agent in &mut agents {
            agent.wait_until_ready().await;
        }
        Self { cluster, agents }
    }

    fn all(&self) -> impl Iterator<Item = &Agent> {
        self.cluster.servers.iter().chain(&self.agents)
    }

    fn http_clients(&self) -> Vec<Http> {
        self.all().map(Agent::http).collect()
    }
}

/// Generates traffic of every kind at every node, with names that the capture searches for.
async fn generate_traffic(nodes: &Nodes) {
    for (nth, http) in nodes.http_clients().iter().enumerate() {
        for round in 0..5 {
            http.put_ok(&format!("/v1/kv/{STORED}/{nth}/{round}"), VALUE).await;
            http.get(&format!("/v1/kv/{STORED}/{nth}/{round}")).await;
        }
        let service = format!(
            r#"{{"Name":"{SERVICE}","Tags":["{TAG}"],"Port":80,"Check":{{"TTL":"60s","Status":"passing"}}}}"#
        );
        http.put_ok("/v1/agent/service/register", &service).await;
        http.put_ok(&format!("/v1/event/fire/{EVENT}"), VALUE).await;
        http.put_ok("/v1/session/create", &format!(r#"{{"Name":"{SESSION}"}}"#)).await;
    }
    for http in nodes.http_clients() {
        let replicated = || async {
            let events = http.get(&format!("/v1/event/list?name={EVENT}")).await.json();
            let services = http.get(&format!("/v1/health/service/{SERVICE}")).await.json();
            let count = |list: &Value| list.as_array().map(Vec::len);
            (count(&events) == Some(5) && count(&services) == Some(5)).then_some(())
        };
        until("every node has all events and services", LIMIT, replicated).await;
    }
}

/// Captures the traffic between five nodes while they start and handle requests.
async fn capture_traffic(network: &Network, fragments: &[&str]) -> Captured {
    let words = [SERVICE, TAG, STORED, VALUE, EVENT, SESSION, "agent-basalt"].map(str::to_owned);
    let capture = Capture::start(network, &words);
    let mut nodes = Nodes::start(network.hosts(), fragments).await;
    generate_traffic(&nodes).await;
    let captured = capture.stop();
    // The next nodes need the same ports, and a dropped agent ends only a little later.
    for agent in nodes.cluster.servers.iter_mut().chain(&mut nodes.agents) {
        agent.kill().await;
    }
    println!("encryption: {:?} found: {:?}", captured.bytes, captured.found);
    let ports: BTreeSet<u16> = captured.bytes.keys().map(|(_, port)| *port).collect();
    assert!(
        ports.contains(&8300) && ports.contains(&8301),
        "the capture missed a port: {captured:?}"
    );
    captured
}

/// The test takes about half a minute.
#[test]
fn a_capture_shows_no_names() {
    let name = "a_capture_shows_no_names";
    if is_consul() {
        return skip(name, "the real Consul encrypts server traffic only with certificates");
    }
    on_network(name, 5, |network| async move {
        // Without a key all names must be visible. This proves that the capture works.
        let plain = capture_traffic(&network, &[]).await;
        assert_eq!(plain.found.len(), 7, "a word was not found without a key: {:?}", plain.found);
        let encrypted = capture_traffic(&network, &[&format!("encrypt = \"{KEY}\"")]).await;
        assert!(
            encrypted.found.is_empty(),
            "with a key there is plain text: {:?}",
            encrypted.found
        );
    });
}

/// The test takes about 15 seconds.
#[test]
fn a_node_with_another_key_cannot_join() {
    let name = "a_node_with_another_key_cannot_join";
    on_network(name, 6, |network| async move {
        let nodes = Nodes::start(network.hosts(), &[&format!("encrypt = \"{KEY}\"")]).await;
        let join = nodes.cluster.addresses();
        let host = &network.hosts()[5];
        let fragment = format!("encrypt = \"{OTHER_KEY}\"");
        let mut outsider = Agent::on_host("stranger", host, &Role::Joining { join }, &[&fragment]);
        outsider.start();
        let address = host.address().to_string();
        let warnings =
            |server: &Agent| server.logged(&address).iter().filter(|line| is_warning(line)).count();
        let is_logged = || async {
            let is_logged = nodes.cluster.servers.iter().any(|server| warnings(server) > 0);
            is_logged.then_some(())
        };
        until("a server logs the node with another key", LIMIT, is_logged).await;
        // The node retries every second. Give it time for several attempts.
        let tried = Instant::now() + Duration::from_secs(ATTEMPTS as u64);
        let joined_or_gave_up = || async {
            let lists = join_all(nodes.http_clients().iter().map(members)).await;
            let known = lists.iter().flatten().any(|member| member["Name"] == "stranger");
            (known || Instant::now() >= tried).then_some(known)
        };
        let (known, _) =
            until("the node has joined or used up its attempts", LIMIT, joined_or_gave_up).await;
        assert!(!known, "the node with another key has joined");
        for server in &nodes.cluster.servers {
            let lines = warnings(server);
            println!(
                "encryption: {} logged {lines} warnings about the node with another key",
                server.name()
            );
            assert!(lines <= 1, "{}: {:?}", server.name(), server.logged(&address));
        }
    });
}

fn is_warning(line: &str) -> bool {
    [" WARN ", "[WARN]", " ERROR ", "[ERR]"].iter().any(|level| line.contains(level))
}

async fn members(http: &Http) -> Vec<Value> {
    let members = http.get("/v1/agent/members").await.json();
    members.as_array().cloned().expect("a list of members")
}

/// The real Consul CLI rotates the key repeatedly. No member may ever be reported as failed.
#[test]
fn key_rotation_causes_no_member_failures() {
    let name = "key_rotation_causes_no_member_failures";
    let program = peers().join("usr/bin/consul");
    if !program.exists() {
        return skip(name, "real Consul CLI not fetched (tests/peers/get)");
    }
    let seconds: Option<u64> =
        setting("PORTOLAN_ROTATION_SECONDS").map(|text| text.parse().expect("a number of seconds"));
    on_network(name, 5, move |network| async move {
        let nodes = Nodes::start(network.hosts(), &[&format!("encrypt = \"{KEY}\"")]).await;
        let clients = nodes.http_clients();
        let until_then = seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
        let changes = async {
            let mut key = KEY.to_owned();
            let mut count = 0;
            while until_then.map_or(count < ROTATIONS, |then| Instant::now() < then) {
                let next = Instant::now() + ROTATION;
                let server = &nodes.cluster.servers[count % 3];
                key =
                    change_key(&Cli { program: program.clone(), server, login: None }, &key).await;
                count += 1;
                if until_then.is_some() {
                    sleep_until(next).await;
                }
            }
            count
        };
        let failed = within(Duration::MAX / 4, || async {
            let lists = join_all(clients.iter().map(members)).await;
            let failed = |member: &&Value| member["Status"] != 1;
            assert!(
                lists.iter().all(|list| list.len() == 5),
                "a node lists fewer than five members"
            );
            lists.iter().flatten().find(failed).cloned()
        });
        tokio::select! {
            count = changes => println!("encryption: the key was changed {count} times"),
            failed = failed => panic!("a member is not reported as alive: {failed:?}"),
        }
        nodes.cluster.wait_for_same_state(LIMIT).await;
    });
}

/// Installs a new key, makes it the primary one, and removes the old one. Returns the new key.
async fn change_key(cli: &Cli<'_>, old: &str) -> String {
    let new = cli.ok(&["keygen"]).await;
    cli.ok(&["keyring", "-install", &new]).await;
    let both = cli.ok(&["keyring", "-list"]).await;
    for key in [old, new.as_str()] {
        assert!(both.contains(&format!("{key} [5/5]")), "{key} in {both}");
    }
    cli.ok(&["keyring", "-use", &new]).await;
    cli.ok(&["keyring", "-remove", old]).await;
    let one = cli.ok(&["keyring", "-list"]).await;
    assert!(one.contains(&format!("{new} [5/5]")) && !one.contains(old), "{old} in {one}");
    new
}
