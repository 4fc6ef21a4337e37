//! Tests join, leave, force-leave, keyring and events with the command line of the real Consul
//! 1.8.7.

use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;

use crate::harness::{Agent, Cluster, Http, Role, free_address, is_consul, skip, until};
use crate::real_clients::{Cli, peers};

const KEY: &str = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=";
const LIMIT: Duration = Duration::from_mins(1);
/// The status codes of members in the HTTP API.
const ALIVE: u64 = 1;
const LEFT: u64 = 3;
const FAILED: u64 = 4;

/// Three servers, some client agents, and the path of the real Consul program.
struct Fleet {
    program: PathBuf,
    cluster: Cluster,
    agents: Vec<Agent>,
}

impl Fleet {
    async fn start(program: PathBuf, names: &[&str]) -> Self {
        let fragment = format!("encrypt = \"{KEY}\"");
        let cluster = Cluster::start_with(&[&fragment]).await;
        let role = Role::Client { join: cluster.addresses() };
        let agent = |name: &&str| Agent::new(name, free_address(), &role, &[&fragment]);
        let mut agents: Vec<Agent> = names.iter().map(agent).collect();
        for agent in &mut agents {
            agent.start();
        }
        for agent in &mut agents {
            agent.wait_until_ready().await;
        }
        let fleet = Self { program, cluster, agents };
        fleet.wait_for_statuses(&names.iter().map(|name| (*name, ALIVE)).collect::<Vec<_>>()).await;
        fleet
    }

    /// The command line, pointed at a server.
    fn cli(&self, index: usize) -> Cli<'_> {
        Cli { program: self.program.clone(), server: &self.cluster.servers[index], login: None }
    }

    /// The command line, pointed at a client agent.
    fn agent_cli(&self, index: usize) -> Cli<'_> {
        Cli { program: self.program.clone(), server: &self.agents[index], login: None }
    }

    /// All running agents.
    fn all(&self) -> impl Iterator<Item = &Agent> {
        self.cluster.servers.iter().chain(&self.agents).filter(|agent| agent.is_running())
    }

    /// Waits until all agents report these statuses for these members.
    async fn wait_for_statuses(&self, wanted: &[(&str, u64)]) {
        let probe = || async {
            let lists = join_all(self.all().map(|agent| statuses(agent.http()))).await;
            let matches_wanted = |list: &Vec<(String, u64)>| {
                let is_listed = |(name, status): &(&str, u64)| {
                    list.iter().any(|(known, actual)| known == name && actual == status)
                };
                wanted.iter().all(is_listed)
            };
            lists.iter().all(matches_wanted).then_some(())
        };
        until(&format!("all agents report {wanted:?}"), LIMIT, probe).await;
    }

    /// Returns the status that each other agent currently reports for a member.
    async fn statuses_of(&self, name: &str) -> Vec<(String, Option<u64>)> {
        let others = self.all().filter(|agent| agent.name() != name);
        let reported = others.map(|agent| async move {
            let list = statuses(agent.http()).await;
            let status = list.iter().find(|(known, _)| known == name).map(|(_, status)| *status);
            (agent.name().to_owned(), status)
        });
        join_all(reported).await
    }
}

async fn statuses(http: Http) -> Vec<(String, u64)> {
    let members = http.get("/v1/agent/members").await.json();
    let row =
        |member: &Value| Some((member["Name"].as_str()?.to_owned(), member["Status"].as_u64()?));
    members.as_array().expect("the value is an array").iter().filter_map(row).collect()
}

/// Returns the words of the table row that begins with this name.
fn line(table: &str, name: &str) -> Vec<String> {
    let found = table.lines().map(str::split_whitespace).find_map(|mut words| {
        (words.next() == Some(name)).then(|| words.map(str::to_owned).collect())
    });
    found.unwrap_or_else(|| panic!("no line of {name} in:\n{table}"))
}

