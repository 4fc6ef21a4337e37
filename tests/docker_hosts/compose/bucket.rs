//! A real PostgreSQL under load is backed up to a real server of S3, and comes back after the loss of its home host, and of all hosts.
//!
//! `PORTOLAN_BACKUP_MB=1000` sets its size, and prints figures beside those of restic. `PORTOLAN_BACKUPS=20` restores so many backups.
//! With `PORTOLAN_REFLINKS=1`, the database's host has XFS. `PORTOLAN_BACKUP_CUTS=1` adds power cuts and a target that vanishes.

use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::{setting, skip};

const PEERS: &str = "${PEERS:-$HOME/.cache/portolan-peers}";
const SECRET: &str = "secret-of-the-bucket";
const YAML: &str = "
services:
  db:
    image: postgres:15
    restart: always
    command: -c shared_buffers=16MB -c max_wal_size=128MB
    environment: {POSTGRES_HOST_AUTH_METHOD: trust, PGUSER: postgres, PGHOST: localhost}
    volumes: ['data:/var/lib/postgresql/data', './uploads:/uploads', './site:/site:ro']
    x-backup: {every: 1h, keep: {last: 100}}
volumes: {data: {}}
";
/// Its data is in memory, so each new container makes a database with the present password.
const WITH_SECRETS: &str = "
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD: '${PASSWORD:?}', POSTGRES_INITDB_ARGS: --no-sync}
    tmpfs: /var/lib/postgresql/data
    secrets: [key]
    deploy: {update_config: {monitor: 0s}, rollback_config: {monitor: 0s}}
secrets: {key: {external: true, name: tls.key}}
";
const FILES: &str = "
    mkdir -p site uploads/sub; head -c 2M /dev/urandom >site/photo; cd uploads
    echo one >sub/file; ln sub/file twin; ln -s /nowhere link; chown -hR 70:71 .; chmod 4710 twin; cd ..";
const LISTING: &str = "find . -printf '%p %y %m %U:%G %n %l\\n' | sort; cat twin";
/// Prints `t` and the number of transactions if each is in all four tables or in none.
const BALANCES: &str = "sql 'SELECT sum(delta) = ALL (SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(tbalance)
    FROM pgbench_tellers UNION SELECT sum(bbalance) FROM pgbench_branches), count(*) FROM pgbench_history'";

fn number(name: &str) -> Option<u32> {
    setting(name).map(|text| text.parse().unwrap())
}

