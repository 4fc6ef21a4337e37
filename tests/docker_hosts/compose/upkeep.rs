//! A service follows its load. While it waits for two quiet minutes, a job runs and a container is healed.

use serde_json::Value;
use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, start_cluster};
use super::load::Load;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};

const SITE: &str = "
services:
  web:
    image: box:1
    command: httpd -f -h /etc
    init: true
    deploy: {resources: {reservations: {cpus: '${CPUS:-1}'}}}
    x-autoscale: { min: 2, max: 20, cpu: 60% }
";
const CHORES: &str = "
services:
  job:
    image: box:1
    command: sh -c 'echo begin; sleep $${SECONDS_OF_RUN}; exit $${CODE}'
    environment: {SECONDS_OF_RUN: '${LENGTH:-0}', CODE: '${CODE:-0}'}
    init: true
    volumes: [/scratch]
    x-cron: {schedule: '*/4 * * * * *', timezone: Asia/Kolkata}
  frail:
    image: box:1
    command: sleep 1000
    init: true
    healthcheck: {test: [CMD, test, '!', -e, /broken], interval: 4s, retries: 1}
    x-heal: true
";
/// The requests of one client in a second.
const RATE: u32 = 30;

/// The number of copies that get requests.
fn serving(host: &Host) -> usize {
    host.run("docker exec client nslookup -type=a tasks.web. | grep -c '^Name'")
        .stdout
        .parse()
        .unwrap()
}

/// The processors that all copies use, on average over some samples.
fn processors(site: &Project<'_>) -> f64 {
    let lines = site
        .shell("for _ in 1 2; do sleep 2; compose stats --no-stream --format json; done")
        .stdout;
    let percent = |line| {
        serde_json::from_str::<Value>(line).unwrap()["CPUPerc"]
            .as_str()
            .unwrap()
            .trim_end_matches('%')
            .parse::<f64>()
    };
    lines.lines().filter_map(|line| percent(line).ok()).sum::<f64>() / 200.0
}

#[test]
fn copies_follow_a_tenfold_load_jobs_run_and_an_unhealthy_container_is_replaced() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V26], NO_RESOLVER) else { return };
    let all @ [h1, _] = hosts.all();
    start_cluster(&all.each_ref(), 1);
    let site = Project::new(h1, "site", SITE);
    site.shell("compose up -d --wait");
    let load = Load::inside(h1, "site_default", RATE);
    // What a request costs depends on the machine. The first load is to be enough for one copy.
    wait_until("requests", seconds(30), || load.count(), |count| *count > 3 * RATE as usize);
    let target = processors(&site);
    let up = format!("CPUS={:.3} compose up -d", target / 0.6);
    site.shell(&up);
    assert_eq!(serving(h1), 2);

    let began = Instant::now();
    load.add_inside("rush", 9, RATE);
    wait_until("copies are added", seconds(30), || serving(h1), |count| *count >= 5);
    let first = began.elapsed();
    let each = || processors(&site) / f64::from(u32::try_from(serving(h1)).unwrap());
    // On a busy machine, the clients reach their rate only later.
    let each =
        wait_until("each copy is near its target", seconds(90), each, |each| *each < target * 1.2);
    let (count, share) = (serving(h1), each / target * 60.0);
    println!(
        "tenfold load: five copies serve after {first:.1?}, and {count} at {share:.0} % after {:.1?}",
        began.elapsed()
    );
    site.shell(&up);
    assert!(serving(h1) >= count, "up has reset the count");
    h1.run("pkill -f 'hostname[?]rus[h]'");
    let ended = Instant::now();

    let chores = Project::new(h1, "chores", CHORES);
    run_jobs(&chores, all);
    heal(&chores);
    assert_eq!(chores.shell("compose run --rm -T job").stdout, "begin");
    chores.shell("compose down");

    wait_until(
        "two copies are left",
        seconds(180),
        || site.field("web", "Name").len(),
        |count| *count == 2,
    );
    println!(
        "two are left {:.0?} after it; none of {} requests has failed",
        ended.elapsed(),
        load.count()
    );
    assert!(ended.elapsed() > seconds(110));
    let events = site.shell("compose events --since 1h --until 0s | grep ' scheduler '").stdout;
    assert!(
        events.contains("scale_up web (reason=from 2 to")
            && events.contains("to 2 replicas: for 2 minutes"),
        "{events}"
    );

    super::failover::down_removes_a_network_whose_last_user_has_just_died(all);
}

fn run_jobs(chores: &Project<'_>, hosts: &[Host]) {
    assert!(chores.shell("LENGTH=6 CODE=3 compose up -d --wait").contains(" IST"));
    chores.wait_for("compose ps -a | grep 'chores-job-1 .*exited (3)'", seconds(40));
    chores.fails("portolan status", &["chores-job-", "has exited with code 3"]);
    chores.shell(
        "compose events --since 1h --until 0s job | grep 'skip job .*chores-job-1 has not ended'",
    );
    chores.shell("compose up -d --wait");
    chores.wait_for("compose ps -a | grep 'chores-job-7 .*exited (0)'", seconds(60));
    let stopped = chores.shell("compose stop job; portolan status");
    assert!(stopped.contains("job  stopped") && !stopped.contains("removed"), "{stopped:?}");
    let names = wait_until(
        "five runs are kept",
        seconds(20),
        || chores.field("job", "Name"),
        |it| it.len() == 5,
    );
    assert_eq!(
        chores.shell("compose logs --no-log-prefix job | sed -n 1,4p | xargs").stdout,
        "begin begin begin begin"
    );
    let count = |line| hosts.iter().map(|it| it.run(line).stdout.lines().count()).sum::<usize>();
    assert_eq!(
        count("docker volume ls -q"),
        count("docker ps -aq --filter name=chores-job"),
        "{names:?}"
    );
}

fn heal(chores: &Project<'_>) {
    let before = chores.field("frail", "ID");
    chores.shell("compose exec -T frail touch /broken");
    let state = || (chores.field("frail", "ID"), chores.field("frail", "Health"));
    wait_until("a new container", seconds(40), state, |(id, health)| {
        *id != before && *health == ["healthy"]
    });
    chores.shell("compose events --json --since 1h --until 0s frail | grep '\"action\":\"heal\".*unhealthy for 1'");
}
