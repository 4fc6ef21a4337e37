//! Hosts, agents and leaders die. The times are printed for `make long NAME=compose-speed`, and not asserted.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, running, start_cluster, wait_for_cluster};
use super::load::Load;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};

const WEB: &str = "
services:
  web: {image: 'box:1', command: httpd -f -h /etc, init: true, restart: always, deploy: {replicas: 9}}
";
const GUARDED: &str = "
x-all: &all {image: 'box:1', command: sleep 1000, stop_signal: KILL, stop_grace_period: 1s, restart: always, deploy: {placement: {constraints: [node.labels.guarded == yes]}}}
services:
  worker: *all
  db: {<<: *all, volumes: ['data:/data']}
volumes: {data: {}}
";
const CHAIN: &str = "
services:
  migrate:
    image: box:1
    command: sh -c 'until [ -e /go ]; do sleep 1; done; sleep 1'
    deploy: {placement: {constraints: [node.hostname != $VICTIM]}}
  app:
    image: box:1
    command: sleep 1000
    init: true
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {replicas: 4, placement: {constraints: [node.hostname != $VICTIM]}}
";
const TICK: &str = "
services:
  job: {image: 'box:1', command: 'true', x-cron: '*/3 * * * * *', deploy: {placement: {constraints: [node.hostname != $VICTIM]}}}
";
const SINGLETON: &str = "
services:
  one: {image: 'box:1', command: sleep 1000, init: true, restart: always, stop_grace_period: 1s, x-singleton: true}
  each: {image: 'box:1', command: sleep 1000, init: true, deploy: {mode: global}}
";
const ENGINES: [Engine; 3] = [Engine::V28, Engine::V28, Engine::V26];

pub(super) fn others<'a>(hosts: &'a [Host], victim: &Host) -> Vec<&'a Host> {
    hosts.iter().filter(|host| !std::ptr::eq(*host, victim)).collect()
}

/// The host that leads the scheduler. With `leads_raft`, it gets that leadership too.
pub(super) fn leader(hosts: &[Host], leads_raft: bool) -> &Host {
    let leads = |host: &&Host| {
        let line = "curl -s 127.0.0.1:8500/metrics | grep '^portolan_containers_running [0-9]'";
        host.try_run(line).succeeded()
    };
    let found = wait_until(
        "a server leads",
        seconds(30),
        || hosts.iter().position(|it| leads(&it)),
        Option::is_some,
    );
    let (number, host) = (found.unwrap() + 1, &hosts[found.unwrap()]);
    let id = host.run(&format!("cat {}", host.file("agent/node-id").display())).stdout;
    let is_leader = format!(
        "portolan operator raft list-peers | grep '^h{number} .* leader ' ||
         {{ portolan operator raft transfer-leader -id={id}; false; }}"
    );
    if leads_raft {
        host.wait_for_success(&is_leader, seconds(30));
    }
    host
}

fn come_back(victim: &Host) {
    victim.power_on_with_agent();
    wait_for_cluster(victim, 3, 3);
}

#[test]
fn the_copies_of_a_dead_host_run_elsewhere_and_it_gets_its_share_back() {
    let Some(hosts) = Hosts::boot_with(ENGINES, NO_RESOLVER) else { return };
    let all = hosts.all();
    start_cluster(&all.each_ref(), 3);
    let web = Project::new(&all[0], "web", WEB);
    for is_leader in [false, true] {
        web.shell("compose up -d --scale web=0; compose up -d");
        let leader = leader(all, true);
        let victim = if is_leader { leader } else { others(all, leader)[0] };
        assert_eq!(running(&[victim], "web").len(), 3);
        let rest = others(all, victim);
        let worker_start = (!is_leader).then(|| start_guarded(&all[0], victim, rest[0]));
        let began = Instant::now();
        victim.power_off();
        wait_until(
            "nine copies run",
            seconds(60),
            || running(&rest, "web").len(),
            |count| *count == 9,
        );
        let role = if is_leader { "the leader" } else { "a follower" };
        println!("power cut of {role}: its copies run elsewhere after {:.1?}", began.elapsed());
        if let Some(worker_start) = worker_start {
            rest[0].run("portolan node rebalance off");
            boot_after_the_failover(victim, rest[0], &worker_start);
        } else {
            fill_again(&web, victim, rest[0]);
        }
    }
}

