//! The volume of a real PostgreSQL is backed up, restored and moved, also while hosts lose power.
//!
//! `PORTOLAN_VOLUME_MB=1000` sets its size, and prints speed and memory beside those of `tar | nc`.
//! `PORTOLAN_VOLUME_CUTS=12` cuts the power of each host at each moment of a move, and then forgets the volume.

use tokio::time::Instant;

use super::failover::{leader, others};
use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::docker_hosts::ssh::{SSHD, set_up_ssh};
use crate::harness::{setting, skip};

const IMAGE: &str = "${PEERS:-$HOME/.cache/portolan-peers}/images/postgres.tar";
const YAML: &str = "
services:
  db:
    image: postgres:15
    restart: always
    command: -c wal_level=minimal -c max_wal_senders=0 -c shared_buffers=16MB
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: ['data:/var/lib/postgresql/data']
volumes: {data: {}}
";
/// Old data as 0.7.0 has left it.
const EARLIER_OLD_DATA: &str = "src=early.old-1,dst=/old,volume-label=portolan.old=early";
const SQL: &str =
    r#"sql() { portolan compose exec -T db psql -h localhost -U postgres -qAtc "$1"; }"#;
const ROWS: &str = "sql 'SELECT count(*), sum(hashtext(text)) FROM rows'";

#[test]
fn a_database_is_backed_up_restored_and_moved_with_all_rows() {
    let engines = [Engine::V28, Engine::V28, Engine::V26, Engine::Absent];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };
    let ([h1, h2, h3, laptop], servers) = (hosts.all(), &hosts.all()[..3]);
    if !h1.try_run(&format!("test -d {SSHD} -a -f {IMAGE}")).succeeded() {
        return skip("volumes", "run 'tests/hosts/engines get' and 'tests/hosts/images get'");
    }
    set_up_ssh(h1, laptop, &hosts.folder().join("key").display().to_string());
    std::thread::scope(|scope| {
        for host in servers {
            scope.spawn(|| host.run(&format!("docker load -qi {IMAGE}")));
        }
        h2.run("docker volume create --label kept=yes pg_data");
        h3.run(&format!(
            "docker run --rm --network none --mount {EARLIER_OLD_DATA} box:1 touch /old/row"
        ));
        start_cluster(&[h1, h2, h3], 3);
    });
    let pg = Project { prelude: SQL, ..Project::new(h1, "pg", YAML) };
    let number = |name| setting(name).map(|it| it.parse::<usize>().unwrap());
    let rows = number("PORTOLAN_VOLUME_MB").unwrap_or(10) * 1000;
    pg.fails("compose up -d", &["pg_data (h2)", "--accept pg_data"]);
    pg.shell("compose up -d --accept pg_data");
    pg.wait_for("sql 'SELECT 1'", seconds(60));
    pg.shell(&format!(
        "sql 'CREATE TABLE rows AS SELECT repeat(md5(n::text), 30) AS text FROM generate_series(1, {rows}) n'"
    ));
    let over_ssh = format!(
        "export HOME=/run/home XDG_CONFIG_HOME= PORTOLAN_HOST=ssh://admin@{}",
        h1.address()
    );
    protect_earlier_old_data(&pg, h3);
    work_without_a_service(&pg, h3);
    restore_archives_of_other_programs(&pg);
    back_up_and_restore(&pg, &Project { prelude: &over_ssh, ..pg.on(laptop) });
    if number("PORTOLAN_VOLUME_MB").is_some() {
        measure(&pg, [h1, h2, h3], "a link without a limit");
        for host in servers {
            host.run("tc qdisc add dev eth0 root tbf rate 1gbit burst 1mb latency 20ms");
        }
        measure(&pg, [h1, h3, h2], "1 Gbit/s");
    } else {
        move_to_h3(&pg, servers);
    }
    let cuts = number("PORTOLAN_VOLUME_CUTS");
    for round in 0..cuts.unwrap_or(1) {
        cut_during_a_move(&pg, servers, round);
    }
    if cuts.is_some() {
        lose_the_host(&pg, servers);
    }
}

fn rows(pg: &Project<'_>) -> String {
    pg.wait_for(ROWS, seconds(90)).stdout
}

