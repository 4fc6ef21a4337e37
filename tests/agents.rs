//! Tests of client agents (agents without a server). They respond like servers, survive the loss of
//! the servers that they use, and keep their local registrations while no server is reachable.

use std::net::Ipv4Addr;
use std::time::Duration;

use hickory_proto::rr::RecordType;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::harness::{
    Agent, Cluster, Http, Role, Transport, back_off, dns_query, free_address, is_consul, until,
};

/// The timeout of steps that are not measured.
const LIMIT: Duration = Duration::from_mins(1);
/// How long one request may wait while servers are killed.
const WORK_LIMIT: Duration = Duration::from_mins(5);
/// The limit for "immediately" on a busy machine. A request that waits for a server takes longer.
const IMMEDIATE_LIMIT: Duration = Duration::from_secs(3);
/// How soon agents must have synced their services after a restore. One second is typical, while
/// the periodic sync runs once a minute.
const RESTORED_LIMIT: Duration = Duration::from_secs(10);

/// Starts client agents that join the cluster, and waits until they are ready.
async fn agents_of(cluster: &Cluster, names: &[&str]) -> Vec<Agent> {
    let join: Vec<Ipv4Addr> = cluster.servers.iter().map(Agent::address).collect();
    let role = Role::Client { join };
    let mut agents = Vec::new();
    for name in names {
        let mut agent = Agent::new(name, free_address(), &role, &[]);
        agent.start();
        agents.push(agent);
    }
    for agent in &mut agents {
        agent.wait_until_ready().await;
    }
    agents
}

/// Starts an agent that joins no cluster, and waits until its HTTP API responds.
async fn unjoined_agent(name: &str) -> Agent {
    let mut agent = Agent::new(name, free_address(), &Role::Client { join: Vec::new() }, &[]);
    agent.start();
    let http = agent.http();
    let probe =
        || async { (http.try_get("/v1/agent/self").await.ok()?.status == 200).then_some(()) };
    until("the agent's HTTP API responds", LIMIT, probe).await;
    agent
}

/// Returns the sorted statuses of a service's checks, as one agent reports them.
async fn statuses(http: &Http, service: &str) -> Option<Vec<String>> {
    let reply = http.try_get(&format!("/v1/health/checks/{service}")).await.ok()?;
    let checks = (reply.status == 200).then(|| reply.json())?;
    let of = |check: &Value| check["Status"].as_str().map(str::to_owned);
    let mut found: Vec<String> = checks.as_array()?.iter().filter_map(of).collect();
    found.sort();
    Some(found)
}

async fn waiting_reads(cluster: &Cluster) -> Option<u64> {
    let mut waiting = 0;
    for server in &cluster.servers {
        let text = server.http().try_get("/metrics").await.ok()?.text();
        let line = text.lines().find_map(|line| line.strip_prefix("portolan_waiters "))?;
        waiting += line.parse::<u64>().ok()?;
    }
    Some(waiting)
}

#[tokio::test]
async fn a_local_registration_is_visible_on_all_agents() {
    let cluster = Cluster::start().await;
    let agents = agents_of(&cluster, &["a1", "a2"]).await;
    let service = r#"{"Name":"web","Port":8080,"Check":{"TTL":"60s","Status":"passing"}}"#;
    agents[0].http().put_ok("/v1/agent/service/register", service).await;
    let everywhere = cluster.servers.iter().chain(&agents);
    for queried in everywhere {
        let probe = || async {
            let name = "_web._tcp.service.consul.";
            let answer =
                dns_query(queried.address(), name, RecordType::SRV, Transport::Udp).await?;
            let found = answer.answers() == ["SRV 1 1 8080 a1.node.dc1.consul."];
            (found && answer.additional().contains(&format!("A {}", agents[0].address())))
                .then_some(())
        };
        until(&format!("{} finds web", queried.name()), LIMIT, probe).await;
    }
    check_members_and_self(&cluster, &agents).await;
    check_operator_requests(&cluster, &agents[1].http()).await;
    let mut agents = agents;
    agents[0].http().put_ok("/v1/agent/leave", "").await;
    agents[1].terminate();
    for agent in &mut agents {
        assert!(agent.wait_for_exit().await.success());
        let gone = || async {
            let path = format!("/v1/catalog/node/{}", agent.name());
            let nodes = cluster.servers[0].http().try_get(&path).await.ok()?;
            (nodes.text() == "null").then_some(())
        };
        until(&format!("{} has left and is removed from the catalog", agent.name()), LIMIT, gone)
            .await;
    }
}