/// Gives `victim` a database, a worker that may move to `other`, and two plain containers. Returns when the worker has started.
fn start_guarded(home: &Host, victim: &Host, other: &Host) -> String {
    let label = |host: &Host| host.run("portolan node label $(hostname) guarded=yes");
    label(victim);
    Project::new(home, "guarded", GUARDED).shell("compose up -d --wait");
    label(other);

    let note = victim.file("agent/compose/guarded.json");
    victim.wait_for_success(&format!("grep 'worker-1.*db-1' {}", note.display()), seconds(30));
    victim.run(
        "start() { docker run -d --restart always --stop-signal KILL \"$@\" box:1 sleep 1000; }
         start --name plain --network guarded_default; start --name beside --network container:plain; sync",
    );
    victim.run("docker inspect -f '{{.State.StartedAt}}' guarded-worker-1").stdout
}

/// The worker never runs again on its former host, and all that still belongs there does.
fn boot_after_the_failover(victim: &Host, other: &Host, worker_start: &str) {
    other.wait_for_success("docker top guarded-worker-1", seconds(90));
    come_back(victim);
    let are_back =
        "[ \"$(docker ps --format '{{.Names}}' | sort | xargs)\" = 'beside guarded-db-1 plain' ]";
    let are_kept = "[ $(docker ps -aq -f name=.replaced- | wc -l) = 4 ]";
    victim.wait_for_success(&format!("{are_back} && {are_kept}"), seconds(60));

    let start = victim
        .run("docker inspect -f '{{.State.StartedAt}}' $(docker ps -aq -f name=guarded-worker)");
    assert_eq!(start.stdout, worker_start);
    victim.run("docker exec beside ping -c1 db");
    victim.run("docker rm -f beside plain; portolan compose -p guarded down -v");
}

fn fill_again(web: &Project<'_>, victim: &Host, other: &Host) {
    let (web, load) = (web.on(other), Load::inside(other, "web_default", 50));
    assert_eq!(web.shell("portolan node rebalance").stdout, "Rebalancing is off.");
    web.shell("portolan node rebalance on");
    let began = Instant::now();
    come_back(victim);
    let has_its_share = "[ \"$(compose ps | awk '$4 ~ /^h/ { print $4 }' | sort | xargs)\" = 'h1 h1 h1 h2 h2 h2 h3 h3 h3' ]";
    web.wait_for(has_its_share, seconds(180));
    println!(
        "a host has its share {:.0?} after its boot; none of {} requests has failed",
        began.elapsed(),
        load.count()
    );
    assert!(load.count() > 0 && running(&[victim], "web").len() == 3);
    let events = web.shell("compose events --since 1h --until 0s | grep ' scheduler '").stdout;
    // While this host is too busy to take a copy, the two others may even out theirs.
    let arrival = format!("replicas of web, and {} has", victim.run("hostname").stdout);
    assert_eq!(events.matches(&arrival).count(), 3, "{events}");
}

#[test]
fn a_deployment_outlives_its_leader_and_a_singleton_never_runs_twice() {
    let Some(hosts) = Hosts::boot_with(ENGINES, NO_RESOLVER) else { return };
    let all = hosts.all();
    start_cluster(&all.each_ref(), 3);
    let single = Project::new(&all[0], "single", SINGLETON);
    single.shell("compose up -d");
    let starts = || ["ID", "StartedAt"].map(|field| single.field("", field));
    let (before, owner) = (starts(), single.host_of("one", all));
    owner.stop_agent();
    owner.restart_agent();
    wait_for_cluster(owner, 3, 3);
    assert_eq!(starts(), before, "an upgrade of the agent leaves containers alone");

    // The agent starts a singleton again after a crash, but not after `docker stop`.
    owner.run("kill -KILL $(docker inspect -f '{{.State.Pid}}' single-one-1)");
    wait_until("it runs again", seconds(30), starts, |now| now[1] != before[1]);
    owner.run("sleep 1; docker stop single-one-1; sleep 1");
    owner.stop_agent();
    owner.restart_agent();
    wait_for_cluster(owner, 3, 3);
    assert_eq!(owner.run("sleep 2; docker ps -qf name=single-one-1").stdout, "");
    single.shell("compose start one");

    // The host runs on, but reaches no server.
    let rest = others(all, owner);
    let route = |verb: &str| {
        for other in &rest {
            owner.run(&format!("ip route {verb} blackhole {}", other.address()));
        }
    };
    route("add");
    let moved = || {
        let elsewhere = running(&rest, "one").len();
        assert!(elsewhere + running(&[owner], "one").len() < 2, "the singleton runs twice");
        elsewhere
    };
    wait_until("the singleton has moved", seconds(60), moved, |count| *count == 1);
    assert_eq!(
        running(&[owner], "each").len(),
        1,
        "without a quorum, other containers are left alone"
    );
    route("del");
    owner
        .wait_for_success("docker ps -af status=exited | grep single-one-1.replaced-", seconds(60));
    wait_for_cluster(owner, 3, 3);
    lose_the_leader_during_up(&hosts);
}