/// Adds a row, so that each earlier copy of the data differs.
fn add_row(pg: &Project<'_>) -> String {
    pg.shell("sql 'INSERT INTO rows VALUES (now())'");
    rows(pg)
}

fn name(host: &Host) -> String {
    host.run("hostname").stdout
}

fn protect_earlier_old_data(pg: &Project<'_>, h3: &Host) {
    h3.wait_for_success("docker volume inspect early.old-1 | grep size", seconds(60));
    h3.run("docker volume prune -af");
    pg.wait_for("portolan volume backup early.old-1 - | tar -t | grep row", seconds(30));
    pg.shell("portolan volume rm early.old-1");
}

fn work_without_a_service(pg: &Project<'_>, h3: &Host) {
    let restored = pg.shell(
        "tar -c compose.yaml | portolan volume restore -host h3 loose - >&2
         portolan volume backup loose loose.tgz; tar -xzOf loose.tgz ./compose.yaml",
    );
    assert_eq!(restored.stdout, YAML.trim_end());
    h3.run(
        "docker create --name other -v loose:/data box:1
         docker volume create -o type=tmpfs -o device=tmpfs in-memory",
    );
    pg.fails("portolan volume move loose h1", &["other has loose, and Portolan did not start it"]);
    pg.fails("portolan volume backup -host h3 in-memory - >/dev/null", &["has the option"]);
    pg.fails("portolan volume rm loose", &["not old data", "--yes"]);
    h3.run("docker rm other; docker volume rm in-memory");
    pg.shell("portolan volume rm -yes loose");
}

fn restore_archives_of_other_programs(pg: &Project<'_>) {
    let restore = "portolan volume restore -host h3";
    pg.shell("mkdir top; echo x >top/a; ln top/a top/b");
    pg.fails(&format!("tar -c top | {restore} unplaced -"), &["--folder \"top\""]);
    pg.shell(&format!("(tar -cz top; head -c 9000 /dev/zero) | {restore} -folder . padded -"));
    pg.fails(
        &format!("tar -c top compose.yaml | {restore} -folder top refused -"),
        &["\"compose.yaml\" is not in the folder"],
    );
    let listed = pg.shell(&format!(
        "tar -cJf top.txz --format=posix --pax-option='comment=portolan userns-remap 100000:200000' \
             --owner=:100007 --group=:200008 top
         {restore} -folder top stripped top.txz >&2
         portolan volume backup stripped - | tar -tv --numeric-owner | awk '{{ print $2, $6 }}' | sort"
    ));
    assert_eq!(listed.stdout, "7/8 ./\n7/8 ./a\n7/8 ./b");
    pg.shell("portolan volume rm -yes padded; portolan volume rm -yes stripped");
}

fn back_up_and_restore(pg: &Project<'_>, laptop: &Project<'_>) {
    let saved = rows(pg);
    let of_running = pg.shell("portolan volume backup pg_data - | tar -t");
    assert!(of_running.contains("postmaster.pid"), "{of_running:?}");
    pg.shell("compose exec -T db ln -s /run/postgresql /var/lib/postgresql/data/socket");
    let backup = laptop.shell("portolan volume backup -stop pg_data pg.tar; stat -c %a pg.tar");
    assert!(backup.stdout == "600" && backup.contains("needs --trust"), "{backup:?}");
    assert!(!laptop.shell("tar -tf pg.tar").contains("postmaster.pid"), "it had stopped");
    laptop.send("pg.tar", pg);
    assert_eq!(rows(pg), saved);
    let later = add_row(pg);

    let started = pg.field("db", "StartedAt");
    pg.fails("portolan volume restore pg_data pg.tar", &["-replace"]);
    pg.fails("portolan volume restore -replace pg_data pg.tar", &["\"./socket\" leads outside"]);
    pg.fails(
        "head -c 5120000 pg.tar | portolan volume restore -replace -trust pg_data -",
        &["cut off"],
    );
    pg.fails(
        "tar -czPf up.tgz --transform s,^,../, compose.yaml; portolan volume restore -replace -trust pg_data up.tgz",
        &["\"../compose.yaml\" leads outside"],
    );
    pg.fails("portolan volume rm -yes pg_data", &["has the data of pg/db"]);
    pg.fails("portolan volume backup -host h3 pg_data none.tar", &["no volume pg_data"]);
    assert_eq!((rows(pg), pg.field("db", "StartedAt")), (later, started));
    pg.shell("[ -z \"$(find . -name 'none.tar*')\" ]");

    laptop.shell("portolan volume restore -replace -trust pg_data - <pg.tar");
    assert_eq!(rows(pg), saved);
    assert_eq!(remove_old(pg), ["h2"]);
}

