//! Caddy's image changes under load: by itself after the upgrade from 0.6.0, and by a command.

use fleet_types::ingress::Settings;

use super::authority::{create_image, programs, self_signed};
use super::fleet::{NO_RESOLVER, Project, start_cluster, wait_for_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::{program, released, skip};

/// The default of the release 0.6.0.
const OLD: &str = "caddy:2.11.4";
const SITE: &str = r"
services:
  web:
    image: box:1
    command: httpd -f -h /www
    init: true
    volumes: [./www:/www:ro]
    x-ingress:
      - {host: a.test, port: 80, tls: off}
      - {host: b.test, port: 80, tls: {cert_file: own.pem, key_file: own.key}, allow: ['$VISITOR']}
";
/// It takes longer than the three seconds that a Caddy waits when it stops.
const SLOW: &str = "#!/bin/sh\nsleep 5; printf 'Content-Type: text/plain\\r\\n\\r\\nslow'";

#[test]
fn the_image_of_the_proxy_changes_without_a_failed_request() {
    let Some(programs) = programs() else {
        return skip("compose::proxy_image", "Caddy is missing: run 'tests/hosts/engines get'");
    };
    let Some(release) = released("f8a49e1") else { return };
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::Absent], NO_RESOLVER) else { return };
    let [entry, visitor] = hosts.all();
    let link = hosts.folder().join("bin/portolan");
    entry.run(&format!("ln -sfn '{}' '{}'", release.display(), link.display()));
    start_cluster(&[entry], 1);
    create_image(entry, &programs);
    deploy(entry, visitor);

    // Without the new image, the old one goes on.
    entry.run(&format!(
        "ln -sfn '{}' '{}'",
        program().canonicalize().unwrap().display(),
        link.display()
    ));
    entry.stop_agent();
    entry.restart_agent();
    wait_for_cluster(entry, 1, 1);
    entry.wait_for_text("portolan status", &format!("the ingress keeps {OLD}"), seconds(90));
    let new = Settings::default().image;
    assert!(entry.run("portolan ingress set").contains(&format!("{OLD} (until all entry hosts")));

    // The upgraded agent reloads Caddy once, which can fail a request.
    let probe = "curl -si 127.0.0.1/.well-known/portolan-ingress";
    entry.wait_for_text(probe, "Portolan-Setup: 1-", seconds(90));
    begin_load(entry, visitor);

    // The agent dies while the stand-in has the visitors.
    entry.run(&format!("docker tag caddy:test {new}"));
    entry.wait_for_success("nft list table inet portolan-ingress", seconds(90));
    entry.kill_agent();
    entry.restart_agent();
    await_only_proxy(entry, &new);
    assert!(entry.run("portolan ingress set").contains(&format!("{new}\n")));

    // An image that doesn't work replaces nothing, even if it is chosen in the middle of a change.
    entry.run("portolan ingress set -image caddy:test");
    entry.wait_for_success("nft list table inet portolan-ingress", seconds(90));
    entry.run("portolan ingress set -image box:1");
    entry.wait_for_text("portolan status", "can't run Caddy", seconds(90));
    entry.run("portolan ingress set -image caddy:test");
    await_only_proxy(entry, "caddy:test");

    for host in [entry, visitor] {
        host.run("touch /run/stop");
        host.wait_for_success("! pgrep -x curl", seconds(30));
        let failed = host.run("grep -v '^200$' /run/load-* || true").stdout;
        assert_eq!(failed, "", "requests have failed");
        host.run("for file in /run/load-*; do [ $(wc -l <$file) -ge 3 ] || exit 1; done");
    }
}

fn deploy(entry: &Host, visitor: &Host) {
    let site = Project::new(entry, "site", SITE);
    site.shell("mkdir -p www/cgi-bin; echo fast >www/index.html");
    site.write("www/cgi-bin/slow", SLOW);
    site.shell(&format!(
        "chmod +x www/cgi-bin/slow; {}
         docker tag caddy:test {OLD}
         portolan ingress set -probes off -directory https://127.0.0.1:1/
         VISITOR={} compose up -d --wait",
        self_signed("own", "DNS:b.test", 30),
        visitor.address()
    ));
}

/// Each way to the proxy has its own rule in the kernel. `b.test` admits only the visitor's own address.
fn begin_load(entry: &Host, visitor: &Host) {
    entry.run("ip address add 2001:db8::1/64 dev eth0 nodad");
    visitor.run("ip address add 2001:db8::2/64 dev eth0 nodad");
    // Like ufw, the host's firewall knows only the usual ports.
    entry.run(
        "nft 'table inet own { chain input { type filter hook input priority 0;
             tcp dport { 80, 443, 8300-8600 } accept; iif lo accept; ct state new meta l4proto tcp drop; }; }'",
    );
    entry.run("docker run -d --name neighbor --init box:1 sleep 1000");

    let address = entry.address().to_string();
    for (host, name, to, request) in [
        (visitor, "ipv4", address.as_str(), "https://b.test"),
        (visitor, "keep-alive", &address, "a.test"),
        (visitor, "ipv6", "[2001:db8::1]", "a.test"),
        (visitor, "slow", &address, "a.test/cgi-bin/slow"),
        (entry, "loopback", "127.0.0.1", "a.test"),
        (entry, "container", &address, "a.test"),
    ] {
        let enter = if name == "container" {
            "nsenter -n -t $(docker inspect -f '{{.State.Pid}}' neighbor)"
        } else {
            ""
        };
        let header = if name == "keep-alive" { "" } else { "-H 'Connection: close'" };
        host.run(&format!(
            "until [ -e /run/stop ]; do
                 {enter} curl -ksS -m 30 --connect-timeout 3 --rate 10/s {header} -w '%{{stderr}}%{{http_code}}\\n' --connect-to '::{to}:' \\
                     '{request}?[1-{}]' >/dev/null || true
             done &>/run/load-{name} &",
            if name == "slow" { 1 } else { 30 }
        ));
    }
}

fn await_only_proxy(entry: &Host, image: &str) {
    let is_done = format!(
        "[ \"$(docker ps -a -f name=portolan-ingress --format '{{{{.Names}}}} {{{{.Image}}}}')\" = 'portolan-ingress {image}' ]"
    );
    entry.wait_for_success(&is_done, seconds(120));
    assert!(!entry.try_run("nft list tables | grep portolan-ingress").succeeded());
    entry.wait_for_success("portolan status", seconds(60));
}
