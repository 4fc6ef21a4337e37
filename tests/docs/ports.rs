//! Makes the manual's only table of ports. The numbers come from the table of options and from the code that listens.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use host::ingress::{HTTP_PORT, HTTPS_PORT};
use portolan::overlay::kernel::{VXLAN_PORT, WIREGUARD_PORT};

use super::options::supported;
use super::pages::{names, read};

enum Port {
    /// The key of the option that sets it, below `ports`.
    Option(&'static str),
    Fixed(u16),
}

/// The port, its protocols, who connects to whom, and why.
const PORTS: &[(Port, &str, &str, &str)] = &[
    (Port::Option("server"), "TCP", "from all hosts to servers", "Raft, and requests to servers"),
    (
        Port::Option("serf_lan"),
        "TCP, UDP",
        "between all hosts",
        "gossip: cluster membership and events",
    ),
    (Port::Fixed(VXLAN_PORT), "UDP", "between all hosts", "overlay networks (VXLAN)"),
    (
        Port::Fixed(WIREGUARD_PORT),
        "UDP",
        "between all hosts",
        "encrypted overlay networks (WireGuard), the default",
    ),
    (
        Port::Option("serf_wan"),
        "TCP",
        "between the servers of different datacenters",
        "[linked datacenters](datacenters.md)",
    ),
    (
        Port::Fixed(HTTP_PORT),
        "TCP",
        "from the internet to entry hosts",
        "[ingress](https.md), HTTP",
    ),
    (Port::Fixed(HTTPS_PORT), "TCP", "from the internet to entry hosts", "ingress, HTTPS"),
    (Port::Option("http"), "TCP", LOCAL, "HTTP API"),
    (Port::Option("dns"), "TCP, UDP", LOCAL, "DNS"),
    (Port::Option("https"), "TCP", LOCAL, "HTTP API over TLS, usually on 8501"),
    (Port::Option("dns_tls"), "TCP", LOCAL, "DNS over TLS, usually on 853"),
    (Port::Option("dns_https"), "TCP", LOCAL, "DNS over HTTPS"),
    (Port::Option("etcd"), "TCP", LOCAL, "[etcd's API](etcd.md) on servers, usually on 2379"),
    (
        Port::Option("zookeeper"),
        "TCP",
        LOCAL,
        "[ZooKeeper's API](zookeeper.md) on servers, usually on 2181",
    ),
];
const LOCAL: &str = "loopback by default";

pub(super) fn table() -> String {
    let options = supported();
    let mut table = String::from(
        "\n| port | protocol | connections | purpose | option |\n|---|---|---|---|---|\n",
    );
    for (port, protocols, direction, purpose) in PORTS {
        let (number, key) = match port {
            Port::Fixed(number) => (number.to_string(), String::new()),
            Port::Option(name) => {
                let key = format!("`ports.{name}`");
                let option = options.iter().find(|option| option.key == key).expect(name);
                (option.default.trim_matches('`').replace("-1", "off"), key)
            }
        };
        writeln!(table, "| {number} | {protocols} | {direction} | {purpose} | {key} |").unwrap();
    }
    table
}

#[test]
fn every_option_for_a_port_has_a_row() {
    let table = table();
    let keys = supported().into_iter().map(|option| option.key);
    let missing: Vec<_> =
        keys.filter(|key| key.starts_with("`ports.") && !table.contains(key.as_str())).collect();
    assert!(missing.is_empty(), "add these to PORTS: {missing:?}");
}

#[test]
fn only_one_page_has_a_table_of_ports() {
    let pages: BTreeSet<_> = names()
        .into_iter()
        .filter(|name| read(&format!("docs/{name}")).to_lowercase().contains("\n| port |"))
        .collect();
    assert_eq!(pages, BTreeSet::from(["firewalls.md".to_owned()]));
}
