//! Forwards ports of this host to the same ports of other hosts.
//!
//! A table in the host's namespace translates before Docker's rules do, and gives the connections this
//! host's address, so that the answers return. It has only plain rules, because administrators save their
//! firewalls with `nft list ruleset`.
//!
//! Docker makes iptables drop what the host forwards, and no other table can overrule that. So the
//! connections get a mark, which a rule of the module `firewall` accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use base::netlink::{Connection, Subsystem};
use base::nftables::Step::{
    Address, Differs, Equals, Goto, HasMark, IsBetween, IsForHost, Load, LoadPart, Mark,
    Masquerade, Meta, Translate,
};
use base::nftables::{
    Chain, Field, Flow, Hook, IPV4, Part, Side, Step, Table, TableWriter, forget_flows, has_table,
    remove_table,
};
use netlink_bindings::nftables::{MetaKeys, PayloadBase};
pub use netspec::{HostPort, Transport};

use crate::firewall::FORWARDED_PORTS;

const TABLE: &CStr = c"portolan-ports";
const PORTS: &CStr = c"ports";
/// The bit that marks a forwarded connection.
pub(super) const FORWARDED: u32 = 0x2000;
const DESTINATION_PORT: Field = Field::new(PayloadBase::TransportHeader, 2, 2);
/// The first byte of the destination, which is 127 on loopback.
const DESTINATION_NETWORK: Field = Field::new(PayloadBase::NetworkHeader, 16, 1);

fn protocol_number(transport: Transport) -> &'static [u8] {
    match transport {
        Transport::Tcp => &[6],
        Transport::Udp => &[17],
    }
}

/// The hosts to which each port leads. A port without any is left to Docker.
pub(crate) type Forwards = BTreeMap<HostPort, BTreeSet<Ipv4Addr>>;

/// The forwarded ports in the kernel. They stay there when this value is dropped. All methods block, and
/// concern the network namespace of their thread.
#[derive(Default)]
pub(crate) struct Forwarder {
    writer: TableWriter,
    /// `None` until the first call.
    present: Option<Forwards>,
}

impl Forwarder {
    /// Makes the kernel forward these ports. `is_thorough` also looks for what other programs have changed.
    pub(crate) fn keep(&mut self, wanted: &Forwards, is_thorough: bool) -> io::Result<()> {
        if self.present.as_ref() == Some(wanted) && (!is_thorough || wanted.is_empty()) {
            return Ok(());
        }
        let present = self.present.take().unwrap_or_default();
        if wanted.is_empty() {
            self.writer = TableWriter::default();
            remove_forwards()?;
        } else {
            self.writer.keep(&table(wanted))?;
            if is_thorough || present.is_empty() {
                FORWARDED_PORTS.keep()?;
            }
        }
        release_flows(&present, wanted)?;
        self.present = Some(wanted.clone());
        Ok(())
    }
}

/// Removes all that forwards ports.
pub(super) fn remove_forwards() -> io::Result<()> {
    if !has_table(TABLE) {
        return Ok(());
    }
    FORWARDED_PORTS.remove();
    remove_table(TABLE)
}

/// Lets the datagrams of a client choose anew if their port leads elsewhere now.
fn release_flows(before: &Forwards, now: &Forwards) -> io::Result<()> {
    let ports = before.keys().chain(now.keys());
    let changed = ports.filter(|it| it.0 == Transport::Udp && before.get(it) != now.get(it));
    let changed: BTreeSet<_> = changed.collect();
    if changed.is_empty() {
        return Ok(());
    }
    let own = nix::ifaddrs::getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
    let own: BTreeSet<_> = own.filter(|it| !it.is_loopback()).map(IpAddr::V4).collect();
    let is_stale = |flow: &Flow| {
        let port = HostPort(Transport::Udp, flow.port);
        let is_right = match now.get(&port).filter(|hosts| !hosts.is_empty()) {
            Some(hosts) => hosts.iter().any(|host| flow.receiver == *host),
            None => flow.mark & FORWARDED == 0,
        };
        let is_to_port =
            [flow.protocol] == protocol_number(Transport::Udp) && changed.contains(&port);
        is_to_port && own.contains(&flow.destination) && !is_right
    };
    forget_flows(&mut Connection::open(Subsystem::Netfilter)?, is_stale)
}

fn table(forwards: &Forwards) -> Table {
    let is_ipv4 = [Meta(MetaKeys::Nfproto), Equals(&[IPV4.number])];
    // The kernel sends no packet from a loopback address to another host.
    let entrance = [Load(DESTINATION_NETWORK), Differs(&[127]), IsForHost, Goto(PORTS)];
    let entrance = vec![[&is_ipv4[..], &entrance].concat()];
    let all: Vec<_> = forwards.iter().collect();
    let ranges = all.chunk_by(|(one, its), (next, hosts)| {
        (one.0, one.1.checked_add(1), its) == (next.0, Some(next.1), hosts)
    });
    let mut rules = Vec::<Vec<Step<'static>>>::new();
    for range in ranges {
        let ((HostPort(transport, first), hosts), last) = (range[0], range[range.len() - 1].0.1);
        let is_to_port = [
            Meta(MetaKeys::L4Proto),
            Equals(protocol_number(*transport)),
            Load(DESTINATION_PORT),
            IsBetween(*first, last),
        ];
        // Of n hosts, the first gets one in n connections, and the second one in n - 1 of the rest.
        for (share, host) in (1..).zip(hosts).collect::<Vec<_>>().into_iter().rev() {
            let is_chosen = [LoadPart(0, Part::Random(share)), Equals(&[0; 4])];
            let forward = [Mark(FORWARDED), Address(*host), Translate(Side::Destination, IPV4)];
            rules.push([&is_to_port[..], &is_chosen, &forward].concat());
        }
    }
    let leaving = vec![[&is_ipv4[..], &[HasMark(FORWARDED), Masquerade]].concat()];
    let chains = vec![
        Chain { name: c"arriving", hook: Some(Hook::NewArriving), rules: entrance.clone() },
        Chain { name: c"programs", hook: Some(Hook::NewOutput), rules: entrance },
        Chain { name: PORTS, hook: None, rules },
        Chain { name: c"leaving", hook: Some(Hook::NewLeaving), rules: leaving },
    ];
    Table { name: TABLE, sets: Vec::new(), chains }
}
