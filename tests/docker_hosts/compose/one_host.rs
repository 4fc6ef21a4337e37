//! `agent -dev -docker` beside the real Docker Compose: real projects, a takeover, and failures.

use std::path::Path;

use super::fleet::{DOCKER_COMPOSE, NO_RESOLVER, Project};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::{shared_input, skip};

const NOTES: &str = "
services:
  store:
    image: box:1
    command: sleep 1000
    init: true
    ports: ['8080:80']
    volumes: [named:/named, /anonymous, ./bound:/bound]
  client: {image: 'box:1', command: sleep 1000, init: true, depends_on: [store]}
volumes: {named: {}}
";
const STARTING: &str = "
services:
  web:
    image: box:1
    command: sleep 1000
    stop_signal: KILL
    post_start: [{command: [sh, -c, 'touch /hooked; until [ -e /go ]; do sleep 0.1; done']}]
";
const RETURNING: &str = "
x-db: &db {image: 'box:1', command: sleep 1000, stop_signal: KILL, restart: unless-stopped}
services:
  kept: {<<: *db, volumes: [/data]}
  unwatched: {<<: *db, volumes: [/data, './settings:/settings']}
";
const BROKEN: &str = "
services:
  sick:
    image: box:1
    command: sh -c 'echo no database; sleep 1000'
    init: true
    healthcheck: {test: 'false', interval: 1s, retries: 1}
  dependent: {image: 'box:1', command: 'true', depends_on: {sick: {condition: service_healthy}}}
  job: {image: 'box:1', command: sh -c 'sleep 1; echo the result; exit 3'}
  missing: {image: 'box:1', command: no-such-program}
  hooked: {image: 'box:1', command: sleep 1000, init: true, post_start: [{command: 'false'}]}
  reset: {image: 'box:1', command: echo wiped, profiles: [tools]}
";

/// What real projects need besides their files.
const LACKS: [&str; 3] =
    ["doesn't exist; create it", "is not set; export it", "can't be encrypted"];

#[test]
fn one_host_takes_over_from_docker_compose_and_reports_failures() {
    let Some(hosts) = Hosts::boot_with([Engine::V28], NO_RESOLVER) else { return };
    let [host] = hosts.all();
    host.start_agent("-dev");
    let notes = Project::new(host, "notes", NOTES);
    notes.wait_for("compose up --dry-run", seconds(30));
    plan_real_projects(host);
    take_over(host, &notes);
    assert!(
        !host
            .run("portolan snapshot save /run/all.snap; zcat /run/all.snap | strings")
            .contains("sched/")
    );

    removed_containers_return_with_their_volumes(host);

    let broken = Project::new(host, "broken", BROKEN);
    broken
        .fails("compose up -d --wait sick", &["broken-sick-1 on h1 is unhealthy", "| no database"]);
    broken.fails("compose up -d dependent", &["dependent can't go on: broken-sick-1 is unhealthy"]);
    broken
        .fails("compose up -d missing", &["broken-missing-1 on h1 can't start", "no-such-program"]);
    broken
        .fails("compose up -d --wait hooked", &["broken-hooked-1 on h1 can't start", "post_start"]);
    let resets = broken.shell("compose down missing hooked dependent; compose up -d --wait reset; compose restart -t 0; compose logs reset");
    assert_eq!(resets.stdout.matches("wiped").count(), 1, "{resets:?}");
    let job = broken.try_shell("compose up --exit-code-from job job");
    assert!(job.status.code() == Some(3) && job.contains("the result"), "{job:?}");
    broken.fails("portolan status", &["broken-job-1 on h1 has exited with code 3"]);
    host.wait_for_text(
        "curl -s 127.0.0.1:8500/metrics",
        "portolan_containers_failing 2",
        seconds(10),
    );
    let interrupted = broken.try_shell(
        "compose stop -t 0 sick; set -m; portolan compose up sick >log 2>&1 &
         until grep -q 'sick-1 .*no database' log; do sleep 0.1; done
         kill -INT $!; wait $! || { cat log; docker ps --format '{{.Names}}'; }",
    );
    assert!(
        interrupted.contains("The deployment goes on")
            && interrupted.stdout.lines().any(|it| it == "broken-sick-1"),
        "{interrupted:?}"
    );
    broken.shell("compose down; portolan status");

    super::outcome::all_clients_have_the_same_outcome(host);
}

