//! A removed host joins again, and its Engine still has the containers of its earlier life.

use super::fleet::{Project, running, wait_for_cluster};
use crate::docker_hosts::harness::{Host, seconds};

const FILE: &str = "
x-base: &base {image: 'box:1', init: true, restart: always, deploy: {placement: {constraints: [node.hostname == h2]}}}
services:
  site: {<<: *base, command: httpd -f, ports: [{target: 80, published: 8080, mode: host}]}
  queue: {<<: *base, command: sleep 1000, network_mode: none, volumes: [/data]}
";

/// Gives h2 replicas of a project, a replica of another cluster, and two stand-ins for ingress proxies.
pub(super) fn fill_host<'a>(h1: &'a Host, h2: &Host) -> Project<'a> {
    let old = Project::new(h1, "old", FILE);
    old.shell("compose up -d --wait; compose exec -T queue sh -c 'echo job >/data/row'");
    h2.run(&format!(
        "start() {{ docker run -d --restart always --network none --stop-signal KILL \"$@\" box:1 sleep 1000; }}
         start --name old-db-1 -v /data -l portolan.node=other -l portolan.project=old -l portolan.instance=old-db-1 \\
             -l portolan.log-id=other
         docker exec old-db-1 sh -c 'echo order >/data/row'
         start --name portolan-ingress -l portolan.ingress=/elsewhere/ingress
         start --name orphaned-proxy -l portolan.ingress={}; sync",
        h2.file("agent/ingress").display()
    ));
    old
}

/// Boots h2, which was removed, with an empty data folder.
fn join_again(h1: &Host, h2: &Host) {
    std::fs::rename(h2.file("agent"), h2.file("agent-old")).unwrap();
    std::fs::remove_file(h2.file("config/cluster.hcl")).unwrap();
    let line = h1.run("portolan cluster token | grep -o 'cluster join [^ ]*'").stdout;
    let config = format!("-config-dir={}", h2.file("config").display());

    // The Engine waits for the driver of its networks.
    std::thread::scope(|scope| {
        scope.spawn(|| h2.power_on());
        h2.wait_for_success("test -e /run/docker.pid", seconds(30));
        h2.run(&format!("portolan {line} -no-start {config} -bind={}", h2.address()));
        h2.start_agent(&config);
    });
    wait_for_cluster(h1, 2, 1);
}

/// Runs after `node rm h2`, while that host is off.
pub(super) fn no_container_runs_unseen(old: &Project<'_>, h2: &Host) {
    join_again(old.host, h2);

    // The replicas that this cluster has given up make room for new ones, and their data gets a name.
    let status = "(portolan status || true)";
    let left = format!("{status} | grep -om1 'old-queue-1-data.left-behind-[0-9-]*' | head -n1");
    let left = old.wait_for(&format!("{left} | grep ."), seconds(90)).stdout;
    let read = |volume: &str| h2.run(&format!("docker run --rm -v {volume}:/v box:1 cat /v/row"));
    assert_eq!(read(&left).stdout, "job");
    old.wait_for("compose up -d --wait --force-recreate", seconds(90));
    assert_eq!(
        [running(&[h2], "site"), running(&[h2], "queue")],
        [["old-site-1"], ["old-queue-1"]]
    );

    // The others may be all that is left of another cluster, so they wait for the advice.
    let named = format!("{status} | grep 'manage: old-db-1, portolan-ingress. On h2'");
    let warning = old.wait_for(&named, seconds(60)).stdout;
    let volume = h2.run("docker inspect -f '{{(index .Mounts 0).Name}}' old-db-1").stdout;
    h2.run(warning.split('"').nth(1).unwrap());
    old.wait_for(&format!("! {status} | grep 'earlier agent'"), seconds(30));
    assert_eq!(read(&volume).stdout, "order");
    assert_eq!(h2.run("docker ps -aq --filter label=portolan.ingress").stdout, "");
}
