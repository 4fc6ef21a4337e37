//! Redirects the DNS packets of a container to listeners of this program.
//!
//! The rules stand in a table of nftables in the container's network namespace. They replace the
//! address and the port in each packet, in both directions. They don't use NAT: NAT decides for a
//! whole flow, so it would ignore a client that has already sent packets from the same port.
//! Recent kernels don't let rules replace fields in a container with a user namespace, as with
//! `userns-remap`. Only there, the rules use NAT, as those of Docker's own resolver do.
//!
//! A container must not lose its DNS because of this program, so the rules have two safeguards:
//!
//! - The kernel removes the table with the socket that created it, however this program ends.
//! - The rules count only while the set `answering` has elements, which expire after
//!   [`ANSWERING_MAX`]. So a program that hangs loses the redirection too.

use std::ffi::CStr;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use base::netlink::{Connection, Subsystem};
use base::nftables::Step::{Accept, Equals, IsNotIn, Load, Meta, Redirect, Store, Untrack, Zone};
use base::nftables::{
    Field, IPV4, IPV6, Side, Step, commit, commit_on_new_socket, encode, forget_flows, header,
};
use netlink_bindings::nftables::{Chained, MetaKeys, PayloadBase, SetFlags, TableFlags};
use netlink_socket2::NetlinkSocket;
use socket2::Socket;

/// How long the redirection lasts without [`Redirection::renew`]. Clients with musl ask again after
/// 2.5 seconds and others after 5, and then reach their resolver.
pub(super) const ANSWERING_MAX: Duration = Duration::from_millis(2400);
/// The mark of this program's own packets, which are not redirected. The number stands for "PORT".
pub(super) const OWN_MARK: u32 = 0x504f_5254;

/// How long questions wait for the next process. Clients with glibc ask again after 5 seconds, and then
/// reach their resolver.
pub(super) const STAND_BY_MAX: Duration = Duration::from_millis(4500);

const WORKING: Table =
    Table { name: c"portolan-dns", priority: PRIORITY_RAW, lifetime: ANSWERING_MAX };
/// Comes second, so that it gets no packets once the next process has its own table.
const STAND_BY: Table =
    Table { name: c"portolan-dns-restart", priority: PRIORITY_RAW + 1, lifetime: STAND_BY_MAX };
const CHAIN: &CStr = c"questions";
const NAT_CHAIN: &CStr = c"flows";
const ANSWERING: &CStr = c"answering";
pub(super) const DNS_PORT: u16 = 53;

// Numbers of the kernel: `linux/netfilter.h`, `linux/netfilter_ipv4.h` and
// `linux/netfilter/nf_tables.h`.
const HOOK_OUTPUT: u32 = 3;
const PRIORITY_RAW: i32 = -300;
/// How much later the chain for NAT comes: after connection tracking, and before Docker's rules.
const NAT_DELAY: i32 = 190;
/// How `nft` prints the elements of a set.
const TYPE_PROTOCOL: u32 = 12;

/// A resolver, and the ports of this program that answer in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Substitute {
    pub(super) resolver: IpAddr,
    /// The address of both listeners.
    pub(super) listener: IpAddr,
    pub(super) udp_port: u16,
    pub(super) tcp_port: u16,
}

/// The table in one network namespace.
pub(super) struct Redirection {
    socket: NetlinkSocket,
    uses_nat: bool,
}

impl Redirection {
    /// Creates an empty table in the network namespace of this thread.
    pub(super) fn new() -> io::Result<Self> {
        let mut redirection = Self { socket: NetlinkSocket::new(), uses_nat: false };
        commit(&mut redirection.socket, |batch| WORKING.create(batch))?;
        Ok(redirection)
    }