/// Waits until the hosts have tidied up, deletes all old data, and returns its hosts.
fn remove_old(pg: &Project<'_>) -> Vec<String> {
    let is_tidy = r#"portolan volume ls >list; [ $(grep -vc '^pg_data.old-' list) = 2 ] &&
        curl -s --unix-socket /run/portolan/admin.sock 'http://a/v1/internal/compose/volumes?transfers' |
        grep -q '"leftovers":{}'"#;
    pg.wait_for(is_tidy, seconds(90));
    let remove =
        "portolan volume ls | awk '$4 == \"old\" { print $1, $2 }' | while read name host; do
        portolan volume rm $name -host $host >&2; echo $host; done";
    pg.shell(remove).stdout.lines().map(str::to_owned).collect()
}

fn move_to_h3(pg: &Project<'_>, servers: &[Host]) {
    let before = add_row(pg);
    let moved = std::thread::scope(|scope| {
        let moving =
            scope.spawn(|| pg.shell("script -qec 'portolan volume move pg_data h3' /dev/null"));
        while !moving.is_finished() {
            prune(servers);
        }
        moving.join().unwrap()
    });
    assert!(moved.contains("%  ") && moved.contains("Moved pg_data to h3"), "{moved:?}");
    assert_eq!((rows(pg), pg.field("db", "Host").concat()), (before, "h3".to_owned()));
    assert!(servers[2].run("docker volume inspect pg_data").contains("\"kept\": \"yes\""));
    let events = pg.shell("compose events --since 1 --until $(($(date +%s) + 1))");
    assert!(events.contains("the copy is verified"), "{events:?}");
    pg.wait_for("portolan volume ls | grep '^pg_data.old-'", seconds(90));
    prune(servers);
    assert_eq!(remove_old(pg), ["h2"]);
}

fn prune(servers: &[Host]) {
    for host in servers {
        host.run("docker volume prune -af");
    }
}

/// The rounds go through the source, the target and the leader, and through four moments.
fn cut_during_a_move(pg: &Project<'_>, servers: &[Host], round: usize) {
    let (role, moment) = (["target", "source", "leader"][round % 3], (round / 3 + 1) % 4);
    let leads = leader(servers, false);
    if role == "leader" && std::ptr::eq(leads, pg.host_of("db", servers)) {
        pg.shell(&format!("portolan volume move pg_data {}", name(others(servers, leads)[0])));
        remove_old(pg);
    }
    rows(pg);
    let source = pg.host_of("db", servers);
    let target = others(servers, source).into_iter().rfind(|it| !std::ptr::eq(*it, leads)).unwrap();
    let victim = [target, source, leads][round % 3];
    let pg = &pg.on(others(servers, victim)[0]);
    let (before, to) = (add_row(pg), name(target));
    pg.shell(&format!("portolan volume move -detach pg_data {to}"));
    let (what, condition) = [
        ("the users stop", "true"),
        ("the data arrives", "[ -n \"$(echo pg_data*/_data/*)\" ]"),
        ("the copy gets its name", "[ -e pg_data ]"),
        ("the users start", "[ -n \"$(docker ps -aq)\" ]"),
    ][moment];
    let folder = target.file("data/volumes");
    target.run(&format!(
        "cd {}; shopt -s nullglob; until {condition}; do sleep 0.01; done",
        folder.display()
    ));
    victim.power_off();
    // Every other time, the host stays away until the leader has decided.
    let outcome = "portolan volume ls -json | grep -A3 '\"step\": [{]\\|\"step\": \"done\"'";
    if round % 2 == 1 {
        pg.wait_for(outcome, seconds(90));
    }
    victim.power_on_with_agent();
    wait_for_cluster(victim, 3, 3);
    pg.wait_for(outcome, seconds(90));
    assert_eq!(rows(pg), before, "{role}, while {what}");
    remove_old(pg);
    let state = pg.shell("portolan volume ls | grep '^pg_data '").stdout;
    println!("power cut of the {role} while {what}, on the way to {to}: {state}");
    assert!(role != "leader" || pg.field("db", "Host") == [to], "a new leader goes on");
}

