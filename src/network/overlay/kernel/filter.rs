//! Lets only the kernels of other hosts send packets into the networks.
//!
//! VXLAN accepts a packet from every sender that knows the number of a network. So a table of nftables
//! in the host's namespace drops the packets with such a number
//!
//! - that come from no host of the cluster, which includes all that containers of this host send;
//! - that have the address of a host, but arrive over an interface that doesn't lead to it;
//! - that a program of this host sends, because other hosts can't tell them from those of the kernel;
//! - that arrive or leave without WireGuard, while the encryption is on.
//!
//! The rules see a packet before it is routed, so they also see those that this host would forward and
//! give its own address. A host can still be the router between two others. Packets with other numbers
//! pass, such as those of Docker Swarm.
//!
//! The table outlives this program, as the networks do.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::{fmt, io};

use base::nftables::Step::{
    Accept, Differs, Drop, Equals, Goto, IsForInterface, IsIn, IsNotIn, IsOnWayBack, Load, Meta,
};
use base::nftables::{Chain, Field, Hook, IPV4, Key, Set, Side, Step, Table, TableWriter};
use base::reach::TUNNEL_ADDRESSES;
use netlink_bindings::nftables::{MetaKeys, PayloadBase};
use parking_lot::Mutex;

use super::encryption_chains;
use super::entries::Entries;
use super::links::{self, TUNNEL, VXLAN_PORT};
use super::netlink::Netlink;
use super::networks::{Kernel, Shared, VXLAN_BYTES};
use super::underlay::Underlay;
use super::wireguard::INTERFACE;
use crate::traffic::Stage;

/// The number of the network in which hosts test their ways. Networks of containers have higher ones,
/// and those of Docker Swarm are far lower.
pub(crate) const CHECK_NUMBER: u32 = 0x0f_ffff;
/// The number of the network in which hosts watch their ways.
pub(crate) const PROBE_NUMBER: u32 = CHECK_NUMBER - 1;

pub(super) const TABLE: &CStr = c"portolan-tunnel";
const NETWORKS: &CStr = c"networks";
pub(super) const HOSTS: &CStr = c"hosts";
pub(super) const OWN: &CStr = c"own";
const SENDERS: &CStr = c"senders";

pub(super) const PROBE: &[u8] = &PROBE_NUMBER.to_be_bytes();
const UDP: &[u8] = &[17];
const PORT: &[u8] = &VXLAN_PORT.to_be_bytes();
const FAMILY: &[u8] = &[IPV4.number];
/// The id that no user has.
const NO_USER: &[u8] = &[0xff; 4];
const DESTINATION_PORT: Field = Field::new(PayloadBase::TransportHeader, 2, 2);
/// The number of the network, after a reserved byte. The kernel drops a packet in which that byte is not
/// zero. Source: RFC 7348, section 5.
pub(super) const NUMBER: Field = Field::new(PayloadBase::TransportHeader, 11, 4);
pub(super) const IS_IPV4: [Step<'static>; 2] = [Meta(MetaKeys::Nfproto), Equals(FAMILY)];
pub(super) const IS_TO_TUNNEL: [Step<'static>; 4] =
    [Meta(MetaKeys::L4Proto), Equals(UDP), Load(DESTINATION_PORT), Equals(PORT)];
/// The name of the WireGuard interface, as rules compare it.
pub(super) const WIREGUARD: &[u8] = INTERFACE.to_bytes_with_nul();

/// The filter of this host.
#[derive(Default)]
pub(super) struct Filter {
    /// `None` until the first call of [`Kernel::admit`].
    wanted: Mutex<Option<Admitted>>,
    /// This is locked from reading `wanted` until the kernel has it, so that no older state follows.
    turn: tokio::sync::Mutex<()>,
    writer: Arc<Mutex<TableWriter>>,
}

/// What the filter lets through.
#[derive(Clone, Debug)]
pub(crate) struct Admitted {
    /// The longest packet of a container.
    pub(crate) mtu: u32,
    pub(crate) stage: Stage,
    /// The numbers of the networks that the filter protects, besides those in the kernel.
    pub(crate) networks: BTreeSet<u32>,
    /// The hosts that may send packets into them. `None` means that the hosts are not known yet: then those
    /// count that the networks in the kernel have.
    pub(crate) hosts: Option<BTreeSet<Ipv4Addr>>,
    /// The real addresses of the hosts with tunnel addresses, which their plain packets have.
    pub(crate) detours: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// Whether this host passes packets on between other hosts.
    pub(crate) is_relay: bool,
}

impl fmt::Debug for Filter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.wanted.fmt(formatter)
    }
}

impl Kernel {
    /// Sets what the filter shall let through, and which detours the networks take.
    pub(crate) fn admit(&self, mut admitted: Admitted) {
        let mut wanted = self.0.filter.wanted.lock();
        admitted.hosts = admitted.hosts.or_else(|| wanted.take()?.hosts);
        *wanted = Some(admitted);
    }

    /// Makes the filter in the kernel equal to the last call of [`Self::admit`].
    pub(crate) async fn keep_filter(&self) -> io::Result<()> {
        self.0.keep_filter().await
    }

    /// Whether the kernel surely has what the last call of [`Self::keep_filter`] has left there. The cost
    /// does not depend on the number of hosts.
    pub(crate) fn is_filter_untouched(&self) -> bool {
        self.0.filter.writer.try_lock().is_some_and(|mut writer| writer.is_untouched())
    }
}