async fn check_members_and_self(cluster: &Cluster, agents: &[Agent]) {
    for http in [cluster.servers[0].http(), agents[0].http()] {
        let all = || async {
            let members = http.get("/v1/agent/members").await.json();
            members.as_array().filter(|members| members.len() == 5).cloned()
        };
        let (members, _) = until("all members are known", LIMIT, all).await;
        let found = |name: &str| members.iter().find(|member| member["Name"] == name).cloned();
        let agent = found("a2").expect("the agent");
        assert_eq!((&agent["Tags"]["role"], &agent["Status"]), (&json!("node"), &json!(1)));
        assert_eq!(agent["Tags"].get("port"), None);
        assert_eq!(found("c1").expect("the server")["Tags"]["role"], "consul");
    }
    let own = agents[0].http().get("/v1/agent/self").await.json();
    assert_eq!(own["Config"]["Server"], false);
    assert_eq!(own["Member"]["Name"], "a1");
    let known = json!({"acl": "disabled", "known_servers": "3", "server": "false"});
    assert_eq!(own["Stats"]["consul"], known);
    assert_eq!(own["Stats"].get("raft"), None);
    let server = cluster.servers[0].http().get("/v1/agent/self").await.json();
    assert_eq!(
        (&server["Config"]["Server"], &server["Stats"]["consul"]["server"]),
        (&json!(true), &json!("true"))
    );
    let health = cluster.servers[0].http().get("/v1/health/node/a1").await.json();
    assert!(health.to_string().contains("serfHealth"), "{health}");
    let services = cluster.servers[0].http().get("/v1/catalog/node/a1").await.json();
    assert_eq!(services["Services"].get("consul"), None, "a client agent has no `consul` service");
}

/// Checks that an agent and a server give the same responses to an operator's requests.
async fn check_operator_requests(cluster: &Cluster, agent: &Http) {
    let server = cluster.servers[cluster.leader().await].http();
    for path in [
        "/v1/status/leader",
        "/v1/status/peers",
        "/v1/operator/raft/configuration",
        "/v1/operator/autopilot/configuration",
        "/v1/catalog/datacenters",
        "/v1/catalog/nodes",
        "/v1/catalog/services",
        "/v1/coordinate/datacenters",
        "/v1/health/service/web?passing",
        "/v1/session/list",
        "/v1/query",
    ] {
        let (of_agent, of_server) = (agent.get(path).await, server.get(path).await);
        assert_eq!((of_agent.status, of_agent.text()), (200, of_server.text()), "{path}");
        let index = |reply: &crate::harness::Reply| reply.headers.get("x-consul-index").cloned();
        assert_eq!(index(&of_agent), index(&of_server), "{path}");
    }
    for (path, status, text) in [
        ("/v1/agent/members?wan=1", 200, "null"),
        ("/v1/agent/members?segment=x", 500, "segment \"x\" not found"),
    ] {
        let reply = agent.get(path).await;
        assert_eq!((reply.status, reply.text()), (status, text.to_owned()), "{path}");
    }
    let keyring = agent.get("/v1/operator/keyring").await;
    let text = "keyring operations must run against a server node";
    assert_eq!((keyring.status, keyring.text()), (500, text.to_owned()));
    let removed = agent.send("DELETE", "/v1/operator/raft/peer?id=x", &[], "").await;
    assert!(removed.expect("the server responds").text().contains("id \"x\" was not found"));
    let before = server.get("/v1/status/leader").await.text();
    agent.put_ok("/v1/operator/raft/transfer-leader", "").await;
    let other = || async {
        let leader = agent.try_get("/v1/status/leader").await.ok()?.text();
        (leader.contains("8300") && leader != before).then_some(())
    };
    until("another server is the leader", LIMIT, other).await;
}

