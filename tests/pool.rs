//! Kills half of twenty client agents at once. The catalog must mark them as critical in time, and
//! no other node.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_POOL_AGENTS` | the number of client agents (20) |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use crate::harness::{
    Agent, Cluster, Http, Role, free_address, report_time, setting, until, within,
};

const AGENTS: usize = 20;
/// The catalog must mark all dead agents within this time.
const SEEN_LIMIT: Duration = Duration::from_secs(10);
/// How long the surviving agents are watched after that.
const STABLE_PERIOD: Duration = Duration::from_secs(10);
const LIMIT: Duration = Duration::from_mins(2);

/// Returns the status of each node's `serfHealth` check in this server's catalog.
async fn health(http: &Http) -> Option<BTreeMap<String, String>> {
    let reply = http.try_get("/v1/health/state/any?stale").await.ok()?;
    let checks = (reply.status == 200).then(|| reply.json())?;
    let serf = checks.as_array()?.iter().filter(|check| check["CheckID"] == "serfHealth");
    let row = |check: &serde_json::Value| {
        Some((check["Node"].as_str()?.to_owned(), check["Status"].as_str()?.to_owned()))
    };
    serf.map(row).collect()
}

/// Watches one server's catalog until all of `dead` are critical, or for at most `limit`. Returns
/// when each became critical. Panics if any other node stops passing.
async fn watch(
    http: &Http,
    dead: &BTreeSet<String>,
    limit: Duration,
) -> BTreeMap<String, Duration> {
    let began = Instant::now();
    let mut seen = BTreeMap::new();
    while began.elapsed() < limit && (dead.is_empty() || seen.len() < dead.len()) {
        let Some(now) = health(http).await else { continue };
        for (node, status) in now.iter().filter(|(_, status)| *status != "passing") {
            if dead.contains(node) && status == "critical" {
                seen.entry(node.clone()).or_insert_with(|| began.elapsed());
            } else {
                panic!(
                    "{node} is alive but {status}, {:?} after the others were killed",
                    began.elapsed()
                );
            }
        }
        crate::harness::back_off().await;
    }
    seen
}

/// The test takes about half a minute.
#[tokio::test(flavor = "multi_thread")]
async fn half_of_twenty_agents_die_at_once() {
    let count: usize = setting("PORTOLAN_POOL_AGENTS")
        .map_or(AGENTS, |text| text.parse().expect("a number of agents"));
    let cluster = Cluster::start().await;
    let role = Role::Client { join: cluster.addresses() };
    let mut agents: Vec<Agent> =
        (0..count).map(|nth| Agent::new(&format!("a{nth}"), free_address(), &role, &[])).collect();
    let began = Instant::now();
    for agent in &mut agents {
        agent.start();
    }
    let servers = cluster.http_clients();
    let all_passing = || async {
        let health = health(&servers[0]).await?;
        let passing = health.values().filter(|status| *status == "passing").count();
        (passing == count + servers.len()).then_some(())
    };
    until("all nodes are in the catalog and passing", LIMIT, all_passing).await;
    println!("pool: {count} agents joined three servers within {:?}", began.elapsed());

    let mut dying: Vec<Agent> = Vec::new();
    let mut living: Vec<Agent> = Vec::new();
    for (nth, agent) in agents.into_iter().enumerate() {
        if nth % 2 == 0 { dying.push(agent) } else { living.push(agent) }
    }
    let dead: BTreeSet<String> = dying.iter().map(|agent| agent.name().to_owned()).collect();
    join_all(dying.iter_mut().map(Agent::kill)).await;
    let seen = join_all(servers.iter().map(|http| watch(http, &dead, LIMIT))).await;
    for (server, seen) in cluster.servers.iter().zip(&seen) {
        let (first, last) = (seen.values().min(), seen.values().max());
        println!(
            "pool: {} detected {} of {} failures, the first after {first:?}, the last after {last:?}",
            server.name(),
            seen.len(),
            dead.len()
        );
    }
    for seen in &seen {
        let unseen: Vec<_> = dead.iter().filter(|name| !seen.contains_key(*name)).collect();
        assert!(unseen.is_empty(), "not detected within {LIMIT:?}: {unseen:?}");
        report_time("the last failure", *seen.values().max().expect("a failure"), SEEN_LIMIT);
    }
    assert_stable(&servers, &living, &dead).await;

    for agent in &mut dying {
        agent.start();
    }
    let ((), took) = until("the killed agents have rejoined", LIMIT, all_passing).await;
    println!("pool: started again, all passed {took:?} later");
}

/// Checks for a while that the dead agents stay critical and the others keep passing.
async fn assert_stable(servers: &[Http], living: &[Agent], dead: &BTreeSet<String>) {
    let changed = || async {
        let health = health(&servers[0]).await?;
        let of = |name: &str| health.get(name).map(String::as_str);
        let failed = living.iter().find(|agent| of(agent.name()) != Some("passing"));
        let revived = dead.iter().find(|name| of(name) != Some("critical"));
        failed.map(Agent::name).or(revived.map(String::as_str))
    };
    if let Some(name) = within(STABLE_PERIOD, changed).await {
        panic!("{name} has the wrong status");
    }
}
