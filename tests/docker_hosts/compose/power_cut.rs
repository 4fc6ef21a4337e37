//! A host loses its power, and nobody gives a command. A visitor that follows DNS writes rows over HTTPS meanwhile.
//!
//! The first host is the context's server, the home of both projects and the leader. A benchmark gives each host a turn.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use super::authority::{Authority, create_image, programs};
use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use super::name_server::{self, KEY, NameServer};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::docker_hosts::ssh::{set_up_ssh, start_sshd};
use crate::harness::{is_benchmark, print_uncaptured, report_time, skip};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const AS_USER: &str = "export HOME=/run/home XDG_CONFIG_HOME=";

/// What the test adds to `examples/postgres`.
const WEB: &str = r#"
services:
  web:
    image: postgres-db
    init: true
    command: busybox httpd -f -p 8080 -h /site
    configs: [{source: write, target: /site/cgi-bin/write, mode: 0555}]
    environment: {PGPASSWORD: $PASSWORD, PGCONNECT_TIMEOUT: 2}
    deploy: {replicas: 2}
    depends_on: {db: {condition: service_healthy}}
    x-ingress: {host: shop.fleet.test, port: 8080}
configs:
  write:
    content: |
      #!/bin/sh
      printf 'Content-Type: text/plain\r\n\r\n'
      psql -qh db -U postgres -c "insert into rows values ($$QUERY_STRING)" && echo written
"#;
/// Beside other tests, fewer checks save processor time.
const FEWER_CHECKS: &str =
    "  db: {healthcheck: {interval: 30s, start_interval: 4s}, x-primary: {interval: 2s}}\n";
const SITE: &str = "
services:
  web:
    build: .
    init: true
    command: httpd -f
    expose: [80]
    deploy: {replicas: 2}
    x-ingress: ['*.apps.fleet.test', any.apps.fleet.test]
";

struct Story<'a> {
    servers: [&'a Host; 3],
    ssh_key: String,
    dns: NameServer<'a>,
    /// The beginning of a visitor's command.
    curl: String,
    shop: Project<'a>,
    site: Project<'a>,
}

#[test]
fn the_site_stays_up_when_the_first_host_loses_its_power() {
    let (Some(programs), Some(_)) = (programs(), name_server::files()) else {
        return skip("compose::power_cut", "there is no Knot yet: run 'tests/hosts/engines get'");
    };
    let engines = [Engine::V28, Engine::V28, Engine::V26, Engine::Absent];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };
    let story = Story::begin(&hosts, &programs);
    story.add_zone();
    story.deploy();

    let turns = if is_benchmark() { 3 } else { 1 };
    for (turn, victim) in story.servers.into_iter().take(turns).enumerate() {
        story.lose(victim);
        story.work_from_the_laptop(turn);
        story.no_row_is_lost();
        if is_benchmark() {
            story.bring_back(victim);
        }
    }
    assert_eq!(story.dns.records("mail.fleet.test A"), ["192.0.2.25"]);
}