impl Shared {
    /// How the packets of a network travel between the hosts.
    pub(super) fn underlay(&self, network: u32) -> Underlay {
        match &*self.filter.wanted.lock() {
            Some(wanted) => Underlay::new(self.address, network, wanted.stage, &wanted.detours),
            None => Underlay::new(self.address, network, Stage::Off, &BTreeMap::new()),
        }
    }

    pub(super) async fn keep_filter(&self) -> io::Result<()> {
        let _turn = self.filter.turn.lock().await;
        let wanted = self.filter.wanted.lock().clone();
        let Some(Admitted { mtu, stage, mut networks, hosts, detours, is_relay }) = wanted else {
            return Ok(());
        };
        networks.extend(self.namespaces.list()?);
        networks.extend((stage != Stage::Off).then_some(PROBE_NUMBER));
        if networks.is_empty() {
            return Ok(()); // a cluster without networks leaves the firewalls of its hosts alone
        }
        networks.extend([CHECK_NUMBER, PROBE_NUMBER]);
        let mut hosts = if let Some(hosts) = hosts {
            hosts
        } else {
            let hosts = self.present_hosts().await?;
            if let Some(wanted) = &mut *self.filter.wanted.lock() {
                wanted.hosts.get_or_insert_with(|| hosts.clone());
            }
            hosts
        };
        hosts.extend(detours.values().filter(|_| stage != Stage::On));
        let mut table = table(self.address, networks, &hosts, stage);
        if stage != Stage::Off {
            let is_relay = is_relay && hosts.iter().any(|host| TUNNEL_ADDRESSES.contains(host));
            let chains =
                encryption_chains::chains(stage, self.address, mtu + VXLAN_BYTES, is_relay);
            table.chains.extend(chains);
        }
        let writer = Arc::clone(&self.filter.writer);
        if self.host.run(move || writer.lock().keep(&table)).await? {
            tracing::info!("put back the filter of the tunnel, which another program had changed");
        }
        Ok(())
    }

    /// The hosts that the networks in the kernel send packets to.
    async fn present_hosts(&self) -> io::Result<BTreeSet<Ipv4Addr>> {
        let mut hosts = BTreeSet::new();
        for number in self.namespaces.list()? {
            let Some(namespace) = self.namespaces.open(number)? else { continue };
            let mut netlink = Netlink::open(&namespace).await?;
            if let Some(tunnel) = links::find(&mut netlink, TUNNEL).await? {
                hosts.extend(Entries::dump(&mut netlink, tunnel.index).await?.hosts());
            }
        }
        Ok(hosts)
    }
}

/// The table of the host with the address `own`.
fn table(
    own: Ipv4Addr,
    networks: BTreeSet<u32>,
    hosts: &BTreeSet<Ipv4Addr>,
    stage: Stage,
) -> Table {
    let others = hosts.iter().filter(|host| **host != own).map(|host| host.to_bits());
    let sets = vec![
        Set { name: NETWORKS, key: Key::Number(NUMBER), elements: networks },
        Set { name: HOSTS, key: Key::Ipv4Address, elements: others.collect() },
        Set { name: OWN, key: Key::Ipv4Address, elements: [own.to_bits()].into() },
    ];
    let (source, destination) = (IPV4.address(Side::Source), IPV4.address(Side::Destination));
    let arriving = vec![[&IS_IPV4[..], &IS_TO_TUNNEL, &[Goto(SENDERS)]].concat()];
    let mut senders = vec![
        // A fragment that is too short to have a number goes on to the next rules.
        vec![Load(NUMBER), IsNotIn(NETWORKS), Accept],
        [&IS_IPV4[..], &[Load(source), IsNotIn(HOSTS), Drop]].concat(),
    ];
    if stage != Stage::Off {
        senders.push(vec![Meta(MetaKeys::Iifname), Equals(WIREGUARD), Accept]);
        // A plain probe would prove nothing.
        senders.push(vec![Load(NUMBER), Equals(PROBE), Drop]);
    }
    if stage != Stage::On {
        senders
            .push([&IS_IPV4[..], &[Load(destination), IsIn(OWN), IsForInterface, Accept]].concat());
        senders.push(vec![IsOnWayBack, Accept]);
    }
    senders.push(vec![Drop]);
    // Only the packets of a socket in this namespace have a user, and those of the tunnel have none.
    let of_program = [Meta(MetaKeys::Skuid), Differs(NO_USER), Load(NUMBER), IsIn(NETWORKS), Drop];
    let programs = vec![[&IS_IPV4[..], &IS_TO_TUNNEL, &of_program].concat()];
    let mut chains = vec![
        Chain { name: c"arriving", hook: Some(Hook::Prerouting), rules: arriving },
        Chain { name: SENDERS, hook: None, rules: senders },
        Chain { name: c"programs", hook: Some(Hook::Output), rules: programs },
    ];
    if stage == Stage::On {
        let plain =
            [Meta(MetaKeys::Oifname), Differs(WIREGUARD), Load(NUMBER), IsIn(NETWORKS), Drop];
        let rules = vec![[&IS_IPV4[..], &IS_TO_TUNNEL, &plain].concat()];
        chains.push(Chain { name: c"leaving", hook: Some(Hook::Postrouting), rules });
    }
    Table { name: TABLE, sets, chains }
}