#[tokio::test]
async fn a_blocking_read_wakes_and_is_released_on_disconnect() {
    if is_consul() {
        return; // Consul has no metric of waiting reads
    }
    let cluster = Cluster::start().await;
    let agents = agents_of(&cluster, &["a1"]).await;
    let http = agents[0].http();
    http.put_ok("/v1/kv/watched", "one").await;
    let index = http.get("/v1/kv/watched").await.headers["x-consul-index"].clone();
    let path = format!("/v1/kv/watched?wait=5m&index={index}");
    let parked = || async { (waiting_reads(&cluster).await? == 1).then_some(()) };
    {
        let mut hung_up = std::pin::pin!(http.try_get(&path));
        let until_parked = until("the read is waiting at a server", LIMIT, parked);
        tokio::select! {
            reply = &mut hung_up => panic!("the read returned without waiting: {reply:?}"),
            _ = until_parked => {}
        }
    }
    let free = || async { (waiting_reads(&cluster).await? == 0).then_some(()) };
    // The idle timeout of the connection would release it too, but only after a minute.
    let ((), took) = until("the subscription is released", IMMEDIATE_LIMIT, free).await;
    println!("the subscription was released {took:?} after the client disconnected");
    let woken = async {
        until("the read is waiting at a server", LIMIT, parked).await;
        cluster.servers[0].http().put_ok("/v1/kv/watched", "two").await;
        Instant::now()
    };
    let (reply, written) = tokio::join!(http.get(&path), woken);
    println!("the read came back {:?} after the write", written.elapsed());
    assert_eq!((reply.status, &reply.json()[0]["Value"]), (200, &json!("dHdv")));
    // Blocking reads of other endpoints (health, catalog, sessions) take the same path.
    let index = http.get("/v1/health/service/late").await.headers["x-consul-index"].clone();
    let path = format!("/v1/health/service/late?wait=5m&index={index}");
    let registers = async {
        until("the read is waiting at a server", LIMIT, parked).await;
        http.put_ok("/v1/agent/service/register", r#"{"Name":"late","Port":1}"#).await;
    };
    let (reply, ()) = tokio::join!(http.get(&path), registers);
    assert_eq!(reply.json()[0]["Service"]["Port"], 1);
}

#[tokio::test]
async fn large_responses_and_snapshots_pass_through_an_agent() {
    let cluster = Cluster::start().await;
    let agents = agents_of(&cluster, &["a1"]).await;
    let (http, server) = (agents[0].http(), cluster.servers[0].http());
    let value = "v".repeat(500 * 1024);
    for number in 0..40 {
        http.put_ok(&format!("/v1/kv/large/{number:02}"), &value).await;
    }
    let all = http.get("/v1/kv/large/?recurse").await;
    assert_eq!((all.status, all.json().as_array().map(Vec::len)), (200, Some(40)));
    println!("{} bytes through an agent in {:?}", all.body.len(), all.took);
    assert!(
        all.body == server.get("/v1/kv/large/?recurse").await.body,
        "the agent's body equals the server's"
    );
    let archive = http.get("/v1/snapshot").await;
    assert_eq!(archive.status, 200, "{}", archive.text());
    http.put_ok("/v1/kv/large/00", "changed").await;
    let restored = http.send_bytes("PUT", "/v1/snapshot", archive.body).await;
    assert_eq!(restored.status, 200, "{}", restored.text());
    let back = server.get("/v1/kv/large/00?raw").await;
    assert_eq!(back.body.len(), value.len(), "the snapshot's value is restored");
}

/// What one client of an agent observed while servers were killed.
#[derive(Default)]
struct Observed {
    reads: usize,
    writes: usize,
    unknown: Vec<String>,
    slowest: Duration,
}

/// Writes and reads through an agent until `stop` is set. A read must never fail, and a write may
/// fail only with an unknown outcome.
async fn work(http: Http, done: watch::Sender<usize>, stop: watch::Receiver<bool>) -> Observed {
    let mut observed = Observed::default();
    while !*stop.borrow() {
        let began = Instant::now();
        let number = observed.writes;
        let reply = http.put("/v1/kv/counted", &number.to_string()).await;
        if reply.status != 200 {
            assert!(reply.text().starts_with("outcome unknown"), "{}", reply.text());
            observed.unknown.push(reply.text());
        }
        observed.writes += 1;
        let reply = http.get("/v1/kv/counted?raw").await;
        assert_eq!(
            reply.status,
            200,
            "a failed read is retried at another server: {}",
            reply.text()
        );
        if observed.unknown.len() < observed.writes && observed.unknown.is_empty() {
            assert_eq!(reply.text(), number.to_string());
        }
        observed.reads += 1;
        observed.slowest = observed.slowest.max(began.elapsed());
        done.send_replace(observed.reads);
        back_off().await;
    }
    observed
}

#[tokio::test]
async fn requests_continue_when_a_server_is_killed() {
    let mut cluster = Cluster::start().await;
    let agents = agents_of(&cluster, &["a1"]).await;
    let (done, mut counted) = watch::channel(0);
    let (stop, stopped) = watch::channel(false);
    let http = Http::with_limit(agents[0].http().address(), WORK_LIMIT);
    http.put_ok("/v1/kv/counted", "before").await;
    let worker = work(http.clone(), done, stopped);
    http.put_ok("/v1/kv/parked", "one").await;
    let index = http.get("/v1/kv/parked").await.headers["x-consul-index"].clone();
    let path = format!("/v1/kv/parked?wait=10m&index={index}");
    let parked = http.get(&path);
    // All servers are killed in turn, which includes the one that the agent uses.
    let kills = async {
        for position in 0..cluster.servers.len() {
            let before = *counted.borrow();
            cluster.servers[position].kill().await;
            let on = counted.wait_for(|count| *count >= before + 50);
            let on = tokio::time::timeout(LIMIT, on).await;
            assert!(on.is_ok_and(|on| on.is_ok()), "requests continue without server {position}");
            cluster.servers[position].start();
            cluster.servers[position].wait_until_ready().await;
            cluster.wait_for_voters().await;
        }
        stop.send_replace(true);
        cluster.servers[0].http().put_ok("/v1/kv/parked", "two").await;
    };
    let (observed, parked, ()) = tokio::join!(worker, parked, kills);
    assert_eq!(
        parked.status,
        200,
        "another server takes over the blocking read: {}",
        parked.text()
    );
    assert_eq!(parked.json()[0]["Value"], "dHdv");
    let Observed { reads, writes, unknown, slowest } = observed;
    println!(
        "{writes} writes and {reads} reads, {unknown:?} unknown, the slowest pair {slowest:?}"
    );
    assert!(unknown.len() <= 3, "at most one write was in flight at each kill: {unknown:?}");
}

#[tokio::test]
async fn an_agent_works_without_servers_and_syncs_its_changes_later() {
    let mut cluster = Cluster::start().await;
    let agents = agents_of(&cluster, &["a1"]).await;
    let http = agents[0].http();
    let service = r#"{"Name":"old","Port":1,"Check":{"TTL":"3s","Status":"passing"}}"#;
    http.put_ok("/v1/agent/service/register", service).await;
    let keep = || async {
        http.put_ok("/v1/agent/check/pass/service:old", "").await;
        (statuses(&http, "old").await? == ["passing"]).then_some(())
    };
    until("the catalog has the passing check", LIMIT, keep).await;
    for server in &mut cluster.servers {
        server.kill().await;
    }
    let began = Instant::now();
    let local = || async {
        let checks = http.get("/v1/agent/checks").await.json();
        (checks["service:old"]["Status"] == "critical").then_some(())
    };
    until("the TTL expires locally", LIMIT, local).await;
    http.put_ok("/v1/agent/service/register", r#"{"Name":"new","Port":2}"#).await;
    let unknown = || async {
        let reply = http.get("/v1/kv/x").await;
        assert_eq!(reply.status, 500, "no server is reachable");
        (reply.text() == "No known Consul servers").then_some(())
    };
    until("the agent detects that all servers are down", LIMIT, unknown).await;
    println!("no server was known {:?} after all were killed", began.elapsed());
    http.put_ok("/v1/agent/service/deregister/new", "").await;
    http.put_ok("/v1/agent/service/register", r#"{"Name":"newer","Port":3}"#).await;
    for server in &mut cluster.servers {
        server.start();
    }
    let has_leader = || async {
        let leader = cluster.servers[0].http().try_get("/v1/status/leader").await.ok()?;
        leader.text().contains("8300").then_some(())
    };
    until("there is a leader again", LIMIT, has_leader).await;
    let back = Instant::now();
    let pushed = || async {
        let server = cluster.servers[0].http();
        let old = statuses(&server, "old").await? == ["critical"];
        let services = server.try_get("/v1/catalog/node/a1").await.ok()?;
        let services = services.json()["Services"].clone();
        let newer = services["newer"]["Port"] == 3 && services.get("new").is_none();
        (old && newer).then_some(())
    };
    until("the changes are in the catalog", LIMIT, pushed).await;
    println!("the changes were synced {:?} after the election", back.elapsed());
}

#[tokio::test]
async fn an_agent_without_servers_fails_fast_and_can_join_later() {
    let agent = unjoined_agent("a1").await;
    let http = agent.http();
    for path in [
        "/v1/kv/x",
        "/v1/catalog/nodes",
        "/v1/catalog/datacenters",
        "/v1/health/service/x",
        "/v1/status/leader",
        "/v1/status/peers",
        "/v1/operator/raft/configuration",
        "/v1/operator/autopilot/health",
        "/v1/session/list",
        "/v1/coordinate/nodes",
        "/v1/query",
        "/v1/snapshot",
        "/v1/kv/x?index=5&wait=5m",
        "/v1/health/service/x?stale",
        "/v1/health/service/x?cached",
    ] {
        let reply = http.get(path).await;
        let actual = (reply.status, reply.text());
        assert_eq!(actual, (500, "No known Consul servers".to_owned()), "{path}");
        assert!(reply.took < IMMEDIATE_LIMIT, "{path} took {:?}", reply.took);
    }
    for (path, body) in [("/v1/kv/x", "y"), ("/v1/session/create", "{}"), ("/v1/txn", "[]")] {
        let reply = http.put(path, body).await;
        let actual = (reply.status, reply.text());
        assert_eq!(actual, (500, "No known Consul servers".to_owned()), "{path}");
    }
    let name = "web.service.consul.";
    let answer = dns_query(agent.address(), name, RecordType::A, Transport::Udp)
        .await
        .expect("the server responds");
    assert_eq!(answer.code(), "SERVFAIL");
    http.put_ok("/v1/agent/service/register", r#"{"Name":"web","Port":80}"#).await;
    assert_eq!(http.get("/v1/agent/services").await.json()["web"]["Port"], 80);
    let mut cluster = Cluster::start().await;
    http.put_ok(&format!("/v1/agent/join/{}", cluster.servers[0].address()), "").await;
    let found = || async {
        let server = cluster.servers[1].http();
        let found = server.try_get("/v1/catalog/service/web").await.ok()?.json();
        (found[0]["Node"] == "a1").then_some(())
    };
    until("the earlier registration is in the catalog", LIMIT, found).await;
    assert_eq!(http.get("/v1/status/peers").await.json().as_array().map(Vec::len), Some(3));
    for server in &mut cluster.servers {
        server.terminate();
    }
    for server in &mut cluster.servers {
        assert!(
            server.wait_for_exit().await.success(),
            "a connected agent does not delay the shutdown"
        );
    }
}

#[tokio::test]
async fn a_catalog_write_to_an_agents_node_warns_and_is_reverted() {
    if is_consul() {
        return; // Consul gives no warning
    }
    let cluster = Cluster::start().await;
    let mut agents = agents_of(&cluster, &["a1"]).await;
    let server = cluster.servers[0].http();
    agents[0].http().put_ok("/v1/agent/service/register", r#"{"Name":"own","Port":1}"#).await;
    let warning = |reply: &crate::harness::Reply| reply.headers.get("x-portolan-warning").cloned();
    let address = agents[0].address();
    let foreign =
        format!(r#"{{"Node":"a1","Address":"{address}","Service":{{"Service":"db","Port":5}}}}"#);
    let reply = server.put("/v1/catalog/register", &foreign).await;
    assert_eq!((reply.status, reply.text()), (200, "true".to_owned()));
    let expected = "node \"a1\" has an agent, which will undo this at its next sync".to_owned();
    assert_eq!(warning(&reply), Some(expected.clone()));
    let removal = r#"{"Node":"a1","ServiceID":"own"}"#;
    let reply = agents[0].http().put("/v1/catalog/deregister", removal).await;
    assert_eq!((reply.text(), warning(&reply)), ("true".to_owned(), Some(expected)));
    let alone = r#"{"Node":"far","Address":"10.0.0.1","Service":{"Service":"db","Port":5}}"#;
    let reply = server.put("/v1/catalog/register", alone).await;
    assert_eq!((reply.text(), warning(&reply)), ("true".to_owned(), None));
    let reply = server.put("/v1/catalog/deregister", r#"{"Node":"far"}"#).await;
    assert_eq!((reply.text(), warning(&reply)), ("true".to_owned(), None));
    // A restart triggers a full sync, so the test needn't wait for the periodic one.
    agents[0].kill().await;
    agents[0].start();
    let corrected = || async {
        let node = server.try_get("/v1/catalog/node/a1").await.ok()?.json();
        let services = node["Services"].as_object()?;
        (services.contains_key("own") && !services.contains_key("db")).then_some(())
    };
    until("the agent has corrected its node in the catalog", LIMIT, corrected).await;
}

/// Returns the `CreateIndex` of each instance of a service.
async fn create_indexes(http: &Http, service: &str) -> Vec<u64> {
    let instances = http.get(&format!("/v1/catalog/service/{service}")).await.json();
    let instances = instances.as_array().expect("the value is an array");
    instances.iter().filter_map(|instance| instance["CreateIndex"].as_u64()).collect()
}

/// A snapshot lacks the services that were registered after it. The agents register them again
/// right after the restore, without waiting up to a minute for their periodic sync.
#[tokio::test]
async fn services_missing_from_a_restored_snapshot_are_registered_again() {
    if is_consul() {
        return; // Consul takes up to 81 s
    }
    let cluster = Cluster::start().await;
    let agents = agents_of(&cluster, &["a1"]).await;
    let (server, agent) = (cluster.servers[0].http(), agents[0].http());
    let register = async |service: &str| {
        for http in [&server, &agent] {
            http.put_ok("/v1/agent/service/register", service).await;
        }
    };
    register(r#"{"Name":"old","Port":1}"#).await;
    let snapshot = server.get("/v1/snapshot").await;
    register(r#"{"Name":"new","Port":2,"Check":{"TTL":"60s","Status":"passing"}}"#).await;
    let before = create_indexes(&server, "new").await;
    assert_eq!(before.len(), 2);
    let restored = agent.send_bytes("PUT", "/v1/snapshot", snapshot.body).await;
    assert_eq!(restored.status, 200, "{}", restored.text());
    let again = || async {
        let now = create_indexes(&server, "new").await;
        (now.len() == 2 && now.iter().min() > before.iter().max()).then_some(())
    };
    let ((), took) = until("both are registered again", RESTORED_LIMIT, again).await;
    println!("services were back {took:?} after a restore");
    let name = "new.service.consul.";
    let found = || async {
        let answer =
            dns_query(cluster.servers[0].address(), name, RecordType::A, Transport::Udp).await?;
        (answer.answers().len() == 2).then_some(())
    };
    until("DNS has both", IMMEDIATE_LIMIT, found).await;
    let events = agent.get("/v1/event/list").await;
    assert_eq!(events.text(), "[]", "the internal notification is not listed as a user event");
}