#[test]
fn a_database_comes_back_from_a_bucket() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 3], NO_RESOLVER) else { return };
    let [h1, h2, h3] = hosts.all();
    if !h1
        .try_run(&format!("test -x {PEERS}/recipes/bin/minio -a -f {PEERS}/images/postgres.tar"))
        .succeeded()
    {
        return skip("a bucket", "run 'tests/peers/get --clients' and 'tests/hosts/images get'");
    }
    if setting("PORTOLAN_REFLINKS").is_some() {
        h2.boot_on_xfs();
    }
    h2.run(&format!("docker load -qi {PEERS}/images/postgres.tar"));
    h3.run("mkdir /srv/s3; mount -t tmpfs -o size=16g s3 /srv/s3");
    start_bucket(h3);
    start_cluster(&[h1, h2], 1);
    let password = hosts.folder().join("password").display().to_string();
    let prelude = format!(
        "export AWS_ACCESS_KEY_ID=key-of-the-bucket AWS_SECRET_ACCESS_KEY={SECRET} RESTIC_PASSWORD_FILE={password}
         export XDG_CACHE_HOME=/run/cache URL=s3:http://{}:9000/backups/fleet
         export RESTIC_REPOSITORY=$URL/hosts/$(cat {})
         sql() {{ portolan compose -p pg exec -T db psql -qAtc \"$1\"; }}",
        h3.address(),
        h2.file("agent/node-id").display()
    );
    let pg = Project { prelude: &prelude, ..Project::new(h1, "pg", YAML) };
    pg.fails("AWS_SECRET_ACCESS_KEY=wrong portolan backup target set $URL", &["can't be used"]);
    pg.shell("portolan backup target set $URL | sed -n 's/^Password: //p' >$RESTIC_PASSWORD_FILE");
    let files = pg.shell(&format!("{FILES}; cd uploads; {LISTING}")).stdout;
    pg.shell("compose create; compose home h2; compose start; mv uploads site /run");
    pg.wait_for("sql 'SELECT 1'", seconds(60));
    let scale = number("PORTOLAN_BACKUP_MB").map_or(1, |size| size / 17);
    pg.shell(&format!("portolan backup now; compose exec -T db pgbench -iq -s {scale}"));
    if scale > 1 {
        measure(&pg, h2);
    }
    back_up_under_load(&pg, h2);
    if setting("PORTOLAN_BACKUP_CUTS").is_some() {
        meet_faults(&pg, h2, h3);
    }
    let keys = change_secrets(h1, h2);
    let rows = pg.shell(&format!("portolan backup now >&2; {BALANCES}")).stdout;
    let by_restic = pg.shell(&format!(
        "restic -q check --read-data >&2; restic -q restore latest -i /paths -t /run/restored >&2; cd /run/restored/paths/*; {LISTING}"
    ));
    assert_eq!(by_restic.stdout, files);
    let assert_is_back = |pg: &Project<'_>, what: &str, line: &str| {
        let began = Instant::now();
        println!("{}", pg.shell(line).stdout);
        assert_eq!(pg.wait_for(BALANCES, seconds(60)).stdout, rows);
        println!("{what}: {:.1?} until the database answers", began.elapsed());
        assert_eq!(
            pg.shell(&format!(
                "compose exec -T db cat /site/photo | cmp - site/photo; cd uploads; {LISTING}"
            ))
            .stdout,
            files
        );
    };

    h2.power_off();
    assert_is_back(&pg, "the loss of the home host", "portolan node rm -restore -yes h2");
    pg.shell("portolan backup now");
    h1.power_off();
    let new = pg.on(h3);
    assert_is_back(&new, "the loss of all hosts", &prepare_rebuild(&new));
    keys.on(h3).shell("compose up -d");
    assert_has_password(&keys.on(h3), "second-password");
    assert!(new.shell("portolan backup check").contains("the check of the backups of the cluster"));
    assert!(
        new.shell("restic -r $URL/cluster-2 dump --tag lineage latest /content")
            .contains(r#""parent":1"#)
    );
    let password = std::fs::read_to_string(password).unwrap();
    for log in hosts.all().iter().map(Host::agent_log) {
        assert!(
            [SECRET, password.trim(), "second-password"].iter().all(|value| !log.contains(value))
        );
    }
}

/// Leaves a project that is down, and whose secrets only the cluster has.
fn change_secrets<'a>(server: &'a Host, other: &Host) -> Project<'a> {
    let keys = Project { prelude: "set -e", ..Project::new(server, "keys", WITH_SECRETS) };
    keys.write(".env", "PASSWORD=first-password");
    keys.fails("compose up -d", &["portolan secret set -p keys tls.key"]);
    keys.shell(r"printf 'no\377text' | portolan secret set tls.key; portolan secret set --from-env-file .env; compose up -d");
    let before = keys.field("db", "ID");
    keys.shell(
        "mkdir -p ../clone/keys; cp compose.yaml ../clone/keys; cd ../clone/keys; compose up -d",
    );
    assert_eq!(keys.field("db", "ID"), before);
    other.run(&format!(
        "! grep -rqs first-password /run/portolan {}",
        other.file("agent").display()
    ));

    keys.shell("echo second-password | portolan secret set PASSWORD; compose up -d");
    assert_has_password(&keys, "second-password");
    keys.shell("compose rollback --accept PASSWORD");
    assert_has_password(&keys, "first-password");
    keys.shell("rm .env; compose down");
    keys
}