impl<'a> Story<'a> {
    fn begin(hosts: &'a Hosts<4>, programs: &Path) -> Self {
        let [h1, h2, h3, laptop] = hosts.all();
        let (servers, ssh_key) = ([h1, h2, h3], hosts.folder().join("key").display().to_string());
        let dns = NameServer::start(laptop, "mail A 192.0.2.25");
        let authority = Authority::start_alone(laptop, programs, 86_400);
        for host in hosts.all() {
            authority.resolve_for(host);
        }

        // The other entry hosts get Caddy's image from the first one.
        std::thread::scope(|scope| {
            for host in servers {
                scope.spawn(|| {
                    host.run(&format!(
                        "docker load -qi $({ROOT}/tests/hosts/examples get postgres)"
                    ))
                });
            }
            create_image(h1, programs);
        });
        start_cluster(&servers, 3);
        set_up_ssh(h1, laptop, &ssh_key);
        start_sshd(h2, &ssh_key);
        start_sshd(h3, &ssh_key);

        let site = Project { prelude: AS_USER, ..Project::new(laptop, "site", SITE) };
        let shop = Project { prelude: AS_USER, ..Project::new(laptop, "postgres", "") };
        let checks = if is_benchmark() { "" } else { FEWER_CHECKS };
        shop.write("compose.override.yaml", &WEB.replace("  web:\n", &format!("{checks}  web:\n")));
        shop.write(".env", "PASSWORD=one-of-the-test");
        shop.shell(&format!(
            "cp {ROOT}/examples/postgres/* .
             portolan context add fleet ssh://root@{}; portolan context use fleet
             {}",
            h1.address(),
            authority.command_to_use_it()
        ));

        let curl = format!(
            "curl -fsS --connect-timeout 2 -m 5 --cacert {}/root.pem",
            authority.folder.display()
        );
        Self { servers, ssh_key, dns, curl, shop, site }
    }

    fn command_for_zone(&self) -> String {
        format!(
            "portolan ingress dns add -provider rfc2136 -server {} -addresses",
            self.shop.host.address()
        )
    }

    fn add_zone(&self) {
        let add = self.command_for_zone();
        self.shop.fails(
            &format!("{add} fleet.test <<<fleet:d3Jvbmc="),
            &["the secret of the key is wrong"],
        );
        self.shop.fails(&format!("{add} other.test <<<{KEY}"), &["can't change other.test"]);
        self.shop.shell(&format!("{add} fleet.test <<<{KEY}"));
    }

    fn deploy(&self) {
        let up = self.shop.shell("compose up -d --wait");
        let line = up
            .stderr
            .lines()
            .find(|line| line.starts_with("Portolan keeps DNS for shop.fleet.test: A "));
        let in_dns = self.dns.records("shop.fleet.test A");
        for address in self.servers.map(|host| host.address().to_string()) {
            let is_named =
                line.unwrap_or_else(|| panic!("{up:?}")).contains(&format!("A {address} "));
            assert!(!is_named || in_dns.contains(&address), "{up:?}");
        }
        self.query("create table rows (id int primary key)");
        self.build_site("first");
        self.await_addresses(&self.servers, seconds(30));

        // The records of a route that goes must not hide the wildcard.
        self.site.shell("sed -i 's/, any.apps.fleet.test//' compose.yaml; compose up -d");

        let ask = || self.shop.shell("portolan status -what-if").stdout;
        wait_until("each loss is only a pause", seconds(30), ask, |forecast| {
            let has_one_primary = forecast.matches("postgres/db has no primary").count() == 1;
            has_one_primary && !forecast.contains("OUTAGE") && !forecast.contains("LOSS")
        });
        self.a_stranger_to_ssh_is_named();
        self.a_new_ttl_reaches_the_records();

        self.shop.shell(&format!(
            r#"for row in $(seq 99999); do
                   [ "$({} https://shop.fleet.test/cgi-bin/write?$row)" != written ] || echo $row >>written
                   sleep 0.5
               done &>visitor.log &"#,
            self.curl
        ));
        self.await_rows(seconds(60));

        let proofs = || self.dns.records("_acme-challenge.shop.fleet.test TXT");
        wait_until("the challenge is removed", seconds(10), proofs, Vec::is_empty);
        let shown = self
            .shop
            .shell("portolan ingress ls -json; portolan ingress dns ls; portolan kv get -recurse");
        let secret = KEY.rsplit(':').next().unwrap();
        assert!(!shown.contains(secret) && !self.servers[0].agent_log().contains(secret));
    }

    fn a_stranger_to_ssh_is_named(&self) {
        let (known, first) = ("/run/home/.ssh/known_hosts", self.servers[0].address());
        self.shop.shell(&format!("sed -i 's/^[*]/{first}/' {known}"));
        self.shop.wait_for(
            "portolan status -what-if h1 | grep 'Log in there once with ssh'",
            seconds(20),
        );
        self.shop.shell(&format!("sed -i 's/^{first}/*/' {known}"));
    }

