//! Lets an agent follow its host to a new address.
//!
//! `portolan cluster` finds an address of the host, and writes it into `cluster.hcl` as `bind_addr`.
//! Nobody has chosen that address, so it counts only as long as the host has it. Every other `bind_addr`
//! is used as it is. The file needs no option for this, so all versions read the same files.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use base::model::split_host_port;

use super::interfaces::{HostAddress, holds, host_addresses};
use super::own_address::{choose, find_address_towards, leads_out};
use super::values::Config;

/// How a file of `portolan cluster` begins.
pub const CLUSTER_FILE_HEADER: &str = "# Written by `portolan cluster`.";

/// The line of such a file with an address that may be replaced. With a comment at its end, it may not.
pub fn found_address_line(address: IpAddr) -> String {
    format!("bind_addr = \"{address}\"")
}

/// Whether this host has the address.
pub fn has_address(address: IpAddr) -> bool {
    !UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

/// The addresses of this host that other hosts may reach.
pub fn outward_addresses() -> Vec<IpAddr> {
    let all = host_addresses().unwrap_or_default();
    all.into_iter().filter(leads_out).map(|it| it.address).collect()
}

/// Replaces `bind_addr`, which `file` has set, if it was found and the host has another one by now.
pub(super) fn follow_host(config: &mut Config, file: &Path) {
    let old = config.bind_addr;
    let was_found = |text: String| {
        text.starts_with(CLUSTER_FILE_HEADER)
            && text.lines().any(|it| it == found_address_line(old))
    };
    if config.advertise.lan == Some(old)
        || !std::fs::read_to_string(file).is_ok_and(was_found)
        || has_address(old)
    {
        return;
    }
    let mut others = config.retry_join.iter().filter_map(|it| split_host_port(it).0.parse().ok());
    let towards = others.find_map(|other| find_address_towards(other).ok());
    if let Some(new) = successor(old, towards, &host_addresses().unwrap_or_default()) {
        config.bind_addr = new;
        let file = file.display();
        config
            .warnings
            .push(format!("this host no longer has {old}, which {file} names; using {new}"));
    }
}

/// The address that takes the place of `old`: one in the same subnet, the one `towards` the cluster, or
/// the one that a new cluster would get. A public address never replaces a private one.
fn successor(old: IpAddr, towards: Option<IpAddr>, all: &[HostAddress]) -> Option<IpAddr> {
    let is_private = |one: &HostAddress| one.is_of_rfc("6890") == Some(true);
    let fits = |one: &&HostAddress| {
        let as_old = HostAddress { address: old, ..(*one).clone() };
        leads_out(one)
            && one.address.is_ipv4() == old.is_ipv4()
            && is_private(one) == is_private(&as_old)
    };
    let fitting: Vec<_> = all.iter().filter(fits).cloned().collect();
    let in_subnet = fitting.iter().find(|one| holds((one.address, one.bits), old));
    let found = in_subnet.or_else(|| fitting.iter().find(|one| Some(one.address) == towards));
    found.map(|one| one.address).or_else(|| choose(&fitting).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_address_of_the_same_kind_follows() {
        let host = |text: &str| {
            let (interface, address) = text.split_once('=').unwrap();
            let (interface, address) = (interface.to_owned(), address.parse().unwrap());
            HostAddress {
                default: interface == "wan",
                interface,
                address,
                bits: 24,
                flags: vec!["up"],
            }
        };
        for (all, towards, new) in [
            ("wan=192.168.1.5 eth1=10.0.0.9", "192.168.1.5", "10.0.0.9"),
            ("wan=192.168.1.5 eth1=10.7.0.9", "10.7.0.9", "10.7.0.9"),
            ("wan=192.168.1.5 eth1=10.7.0.9", "", "192.168.1.5"),
            ("docker0=172.17.0.1 eth0=10.7.0.9", "", "10.7.0.9"),
            ("eth0=192.168.1.5 eth1=10.7.0.9", "", ""),
            ("wan=93.184.216.34", "93.184.216.34", ""),
            ("lo=127.0.0.1 docker0=10.0.0.1 eth0=fd00::7", "", ""),
        ] {
            let hosts: Vec<_> = all.split(' ').map(host).collect();
            let found = successor("10.0.0.7".parse().unwrap(), towards.parse().ok(), &hosts);
            assert_eq!(found, new.parse().ok(), "{all}");
        }
    }
}
