//! `up`, `rollback`, `status` and the catalog report what a client would find. Each step has its own project, so
//! they run side by side.

use super::authority::{create_image, programs};
use super::fleet::{NO_RESOLVER, Project, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::skip;

const MIGRATED: &str = "
services:
  migrate: {image: 'box:1', command: [sh, -c, '${MIGRATION:-true}']}
  web: {image: 'box:1', init: true, command: httpd -f, depends_on: {migrate: {condition: service_completed_successfully}}}
  report: {image: 'box:1', command: 'true', x-cron: '0 3 1 1 *', profiles: [nightly]}
";
const PUBLISHED: &str = "
services:
  web:
    image: box:1
    init: true
    command: httpd -f
    ports: ['${PORT:-8080}:80']
    x-publish: ${PUBLISH:-all}
    deploy: {placement: {constraints: ['node.hostname == ${ON:-h2}']}}
";
const NAMED: &str = "
services:
  web:
    image: box:1
    init: true
    command: httpd -f
    container_name: taken
    deploy: {placement: {constraints: [node.hostname == h2]}}
";
/// With `EXITS`, the first run of a container fails.
const FLAKY: &str = "
services:
  web:
    image: box:1
    init: true
    restart: always
    command: sh -c '[ -e /again -o -z \"${EXITS:-}\" ] || { touch /again; exit 1; }; exec httpd -f'
    healthcheck: {test: [CMD, pidof, httpd], interval: 1s, retries: 100}
";
/// With `HELD`, a container listens only when it has the file `/go`.
const SLOW: &str = "
services:
  slow:
    image: box:1
    init: true
    command: sh -c 'until [ -e /go -o -z \"${HELD:-}\" ]; do sleep 0.2; done; exec httpd -f'
    expose: [80]
    deploy: {placement: {constraints: [node.hostname == h2]}, update_config: {monitor: 1ms}}
  worker: {image: 'box:1', init: true, command: sleep 1000}
";
const ROUTED: &str = "
services:
  web:
    image: box:1
    init: true
    command: httpd -f -p 3000 -h /etc
    x-ingress: {host: shop.test, port: $PORT, tls: off}
";
/// No registry answers there.
const CADDY: &str = "127.0.0.1:1/caddy:test";

#[test]
fn exit_codes_and_status_are_true() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 2], NO_RESOLVER) else { return };
    let [h1, h2] = hosts.all();
    let data = h1.file("agent");
    h1.run(&format!(
        "d={}; mkdir $d; mount -t tmpfs -o size=400m,mode=700 tmpfs $d",
        data.display()
    ));
    start_cluster(&[h1, h2], 1);
    std::thread::scope(|scope| {
        scope.spawn(|| fail_a_migration(&Project::new(h1, "migrated", MIGRATED)));
        scope.spawn(|| {
            take_a_port(&Project::new(h1, "published", PUBLISHED));
            take_a_name(&Project::new(h1, "named", NAMED), h2);
        });
        scope.spawn(|| {
            Project::new(h1, "flaky", FLAKY).shell(
                "compose up -d --wait; EXITS=once compose up -d; compose exec -T web test -e /again",
            );
            start_slowly(&Project::new(h1, "slow", SLOW), h2);
        });
        route_to_a_closed_port(&Project::new(h1, "routed", ROUTED));
    });
    fill_the_disk(h1, h2);
}

/// The dependent doesn't change, so no container waits for the migration.
fn fail_a_migration(app: &Project<'_>) {
    app.shell("compose up -d --wait");
    let (bad, texts) =
        ("MIGRATION='sleep 2; exit 3' compose --profile nightly", ["exited with code 3"]);
    app.fails(&format!("{bad} up -d --wait"), &texts);
    app.fails(&format!("{bad} up -d"), &texts);
    app.shell(&format!("{bad} up -d --no-deps web"));
    app.fails("portolan status", &["WARNING   the deployment of version 2 of migrated has failed"]);
    app.shell("compose history | grep -F 'migrate (box:1; command), report (box:1; added)'");
    for command in ["compose rollback --dry-run", "compose rollback"] {
        let said = app.shell(command);
        let texts = ["it goes back to version 1", "report", "version 1 doesn't have this job"];
        assert!(texts.iter().all(|text| said.contains(text)), "{said:?}");
    }
    assert!(!app.try_shell("portolan status").contains("of migrated has failed"));
}