fn removed_containers_return_with_their_volumes(host: &Host) {
    let project = Project::new(host, "back", RETURNING);
    project.write("settings", "a file that the container may change");
    project.shell(
        "compose up -d
         for name in kept unwatched; do docker exec back-$name-1 touch /data/$name; done
         docker rm -f back-kept-1 back-unwatched-1",
    );

    let list = "docker exec back-kept-1 ls /data && docker exec back-unwatched-1 ls /data";
    assert_eq!(project.wait_for(list, seconds(60)).stdout, "kept\nunwatched");
    project.shell("compose down -v");
}

fn take_over(host: &Host, notes: &Project<'_>) {
    if !notes.try_shell(&format!("test -x {DOCKER_COMPOSE}")).succeeded() {
        return skip("taking over", "there is no Docker Compose yet: run 'tests/peers/get'");
    }
    notes.shell(&format!(
        "{DOCKER_COMPOSE} up -d
         {DOCKER_COMPOSE} exec -T store sh -c 'for in in named anonymous bound; do echo $in >/$in/file; done'"
    ));
    notes.shell("compose up --dry-run 2>&1 | grep 'notes-client-1 restarts'");
    up_waits_for_a_late_report(host, notes);

    let ids = || notes.shell("docker ps -q").stdout;
    let before = ids();
    notes.fails(
        "compose up -d </dev/null",
        &["notes-store-1 restarts with its volumes", "Nothing has changed"],
    );
    assert_eq!(ids(), before);
    let files = notes.shell("compose up -d --wait --yes; compose exec -T store cat /named/file /anonymous/file /bound/file");
    assert_eq!(files.stdout, "named\nanonymous\nbound");
    notes.shell(
        "compose exec -T client ping -c1 -W2 store; portolan network ls | grep notes_default",
    );
    notes.write(
        "compose.yaml",
        &NOTES.replace("  store:\n", "  store:\n    container_name: kept\n"),
    );
    notes.shell("compose up -d --wait; docker rename kept other");
    assert_eq!(
        notes.wait_for("docker exec kept cat /anonymous/file", seconds(10)).stdout,
        "anonymous"
    );
    assert_eq!(notes.shell("docker ps -aq | wc -l").stdout, "2");
}

/// Each `up` follows at once on a change of Docker Compose's containers.
fn up_waits_for_a_late_report(host: &Host, notes: &Project<'_>) {
    // A host delays its reports while one of its containers is starting.
    let starting = Project::new(host, "starting", STARTING);
    starting.shell("portolan compose up -d >out 2>&1 &");
    starting.wait_for("docker exec starting-web-1 test -e /hooked", seconds(30));

    notes.fails(
        "docker rename notes-store-1 notes_store_1; compose up --dry-run",
        &["docker rename notes_store_1 notes-store-1"],
    );
    notes.shell("docker rename notes_store_1 notes-store-1; compose up --dry-run");
    let plan = notes.shell("docker rm -f notes-client-1; compose up --dry-run");
    assert!(!plan.contains("notes-client-1 restarts"), "{plan:?}");
    let plan = notes.shell(&format!("{DOCKER_COMPOSE} up -d; compose up --dry-run"));
    assert!(plan.contains("notes-client-1 restarts"), "{plan:?}");

    starting.shell("docker exec starting-web-1 touch /go; compose up -d; compose down");
}

/// Each project gets a plan, or a message that says what is missing.
fn plan_real_projects(host: &Host) {
    let Some(projects) = shared_input("compose/files") else { return };
    let script = |folder: &Path| {
        format!(
            "cd {}; if [ -f shell.env ]; then while IFS= read -r it; do export \"$it\"; done < <(grep '^[A-Za-z_]' shell.env); fi
             portolan compose up --dry-run",
            folder.display()
        )
    };
    for folder in std::fs::read_dir(projects).unwrap() {
        let output = host.try_run(&script(&folder.unwrap().path()));
        let is_planned = output.stdout.starts_with("ACTION")
            && output.succeeded() != output.contains("no place");
        assert!(is_planned || LACKS.iter().any(|text| output.stderr.contains(text)), "{output:?}");
    }
}