fn lose_the_leader_during_up(hosts: &Hosts<3>) {
    let (all, victim) = (hosts.all(), leader(hosts.all(), true));
    let (rest, number) =
        (others(all, victim), all.iter().position(|it| std::ptr::eq(it, victim)).unwrap() + 1);
    let prelude = format!("export VICTIM=h{number}");
    let chain = Project { prelude: &prelude, ..Project::new(rest[0], "chain", CHAIN) };
    let tick = Project { prelude: &prelude, ..Project::new(rest[0], "tick", TICK) };
    let since = rest[0].run("date +%s").stdout;
    tick.shell("compose up -d");
    std::thread::scope(|scope| {
        let up = scope.spawn(|| chain.shell("compose up -d --wait"));
        wait_until(
            "the migration runs",
            seconds(30),
            || running(&rest, "migrate").len(),
            |count| *count == 1,
        );
        victim.power_off();
        assert!(!up.is_finished());
        for host in &rest {
            host.run("for id in $(docker ps -q -f name=chain-migrate); do docker exec -d $id touch /go; done");
        }
    });
    let started = |project: &str| {
        let events = format!(
            "docker events --since {since} --until $(date +%s.%N) --filter event=start \
             --filter label=com.docker.compose.project={project} --format '{{{{.Actor.Attributes.name}}}}'"
        );
        let names: Vec<_> = rest.iter().map(|host| host.run(&events).stdout).collect();
        let names: Vec<_> = names.iter().flat_map(|names| names.lines()).collect();
        assert_eq!(names.len(), BTreeSet::from_iter(&names).len(), "{names:?}");
        names.len()
    };
    assert_eq!(started("chain"), 5);
    let before = started("tick");
    wait_until(
        "the new leader runs the job",
        seconds(30),
        || started("tick"),
        |count| *count > before,
    );
    let runs = "compose events --since 1h --until 0s | grep -o 'it is due at .*' | sort | uniq -c";
    let runs = tick.shell(&format!("{runs}; compose down")).stdout;
    assert!(
        runs.lines().all(|line| line.trim().starts_with("1 ")),
        "a time has had two runs: {runs}"
    );

    // Servers that have never seen the third one in gossip can't ask it for its version.
    for host in &rest {
        host.stop_agent();
    }
    for host in &rest {
        host.restart_agent();
    }
    chain.wait_for("compose down", seconds(60));
}

/// Runs last on the hosts of `upkeep`, because it leaves the second one off.
pub(super) fn down_removes_a_network_whose_last_user_has_just_died([h1, h2]: &[Host; 2]) {
    let file = "services: {a: {image: 'box:1', init: true, command: sleep 1000,
        deploy: {placement: {constraints: [node.hostname == h1]}}}}";
    let app = Project::new(h1, "app", file);
    app.shell("compose up -d");
    h2.wait_for_network("app_default", seconds(30));
    h2.run("docker run -d --network app_default box:1 sleep 1000");
    let refused = h1.try_run("portolan network rm app_default");
    assert!(refused.contains("h2"), "{refused:?}");
    h2.power_off();
    app.shell("compose down -t 0");
    h1.wait_for_success("! docker network inspect app_default", seconds(30));
}