/// A backup takes the place of a dead host's data. Then the next host is forgotten.
fn lose_the_host(pg: &Project<'_>, servers: &[Host]) {
    pg.shell("portolan volume backup -stop pg_data pg.tar");
    let saved = rows(pg);
    for host in servers {
        pg.send("pg.tar", &pg.on(host));
    }
    for restores in [true, false] {
        let victim = pg.host_of("db", servers);
        let (pg, gone) = (&pg.on(others(servers, victim)[0]), name(victim));
        add_row(pg);
        victim.power_off();
        pg.wait_for("portolan volume ls | grep 'the host is down'", seconds(60));
        if restores {
            pg.shell("portolan volume restore -host $(hostname) -replace -trust pg_data pg.tar");
        } else {
            pg.fails("portolan volume forget pg_data", &["EMPTY", "-yes"]);
            pg.shell("portolan volume forget -yes pg_data");
        }
        let observe = || pg.try_shell(ROWS);
        let expected = if restores { &saved } else { "does not exist" };
        wait_until("the database runs", seconds(90), observe, |it| it.contains(expected));
        victim.power_on_with_agent();
        wait_for_cluster(victim, 3, 3);
        assert_eq!(remove_old(pg), [gone]);
        assert!(observe().contains(expected));
    }
}

/// The commands run on the first host. The volume is on the second, and moves to the third.
fn measure(pg: &Project<'_>, servers: [&Host; 3], link: &str) {
    let [h1, source, target] = servers;
    let relocation = format!("move pg_data {}", name(target));
    let before = add_row(pg);
    pg.shell("compose stop");
    let pack = format!("tar -cC {} .", source.file("data/volumes/pg_data/_data").display());
    let unpack = "(mkdir plain; tar -xC plain; sync -f plain)";
    for (command, (from, sender), (to, receiver)) in [
        ("backup pg_data pg.tar", (source, pack.as_str()), (h1, "(cat >plain; sync plain)")),
        ("restore -replace -trust pg_data pg.tar", (h1, "cat pg.tar"), (source, unpack)),
        (&relocation, (source, &pack), (target, unpack)),
    ] {
        pg.shell("sync -f .");
        let plain = std::thread::scope(|scope| {
            let listener = scope.spawn(|| pg.on(to).shell(&format!("nc -dl 9000 | {receiver}")));
            to.wait_for_success("ss -ltn | grep :9000", seconds(10));
            let began = Instant::now();
            pg.on(from).shell(&format!("{sender} | nc -N {} 9000", to.address()));
            listener.join().unwrap();
            began.elapsed()
        });
        pg.on(to).shell("rm -r plain; sync -f .");
        let memory = |host: &Host, field: &str| -> u64 {
            let line = format!(
                "cd /proc/$(cat {}); awk '/^{field}/ {{ print $2 }}' status; echo 5 >clear_refs",
                host.file("agent.pid").display()
            );
            host.run(&line).stdout.parse().unwrap()
        };
        let idle: Vec<_> = servers.iter().map(|it| memory(it, "VmRSS")).collect();
        let output = pg.shell(&format!(
            "portolan volume {command} >&2 &
             while grep VmHWM /proc/$!/status; do sleep 0.2; done 2>/dev/null | tail -1 | tr -dc 0-9; wait $!"
        ));
        let more =
            servers.iter().zip(idle).map(|(it, idle)| memory(it, "VmHWM").saturating_sub(idle));
        let more: Vec<_> =
            more.chain([output.stdout.parse().unwrap()]).map(|it| it >> 10).collect();
        let load = h1.run("cut -d' ' -f1 /proc/loadavg").stdout;
        println!(
            "{}\n  tar | nc: {plain:.1?} over {link}, load {load}\n  MiB more than idle in the agents, and all of the command: {more:?}",
            output.stderr
        );
        assert!(more.iter().all(|it| *it < 100), "{more:?}");
        remove_old(pg);
    }
    pg.shell("compose start");
    assert_eq!((rows(pg), pg.field("db", "Host").concat()), (before, name(target)));
}
