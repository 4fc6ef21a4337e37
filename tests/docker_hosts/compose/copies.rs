//! An operator's routines on a replicating database, and what it does without Portolan's agents.
//!
//! The database is a stand-in: its primary has the file `leads`, and an empty copy fetches the row from `db`.

use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};

const SINGLE: &str = "
services:
  db:
    image: box:1
    command: httpd -f -h /data
    stop_signal: KILL
    volumes: ['data:/data']
    deploy: {placement: {constraints: [$PLACE]}}
volumes: {data: {}}
";
const COPIES: &str = "
services:
  db:
    image: box:1
    command: sh -c 'until [ -s /data/row ] || wget -qO /data/row db/row; do sleep 1; done; hostname >/data/name; exec httpd -f -h /data'
    restart: always
    stop_signal: KILL
    volumes: ['data:/data']
    deploy: {replicas: 2}
    healthcheck: {test: [CMD, test, '!', -e, /data/stuck], interval: 2s, retries: 1}
    x-store: true
    x-primary: {test: test -e /data/leads, interval: 1s}
    x-backup: true
volumes: {data: {x-per-copy: true}}
";

/// Copy 1 is on the worker, and copy 2 on the server.
struct Story<'a> {
    server: &'a Host,
    worker: &'a Host,
    app: Project<'a>,
}

#[test]
fn no_routine_costs_a_row_and_the_database_needs_no_agent() {
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::V28], NO_RESOLVER) else { return };
    let [server, worker] = hosts.all();
    start_cluster(&[server, worker], 1);
    let story = Story { server, worker, app: Project::new(server, "app", SINGLE) };

    story.up_names_what_the_loss_of_a_host_would_stop();
    story.one_volume_becomes_two();
    story.rename_the_key();
    story.test_a_backup();
    story.stop_the_agents();
    story.a_former_primary_returns();
    story.restore_a_snapshot();
    story.a_replica_loses_its_volume();
    story.two_volumes_become_one();
}