    /// Replaces all rules. The thread must be in the table's network namespace.
    pub(super) fn replace(&mut self, substitutes: &[Substitute]) -> io::Result<()> {
        if self.uses_nat {
            return commit(&mut self.socket, |batch| WORKING.replace_with_nat(batch, substitutes));
        }
        match commit(&mut self.socket, |batch| WORKING.replace(batch, substitutes)) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                // The old socket has more errors to be read. Its table ends with it.
                *self = Self { socket: NetlinkSocket::new(), uses_nat: true };
                commit(&mut self.socket, |batch| WORKING.create_with_nat(batch, substitutes))
            }
            other => other,
        }
    }

    /// Leads the clients that keep their port to new listeners too. A first question that waits keeps its flow.
    pub(super) fn take_over_flows(&self) -> io::Result<()> {
        if !self.uses_nat {
            return Ok(());
        }
        forget_flows(&mut Connection::open(Subsystem::Netfilter)?, |flow| {
            flow.protocol == Protocol::Udp as u8 && flow.port == DNS_PORT && flow.is_answered
        })
    }

    pub(super) fn uses_nat(&self) -> bool {
        self.uses_nat
    }

    /// Keeps the redirection for another [`ANSWERING_MAX`].
    pub(super) fn renew(&mut self) -> io::Result<()> {
        commit(&mut self.socket, |batch| WORKING.renew(batch))
    }
}

/// Creates a second table with the same rules in the network namespace of this thread. It counts for
/// [`STAND_BY_MAX`], and exists as long as any process has the returned socket.
pub(super) fn stand_by(substitutes: &[Substitute], uses_nat: bool) -> io::Result<Socket> {
    commit_on_new_socket(|batch| {
        if uses_nat {
            STAND_BY.create_with_nat(batch, substitutes);
        } else {
            STAND_BY.create(batch);
            STAND_BY.replace(batch, substitutes);
        }
        STAND_BY.renew(batch);
    })
}

/// What differs between the two tables.
struct Table {
    name: &'static CStr,
    priority: i32,
    /// How long its rules count after a renewal.
    lifetime: Duration,
}

impl Table {
    fn create(&self, batch: &mut Chained<'static>) {
        batch
            .request()
            .set_create()
            .set_excl()
            .op_newtable_do(&header())
            .encode()
            .push_name(self.name)
            .push_flags(TableFlags::Owner as u32);
        batch
            .request()
            .set_create()
            .op_newset_do(&header())
            .encode()
            .push_table(self.name)
            .push_name(ANSWERING)
            .push_id(1)
            .push_key_type(TYPE_PROTOCOL)
            .push_key_len(1)
            .push_flags(SetFlags::Timeout as u32)
            // The kernel expects the other byte order than the library.
            .push_timeout(millis(self.lifetime).to_be());
        self.add_chain(batch, CHAIN, c"route", self.priority);
    }

    fn create_with_nat(&self, batch: &mut Chained<'static>, substitutes: &[Substitute]) {
        self.create(batch);
        self.add_chain(batch, NAT_CHAIN, c"nat", self.priority + NAT_DELAY);
        // A client may get the port of a question that was just relayed, and must not inherit its flow.
        self.add_rule(
            batch,
            CHAIN,
            &[Meta(MetaKeys::Mark), Equals(&OWN_MARK.to_ne_bytes()), Zone(1)],
        );
        self.replace_with_nat(batch, substitutes);
    }

    fn add_chain(&self, batch: &mut Chained<'static>, name: &CStr, kind: &CStr, priority: i32) {
        batch
            .request()
            .set_create()
            .op_newchain_do(&header())
            .encode()
            .push_table(self.name)
            .push_name(name)
            .push_type(kind)
            .nested_hook()
            .push_num(HOOK_OUTPUT)
            .push_priority(priority)
            .end_nested();
    }

