//! Updates, rollbacks, `scale`, `restart` and a drain behind a real nginx, under a load that never repeats a
//! request. With `PORTOLAN_UPDATE_ROUNDS`, so many more updates are timed under a light load.

use super::fleet::{NO_RESOLVER, Project, running, start_cluster};
use super::load::Load;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::{is_benchmark, setting, skip};

const NGINX: &str = "${PEERS:-$HOME/.cache/portolan-peers}/images/nginx.tar";
const PROXY: &str = "server { listen 80; access_log off; location / { proxy_pass http://web; } }";
/// The server has no graceful stop.
const PROJECT: &str = "
services:
  proxy:
    image: nginx:1.22
    ports: ['8080:80']
    volumes: ['./proxy.conf:/etc/nginx/conf.d/default.conf:ro']
    depends_on: [web]
  web:
    image: ${IMAGE:-box:1}
    command: sh -c 'echo version $$VERSION; sleep $${DELAY:-0}; [ -e /broken ] && exec sleep 999; exec httpd -f -h /etc'
    environment: {VERSION: '${VERSION:-1}', DELAY: '${DELAY:-0}'}
    init: true
    healthcheck: {test: [CMD, wget, -qO/dev/null, 'http://127.0.0.1/hostname'], interval: '$INTERVAL', retries: 3, disable: '${UNCHECKED:-false}'}
    deploy: {replicas: '${COPIES:-$ALL}'}
";

const DATA: &str = "
services:
  db:
    image: box:1
    command: ${COMMAND:-httpd -f}
    init: true
    volumes: ['${VOLUME:-/data}']
    deploy: {update_config: {failure_action: '${ACTION:-rollback}'}}
";

/// `client` stands for a proxy that reads Docker's socket, and never learns of a change.
const LABELLED: &str = "
x-all: &all {image: 'box:1', init: true, deploy: {placement: {constraints: [node.hostname == h3]}}}
services:
  client: {<<: *all, command: sleep 1000}
  page:
    <<: *all
    command: sh -c 'echo ${VERSION:-1} >/index.html; exec httpd -f -h /'
    labels: [traefik.http.services.page.loadbalancer.server.port=80]
";

/// The value of `VERSION` in each copy that runs, sorted.
fn versions(hosts: &[Host]) -> String {
    let line = "docker ps -q --filter label=com.docker.compose.service=web | xargs -r docker inspect | { grep -oP 'VERSION=\\K\\d+' || true; }";
    let mut all: Vec<_> =
        hosts.iter().flat_map(|host| host.run(line).stdout.into_bytes()).collect();
    all.retain(u8::is_ascii_digit);
    all.sort_unstable();
    String::from_utf8(all).unwrap()
}

#[test]
fn no_request_is_lost_to_an_update_a_rollback_or_a_drain() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V28, Engine::V26], NO_RESOLVER) else {
        return;
    };
    let all @ [h1, _, h3] = hosts.all();
    if !h1.try_run(&format!("test -e {NGINX}")).succeeded() {
        return skip("updates behind nginx", "run 'tests/hosts/images get'");
    }
    h1.run(&format!("docker load -qi {NGINX}"));
    start_cluster(&all.each_ref(), 3);
    let site = Project::new(h1, "site", PROJECT);
    site.write("proxy.conf", PROXY);
    // Ten copies with a health check each second keep a processor busy, which only a benchmark has to spare.
    let (copies, interval) = if is_benchmark() { (10, "1s") } else { (5, "5s") };
    site.write(".env", &format!("ALL={copies}\nINTERVAL={interval}"));
    site.shell("compose up -d --wait");
    // A benchmark has both processors for its load.
    let (clients, requests_min) = if is_benchmark() { (4, 20_000) } else { (1, 2_000) };
    let (load, proxy) = (Load::start(h1, clients, 100), site.field("proxy", "StartedAt"));

    load.during(&site, "VERSION=2 compose up -d");
    assert_eq!(versions(all), "2".repeat(copies));
    let names: Vec<_> = (1..=copies).map(|number| format!("site-web-{number}")).collect();
    assert!(running(&all.each_ref(), "web").iter().all(|name| names.contains(name)));
    fail_to_update(&site, all, copies);
    read_the_logs_of_removed_copies(&site);
    load.during(&site, "compose scale web=3");
    load.during(&site, "compose restart web");
    load.during(&site, &format!("compose scale web={copies}; portolan node drain h3"));
    assert_eq!((running(&[h3], "web").len(), versions(all).len()), (0, copies));
    load.during(
        &site,
        "portolan node activate h3; COPIES=2 VERSION=3 UNCHECKED=true DELAY=2 compose up -d",
    );
    load.during(&site, "compose rollback 1");
    assert_eq!(versions(all), "1".repeat(copies));
    let count = wait_until(
        "enough requests",
        seconds(120),
        || load.count(),
        |count| *count >= requests_min,
    );
    println!("none of {count} requests has failed");
    assert_eq!(site.field("proxy", "StartedAt"), proxy);
    load.stop();

    let data = Project::new(h1, "data", DATA);
    keep_data_through_a_rollback(&data);
    forget_the_logs_with_the_project(&data);
    let labelled = Project::new(h1, "edge", LABELLED);
    update_behind_a_proxy_that_knows_only_the_old_address(&labelled, h3);
    remove_a_container_while_its_agent_is_stopped(&labelled, h3);
    let rounds = setting("PORTOLAN_UPDATE_ROUNDS").map_or(0, |text| text.parse().unwrap());
    for round in 0..rounds {
        let load = Load::start(h1, 1, 50);
        load.during(
            &site,
            &format!("VERSION={} compose up -d # {copies} copies, 50 requests a second", 4 + round),
        );
        load.stop();
    }
}