fn assert_has_password(keys: &Project<'_>, password: &str) {
    let login =
        format!("compose exec -T -e PGPASSWORD={password} db psql -h db -U postgres -c 'SELECT 1'");
    keys.wait_for(&login, seconds(30));
    keys.shell(r"compose exec -T db cat /run/secrets/key | cmp - <(printf 'no\377text')");
}

fn start_bucket(host: &Host) {
    host.run(&format!(
        "env HOME=/run MINIO_ROOT_USER=key-of-the-bucket MINIO_ROOT_PASSWORD={SECRET} MINIO_BROWSER=off MINIO_UPDATE=off \
         setsid -f {PEERS}/recipes/bin/minio server --quiet /srv/s3 >/run/minio.log 2>&1 </dev/null"
    ));
    host.wait_for_success("curl -fs 127.0.0.1:9000/minio/health/cluster", seconds(30));
}

/// Returns the command that restores. A host without systemd needs it twice.
fn prepare_rebuild(new: &Project<'_>) -> String {
    let (host, config) = (new.host, new.host.file("config").display().to_string());
    host.run(&format!(
        r#"mkdir {config}; echo 'data_dir = "{}"' >{config}/own.hcl"#,
        host.file("agent").display()
    ));
    let create = format!(
        "portolan cluster create -restore $URL -no-start -config-dir={config} -bind={}",
        host.address()
    );
    new.fails(&format!("{create} <<<guess"), &["wrong password"]);
    let create = format!("{create} -password-file $RESTIC_PASSWORD_FILE");
    assert!(new.shell(&create).contains("Nothing is restored yet"));
    host.start_agent(&format!("-config-dir={config}"));
    create
}

