//! `portolan network attach` connects running containers to networks, bridges and interfaces of the
//! host. Packets pass each of the three kinds. A request that can't work is refused with advice, and
//! leaves nothing behind.

use std::net::Ipv4Addr;

use super::harness::{Engine, Host, Hosts, Output, seconds};

/// Connects `web` to the bridge. The hardware address is fixed, because the host would look for the
/// old one for some seconds after a restart of the container.
const WEB_TO_BRIDGE: &str =
    "web --bridge br0 --ip 10.1.2.3/24 --interface lan --mac 02:00:00:00:00:0a";

#[test]
fn running_containers_get_more_interfaces() {
    // No machine has this address, so questions that the agents don't answer leave no host.
    let Some(hosts) = Hosts::boot_with([Engine::V28; 2], &["--dns=192.0.2.53"]) else { return };
    let [h1, h2] = hosts.all();
    h1.start_agent("-server -bootstrap-expect=1");
    h2.start_agent(&format!("-retry-join={} -client=0.0.0.0", h1.address()));
    h1.wait_for_success("portolan network create shop", seconds(30));
    for host in hosts.all() {
        host.wait_for_network("shop", seconds(5));
    }
    h1.run("docker run -d --name web box:1 sleep 1000");
    h1.run("docker run -d --name other box:1 sleep 1000");
    h1.run("docker create --name ended box:1 true");

    another_host_finds_the_container_in_a_network(h1, h2);
    packets_pass_a_bridge(h1);
    another_host_reaches_a_macvlan_interface(h1, h2);
    impossible_requests_are_refused(h1, h2);
    a_client_on_another_host_is_refused(h1, h2);
    a_restart_keeps_only_the_interfaces_that_docker_knows(h1);
    the_interface_from_before_a_restart_does_not_block_its_address(h1);

    super::restore::a_change_just_after_a_restore_does_not_hide_it(&hosts);
}

fn another_host_finds_the_container_in_a_network(h1: &Host, h2: &Host) {
    attach(h1, "web --network shop --ip 10.128.0.10 --alias shop-front");
    assert_eq!(h1.container_address("web", "shop"), Some(Ipv4Addr::new(10, 128, 0, 10)));
    let ping = "docker run --rm --network shop box:1 ping -c 1 -W 1 shop-front";
    h2.wait_for_success(ping, seconds(5));
}

fn packets_pass_a_bridge(host: &Host) {
    assert_refused(host, "web --bridge br0 --ip 10.1.2.3/24", "ip link add NAME type bridge");
    host.run("ip link add br0 type bridge");
    assert_refused(host, "web --bridge br0 --ip 10.1.2.3/24", "ip link set br0 up");
    host.run("ip address add 10.1.2.1/24 dev br0; ip link set br0 up");

    attach(host, WEB_TO_BRIDGE);
    host.run("ping -c 1 -W 2 10.1.2.3");
    let link = host.run("docker exec web ip link show lan");
    assert!(link.contains("02:00:00:00:00:0a"), "{link:?}");

    let answer = attach(host, "other --bridge br0 --ip 10.1.2.4/24 --gateway 10.1.2.1");
    let advice = "iptables -I DOCKER-USER -i br0 -o br0 -j ACCEPT";
    if answer.stdout.ends_with(advice) {
        host.run(advice);
    }
    host.run("docker exec other ping -c 1 -W 2 10.1.2.3");
    let routes = host.run("docker exec other ip route").stdout;
    assert!(routes.lines().any(|route| route.starts_with("default via 10.1.2.1 ")), "{routes}");
}

fn another_host_reaches_a_macvlan_interface(h1: &Host, h2: &Host) {
    let mut octets = h1.address().octets();
    octets[3] = 200;
    let address = Ipv4Addr::from(octets);
    attach(h1, &format!("web -macvlan eth0 -ip {address}/24"));
    h2.run(&format!("ping -c 1 -W 2 {address}"));
}

fn impossible_requests_are_refused(h1: &Host, h2: &Host) {
    for (arguments, reason) in [
        ("missing --bridge br0 --ip 10.1.2.5/24", r#"has no container "missing""#),
        (
            "../networks/shop --bridge br0 --ip 10.1.2.5/24",
            r#"has no container "../networks/shop""#,
        ),
        ("ended --bridge br0 --ip 10.1.2.5/24", "docker start ended"),
        ("web --bridge br0", "--bridge needs --ip"),
        ("web --bridge eth0 --ip 10.1.2.5/24", "is no bridge"),
        ("web --macvlan eth7", r#"has no interface "eth7""#),
        ("web --bridge br0 --ip 10.1.2.5/24 --interface lan", "has an interface lan already"),
        ("web --bridge br0 --ip 10.1.2.4/24", "10.1.2.4 is in use"),
        ("web --network yard", r#"has no network "yard""#),
        ("web", "choose one of"),
    ] {
        assert_refused(h1, arguments, reason);
    }
    for (address, reason) in [(h2.address(), "is in use"), (h1.address(), "is in use by this host")]
    {
        let arguments = format!("other --macvlan eth0 --ip {address}/24");
        assert_refused(h1, &arguments, &format!("{address} {reason}"));
    }
}

fn a_client_on_another_host_is_refused(h1: &Host, h2: &Host) {
    let url = format!("http://{}:8500/v1/internal/network-attach/web", h2.address());
    let curl = r#"curl -s -o /dev/null -w '%{http_code}' -X PUT -d '{"Network": "shop"}'"#;
    assert_eq!(h1.run(&format!("{curl} {url}")).stdout, "403");
}

fn a_restart_keeps_only_the_interfaces_that_docker_knows(host: &Host) {
    host.run("docker restart -t 0 web");
    let addresses = host.run("docker exec web ip address");
    assert!(addresses.contains(" 10.128.0.10/"), "{addresses:?}");
    let link = host.try_run("docker exec web ip link show lan");
    assert!(!link.succeeded(), "{link:?}");
    attach(host, WEB_TO_BRIDGE);
    host.run("ping -c 1 -W 2 10.1.2.3");
}

/// A busy kernel needs some seconds to remove the namespace of a container. Here an open file delays that.
fn the_interface_from_before_a_restart_does_not_block_its_address(host: &Host) {
    host.run(&format!(
        "exec 3</proc/$(docker inspect -f '{{{{.State.Pid}}}}' web)/ns/net
         docker restart -t 0 web
         sleep 2 &
         exec 3<&-
         portolan network attach {WEB_TO_BRIDGE}"
    ));
    host.run("docker exec web ping -c 1 -W 2 10.1.2.1");
}

#[track_caller]
fn attach(host: &Host, arguments: &str) -> Output {
    host.run(&format!("portolan network attach {arguments}"))
}

/// Asserts that the command fails for this reason, and changes neither `web` nor the host.
#[track_caller]
fn assert_refused(host: &Host, arguments: &str, reason: &str) {
    let list = "docker exec web sh -c 'ls /sys/class/net; ip -4 address | grep inet; ip route'
                ls /sys/class/net";
    let before = host.run(list).stdout;
    let answer = host.try_run(&format!("portolan network attach {arguments}"));
    assert!(!answer.succeeded() && answer.contains(reason), "expected {reason:?}: {answer:?}");
    assert_eq!(host.run(list).stdout, before, "something is left of: {arguments}");
}