/// The copies run on h2, so Docker doesn't notice what has their ports on the home host.
fn take_a_port(app: &Project<'_>) {
    app.shell("ON=h1 PUBLISH=home compose -p first up -d; docker run -d -p 8081:80 box:1 httpd -f");
    let closed = "Error: web is not published on h1: port";
    app.fails("compose up -d", &[closed, "8080/tcp belongs to web of project first"]);
    app.shell("compose -p first stop; compose up -d");
    app.fails(
        "PORT=8081 compose -p third up -d",
        &[closed, "8081/tcp is in use by another program"],
    );
}

/// The container that has the name may hold someone's data, so the advice must keep it.
fn take_a_name(app: &Project<'_>, host: &Host) {
    let advice = "docker rename taken taken-old";
    host.run("docker create --name taken box:1 true");
    app.fails("compose up -d", &["a container of another program", advice]);

    host.run(advice);
    app.shell("compose up -d --wait");
    host.run("docker inspect taken taken-old");
}

fn start_slowly(app: &Project<'_>, host: &Host) {
    let listed = |service: &str, all: u32, passing: u32| {
        let count = |query| {
            format!(
                "$(curl -s '127.0.0.1:8500/v1/health/service/{service}{query}' | grep -o '\"Service\":{{' | wc -l)"
            )
        };
        let line = format!("[ {} = {all} -a {} = {passing} ]", count(""), count("?passing"));
        app.wait_for(&line, seconds(60));
    };
    app.shell("compose up -d --wait");
    listed("worker", 1, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| app.shell("HELD=yes compose up -d"));
        listed("slow", 2, 1);
        let status = app.try_shell("portolan status");
        assert!(!status.contains("service slow"), "an update is no problem: {status:?}");
        host.run("docker exec $(docker ps -ql -f label=com.docker.compose.service=slow) touch /go");
    });
    listed("slow", 1, 1);
}

fn route_to_a_closed_port(app: &Project<'_>) {
    let Some(programs) = programs() else {
        return skip(
            "routes of compose::exit_codes",
            "there is no Caddy yet: run 'tests/hosts/engines get'",
        );
    };
    app.shell(&format!("portolan ingress set -probes off -image {CADDY}"));
    app.fails(
        "PORT=3000 compose up -d --wait",
        &["shop.test doesn't answer: the entry host h1 lacks the image"],
    );
    create_image(app.host, &programs);
    app.shell(&format!(
        "docker tag caddy:test {CADDY}; PORT=3000 compose up -d --wait
         curl -fsS -H 'Host: shop.test' {}/hostname",
        app.host.address()
    ));
    let refused =
        ["http://shop.test doesn't answer: routed-web-1 on h", "doesn't listen on port 8080"];
    app.fails("PORT=8080 compose up -d --wait", &refused);
    app.host.wait_for_text("portolan ingress ls", refused[1], seconds(60));
    app.fails("portolan status", &[&format!("CRITICAL  {}", refused[0])]);
}

fn fill_the_disk(server: &Host, other: &Host) {
    let data = server.file("agent");
    let data = data.display();
    server.run(&format!(
        "fallocate -l $(($(df --output=avail {data} | tail -1) - 30000))K {data}/ballast"
    ));
    server.wait_for_text("portolan status", "% full, and has", seconds(60));
    server.try_run(&format!("cat /dev/zero >>{data}/ballast"));
    // The log may have room that it has reserved earlier.
    let write = "head -c 400k /dev/urandom | portolan kv put big -";
    other.wait_for_success(&format!("! {write}"), seconds(120));
    server.wait_for_text("portolan status", &format!("the disk with {data} is full"), seconds(60));
}