impl Story<'_> {
    fn in_copy(&self, number: u32, line: &str) -> String {
        let host = if number == 1 { self.worker } else { self.server };
        host.run(&format!("docker exec app-db-{number} sh -c '{line}'")).stdout
    }

    /// Waits until copy 2 reads this text at an address.
    fn await_page(&self, address: &str, text: &str) {
        let line = format!("[ $(docker exec app-db-2 timeout 3 wget -qO- {address}) = {text} ]");
        self.server.wait_for_success(&line, seconds(30));
    }

    fn up_names_what_the_loss_of_a_host_would_stop(&self) {
        let notes = Project::new(self.server, "notes", SINGLE);
        let notes = Project { prelude: "export PLACE=node.platform.os==linux", ..notes };
        for is_new in [true, false] {
            let up = notes.shell("compose up -d");
            let last = up.stderr.lines().last().unwrap_or_default();
            let is_named =
                last.starts_with("The loss of h1 would stop db. Prevented by: x-standby");
            assert_eq!(is_named, is_new, "{up:?}");
        }

        let again = notes.shell("compose down; compose up -d; compose down -v");
        assert!(again.contains("would stop db"), "{again:?}");
    }

    fn one_volume_becomes_two(&self) {
        self.app.shell("PLACE=node.hostname==h2 compose up -d");
        self.in_copy(1, "echo first >/data/row; touch /data/leads");
        self.app.write("compose.yaml", COPIES);
        self.app.fails("compose up -d", &["--convert"]);

        let forecast = self.app.shell("compose up -d --convert --dry-run");
        assert!(forecast.contains("app_data to app_data-1 on h2"), "{forecast:?}");
        assert_eq!(self.in_copy(1, "ls /data | xargs"), "leads row");

        let converted = self.app.shell("compose up -d --wait --convert");
        assert!(converted.contains("only one server"), "{converted:?}");
        self.await_page("db-2/row", "first");

        self.app.fails(
            "sed 's/^  db:/  pg:/; /x-primary/d; /x-backup/d' compose.yaml | compose -f - up -d",
            &["two servers ruin one folder"],
        );
        self.app.fails("portolan node rm -refill -yes h2", &["Nothing has changed", "app_data-1"]);
        self.app.fails("portolan node rm h2", &["may be only in app_data-1"]);
    }

    /// `COPIES` has the former name of `x-per-replica`.
    fn rename_the_key(&self) {
        let ids = || {
            let first = self.worker.run("docker ps -qf name=app-db-1").stdout;
            [first, self.server.run("docker ps -qf name=app-db-2").stdout]
        };
        let before = ids();
        assert!(before.iter().all(|id| !id.is_empty()), "{before:?}");

        self.app.write("compose.yaml", &COPIES.replace("x-per-copy", "x-per-replica"));
        self.app.shell("compose up -d --wait");
        assert_eq!(ids(), before);
    }

    fn test_a_backup(&self) {
        let tested =
            self.app.shell("portolan backup now; portolan backup test db; portolan backup ls");
        assert!(tested.contains("one replica keeps running") && tested.contains("only started"));
    }

    fn stop_the_agents(&self) {
        self.server.stop_agent();
        assert_eq!(self.in_copy(1, "timeout 5 wget -qO- app-db-2/name"), "db-2");
        self.server.restart_agent();
        wait_for_cluster(self.server, 2, 1);

        // This is longer than the lease of a host.
        self.worker.stop_agent();
        let stopped = Instant::now();
        let served = || {
            assert_eq!(self.in_copy(2, "timeout 5 wget -qO- db/name"), "db-1");
            stopped.elapsed()
        };
        wait_until("the lease has ended", seconds(30), served, |time| *time > seconds(15));
        assert_eq!(self.in_copy(1, "timeout 5 wget -qO- db-2/name"), "db-2");

        self.worker.restart_agent();
        self.worker.wait_for_success("! docker exec app-db-1 grep db-2 /etc/hosts", seconds(30));
    }

    fn a_former_primary_returns(&self) {
        self.app.shell("portolan snapshot save night.snap");
        self.worker.run("docker stop app-db-1");
        self.in_copy(2, "echo second >/data/row; touch /data/leads");
        self.app.wait_for("portolan volume ls | grep 'app_data-2 .*newest'", seconds(30));

        self.in_copy(2, "rm /data/leads; touch /data/stuck");
        self.app.wait_for("compose ps | grep 'db-2 .*unhealthy'", seconds(30));
        self.worker.run("docker start app-db-1");
        let passes = || self.worker.agent_log().contains("claims_primary=true");
        wait_until("the former primary passes its test", seconds(30), passes, |passes| *passes);
        assert!(
            !self.server.try_run("docker exec app-db-2 timeout 3 wget -qO- db/row").succeeded()
        );

        self.in_copy(2, "touch /data/leads; rm /data/stuck");
        self.await_page("db/row", "second");
        self.app.fails("portolan volume refill app_data-1", &["-yes agrees"]);
        self.app.shell("portolan volume refill -yes app_data-1");
        self.await_page("db-1/row", "second");
    }

    fn restore_a_snapshot(&self) {
        let ask = |request: &str| {
            let head =
                format!("{request} /v1/kv/leader?raw HTTP/1.0\\r\\nX-Consul-Token: %s\\r\\n");
            let text = format!("{head}Content-Length: 4\\r\\n\\r\\ndb-2");
            self.in_copy(
                2,
                &format!(
                    "{{ printf \"{text}\" $CONSUL_HTTP_TOKEN; sleep 1; }} | nc 127.0.0.1 8500"
                ),
            )
        };
        assert!(ask("PUT").ends_with("true"));

        self.app.shell("portolan snapshot restore night.snap");
        assert!(ask("GET").ends_with("db-2"));
        self.app.shell("portolan volume ls | grep 'app_data-2 .*newest'");
    }

    fn a_replica_loses_its_volume(&self) {
        self.in_copy(2, "rm /data/leads");
        self.app.wait_for("! compose ps | grep '(primary)'", seconds(30));
        self.worker.stop_agent();
        self.worker.run("docker rm -f app-db-1 && docker volume rm app_data-1");
        self.worker.restart_agent();
        self.app.wait_for("compose ps -a | grep 'app_data-1 is gone'", seconds(30));

        self.in_copy(2, "touch /data/leads");
        self.await_page("db-1/row", "second");
    }

    fn two_volumes_become_one(&self) {
        self.in_copy(2, "echo third >/data/row");
        self.app.write("compose.yaml", SINGLE);
        let convert = "PLACE=node.hostname!=none compose up -d --convert";
        self.app.fails(convert, &["--accept x-backup"]);
        self.in_copy(2, "true");

        self.app.shell(&format!("{convert} --accept x-backup"));
        assert_eq!(self.server.run("docker exec app-db-1 cat /data/row").stdout, "third");
    }
}