    fn add_rule(&self, batch: &mut Chained<'static>, chain: &CStr, steps: &[Step<'_>]) {
        let mut request = batch.request().set_create().set_append().op_newrule_do(&header());
        let rule = request.encode().push_table(self.name).push_chain(chain);
        encode(rule.nested_expressions(), steps).end_nested();
    }

    /// Leaves only the rules for the packets that are not redirected.
    fn clear(&self, batch: &mut Chained<'static>, chain: &CStr) {
        batch.request().op_delrule_do(&header()).encode().push_table(self.name).push_chain(chain);
        self.add_rule(
            batch,
            chain,
            &[Meta(MetaKeys::Mark), Equals(&OWN_MARK.to_ne_bytes()), Accept],
        );
        self.add_rule(batch, chain, &[Meta(MetaKeys::L4Proto), IsNotIn(ANSWERING), Accept]);
    }

    fn replace_with_nat(&self, batch: &mut Chained<'static>, substitutes: &[Substitute]) {
        self.clear(batch, NAT_CHAIN);
        for substitute in substitutes {
            let (family, resolver) = match substitute.resolver {
                IpAddr::V4(address) => (IPV4, address.octets().to_vec()),
                IpAddr::V6(address) => (IPV6, address.octets().to_vec()),
            };
            for protocol in [Protocol::Udp, Protocol::Tcp] {
                self.add_rule(
                    batch,
                    NAT_CHAIN,
                    &[
                        Meta(MetaKeys::Nfproto),
                        Equals(&[family.number]),
                        Meta(MetaKeys::L4Proto),
                        Equals(&[protocol as u8]),
                        Load(family.address(Side::Destination)),
                        Equals(&resolver),
                        Load(Field::new(PayloadBase::TransportHeader, 2, 2)),
                        Equals(&DNS_PORT.to_be_bytes()),
                        Redirect(substitute.listener, substitute.port(protocol)),
                    ],
                );
            }
        }
    }

    fn replace(&self, batch: &mut Chained<'static>, substitutes: &[Substitute]) {
        self.clear(batch, CHAIN);
        let mut add_rule = |steps: &[Step<'_>]| self.add_rule(batch, CHAIN, steps);
        for substitute in substitutes {
            for protocol in [Protocol::Udp, Protocol::Tcp] {
                let resolver = (substitute.resolver, DNS_PORT);
                let listener = (substitute.listener, substitute.port(protocol));
                translate(&mut add_rule, protocol, Side::Destination, resolver, listener);
                translate(&mut add_rule, protocol, Side::Source, listener, resolver);
            }
        }
    }

    fn renew(&self, batch: &mut Chained<'static>) {
        // Adding an element that exists doesn't renew its time before Linux 6.12.
        batch
            .request()
            .op_delsetelem_do(&header())
            .encode()
            .push_table(self.name)
            .push_set(ANSWERING);
        let mut request = batch.request().set_create().op_newsetelem_do(&header());
        let set = request.encode().push_table(self.name).push_set(ANSWERING);
        let mut elements = set.nested_elements();
        for protocol in [Protocol::Udp, Protocol::Tcp] {
            elements = elements
                .nested_elem()
                .nested_key()
                .push_value(&[protocol as u8])
                .end_nested()
                .end_nested();
        }
        elements.end_nested();
    }
}

impl Substitute {
    fn port(&self, protocol: Protocol) -> u16 {
        match protocol {
            Protocol::Udp => self.udp_port,
            Protocol::Tcp => self.tcp_port,
        }
    }
}

/// The transport protocols, with their numbers in an IP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Tcp = 6,
    Udp = 17,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Appends a rule that replaces the address and the port of one side in the packets that have them.
fn translate(
    add_rule: &mut impl FnMut(&[Step<'_>]),
    protocol: Protocol,
    side: Side,
    (from, from_port): (IpAddr, u16),
    (to, to_port): (IpAddr, u16),
) {
    let (family, from, to) = match (from, to) {
        (IpAddr::V4(from), IpAddr::V4(to)) => (IPV4, from.octets().to_vec(), to.octets().to_vec()),
        (IpAddr::V6(from), IpAddr::V6(to)) => (IPV6, from.octets().to_vec(), to.octets().to_vec()),
        _ => return, // a listener has the family of its resolver
    };
    let address = family.address(side);
    let port = Field {
        base: PayloadBase::TransportHeader,
        offset: if side == Side::Source { 0 } else { 2 },
        length: 2,
        checksum: Some(if protocol == Protocol::Udp { 6 } else { 16 }),
        covers_address: false,
    };
    add_rule(&[
        Meta(MetaKeys::Nfproto),
        Equals(&[family.number]),
        Meta(MetaKeys::L4Proto),
        Equals(&[protocol as u8]),
        Load(address),
        Equals(&from),
        Load(port),
        Equals(&from_port.to_be_bytes()),
        Untrack,
        Store(address, &to),
        Store(port, &to_port.to_be_bytes()),
    ]);
}
