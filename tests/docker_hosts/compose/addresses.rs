//! The addresses and the published ports of services, while copies, agents and hosts come and go.

use std::collections::BTreeSet;
use std::time::Duration;

use super::failover::leader;
use super::fleet::{NO_RESOLVER, Project, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::report_time;

const SHOP: &str = r"
x-server: &server
  image: box:1
  init: true
  command:
    - sh
    - -c
    - |
      mkdir -p /www/cgi-bin; cd /www
      printf '%s\n' '#!/bin/sh' 'sleep $${QUERY_STRING:-0}; echo; echo $$(hostname) $$REMOTE_ADDR' >cgi-bin/who
      chmod +x cgi-bin/who; sleep $${DELAY:-0}; exec httpd -f -p 0.0.0.0:80
services:
  web:
    <<: *server
    environment: {DELAY: 1}
    networks: {default: {aliases: [www]}}
    deploy: {replicas: 3}
  front:
    <<: *server
    ports: ['8080:80', '8081:80']
    x-publish: all
    deploy: {replicas: 2, placement: {constraints: [node.hostname != h3]}}
  admin:
    <<: *server
    ports: ['8082:80', {target: 80, published: 8083, mode: host}]
    x-publish: all
    deploy: {placement: {constraints: [node.hostname == h3]}}
  private:
    <<: *server
    ports: ['8084:80']
    deploy: {placement: {constraints: [node.labels.public != yes, node.hostname != h2]}}
  client: {image: 'box:1', command: sleep 1000, init: true, deploy: {mode: global, endpoint_mode: dnsrr}}
";
/// Sends requests one after another until the file `/stop` exists, and prints when each began and how it ended.
const LOAD: &str = "rm -f /stop; until [ -e /stop ]; do read now _ </proc/uptime; \
    { timeout $limit wget -qO /dev/null http://web/cgi-bin/who 2>/dev/null && echo $now ok || echo $now failed; } & \
    usleep 40000; done >/load; wait; touch /done";

/// Runs a line in the container of a service on this host.
fn inside(host: &Host, service: &str, line: &str) -> String {
    let id =
        format!("$(docker ps -q --filter label=com.docker.compose.service={service} | head -1)");
    host.run(&format!("docker exec {id} sh -c '{line}'")).stdout
}

fn resolve(host: &Host, service: &str, name: &str) -> BTreeSet<String> {
    let answer = inside(host, service, &format!("nslookup -type=a {name}. || true"));
    let addresses = answer.lines().filter_map(|line| line.strip_prefix("Address: "));
    addresses.map(str::to_owned).collect()
}

/// Runs `change` under load. Returns when each failed request began, in seconds since the boot. A request
/// fails too if it takes longer than `limit` seconds.
fn failures_during(host: &Host, limit: u32, change: impl FnOnce()) -> Vec<f64> {
    inside(
        host,
        "client",
        &format!("rm -f /done /load; limit={limit}; ({LOAD}) >/dev/null 2>&1 &"),
    );
    inside(host, "client", "until grep -qs ok /load; do usleep 20000; done");
    change();
    let lines =
        inside(host, "client", "touch /stop; until [ -e /done ]; do usleep 20000; done; cat /load");
    lines.lines().filter_map(|line| line.strip_suffix(" failed")?.parse().ok()).collect()
}

#[test]
fn a_service_keeps_its_address_and_its_ports() {
    let engines = [Engine::V28, Engine::V28, Engine::V26];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };
    let all = hosts.all();
    start_cluster(&all.each_ref(), 3);
    let shop = Project::new(&all[0], "shop", SHOP);
    all[0].wait_for_success("portolan node label h1 public=yes", seconds(30));
    let up = shop.shell("compose up -d --wait");
    all[2].run("docker run -d --name other -p 8081:80 box:1 httpd -f");
    assert!(up.contains(&format!("{}:8082->80", all[0].address())), "{up:?}");
    assert!(up.contains(&format!("{}:8084->80", all[2].address())), "{up:?}");
    assert!(up.contains("use tasks.front, tasks.web or"), "{up:?}");
    assert!(up.contains("\"x-publish: [all, balanced]\" uses all of them"), "{up:?}");
    let address = names_lead_to_one_address(all);
    ports_stay_open(&shop, all);
    a_balanced_port_leads_to_both_replicas(&shop, &all[0]);

    // Open requests finish, and new copies get none before they listen.
    let failed = failures_during(&all[0], 15, || {
        let slow =
            "for n in $(seq 24); do wget -qO- http://web/cgi-bin/who?3 || echo failed & done; wait";
        std::thread::scope(|scope| {
            let answers = scope.spawn(|| inside(&all[1], "client", slow));
            all[2].wait_for_success("pgrep -xf 'sleep 3'", seconds(30));
            let scaled = shop.shell("compose scale web=1; compose scale web=3");
            assert!(scaled.contains("use tasks.web or"), "{scaled:?}");
            assert!(!answers.join().unwrap().contains("failed"));
        });
        wait_for_copies(&all[0], 3);
    });
    assert_eq!(failed, [0.0; 0]);

    all[0].stop_agent();
    inside(&all[0], "client", &format!("wget -qO- http://{address}/cgi-bin/who"));
    all[1].run(&format!("curl -fsm5 {}:8082/cgi-bin/who", all[0].address()));
    all[0].restart_agent();
    wait_for_copies(&all[0], 3);
    assert_eq!(resolve(&all[0], "client", "web"), [address].into());

    shop.shell(
        "sed -i '/ports:/d; /x-publish/d' compose.yaml; compose up -d --no-deps -t 0 front admin private",
    );
    for host in all {
        host.wait_for_success("! iptables -S FORWARD | grep portolan", seconds(10));
    }
    lose_the_leader(all);
}

