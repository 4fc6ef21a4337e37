//! An ordinary application gets `x-standby`, is drained, loses its host, is restored, and gives the standby up again.
//!
//! All commands run on the first host. It has the data only until the drain, so it never loses its power.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, running, start_cluster, wait_for_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::report_time;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The data is in a named volume, a bind mount and an anonymous volume.
const APP: &str = "
services:
  db:
    image: postgres-db
    command: sh -c '[ -e /data/db/PG_VERSION ] || initdb --no-sync -D /data/db; exec postgres -D /data/db'
    stop_signal: SIGINT
    restart: unless-stopped
    volumes: ['rows:/data']
  files:
    image: box:1
    command: httpd -f -h /uploads
    ports: ['8080:80']
    init: true
    restart: always
    volumes: ['./uploads:/uploads', /cache]
    x-backup: {test: false}
volumes: {rows: {}}
";
const KEY: &str = "x-standby: {max_loss: 10s, after: 10s}";
const MAX_LOSS: Duration = seconds(10);
const PSQL: &str = "compose exec -T db psql -Atq -U postgres -c";
const READ_FILES: &str = "compose exec -T files cat /uploads/note /cache/note | xargs";

struct Story<'a> {
    hosts: &'a [Host; 3],
    app: Project<'a>,
}

#[test]
fn an_ordinary_application_survives_a_drain_and_a_power_cut() {
    let engines = [Engine::V28, Engine::V28, Engine::V26];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };
    let story = Story::begin(hosts.all());
    story.convert_in();

    story.start_writer();
    story.drain();
    let victim = story.cut_the_power();
    story.bring_back(victim);
    story.stop_writer();

    story.restore_the_volume();
    story.restore_the_files();
    story.convert_out();
}

impl<'a> Story<'a> {
    /// Deploys the project without a standby, and gives it data.
    fn begin(hosts: &'a [Host; 3]) -> Self {
        let load = format!("docker load -qi $({ROOT}/tests/hosts/examples get postgres)");
        std::thread::scope(|scope| {
            for host in hosts {
                scope.spawn(|| host.run(&load));
            }
        });
        start_cluster(&hosts.each_ref(), 3);

        let story = Self { hosts, app: Project::new(&hosts[0], "app", APP) };
        story.app.shell("mkdir uploads; compose up -d");
        story.query("create table if not exists rows (id int primary key)");
        story.query("insert into rows values (0) on conflict do nothing");
        story.write_files("plain");
        story
    }

    /// Repeats a statement until the database takes it.
    #[track_caller]
    fn query(&self, text: &str) -> String {
        self.app.wait_for(&format!("{PSQL} '{text}'"), seconds(60)).stdout
    }

    fn stored(&self) -> BTreeSet<String> {
        self.query("select id from rows").lines().map(str::to_owned).collect()
    }

    fn write_files(&self, text: &str) {
        self.app.shell(&format!(
            "compose exec -T files sh -c 'echo {text} | tee /uploads/note >/cache/note'"
        ));
    }

    /// Asserts what the bind mount and the anonymous volume have, and that the owner finds the first one with `tar`.
    #[track_caller]
    fn assert_files(&self, text: &str) {
        assert_eq!(self.app.wait_for(READ_FILES, seconds(60)).stdout, format!("{text} {text}"));

        let archived = "tar -cC /srv/app uploads | tar -xO uploads/note";
        assert_eq!(self.app.host_of("files", self.hosts).run(archived).stdout, text);
    }