    fn a_new_ttl_reaches_the_records(&self) {
        self.shop.shell(&format!("{} -ttl 10 fleet.test <<<{KEY}", self.command_for_zone()));
        let ttl = "dig +noall +answer shop.fleet.test | awk '{ print $2 }' | uniq";
        self.shop.wait_for(&format!("[ $({ttl}) = 10 ]"), seconds(10));
    }

    fn query(&self, text: &str) -> String {
        self.shop.shell(&format!("compose exec -T web psql -Ath db -U postgres -c '{text}'")).stdout
    }

    fn build_site(&self, version: &str) {
        self.site.write("Dockerfile", "FROM box:1\nCOPY index.html /\n");
        self.site.write("index.html", version);
        self.site.shell("compose up -d --build --wait");
        self.await_site(version);
    }

    fn await_site(&self, version: &str) {
        self.site.wait_for(
            &format!("[ $({} https://any.apps.fleet.test) = {version} ]", self.curl),
            seconds(60),
        );
    }

    fn await_addresses(&self, hosts: &[&Host], limit: Duration) {
        let wanted: Vec<_> = hosts.iter().map(|host| host.address().to_string()).collect();
        for question in ["shop.fleet.test A", "any.apps.fleet.test A"] {
            wait_until(
                "DNS has the hosts that serve",
                limit,
                || self.dns.records(question),
                |found| *found == wanted,
            );
        }
    }

    fn written(&self) -> BTreeSet<String> {
        let text = std::fs::read_to_string(self.shop.folder().join("written")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// The first further row may have been on its way.
    fn await_rows(&self, limit: Duration) {
        let before = self.written().len();
        wait_until(
            "the visitor writes",
            limit,
            || self.written().len(),
            |count| *count > before + 1,
        );
    }

    fn lose(&self, victim: &Host) {
        let name = victim.run("hostname").stdout;
        print_uncaptured(&self.shop.shell(&format!("portolan status -what-if {name}")).stdout);
        let others: Vec<_> =
            self.servers.into_iter().filter(|host| host.address() != victim.address()).collect();

        let began = Instant::now();
        victim.power_off();
        let (in_dns, without_writes) = std::thread::scope(|scope| {
            let writes = scope.spawn(|| {
                self.await_rows(seconds(90));
                began.elapsed()
            });
            self.await_addresses(&others, seconds(60));
            (began.elapsed(), writes.join().unwrap())
        });
        report_time(&format!("until DNS has left {name}"), in_dns, seconds(30));
        report_time(&format!("until writes work without {name}"), without_writes, seconds(45));
    }

    fn work_from_the_laptop(&self, turn: usize) {
        let status = || self.shop.try_shell("portolan status");
        wait_until("status names the loss", seconds(30), status, |status| {
            status.contains("2 servers") && status.contains("does not answer")
        });

        self.build_site(&format!("turn-{turn}"));
        self.site.shell("compose rollback");
        self.await_site("first");
    }

    fn no_row_is_lost(&self) {
        self.await_rows(seconds(30));
        let written = self.written();
        self.shop.wait_for("compose exec -T web true", seconds(30));
        let stored = self.query("select id from rows").lines().map(str::to_owned).collect();
        assert_eq!(written.difference(&stored).next(), None);
    }

    fn bring_back(&self, victim: &Host) {
        victim.power_on_with_agent();
        start_sshd(victim, &self.ssh_key);
        std::fs::copy(self.shop.host.file("resolv.conf"), victim.file("resolv.conf")).unwrap();
        wait_for_cluster(victim, 3, 3);

        self.await_addresses(&self.servers, seconds(120));
        self.shop.wait_for("[ $(compose ps db | grep -cw healthy) = 3 ]", seconds(120));
        self.shop.wait_for("portolan status", seconds(120));
    }
}