fn wait_for_copies(host: &Host, count: usize) {
    let line = "for n in $(seq 30); do wget -qO- http://web/cgi-bin/who; done 2>&1 | sort -u";
    let answers = || inside(host, "client", line);
    let are_all = |it: &String| it.lines().count() == count && !it.contains("wget");
    wait_until("all copies answer", seconds(30), answers, are_all);
}

/// Returns the address of `web`.
fn names_lead_to_one_address(all: &[Host; 3]) -> String {
    let (address, copies) =
        (resolve(&all[0], "client", "web"), resolve(&all[0], "client", "tasks.web"));
    assert!(
        address.len() == 1 && copies.len() == 3 && copies.is_disjoint(&address),
        "{address:?} {copies:?}"
    );
    assert_eq!(resolve(&all[2], "client", "www"), address);
    assert_eq!(resolve(&all[1], "web", "web"), address);
    assert_eq!(resolve(&all[1], "web", "client").len(), 3, "it has dnsrr");
    let own = resolve(&all[0], "client", "tasks.admin");
    assert_eq!(resolve(&all[2], "admin", "admin"), own);
    assert_ne!(resolve(&all[2], "client", "admin"), own);
    wait_for_copies(&all[2], 3);
    let seen =
        inside(&all[2], "client", "ping -c1 web >/dev/null && wget -qO- http://web/cgi-bin/who");
    let seen = seen.split(' ').nth(1).unwrap();
    assert!(resolve(&all[0], "client", "client").contains(seen), "{seen}");
    inside(&all[1], "web", "for n in $(seq 20); do wget -qO- http://web/cgi-bin/who || exit; done");
    let address = address.into_iter().next().unwrap();
    let taken =
        all[1].try_run(&format!("docker run --network shop_default --ip {address} box:1 true"));
    assert!(taken.contains("service web of project shop has this address"), "{taken:?}");
    address
}