fn real_consul(test: &str) -> Option<PathBuf> {
    let program = peers().join("usr/bin/consul");
    if program.exists() && !is_consul() {
        return Some(program);
    }
    skip(test, "the real Consul is not fetched (tests/peers/get), or is itself under test");
    None
}

/// When the leave request returns, all other agents already report that the member has left.
#[tokio::test]
async fn all_members_know_of_a_leave_when_it_returns() {
    let Some(program) = real_consul("all_members_know_of_a_leave_when_it_returns") else { return };
    let mut fleet = Fleet::start(program, &["a1", "a2"]).await;
    fleet.agents[0].http().put_ok("/v1/agent/leave", "").await;
    let reported = fleet.statuses_of("a1").await;
    assert!(reported.iter().all(|(_, status)| *status == Some(LEFT)), "of a1: {reported:?}");
    let mut first = fleet.agents.remove(0);
    assert!(first.wait_for_exit().await.success());

    let output = fleet.agent_cli(0).ok(&["leave"]).await;
    assert!(output.contains("Graceful leave complete"), "{output}");
    let reported = fleet.statuses_of("a2").await;
    assert!(reported.iter().all(|(_, status)| *status == Some(LEFT)), "of a2: {reported:?}");
    let mut second = fleet.agents.remove(0);
    assert!(second.wait_for_exit().await.success());

    let leader = fleet.cluster.leader().await;
    let (name, index) = (fleet.cluster.servers[leader].name().to_owned(), (leader + 1) % 3);
    fleet.cluster.servers[leader].http().put_ok("/v1/agent/leave", "").await;
    let reported = fleet.statuses_of(&name).await;
    assert!(reported.iter().all(|(_, status)| *status == Some(LEFT)), "of {name}: {reported:?}");
    let mut gone = fleet.cluster.servers.remove(leader);
    fleet.cluster.wait_for_voters().await;
    assert!(gone.wait_for_exit().await.success());
    let index = index.min(1);
    let members = fleet.cli(index).ok(&["members"]).await;
    assert_eq!(line(&members, &name)[1], "left", "{members}");
    let raft = fleet.cli(index).ok(&["operator", "raft", "list-peers"]).await;
    assert_eq!(raft.lines().count(), 3, "{raft}");
    assert!(!raft.contains(&gone.address().to_string()), "{raft}");
}

/// `force-leave` marks a failed member as left, and `-prune` removes it from the list.
#[tokio::test]
async fn force_leave_removes_failed_members() {
    let Some(program) = real_consul("force_leave_removes_failed_members") else { return };
    let mut fleet = Fleet::start(program, &["a1", "a2"]).await;
    for agent in &mut fleet.agents {
        agent.kill().await;
    }
    fleet.wait_for_statuses(&[("a1", FAILED), ("a2", FAILED)]).await;
    let members = fleet.cli(0).ok(&["members", "-status=failed"]).await;
    assert_eq!(line(&members, "a1")[1], "failed", "{members}");

    fleet.cli(0).ok(&["force-leave", "a1"]).await;
    fleet.wait_for_statuses(&[("a1", LEFT), ("a2", FAILED)]).await;
    fleet.cli(1).ok(&["force-leave", "-prune", "a2"]).await;
    let probe = || async {
        let reported = fleet.statuses_of("a2").await;
        reported.iter().all(|(_, status)| status.is_none()).then_some(())
    };
    until("no agent lists a2", LIMIT, probe).await;
    let members = fleet.cli(2).ok(&["members"]).await;
    assert!(!members.lines().any(|line| line.starts_with("a2")), "{members}");
    let nodes = || async {
        let nodes = fleet.cli(2).ok(&["catalog", "nodes"]).await;
        (!nodes.lines().any(|line| line.starts_with('a'))).then_some(())
    };
    until("the members that left are removed from the catalog", LIMIT, nodes).await;
    let unknown = fleet.cli(0).fails(&["force-leave", "nobody"]).await;
    assert!(unknown.contains("nobody") || unknown.contains("No node"), "{unknown}");

    // A member that was forced to leave can join again.
    fleet.agents[0].start();
    fleet.agents[0].wait_until_ready().await;
    fleet.wait_for_statuses(&[("a1", ALIVE)]).await;
}

