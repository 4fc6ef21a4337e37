//! A project stays at home, moves to another home host with its data, and waits when that one is lost.

use super::fleet::{NO_RESOLVER, Project, running, start_cluster};
use super::rejoin;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};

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
  cache:
    image: box:1
    init: true
    stop_grace_period: 5m
    command: sh -c 'trap \"touch /stopping; while [ -e /hold ]; do sleep 0.1; done; exit\" TERM; touch /ready; sleep 3000 & wait'
    volumes: [/data]
  idle: {image: 'box:1', init: true, command: sleep 2000, volumes: [/data], x-peers: false}
  saver:
    image: box:1
    init: true
    stop_grace_period: 5m
    command: sh -c 'trap \"echo saved >>/data/dump; touch /stopping; while [ -e /hold ]; do sleep 0.1; done; exit\" TERM; touch /ready; sleep 1000 & wait'
    volumes: [/data]
";
const NOTES: &str = "
services:
  notes: {image: 'box:1', init: true, command: sleep 1000, volumes: ['./data:/data']}
";
const DATA: &str = "compose exec -T db sh -c 'cat /folder/sub/row /volume/row /note; stat -c %u:%a /folder /folder/sub' | xargs";

const PRUNE: &str = "docker system prune -f --volumes; docker volume prune -af";

/// Moves a replica from h1 to h2, and stops its service while the container is stopping. So it gets no new container.
fn move_and_stop(cache: &Project<'_>, service: &str, is_cancelled: bool) {
    let name = format!("cache-{service}-1");
    cache.wait_for(&format!("docker exec {name} ls /ready"), seconds(30));
    cache.shell(&format!(
        "docker exec {name} sh -c 'rm -f /stopping; touch /hold'
         portolan volume move {name} h2 >{service}.log 2>&1 &"
    ));
    cache.wait_for(&format!("docker exec {name} ls /stopping"), seconds(60));

    cache.shell(&format!("(compose stop {service} && touch {service}.stopped) >/dev/null 2>&1 &"));
    let is_stopped = r#"curl -s --unix-socket /run/portolan/admin.sock http://a/v1/internal/compose/project/cache |
        grep '"goal":"stopped"'"#;
    cache.wait_for(is_stopped, seconds(60));
    if is_cancelled {
        cache.shell(&format!("portolan volume cancel {name}"));
    }

    // The container may end before the command does.
    cache.shell(&format!("docker exec {name} rm /hold || true"));
    cache.wait_for(&format!("ls {service}.stopped && ! docker inspect {name}"), seconds(60));
}

/// Leaves a volume and its note as an agent does that crashes after the removal of a stray container.
fn leave_content_behind(host: &Host) {
    let note = r#"{"project":"cache","instance":"cache-lost-1","id":"gone","target":"/data"}"#;
    let folder = host.file("agent").join("compose/left-behind");
    host.run(&format!(
        "volume=$(docker volume create); echo late >$(docker volume inspect -f '{{{{.Mountpoint}}}}' $volume)/row
         mkdir -p {0}; echo '{note}' >{0}/$volume",
        folder.display()
    ));
}

/// Of the volumes on h1, one stays empty, one has content, and one gets it only when its container stops.
fn drain_anonymous_volumes(cache: &Project<'_>, h2: &Host) {
    cache.shell("compose up -d; compose exec -T cache touch /data/row");
    leave_content_behind(h2);
    move_and_stop(cache, "cache", true);
    cache.shell(&format!("{PRUNE}; compose start cache; compose exec -T cache ls /data/row"));

    cache.wait_for("compose exec -T saver ls /ready", seconds(30));
    let ways = [
        "\"portolan volume move cache-saver-1 HOST\"",
        "\"portolan node drain --discard-anonymous h1\"",
    ];
    cache.fails("portolan node drain h1", &ways);
    cache.wait_for("compose ps idle | grep -w h2", seconds(60));

    // The drain has stopped it once, and it has started again with its volume.
    cache.wait_for("compose exec -T saver grep saved /data/dump", seconds(60));
    move_and_stop(cache, "saver", false);
    cache.wait_for("portolan volume ls | grep -E '^[0-9a-f]{64}.old-.* h1 '", seconds(60));
    let warning =
        "(portolan status || true) | grep -o 'volume rm cache-lost-1-data.left-behind-[0-9-]*'";
    let removal = cache.wait_for(warning, seconds(60)).stdout;

    // Neither the volume that waits for its container nor the one that was left behind is pruned.
    h2.run(PRUNE);
    cache.shell("compose start saver; compose ps saver | grep -w h2");
    cache.shell("compose exec -T saver grep saved /data/dump");
    let left = removal.trim_start_matches("volume rm ");
    assert_eq!(
        h2.run(&format!("docker run --rm -v {left}:/data box:1 cat /data/row")).stdout,
        "late"
    );
    cache.shell(&format!("portolan volume rm --yes {left}"));

    cache.shell("portolan node drain -discard-anonymous h1");
    assert_eq!(cache.shell("compose exec -T cache ls /data").stdout, "");
}

#[test]
fn a_project_takes_its_data_to_another_home_host_and_never_starts_without_it() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V26], NO_RESOLVER) else { return };
    let [h1, h2] = hosts.all();
    start_cluster(&[h1, h2], 1);
    let cache = Project::new(h1, "cache", CACHE);
    drain_anonymous_volumes(&cache, h2);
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

    let old = rejoin::fill_host(h1, h2);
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

    rejoin::no_container_runs_unseen(&old, h2);
}