fn update_behind_a_proxy_that_knows_only_the_old_address(edge: &Project<'_>, host: &Host) {
    edge.shell("compose up -d");
    let address = host.run("docker exec edge-client-1 nslookup -type=a edge-page-1.").stdout;
    let address = address.lines().find_map(|line| line.strip_prefix("Address: ")).unwrap();
    let request = format!("wget -qO- http://{address}/");
    host.wait_for_success(&format!("docker exec edge-client-1 {request}"), seconds(60));
    let load = format!("while :; do {request} || echo failed; usleep 50000; done >/answers");
    host.run(&format!("docker exec -d edge-client-1 sh -c '{load}'"));
    host.wait_for_success("docker exec edge-client-1 grep -q 1 /answers", seconds(60));

    let up = edge.shell("VERSION=2 compose up -d");
    assert!(up.contains("this update of page can lose requests"), "{up:?}");
    host.run(&format!("docker exec edge-client-1 {request}"));
    let answers = host.run("docker exec edge-client-1 sort -u /answers").stdout;
    assert_eq!(answers, "1\n2");
}

fn remove_a_container_while_its_agent_is_stopped(edge: &Project<'_>, host: &Host) {
    host.stop_agent();
    host.run("docker rm -f edge-client-1");
    host.restart_agent();
    edge.wait_for("compose ps -a client | grep -i 'exited (137)'", seconds(60));
    assert_eq!(running(&[host], "client"), [""; 0]);
}

fn forget_the_logs_with_the_project(data: &Project<'_>) {
    let has_line = || data.shell("compose logs --all").contains("farewell");
    data.shell("compose down -v; COMMAND='sh -c \"echo farewell; exec httpd -f\"' compose up -d");
    wait_until("the line", seconds(30), has_line, |has| *has);
    data.shell("compose up -d");
    wait_until("the saved line", seconds(30), has_line, |has| *has);
    data.shell("compose down -v; compose up -d");
    assert!(!has_line());
}

/// An image whose server never answers is rolled back, and no copy that works is touched.
fn fail_to_update(site: &Project<'_>, hosts: &[Host], copies: usize) {
    site.shell("docker run --name bad box:1 touch /broken; docker commit bad bad:1; docker rm bad");
    let before = site.field("web", "ID");
    let texts =
        ["site-web-1  | version 9", " is unhealthy", "so the update of web was rolled back"];
    site.fails("IMAGE=bad:1 INTERVAL=1s VERSION=9 compose up -d", &texts);
    assert_eq!((site.field("web", "ID"), versions(hosts)), (before, "2".repeat(copies)));
    for host in hosts {
        host.wait_for_success("[ -z \"$(docker ps -aq --filter ancestor=bad:1)\" ]", seconds(10));
    }
    site.shell("compose history | grep -E '^2 .* current'");
    site.shell("compose history | grep -E '^3 .* failed +web \\(bad:1; '");
}

/// Version 1 was replaced, version 2 runs, and version 9 has failed.
fn read_the_logs_of_removed_copies(site: &Project<'_>) {
    let logs = |flags: &str| {
        let text =
            site.shell(&format!("compose logs --no-log-prefix --index 1 {flags} web")).stdout;
        text.lines().filter_map(|line| line.strip_prefix("version ")).collect::<String>()
    };
    wait_until("the saved logs", seconds(30), || logs("--all"), |seen| seen.starts_with("129"));
    assert_eq!([logs(""), logs("--all --tail 0"), logs("--all --until 24h")], ["2", "", ""]);
}

/// The first version that fails mounts no volume where the data is. Each `failure_action` ends with an error.
fn keep_data_through_a_rollback(data: &Project<'_>) {
    data.shell("compose up -d; compose exec -T db touch /data/row");
    data.fails(
        "COMMAND=false VOLUME=/other compose up -d",
        &["has exited with code 1", "rolled back"],
    );
    data.fails("COMMAND=false ACTION=pause compose up -d", &["so the update is paused"]);
    data.shell("compose rollback; compose exec -T db test -e /data/row");
    data.fails("COMMAND=false ACTION=continue compose up -d", &["has gone on"]);
}
