//! Without a target, each kind of data is backed up to another host, restored in place, and restored after the loss of its host.

use super::fleet::{NO_RESOLVER, Project, running, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};

const APP: &str = "
x-all: &all
  {image: 'box:1', command: sleep 1000, stop_signal: KILL, restart: always, deploy: {placement: {constraints: [node.labels.data==yes]}}}
services:
  db: {<<: *all, command: sh -c 'echo >>/data/starts; exec sleep 1000', volumes: ['data:/data'], x-backup: {keep: {last: 1}, max_pause: '${PAUSE:-1m}'}}
  queue: {<<: *all, volumes: [/data], x-backup: {stop: true}}
  dump: {<<: *all, network_mode: host, x-peers: false, command: sh -c 'echo >>/data/starts; exec sleep 1000', volumes: ['other:/data'], x-backup: {command: cat /data/row | cat}}
volumes: {data: {}, other: {}}
";
const ROWS: &str =
    "for service in db queue; do compose exec -T $service cat /data/row; done | xargs";

fn write(app: &Project<'_>, row: &str) {
    app.shell(&format!("for service in db queue dump; do compose exec -T $service sh -c 'echo {row} >/data/row'; done"));
}

#[test]
fn another_host_keeps_the_backups_and_takes_the_services_over() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V26], NO_RESOLVER) else { return };
    let [h1, h2] = hosts.all();
    start_cluster(&[h1, h2], 1);
    let app = Project::new(h1, "app", APP);
    app.shell("portolan node label h2 data=yes; PAUSE=1ms compose up -d");
    // The anonymous volume of `queue` is still empty, so it isn't named.
    h1.wait_for_text("portolan status || true", "no backup: app_data", seconds(30));
    app.fails("portolan backup now db", &["the pause has reached its limit of 1ms"]);
    app.fails("portolan backup now dump", &["the command has exited with code 1"]);
    app.fails("portolan status", &["the backup of app/db has failed", "share its site"]);

    write(&app, "saved");
    let started = || h2.run("docker inspect -f '{{.State.StartedAt}}' app-queue-1").stdout;
    let first = started();
    app.shell("compose up -d; portolan backup now; portolan backup now db");
    h1.wait_for_success(
        "portolan status | grep 'app/db was backed up .* app_data (1 kB)'",
        seconds(30),
    );
    app.wait_for(ROWS, seconds(30));
    assert_ne!(started(), first, "stop: true");
    assert_eq!(app.shell("portolan backup ls db | grep -c app/db").stdout, "1");
    list_as_json(&app);

    restore_in_place(&app, h2);
    restore_one_file(&app);
    lose_the_host(&app, h2);
}

fn restore_in_place(app: &Project<'_>, h2: &Host) {
    write(app, "later");
    app.fails(
        "portolan backup restore db",
        &["replace app_data", "stop app/db", "Nothing has changed", "-yes"],
    );
    app.shell("portolan backup restore -yes app");
    assert_eq!(app.shell(ROWS).stdout, "saved saved");
    let old =
        "docker run --rm -v $(docker volume ls -qf name=app_data.old):/old box:1 cat /old/row";
    assert_eq!(h2.run(old).stdout, "later");
    assert_eq!(std::fs::read(h2.file("agent/backups/app-dump.output")).unwrap(), b"saved\n");
}

fn restore_one_file(app: &Project<'_>) {
    app.fails(
        "portolan backup restore -dry-run -path /data/new db",
        &["has no file or folder new"],
    );
    app.shell("compose exec -T db sh -c 'echo later | tee /data/row /data/new'; portolan backup restore -yes -path /data/row db");
    assert_eq!(
        app.shell("compose exec -T db cat /data/row /data/new | xargs").stdout,
        "saved later"
    );
    assert_eq!(
        app.shell("portolan backup restore -path /data/row -to out queue >&2; cat out/row").stdout,
        "saved"
    );
}

fn lose_the_host(app: &Project<'_>, h2: &Host) {
    app.fails("portolan node rm -restore -yes h2", &["h2 is up"]);
    let starts = || {
        h2.run("docker run --rm -v app_data:/data -v app_other:/other box:1 wc -l /data/starts /other/starts").stdout
    };
    let before = starts();
    h2.power_off();
    app.fails(
        "portolan node rm -restore -yes h2",
        &["app/db can't come back", "node.labels.data", "Nothing has changed"],
    );
    app.fails(
        "portolan node label h1 data=yes; portolan node rm -restore -yes h2",
        &[
            "app/db has got its backup",
            "app/queue has got its backup",
            "no backup has app_other, so it waits",
        ],
    );
    assert_eq!(app.wait_for(ROWS, seconds(30)).stdout, "saved saved");
    assert_eq!(running(&[app.host], "dump").len(), 0);

    h2.power_on_with_agent();
    h2.wait_for_success(
        "docker volume inspect app_data; test -z \"$(docker ps -aq)\"",
        seconds(30),
    );
    assert_eq!(starts(), before, "a service has run on the lost host");
}

/// Runs the listings that need a deployed project or a Docker Engine.
fn list_as_json(app: &Project<'_>) {
    for (listing, pointer, expected) in [
        ("backup list", "/0/Last/Service", "app/db"),
        ("backup ls db", "/0/Service", "app/db"),
        ("compose list", "/0/Name", "app"),
        ("compose top db", "/0/Service", "db"),
        ("compose ps db", "/Service", "db"),
    ] {
        let out = app.shell(&format!("portolan {listing} --format json")).stdout;
        let value: serde_json::Value = serde_json::from_str(&out).expect(listing);
        assert_eq!(value.pointer(pointer), Some(&expected.into()), "{listing}: {value}");
    }
    for listing in
        ["docker ls", "volume list", "compose images", "compose volumes", "compose history"]
    {
        // Docker's format has one object on each line.
        let out = app.shell(&format!("portolan {listing} --format json")).stdout;
        let values = serde_json::Deserializer::from_str(&out).into_iter::<serde_json::Value>();
        assert!(!values.collect::<Result<Vec<_>, _>>().expect(listing).is_empty(), "{listing}");
    }
}