    fn active(&self) -> &'a Host {
        self.app.host_of("db", self.hosts)
    }

    /// Waits until the standby is ready on one of these hosts, given as a pattern.
    #[track_caller]
    fn await_standby(&self, hosts: &str) {
        let is_ready = format!(
            "{{ portolan status || true; }} | grep -E 'standby .*is on {hosts}(, [0-9]+ s behind|\\.|$)'"
        );
        self.app.wait_for(&is_ready, seconds(60));
    }

    fn convert_in(&self) {
        self.app.write("compose.yaml", &format!("{KEY}{APP}"));
        self.app.fails("compose up -d", &["--convert"]);
        self.app.shell("compose up -d --convert --yes");

        assert_eq!(self.query("select id from rows"), "0");
        self.assert_files("plain");
        self.app.shell(
            "portolan volume ls | grep '^app_rows.old-.* h1 '; grep plain uploads.old-*/note",
        );

        self.write_files("standby");
        self.await_standby("h[23]");
    }

    /// Inserts rows, and notes each one that the database has confirmed.
    fn start_writer(&self) {
        self.app.shell(&format!(
            r#"touch writing
               {{ row=0
                  while [ -e writing ]; do
                      row=$((row + 1))
                      ! timeout 5 portolan {PSQL} "insert into rows values ($row)" || echo $row >>written
                      sleep 0.2
                  done
                  touch ended; }} </dev/null &>writer.log &"#
        ));
        self.await_rows();
    }

    fn stop_writer(&self) {
        self.app.wait_for("rm -f writing; test -e ended", seconds(30));
    }

    fn written(&self) -> BTreeSet<String> {
        let text = std::fs::read_to_string(self.app.folder().join("written")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// The first further row may have been on its way.
    #[track_caller]
    fn await_rows(&self) {
        let before = self.written().len();
        let count = || self.written().len();
        wait_until("the writer writes", seconds(90), count, |count| *count > before + 1);
    }

    #[track_caller]
    fn assert_stored(&self, rows: &BTreeSet<String>) {
        assert_eq!(rows.difference(&self.stored()).next(), None);
    }

    fn drain(&self) {
        let began = Instant::now();
        self.app.shell("portolan node drain h1");
        report_time("a planned move", began.elapsed(), seconds(15));

        self.await_rows();
        assert!(running(&[self.app.host], "db").is_empty());
        self.assert_stored(&self.written());
        self.assert_files("standby");

        let at_old_address =
            format!("curl -fsm 2 --noproxy '*' http://{}:8080/note", self.app.host.address());
        self.hosts[1].wait_for_text(&at_old_address, "standby", seconds(30));
        // The pool's file takes only a little of the disk, but a service can reserve more at once.
        self.app.shell("compose exec -T files sh -c 'fallocate -l 2G /cache/room; rm /cache/room'");
    }

    /// The agent dies first, so only the kernel keeps clients from the old containers. Returns the host that has lost its power.
    fn cut_the_power(&self) -> &'a Host {
        let victim = self.active();
        self.await_standby("h[23]");
        self.write_files("moved");

        let (old_enough, noted) = (self.written(), Instant::now());
        while noted.elapsed() < MAX_LOSS {
            self.await_rows();
        }

        let ask_old = "docker exec app-files-1 timeout 1 ping -c 1 $(docker exec app-files-1 ip route | awk '/default/ {print $3}')";
        victim.run(ask_old);

        let began = Instant::now();
        victim.kill_agent();
        self.await_rows();
        report_time("until writes work without the active host", began.elapsed(), seconds(40));
        victim.run(&format!("docker exec app-files-1 true && ! {ask_old}"));
        victim.power_off();

        self.assert_stored(&old_enough);
        self.assert_files("moved");
        victim
    }

    fn bring_back(&self, victim: &Host) {
        victim.power_on_with_agent();
        let name = victim.run("hostname").stdout;
        wait_for_cluster(self.app.host, 3, 3);

        let find = format!("portolan volume ls | grep '^app_rows.old-.* {name} ' | cut -d' ' -f1");
        let old = self.app.wait_for(&find, seconds(60)).stdout;
        self.app.shell(&format!(
            "portolan volume backup --host {name} {old} old.tar; tar -tf old.tar | grep db/PG_VERSION"
        ));

        // The Engine has tried to start both services at the boot.
        let starts = "docker events --since 1h --until 0s -f event=start -f label=com.docker.compose.project=app";
        assert_eq!(victim.run(starts).stdout, "");

        self.app.shell(&format!("portolan volume rm --host {name} {old}"));
        self.await_standby(&name);
    }

    fn restore_the_volume(&self) {
        let saved = self.stored();
        self.app.shell("portolan volume backup --stop app_rows rows.tar");
        self.query("insert into rows values (-1) on conflict do nothing");

        self.app.shell("portolan volume restore --replace app_rows rows.tar");
        assert_eq!(self.stored(), saved);

        let active = self.active();
        active.run("docker volume inspect -f '{{.Options.device}}' app_rows | grep standby");
        active.run("docker run --rm -v $(docker volume ls -qf name=app_rows.old):/old box:1 ls /old/db/base");
    }

    fn restore_the_files(&self) {
        self.app.shell("portolan backup now files");
        self.write_files("later");

        self.app.shell("portolan backup restore -yes files");
        self.assert_files("moved");
        assert_eq!(self.active().run("cat /srv/app/uploads.old-*/note").stdout, "later");
    }

    fn convert_out(&self) {
        let rows = self.stored();
        self.app.write("compose.yaml", APP);
        self.app.fails("compose up -d", &["--convert"]);
        self.app.shell("compose up -d --convert --yes");

        assert_eq!(self.stored(), rows);
        self.assert_files("moved");
        self.active().run(
            "[ $(docker volume inspect -f '{{.Options}}' app_rows) = 'map[size:0]' ] && ! mountpoint /srv/app/uploads",
        );
    }
}
