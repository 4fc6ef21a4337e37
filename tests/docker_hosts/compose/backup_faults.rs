//! A real PostgreSQL on a disk that is 80 % full is backed up under load. Its backup is tested, damaged and repaired.

use super::fleet::{NO_RESOLVER, Project, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::skip;

const IMAGE: &str = "${PEERS:-$HOME/.cache/portolan-peers}/images/postgres.tar";
const YAML: &str = "
services:
  db:
    image: postgres:15
    command: -c shared_buffers=16MB
    environment: {POSTGRES_HOST_AUTH_METHOD: trust, PGUSER: postgres, PGHOST: localhost}
    healthcheck: {test: psql -c 'SELECT 1', interval: 30s, timeout: 20s, start_period: 2m, start_interval: 1s}
    volumes: ['data:/var/lib/postgresql/data']
    deploy: {placement: {constraints: [node.labels.db==yes]}}
    #x-backup: {max_pause: 2m}
volumes: {data: {}}
";
/// The volumes and the working copies get a small disk, which the images don't share. Without a mount of its own, the
/// Engine's folder would get one that hides these.
const SMALL_DISK: &str = "mkdir -p $FOLDER/small; mount -t tmpfs -o size=200m small $FOLDER/small
    mount --bind --make-shared $FOLDER/data $FOLDER/data
    for name in volumes portolan-backups; do mkdir -p $FOLDER/{small,data}/$name; mount --bind $FOLDER/{small,data}/$name; done";

#[test]
fn a_backup_of_a_full_disk_passes_its_test_until_it_is_damaged() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 2], NO_RESOLVER) else { return };
    let [h1, h2] = hosts.all();
    if !h1.try_run(&format!("test -f {IMAGE}")).succeeded() {
        return skip("PostgreSQL", "run 'tests/hosts/images get'");
    }
    h2.boot_again(Engine::V28, SMALL_DISK, NO_RESOLVER);
    h2.run(&format!("docker load -qi {IMAGE}"));
    start_cluster(&[h1, h2], 1);
    let target = hosts.folder().join("target").display().to_string();
    let pg = Project::new(h1, "pg", YAML);
    pg.fails("portolan backup target set /srv/nas", &["h2 doesn't share this folder"]);
    pg.shell("portolan node label h2 db=yes");
    pg.shell(&format!(
        "portolan backup target set {target}; compose up -d --wait; compose exec -T db pgbench -iq"
    ));
    pg.shell("compose exec -T db sh -c 'cd /var/lib/postgresql/data; echo row >sparse; truncate -s 64M sparse'");
    h2.run(&format!(
        "cd {}; fallocate -l $(($(df -m --output=avail . | tail -n 1) - 40))M filler",
        h2.file("small").display()
    ));

    back_up_under_load(&pg, h2);
    pg.shell("portolan node label h1 db=yes");
    let probe = "psql -Atc \"SELECT count(*) > 0 FROM pgbench_history\" | grep t && du -m /var/lib/postgresql/data/sparse | grep -w ^1";
    assert!(
        pg.shell(&format!("portolan backup test -command '{probe}' db"))
            .contains("on h1, the command has succeeded")
    );
    assert_eq!(h1.run("docker ps -aq; docker volume ls -q").stdout, "");

    h1.run(&format!("for file in {target}/hosts/*/data/*/*; do dd if=/dev/zero of=$file bs=1k count=4 conv=notrunc; done"));
    pg.fails("portolan backup test db", &["has failed: h1: restic"]);
    pg.fails("portolan backup now db", &["backup repair"]);
    pg.fails(
        "portolan status",
        &["the test of the backup of pg/db", "the check of the backups of h2"],
    );
    assert!(pg.shell("portolan backup repair").contains("go to a new repository"));
    assert!(pg.shell("portolan backup test db").contains("has passed its health check"));
    h1.wait_for_success("! portolan status | grep 'has failed'", seconds(30));
}

fn back_up_under_load(pg: &Project<'_>, host: &Host) {
    host.run("docker run -d --name load --network pg_default --entrypoint pgbench postgres:15 -h db -U postgres -nC -R 20 -T 9000 postgres");
    pg.wait_for(
        "compose exec -T db psql -Atc 'SELECT count(*) > 5 FROM pgbench_history' | grep t",
        seconds(30),
    );
    let saved = pg
        .shell("sed -i s/#x-backup/x-backup/ compose.yaml; compose up -d; portolan backup now db");
    println!("{}", saved.stderr);
    assert!(saved.contains("h2 has no room for a working copy"));
    let load = host.run("docker kill load; docker logs load; docker rm -fv load");
    assert!(!load.contains("error") && !load.contains("abort"), "{load:?}");
}