fn back_up_under_load(pg: &Project<'_>, host: &Host) {
    // Each transaction has a new connection through the service's address.
    host.run("docker run -d --name load --network pg_default --entrypoint sh postgres:15 -c '
        until pg_isready -h db; do sleep 1; done; exec pgbench -h db -U postgres -nC -c 2 -R 50 -T 9000 postgres'");
    pg.wait_for("sql 'SELECT count(*) > 20 FROM pgbench_history' | grep t", seconds(30));
    let count = number("PORTOLAN_BACKUPS").unwrap_or(1);
    for _ in 0..count {
        println!(
            "{}",
            pg.shell("portolan backup now db >&2; portolan backup ls | grep pg/db").stdout
        );
    }
    if setting("PORTOLAN_BACKUP_MB").is_some() {
        let copy = host.run(
            "cd $(docker volume inspect -f '{{.Mountpoint}}' pg_data); mkdir ../copy; TIMEFORMAT=%R
             for round in 1 2 3; do
                 sync -f .; files=$(find . -type f -newermt '-1 second'); time cp -a --parents $files ../copy; rm -r ../copy/*
             done; rmdir ../copy",
        );
        println!("cp of the files that change, in seconds: {}", copy.stderr.replace('\n', " "));
    }
    let load = host.run("docker kill load; docker logs load; docker rm -fv load");
    assert!(!load.contains("error") && !load.contains("abort"), "{load:?}");
    let mut last = 0;
    for id in
        pg.shell(&format!("portolan backup ls db | tail -n {count} | cut -c1-8")).stdout.lines()
    {
        pg.shell(&format!("portolan backup restore -yes db {id}"));
        let balances = pg.wait_for(BALANCES, seconds(60)).stdout;
        let transactions: u32 = balances.strip_prefix("t|").expect(&balances).parse().unwrap();
        assert!(transactions > std::mem::replace(&mut last, transactions));
        host.run(
            "docker volume rm $(docker volume ls -qf name=.old-); rm -r /srv/pg/uploads.old-*",
        );
    }
}

/// Both repositories exist already, and ours has only the empty database.
fn measure(pg: &Project<'_>, host: &Host) {
    let (there, agent) = (pg.on(host), host.file("agent.pid").display().to_string());
    let time = |what: &str, project: &Project<'_>, line: &str| {
        let began = Instant::now();
        let output = project.shell(line);
        println!("{what}: {:.1?}\n{}", began.elapsed(), output.stdout);
    };
    pg.shell("sql CHECKPOINT; restic -q -r $URL/peer init; sync");
    let memory = format!(
        "ps -o rss= -p $(cat {agent}) -C restic | awk '{{ sum += $1 }} END {{ print int(sum / 1024) }}'"
    );
    let before = host.run(&memory).stdout;
    host.run(&format!("touch /run/sampling; while [ -e /run/sampling ]; do {memory}; sleep 0.3; done >/run/memory 2>&1 </dev/null &"));
    time("the first backup", pg, "portolan backup now db; portolan backup ls");
    let most = host.run("sort -n /run/memory | tail -n 1").stdout;
    println!(
        "MiB of the agent and restic: {before} before, at most {most}, {} after",
        host.run(&memory).stdout
    );
    time(
        "restic backup",
        &there,
        "restic -q -r $URL/peer backup $(docker volume inspect -f '{{.Mountpoint}}' pg_data); rm /run/sampling",
    );
    pg.shell("sql \"UPDATE pgbench_accounts SET filler = 'new' WHERE aid <= (SELECT max(aid) / 100 FROM pgbench_accounts)\"; sql CHECKPOINT");
    time("after 1 % has changed", pg, "portolan backup now db; portolan backup ls");
}

fn meet_faults(pg: &Project<'_>, host: &Host, bucket: &Host) {
    let grow = || {
        pg.shell(
            "compose exec -T db sh -c 'head -c 100M /dev/urandom >/var/lib/postgresql/data/new'",
        )
    };
    let fails_at = |verb: &str, line: &str, cause: &str, fault: &(dyn Fn() + Sync)| {
        let output = std::thread::scope(|scope| {
            scope.spawn(|| {
                halt_midway(host, verb);
                fault();
            });
            pg.try_shell(line)
        });
        println!("{}", output.stderr);
        assert!(
            !output.succeeded() && output.contains(cause) && !output.contains(SECRET),
            "{output:?}"
        );
    };
    let at_the_bucket = |line: &str| drop((bucket.run(line), host.run("pkill -CONT -x restic")));
    grow();
    fails_at("backup", "portolan backup now db", "connection refused", &|| {
        at_the_bucket("pkill -KILL -x minio");
    });
    start_bucket(bucket);
    let fill =
        "mount -o remount,size=$(($(df -k --output=used /srv/s3 | tail -n 1) + 20000))k /srv/s3";
    grow();
    fails_at("backup", "portolan backup now db", "no space left", &|| {
        at_the_bucket(fill);
    });
    bucket.run("mount -o remount,size=16g /srv/s3");
    for (verb, words) in [("backup", "now db"), ("prune", "check"), ("restore", "restore -yes db")]
    {
        let rows = pg.shell(BALANCES).stdout;
        fails_at(verb, &format!("portolan backup {words}"), "h2", &|| host.power_off());
        host.power_on_with_agent();
        wait_for_cluster(pg.host, 2, 1);
        assert_eq!(pg.wait_for(BALANCES, seconds(60)).stdout, rows);
    }
    pg.shell("compose exec -T db rm /var/lib/postgresql/data/new; portolan backup check");
}

/// Halts restic when it has written 20 MB. A pruning writes little, so a few requests after its lock are enough.
fn halt_midway(host: &Host, verb: &str) {
    let bytes = if verb == "prune" { 5_500 } else { 20_000_000 };
    host.run(&format!(
        "until pid=$(pgrep -f '^restic --quiet {verb}'); do sleep 0.02; done
         until {{ read -r; read -r _ written; }} </proc/$pid/io || exit; [ $written -gt {bytes} ]; do :; done; kill -STOP $pid"
    ));
}
