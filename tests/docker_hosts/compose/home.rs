//! A project stays at home, moves to another home host with its data, and waits when that one is lost.

use super::fleet::{NO_RESOLVER, Project, running, start_cluster};
use crate::docker_hosts::harness::{Engine, Hosts, seconds};

const APP: &str = "
x-base: &base {image: 'box:1', init: true, command: sleep 1000}
services:
  db: {<<: *base, volumes: ['./pgdata:/folder', 'data:/volume', '/srv/app/note:/note']}
  web: {<<: *base, volumes: ['./site:/site:ro']}
  tool: {<<: *base, profiles: [rare], volumes: ['./reports:/reports']}
volumes: {data: {}}
";
const CACHE: &str = "
services:
  cache: {image: 'box:1', init: true, command: sleep 1000, volumes: [/data]}
  idle: {image: 'box:1', init: true, command: sleep 2000, volumes: [/data], x-peers: false}
  saver:
    image: box:1
    init: true
    command: sh -c 'trap \"echo saved >>/data/dump; exit\" TERM; touch /ready; sleep 1000 & wait'
    volumes: [/data]
";
const NOTES: &str = "
services:
  notes: {image: 'box:1', init: true, command: sleep 1000, volumes: ['./data:/data']}
";
const DATA: &str = "compose exec -T db sh -c 'cat /folder/sub/row /volume/row /note; stat -c %u:%a /folder /folder/sub' | xargs";

/// Of the volumes on h1, one stays empty, one has content, and one gets it only when its container stops.
fn drain_anonymous_volumes(cache: &Project<'_>) {
    cache.shell("compose up -d; compose exec -T cache touch /data/row");
    cache.wait_for("compose exec -T saver ls /ready", seconds(30));
    let ways = [
        "\"portolan volume move cache-saver-1 HOST\"",
        "\"portolan node drain --discard-anonymous h1\"",
    ];
    cache.fails("portolan node drain h1", &ways);
    cache.wait_for("compose ps idle | grep -w h2", seconds(60));

    // The drain has stopped it once, and it has started again with its volume.
    cache.wait_for("compose exec -T saver grep saved /data/dump", seconds(60));
    cache.shell("portolan volume move cache-saver-1 h2; compose ps saver | grep -w h2");
    cache.shell("compose exec -T saver grep saved /data/dump");
    cache.wait_for("portolan volume ls | grep -E '^[0-9a-f]{64}.old-.* h1 '", seconds(60));

    cache.shell("portolan node drain -discard-anonymous h1");
    assert_eq!(cache.shell("compose exec -T cache ls /data").stdout, "");
}

#[test]
fn a_project_takes_its_data_to_another_home_host_and_never_starts_without_it() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V26], NO_RESOLVER) else { return };
    let [h1, h2] = hosts.all();
    start_cluster(&[h1, h2], 1);
    let cache = Project::new(h1, "cache", CACHE);
    drain_anonymous_volumes(&cache);
    assert_eq!(running(&[h2], "cache").len(), 1);
    let up =
        cache.shell("compose down; compose up -d cache; compose down; portolan node activate h1");
    assert!(up.contains("cache-cache-1 runs on h2, not on h1"), "{up:?}");

    let app = Project::new(h1, "app", APP);
    app.shell(
        "touch note; mkdir site; echo page >site/index; compose up -d
         docker exec $(compose ps -q db) sh -c 'mkdir -m 750 /folder/sub; echo a >/folder/sub/row
             echo b >/volume/row; echo c >/note; chown -R 70 /folder; chmod 700 /folder'",
    );
    h2.run("docker run --rm -v app_data:/data box:1 true");
    h1.wait_for_text("portolan status", "portolan volume rm --host h2 app_data", seconds(30));
    app.shell("portolan volume rm -yes -host h2 app_data");
    app.wait_for("compose home --dry-run h2 | grep 'app_data would move'", seconds(30));

    // The data of a service that is not deployed moves too, but not the half of it that an earlier try has left.
    app.shell("compose run --rm -T tool sh -c 'echo report >/reports/first'");
    h2.run(
        "mkdir -p /srv/app/reports; cd /srv/app; touch reports/first .reports.portolan-arriving",
    );
    app.fails("compose home --yes h2", &["An earlier move has left /srv/app/reports on h2"]);
    h2.run("rm -r /srv/app/reports");
    app.shell("compose home h2");
    assert_eq!(h2.run("ls -A /srv/app | xargs").stdout, "note pgdata reports site");
    assert_eq!(app.field("", "Host"), ["h2", "h2"]);
    assert_eq!(h2.run("cd /srv/app; cat site/index reports/first").stdout, "page\nreport");
    assert_eq!(app.shell(DATA).stdout, "a b c 70:700 70:750");
    // The old host may be cleared at once, and a rollback doesn't lead back to it.
    let page = "compose exec -T web cat /site/index";
    h2.run("echo moved >/srv/app/site/index");
    assert_eq!(app.shell(&format!("echo stale >site/index; {page}")).stdout, "moved");
    assert_eq!(app.shell(&format!("compose rollback 1 >&2; {page}")).stdout, "moved");
    app.fails("compose home h1", &["h1 has its own /srv/app/pgdata", "--yes"]);

    // The old data is still in this folder, and `down` must not bring it back.
    app.shell("compose exec -T db sh -c 'echo new >/folder/sub/row'; compose down");
    assert_eq!(app.shell("compose home").stdout, "h2");
    app.fails("compose home h1", &["/srv/app/pgdata", "stays on h2", "--yes"]);
    assert!(app.shell("compose up -d").contains("lives at h2:/srv/app/pgdata"));
    assert_eq!(app.shell(DATA).stdout, "new b c 70:700 70:750");
    let notes = Project::new(h1, "notes", NOTES);
    notes.shell("compose create; compose home h2; compose down");
    let twin =
        Project::new(h1, "twin", &NOTES.replace("./data:/data", "/srv/shared:/data:${MODE:-rw}"));
    twin.fails(
        "compose create; MODE=ro compose -p other create; compose home h2",
        &["/srv/shared would exist twice", "project other"],
    );

    h2.power_off();
    h1.wait_for_success("portolan node rm h2", seconds(60));
    app.fails("compose up -d", &["\"portolan compose home h1\""]);
    notes.fails("compose up -d", &["/srv/notes/data", "\"portolan compose home h1\""]);
    notes.shell("compose home --yes h1; compose up -d");
    app.shell("mv pgdata saved");
    app.fails("compose home h1", &["/srv/app/pgdata is missing", "Volume app_data: it is missing"]);
    assert_eq!(running(&[h1], "db").len(), 0);
    app.shell("mv saved pgdata; portolan volume forget -yes app_data; compose home h1");
    assert_eq!(app.shell("compose exec -T db cat /folder/sub/row").stdout, "a");
}