/// Tests the commands `members`, `keyring`, `event` and `rtt`.
#[tokio::test]
async fn keyring_event_and_rtt_commands() {
    let Some(program) = real_consul("keyring_event_and_rtt_commands") else { return };
    let fleet = Fleet::start(program, &["a1"]).await;
    let members = fleet.agent_cli(0).ok(&["members"]).await;
    for (name, kind) in [("c1", "server"), ("c2", "server"), ("c3", "server"), ("a1", "client")] {
        let words = line(&members, name);
        assert_eq!((words[1].as_str(), words[2].as_str()), ("alive", kind), "{members}");
    }
    keys(&fleet).await;

    for server in &fleet.cluster.servers {
        server.http().put_ok("/v1/agent/service/register", r#"{"Name":"web","Port":80}"#).await;
    }
    let fired = fleet.agent_cli(0).ok(&["event", "-name=deploy", "-service=web", "v7"]).await;
    assert!(fired.starts_with("Event ID: "), "{fired}");
    for agent in fleet.all() {
        let http = agent.http();
        let received = || async {
            let events = http.get("/v1/event/list?name=deploy").await.json();
            let ours = &events[0];
            (fired.ends_with(ours["ID"].as_str()?) && ours["Payload"] == "djc=").then_some(())
        };
        // An agent without the service does not receive the event.
        if agent.name() != "a1" {
            until(&format!("{} has received the event", agent.name()), LIMIT, received).await;
        }
    }
    for (cli, other) in [(fleet.cli(0), "c2"), (fleet.agent_cli(0), "c3")] {
        let own = cli.server.name().to_owned();
        let known = || async {
            let list = cli.server.http().get("/v1/coordinate/nodes").await.json();
            let names: Vec<&str> =
                list.as_array()?.iter().filter_map(|node| node["Node"].as_str()).collect();
            (names.contains(&&*own) && names.contains(&other)).then_some(())
        };
        until("both have coordinates", LIMIT, known).await;
        for words in [&["rtt", other][..], &["rtt", other, &own]] {
            let rtt = cli.ok(words).await;
            assert!(rtt.contains(" rtt: ") && rtt.contains(" ms"), "{rtt}");
        }
    }
}

async fn keys(fleet: &Fleet) {
    let cli = fleet.cli(1);
    let listed = cli.ok(&["keyring", "-list"]).await;
    assert!(listed.contains("dc1 (LAN):") && listed.contains(&format!("{KEY} [4/4]")), "{listed}");
    let new = cli.ok(&["keygen"]).await;
    cli.ok(&["keyring", &format!("-install={new}")]).await;
    let refused = cli.fails(&["keyring", &format!("-remove={KEY}")]).await;
    assert!(
        refused.to_lowercase().contains("removing the primary key is not allowed"),
        "{refused}"
    );
    cli.ok(&["keyring", &format!("-use={new}")]).await;
    let listed = fleet.cli(2).ok(&["keyring", "-list"]).await;
    assert!(
        listed.contains(&format!("{KEY} [4/4]")) && listed.contains(&format!("{new} [4/4]")),
        "{listed}"
    );
    cli.ok(&["keyring", &format!("-remove={KEY}")]).await;
    let listed = fleet.cli(0).ok(&["keyring", "-list"]).await;
    assert!(!listed.contains(KEY) && listed.contains(&format!("{new} [4/4]")), "{listed}");
    let unknown = cli.fails(&["keyring", &format!("-use={KEY}")]).await;
    assert!(unknown.to_lowercase().contains("requested key is not in the keyring"), "{unknown}");
    let short = cli.fails(&["keyring", "-install=c2hvcnQ="]).await;
    assert!(short.contains("key size must be 16, 24 or 32 bytes"), "{short}");
}