fn ports_stay_open(shop: &Project<'_>, all: &[Host; 3]) {
    let ask = |host: &Host, port: u16| format!("curl -fsm5 {}:{port}/cgi-bin/who", host.address());
    for (from, to, port) in [(1, 0, 8082), (0, 0, 8082), (1, 2, 8080), (2, 2, 8080), (0, 2, 8084)] {
        all[from].wait_for_success(&ask(&all[to], port), seconds(10));
    }
    let seen = all[1].run(&ask(&all[0], 8080)).stdout;
    assert!(
        seen.ends_with(&format!(" {}", all[1].address())),
        "a local copy sees the client: {seen}"
    );
    let problem =
        "front of shop is not published on h3: port 8081/tcp is in use by another program";
    all[0].wait_for_text("portolan status", problem, seconds(10));
    for (to, port) in [(0, 8084), (1, 8084), (0, 8083), (2, 8081)] {
        assert!(!all[1].try_run(&ask(&all[to], port)).succeeded(), "{port}");
    }
    all[2].run("docker rm -f other");

    // The home host opens a port as soon as the constraints allow the service there.
    shop.shell("portolan node label h1 public=no");
    all[1].wait_for_success(&ask(&all[0], 8084), seconds(30));

    // The home host's own copy has to stop before its replacement starts.
    let load = format!(
        "compose up -d --no-deps --force-recreate front & up=$!
         while kill -0 $up 2>/dev/null; do {} >/dev/null; sleep 0.02; done; wait $up",
        ask(&all[0], 8080)
    );
    shop.shell(&load);
}

fn a_balanced_port_leads_to_both_replicas(shop: &Project<'_>, home: &Host) {
    let containers = || home.run("docker ps -q --filter name=front").stdout;
    let before = containers();
    let up = shop.shell(
        "sed -i 's/x-publish: all/x-publish: [all, balanced]/' compose.yaml; compose up -d --no-deps front",
    );
    assert!(!up.contains("tasks.") && !up.contains("stand by"), "{up:?}");
    assert_eq!(containers(), before);

    // A connection that the second host had sent back would have that host's address.
    let address = home.address();
    let line = format!(
        "for n in $(seq 20); do curl -fsm5 {address}:8080/cgi-bin/who || echo failed; done | sort -u"
    );
    let are_both = |answers: &String| {
        answers.lines().count() == 2
            && answers.lines().all(|answer| answer.ends_with(&format!(" {address}")))
    };
    wait_until("both replicas answer", seconds(60), || home.run(&line).stdout, are_both);
}

fn lose_the_leader(all: &[Host; 3]) {
    let victim = leader(all, true);
    let rest: Vec<_> = all.iter().filter(|host| !std::ptr::eq(*host, victim)).collect();
    let uptime = || -> f64 {
        let text = std::fs::read_to_string("/proc/uptime").unwrap();
        text.split(' ').next().unwrap().parse().unwrap()
    };
    wait_for_copies(rest[0], 3);
    let mut cut = 0.0;
    let failed = failures_during(rest[0], 2, || {
        // A power cut takes a while here, so the time is that at which the link goes down.
        let now = victim.run("ip link set eth0 down; cut -d' ' -f1 /proc/uptime").stdout;
        cut = now.parse().unwrap();
        victim.power_off();
        wait_until("five seconds pass", seconds(10), uptime, |now| *now > cut + 5.0);
    });
    let last = failed.iter().copied().fold(cut, f64::max) - cut;
    let what = format!("power cut of the leader: the last of {} failed requests", failed.len());
    report_time(&what, Duration::from_secs_f64(last), Duration::from_millis(2500));
    let all_succeed =
        "for n in $(seq 30); do timeout 2 wget -qO /dev/null http://web/cgi-bin/who || exit; done";
    let answers = || inside(rest[0], "client", &format!("({all_succeed}) && echo ok || true"));
    wait_until("no request goes to the dead host", seconds(5), answers, |answer| answer == "ok");
}
