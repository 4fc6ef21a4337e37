//! Hosts with hardened Engines and firewalls of their own.

use super::fleet::{NO_RESOLVER, Project, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};

const SHOP: &str = r"
x-server: &server
  image: box:1
  stop_signal: KILL
  command: sh -c 'echo served >/index.html; exec httpd -f -h /'
services:
  near:
    <<: *server
    ports: ['7001:80', '0.0.0.0:7002:80']
    deploy: {placement: {constraints: [node.hostname == h1]}}
  far:
    <<: *server
    ports: ['${FAR-0.0.0.0:}7003:80']
    x-publish: all
    deploy: {placement: {constraints: [node.hostname == h2]}}
    configs: [{source: private, uid: '70', gid: '71', mode: 0400}]
configs:
  private: {content: text}
";
const LOOPBACK: &str =
    "--default-network-opt=bridge=com.docker.network.bridge.host_binding_ipv4=127.0.0.1";
const MTU: &str = "--default-network-opt=bridge=com.docker.network.driver.mtu=1280";
const NO_PROXY: &str = "--userland-proxy=false";
const USER_RANGES: &str = "printf '%s:300000:65536\\n' nobody nogroup >$FOLDER/ids; \
    mount --bind $FOLDER/ids /etc/subuid; mount --bind $FOLDER/ids /etc/subgid";

fn get(address: impl std::fmt::Display, port: u16) -> String {
    format!("curl -sf --noproxy '*' -m 3 http://{address}:{port}/")
}

#[test]
fn the_settings_of_engines_and_firewalls_hold() {
    let Some(hosts) = Hosts::boot([Engine::V28, Engine::Absent]) else { return };
    let [h1, h2] = hosts.all();
    h1.boot_again(
        Engine::V28,
        "iptables -A FORWARD -j REJECT",
        &[NO_RESOLVER[0], NO_PROXY, LOOPBACK, MTU],
    );
    h2.boot_again(
        Engine::V26,
        USER_RANGES,
        &[NO_RESOLVER[0], NO_PROXY, "--userns-remap=nobody:nogroup"],
    );
    start_cluster(&[h1, h2], 1);
    defaults_hold_after_a_prune(h1);

    let shop = Project::new(h1, "shop", SHOP);
    shop.shell("compose up -d --wait");
    h1.wait_for_success(&get("127.0.0.1", 7001), seconds(10));
    h2.wait_for_success(&get(h1.address(), 7002), seconds(10));
    h2.wait_for_success(&get(h1.address(), 7003), seconds(10));
    assert!(!h2.try_run(&get(h1.address(), 7001)).succeeded());
    assert_eq!(h2.run("docker exec shop-far-1 stat -c %u:%g /private").stdout, "70:71");
    // Names resolve in a user namespace, and the two containers have different MTUs.
    h2.wait_for_success("docker exec shop-far-1 ping -c 1 -W 2 -s 1330 shop-near-1", seconds(10));
    only_published_ports_lead_over_the_gateway(h1, "shop-near-1", 7002);
    only_published_ports_lead_over_the_gateway(h2, "shop-far-1", 7003);
    h2.run("docker run -d -p 7004:80 box:1 httpd -f -h /etc");
    let on_other_bridge =
        format!("docker exec client timeout 3 wget -qO- http://{}:7004/hosts", h2.address());
    h2.wait_for_text(&on_other_bridge, "localhost", seconds(20));
    h1.wait_for_success("portolan status", seconds(30));

    h2.run("iptables -I DOCKER-USER -j REJECT");
    let rule = "h2 blocks published ports with \"-A DOCKER-USER -j REJECT";
    h1.wait_for_text("portolan status", rule, seconds(30));
    h2.run("iptables -D DOCKER-USER -j REJECT");

    // The home host doesn't open a port for another host that it would not open for its own copy.
    shop.try_shell("FAR= compose up -d");
    h1.wait_for_text("portolan status", "port 7003/tcp is not forwarded", seconds(30));
    h1.wait_for_success(&get(h2.address(), 7003), seconds(10));
    assert!(!h2.try_run(&get(h1.address(), 7003)).succeeded());
}

fn defaults_hold_after_a_prune(host: &Host) {
    host.run("portolan network create plain");
    host.wait_for_success("docker network inspect plain docker_gwbridge", seconds(20));
    host.run("docker network rm docker_gwbridge; docker run -d --name plain --network plain -p 7000:80 box:1 sleep 1000");
    assert_eq!(host.run("docker port plain 80").stdout, "127.0.0.1:7000");
    assert_eq!(
        host.run("docker exec plain sh -c 'cat /sys/class/net/eth*/mtu'").stdout,
        "1280\n1280"
    );
}

fn only_published_ports_lead_over_the_gateway(host: &Host, server: &str, port: u16) {
    let fetch =
        |at: String| host.try_run(&format!("docker exec client timeout 2 wget -qO- http://{at}/"));
    host.run("docker run -d --name client --network plain box:1 sleep 1000");
    let published =
        format!("docker exec client timeout 3 wget -qO- http://{}:{port}/", host.address());
    host.wait_for_text(&published, "served", seconds(20));
    let route = host.run(&format!("docker exec {server} ip route get {}", host.address())).stdout;
    let direct = route.split_whitespace().skip_while(|word| *word != "src").nth(1).expect(&route);
    assert!(!fetch(direct.to_owned()).contains("served"));
}
