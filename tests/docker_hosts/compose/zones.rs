//! One zone, through the life of a site: the upgrade from 0.6.0, a wildcard, failing challenges, a closed port, and a
//! restore beside the running source.

use std::path::Path;

use super::authority::{Authority, create_image, programs};
use super::failover::{leader, others};
use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use super::name_server::{self, KEY, NameServer};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::{program, released, skip};

/// A provider whose records no name server has. It fails once the file `broken` exists.
const PROVIDER: &str = r#"#!/bin/sh
records=${0%/*}/$PORTOLAN_ZONE
[ ! -e "$records.broken" ] && touch "$records" || exit 1
case $1 in
    list) awk -v name="$2" '$1 == name { print $2, $3 }' "$records" ;;
    add) echo "$2 $3 $4" >>"$records" ;;
    remove) : >"$records" ;;
esac
"#;

struct Story<'a> {
    hosts: &'a Hosts<4>,
    dns: NameServer<'a>,
    authority: Authority<'a>,
    shop: Project<'a>,
}

fn site(routes: &str) -> String {
    format!(
        "services: {{web: {{image: 'box:1', command: httpd -f, stop_signal: KILL, restart: always, expose: [80],
            x-ingress: {routes}}}}}"
    )
}

#[test]
fn a_name_has_one_owner_and_leads_where_the_site_works() {
    let (Some(programs), Some(_)) = (programs(), name_server::files()) else {
        return skip("compose::zones", "there is no Knot yet: run 'tests/hosts/engines get'");
    };
    let Some(release) = released("f8a49e1") else { return };
    let engines = [Engine::V28, Engine::V28, Engine::V28, Engine::Absent];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };

    let story = Story::begin(&hosts, &programs, &release);
    story.upgrade();
    story.order_certificates();
    story.take_from_a_wildcard();
    story.http_stands_in_for_dns();
    story.close_the_ports_of_the_leader();
    story.restore_beside_the_source();

    let gaps = story.laptop().run("cat /run/gaps; wc -l </run/answers").stdout;
    assert!(
        gaps.parse::<u32>().is_ok_and(|answers| answers > 10),
        "the name had no address: {gaps}"
    );
}

impl<'a> Story<'a> {
    fn begin(hosts: &'a Hosts<4>, programs: &Path, release: &Path) -> Self {
        let [h1, h2, h3, laptop] = hosts.all();
        let dns = NameServer::start(laptop, "*.old A 192.0.2.80");
        let authority = Authority::start_alone(laptop, programs, 86_400);

        // Each host has a `/srv` of its own, and so its own version.
        h1.run(&format!("ln -sfn /srv/portolan '{}/bin/portolan'", hosts.folder().display()));
        for host in hosts.all() {
            authority.resolve_for(host);
            host.run(&format!("ln -s '{}' /srv/portolan", release.display()));
        }
        std::thread::scope(|scope| {
            scope.spawn(|| create_image(h3, programs));
            create_image(h1, programs);
        });
        start_cluster(&[h1, h2], 2);

        let shop = Project::new(h1, "shop", &site("{host: shop.fleet.test, tls: off}"));
        shop.shell(&format!(
            "{}
             portolan ingress dns add -provider rfc2136 -server {} -addresses -ttl 5 fleet.test <<<{KEY}
             compose up -d --wait",
            authority.command_to_use_it(),
            laptop.address()
        ));
        let story = Self { hosts, dns, authority, shop };
        story.await_addresses("shop", &[h1, h2]);

        laptop.run(
            "touch /run/gaps; while sleep 0.2; do
                 answer=$(dig +short shop.fleet.test) || continue
                 if [ \"$answer\" ]; then echo >>/run/answers; else date >>/run/gaps; fi
             done &>/dev/null &",
        );
        story
    }

    fn laptop(&self) -> &Host {
        &self.hosts.all()[3]
    }

    fn marks(&self) -> Vec<String> {
        self.dns.records("shop.fleet.test TXT")
    }

    fn await_addresses(&self, label: &str, hosts: &[&Host]) {
        let wanted: Vec<_> = hosts.iter().map(|host| host.address().to_string()).collect();
        let records = || self.dns.records(&format!("{label}.fleet.test A"));
        wait_until("DNS has the hosts that work", seconds(90), records, |found| *found == wanted);
    }

    fn upgrade(&self) {
        let [h1, h2, ..] = self.hosts.all();
        let proxies = || {
            [h1, h2].map(|host| {
                host.run("docker inspect -f '{{.State.StartedAt}}' portolan-ingress").stdout
            })
        };
        let (old_marks, old_proxies) = (self.marks(), proxies());
        assert_eq!(old_marks.len(), 2, "{old_marks:?}");

        for host in [h1, h2] {
            host.stop_agent();
            install(host);
        }
        for host in [h1, h2] {
            host.restart_agent();
        }
        wait_for_cluster(h1, 2, 2);

        let is_migrated = |marks: &Vec<String>| matches!(&marks[..], [mark] if !mark.contains(&h1.address().to_string()) && !old_marks.contains(mark));
        wait_until("the marks are migrated", seconds(60), || self.marks(), is_migrated);
        self.await_addresses("shop", &[h1, h2]);
        assert_eq!(proxies(), old_proxies);
    }

    /// One provider fails, and the authority doesn't find the record of the other.
    fn order_certificates(&self) {
        let provider = self.hosts.folder().join("provider");
        std::fs::write(&provider, PROVIDER).unwrap();
        Project::new(self.shop.host, "tls", &site("[failing.fleet.test, unseen.fleet.test]")).shell(&format!(
            "chmod +x {0}
             for name in failing unseen; do
                 portolan ingress dns add -provider exec -program {0} _acme-challenge.$name.fleet.test </dev/null
             done
             touch {1}/_acme-challenge.failing.fleet.test.broken
             compose up -d",
            provider.display(),
            self.hosts.folder().display()
        ));
    }

    fn http_stands_in_for_dns(&self) {
        for name in ["failing", "unseen"] {
            let root = self.authority.folder.join("root.pem");
            let visit = format!(
                "curl -sS -o /dev/null --cacert {} https://{name}.fleet.test",
                root.display()
            );
            self.laptop().wait_for_success(&visit, seconds(240));
        }

        let tls = Project { name: "tls", ..self.shop.clone() };
        assert!(
            tls.shell("compose down --dry-run")
                .contains("DNS records of unseen.fleet.test would stay")
        );
        tls.shell("compose down -t 0");
        tls.wait_for("portolan ingress dns ls | grep 'unseen.fleet.test.*no route'", seconds(30));
        tls.fails("portolan ingress dns prune unseen.fleet.test", &["Nothing has changed"]);
        assert!(
            tls.shell("portolan ingress dns prune -y unseen.fleet.test")
                .contains("Deleted the record")
        );
        assert_eq!(self.dns.records("unseen.fleet.test ANY"), [""; 0]);
        assert_eq!(self.dns.records("failing.fleet.test A").len(), 2);
    }

    fn take_from_a_wildcard(&self) {
        let [h1, h2, ..] = self.hosts.all();
        let blog = Project::new(h1, "blog", &site("{host: blog.old.fleet.test, tls: off}"));
        let records = || self.dns.records("blog.old.fleet.test A");
        for command in ["compose up -d --dry-run", "compose up -d --wait"] {
            let output = blog.shell(command);
            assert!(
                output.contains(
                    "the wildcard record *.old.fleet.test leads its visitors to 192.0.2.80"
                ),
                "{output:?}"
            );
        }
        blog.fails("portolan ingress dns take blog.old.fleet.test", &["Nothing has changed"]);
        assert_eq!(records(), ["192.0.2.80"]);

        blog.shell("portolan ingress dns take -y blog.old.fleet.test");
        self.await_addresses("blog.old", &[h1, h2]);
        blog.shell("compose down -t 0");
        wait_until("the wildcard answers again", seconds(30), records, |found| {
            *found == ["192.0.2.80"]
        });
    }

    /// The leader's own test of that address still passes.
    fn close_the_ports_of_the_leader(&self) {
        let servers = &self.hosts.all()[..2];
        let closed = leader(servers, false);
        closed.run(
            "nft 'add table inet wall; add chain inet wall web { type filter hook prerouting priority -400; }
                  add rule inet wall web iifname eth0 tcp dport { 80, 443 } reject with tcp reset'",
        );
        self.await_addresses("shop", &others(servers, closed));
        let problem = format!("{} of h. is left out of DNS", closed.address());
        self.shop.wait_for(&format!("(portolan status || true) | grep '{problem}'"), seconds(60));
        closed.run("nft delete table inet wall");
    }

    fn restore_beside_the_source(&self) {
        let [h1, _, h3, _] = self.hosts.all();
        let snapshot = self.hosts.folder().join("all.snap");
        h1.run(&format!("portolan snapshot save {}", snapshot.display()));
        install(h3);
        start_cluster(&[h3], 1);
        h3.run(&format!("portolan snapshot restore {}", snapshot.display()));

        self.await_addresses("shop", &[h3]);
        let up = self.shop.shell("compose up -d");
        assert!(
            up.contains("Portolan can't keep DNS for shop.fleet.test: another cluster"),
            "{up:?}"
        );

        // The source may have a route for this name by now.
        h3.wait_for_success(
            "portolan ingress dns ls | grep 'failing.fleet.test.*no route'",
            seconds(30),
        );
        assert_ne!(self.dns.records("failing.fleet.test A"), [""; 0]);
        h3.run("portolan ingress dns prune -y failing.fleet.test");
        self.await_addresses("failing", &[]);

        for problem in ["where another cluster answers", "was restored from a backup"] {
            self.shop
                .wait_for(&format!("(portolan status || true) | grep '{problem}'"), seconds(120));
        }
        assert!(!self.shop.try_shell("portolan status").succeeded());
        assert_eq!(self.marks().len(), 1);
        self.await_addresses("shop", &[h3]);
    }
}

/// Makes the program under test the version of a host.
fn install(host: &Host) {
    host.run(&format!("ln -sfn '{}' /srv/portolan", program().canonicalize().unwrap().display()));
}
