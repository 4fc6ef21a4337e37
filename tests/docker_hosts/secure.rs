//! `portolan secure` converts a cluster of the second release, with a network and services, while it is in use.
//! Afterwards, `node rm` takes a host out of the network.

use super::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::released;

const ENGINES: [Engine; 5] =
    [Engine::V28, Engine::Absent, Engine::Absent, Engine::V28, Engine::V28];
/// No machine has this address, so questions that the agents don't answer leave no host.
const NO_RESOLVER: &[&str] = &["--dns=192.0.2.53"];

/// Each round writes, reads, and asks for the services. It prints `ok`, or what has failed.
const LOAD_OF_HOST: &str = r"until [ -e /run/stop ]; do
    curl -sS -m 20 -X PUT -d x 127.0.0.1:8500/v1/kv/load | sed 's/^true$/ok/'; echo
    curl -sS -m 20 '127.0.0.1:8500/v1/kv/load?raw' | sed 's/^x$/ok/'; echo
    dig +short +tries=1 +time=10 @127.0.0.1 -p 8600 SRV web.service.consul | wc -l | sed 's/^3$/ok/'
    sleep 0.2
done";
/// The same for a new connection to a container by its name, beside one connection that stays open.
const LOAD_OF_CONTAINER: &str = "
    (while echo ok; do sleep 0.1; done | nc on-h5 7; echo the connection has ended) &
    while :; do wget -q -T 10 -O - http://on-h5/; sleep 0.1; done";

#[test]
fn a_conversion_disturbs_nothing_and_a_removal_closes_the_tunnel() {
    let Some(release) = released("2d4a3ae") else { return };
    let Some(hosts) = Hosts::boot_with(ENGINES, NO_RESOLVER) else { return };
    let [h1, h2, _, h4, h5] = hosts.all();
    start_and_upgrade(&hosts, &release);
    let load = Load::start(hosts.all().iter().collect(), h4);

    let shown = h2.run("portolan secure -dry-run");
    assert!(shown.contains("h5") && shown.contains("can't be undone"), "{shown:?}");
    assert!(!h2.try_run("portolan secure </dev/null").succeeded());
    assert!(h2.run("portolan node ls").contains("no identities"));
    // A kernel without WireGuard leaves the choice open.
    let is_encrypted = h2.run("echo y | portolan secure").contains("between hosts is encrypted.");
    let undecided = h2.run("(portolan status -json || true) | jq .TrafficUndecided").stdout;
    assert_eq!(undecided, (!is_encrypted).to_string());
    assert_leases_are_hidden(h1);
    assert_eq!(load.failures(), [""; 0]);
    for host in hosts.all() {
        host.run("touch /run/stop");
    }

    // Packets of this one need no answer, and no route on the receiver.
    let target = h4.container_address("on-h4", "shop").unwrap();
    h5.run(&format!("docker exec -d on-h5 ping -i 0.05 {target}"));
    let echoes = "docker exec on-h4 awk '/^IcmpMsg:/ { if (at) print $at; else for (i = 1; i <= NF; i++) \
                  if ($i == \"InType8\") at = i }' /proc/net/snmp";
    let received = || h4.run(echoes).stdout;
    let before = received();
    wait_until("packets arrive", seconds(10), received, |now| *now != before);
    // The agent would remove the routes of its host.
    h5.kill_agent();
    h1.run("portolan node rm h5");
    let twice = || (received(), h4.run(&format!("sleep 2; {echoes}")).stdout);
    wait_until("no packet of the removed host arrives", seconds(4), twice, |(before, now)| {
        before == now
    });
    h4.run("docker exec on-h4 wget -q -T 5 -O - http://on-h1/");
}

#[test]
fn a_conversion_goes_on_after_the_leader_was_killed() {
    let Some(release) = released("2d4a3ae") else { return };
    let Some(hosts) = Hosts::boot_with(ENGINES, NO_RESOLVER) else { return };
    let [h1, leader, h3, h4, h5] = hosts.all();
    start_and_upgrade(&hosts, &release);
    h1.run("portolan secure -traffic=false -yes");
    leader.stop_agent();
    leader.restart_agent_with_failpoints("identity.write.after=abort");
    let id = leader.run(&format!("cat {}", leader.file("agent/node-id").display())).stdout;
    let is_leader = format!(
        "portolan operator raft list-peers | grep '^h2 .* leader ' ||
         {{ portolan operator raft transfer-leader -id={id}; false; }}"
    );
    h1.wait_for_success(&is_leader, seconds(30));
    let load = Load::start(vec![h1, h3, h4, h5], h4);

    std::thread::scope(|scope| {
        let conversion = scope.spawn(|| h1.run("portolan secure -yes"));
        leader.wait_for_agent();
        h3.wait_for_text("portolan node ls", "conversion is not complete", seconds(20));
        leader.restart_agent();
        let said = conversion.join().unwrap();
        assert!(
            said.stdout.ends_with("its new join line.") && !said.contains("Warning"),
            "{said:?}"
        );
    });
    assert_leases_are_hidden(h1);
    // A write that the leader had received may or may not have happened.
    let mut failures = load.failures();
    failures.retain(|line| !line.contains("outcome unknown"));
    assert_eq!(failures, [""; 0]);
}

/// Starts three servers and two agents of the release, and a service on each host with Docker. Then it stops
/// all agents, and starts the program under test.
fn start_and_upgrade(hosts: &Hosts<5>, release: &std::path::Path) {
    let all @ [h1, _, _, h4, h5] = hosts.all();
    let old = release.display().to_string();
    let key = h1.run("portolan keygen").stdout;
    let join = format!("-encrypt={key} -retry-join={} -retry-interval=1s", h1.address());
    for (index, host) in all.iter().enumerate() {
        let role = if index < 3 { "-server -bootstrap-expect=3" } else { "" };
        host.start_program(&old, &format!("{join} {role} -hcl=leave_on_terminate=false"));
    }
    h1.wait_for_success(&format!("{old} network create shop"), seconds(40));
    for host in [h1, h4, h5] {
        host.wait_for_network("shop", seconds(20));
        host.run(
            "docker run -d --network shop --name on-$(hostname) -p 80 -e SERVICE_NAME=web box:1 \
             sh -c 'echo ok >/index.html; httpd -h /; exec nc -ll -p 7 -e cat'",
        );
    }
    for host in all {
        host.stop_agent();
    }
    for host in all {
        host.restart_agent();
    }
    for host in all {
        host.wait_for_success("portolan kv put load x", seconds(30));
    }
    h1.wait_for_success("portolan secure -dry-run", seconds(30));
    h4.wait_for_success("docker exec on-h4 wget -q -T 1 -O - http://on-h5/", seconds(20));
    for host in all {
        let services = "dig +short @127.0.0.1 -p 8600 SRV web.service.consul | wc -l";
        host.wait_for_text(services, "3", seconds(20));
    }
    assert_ne!(h1.get::<Vec<serde_json::Value>>("/v1/session/list").len(), 0);
}

fn assert_leases_are_hidden(host: &Host) {
    let sessions = || host.get::<Vec<serde_json::Value>>("/v1/session/list");
    wait_until("all hosts have hidden leases", seconds(20), sessions, Vec::is_empty);
}

/// Loops that run until their hosts end.
struct Load<'a> {
    hosts: Vec<&'a Host>,
    /// The host of the container that has a loop.
    caller: &'a Host,
}

impl<'a> Load<'a> {
    fn start(hosts: Vec<&'a Host>, caller: &'a Host) -> Self {
        for host in &hosts {
            host.run(&format!("({LOAD_OF_HOST}) >/run/load 2>&1 </dev/null &"));
        }
        caller.run(&format!("docker exec -d on-h4 sh -c 'exec >/load 2>&1; {LOAD_OF_CONTAINER}'"));
        let load = Self { hosts, caller };
        assert_eq!(load.failures(), [""; 0]);
        load
    }

    /// Waits until each loop has done some more rounds, and returns all that has failed so far.
    fn failures(&self) -> Vec<String> {
        let of_hosts = self.hosts.iter().map(|host| (*host, "cat /run/load"));
        let mut failures = Vec::new();
        for (host, line) in of_hosts.chain([(self.caller, "docker exec on-h4 cat /load")]) {
            let read = || host.run(line).stdout;
            let enough = read().lines().count() + 10;
            let log =
                wait_until("the load goes on", seconds(30), read, |it| it.lines().count() > enough);
            let failed = log.lines().filter(|line| !["", "ok"].contains(line));
            failures.extend(failed.map(|failure| format!("{}: {failure}", host.address())));
        }
        failures
    }
}
