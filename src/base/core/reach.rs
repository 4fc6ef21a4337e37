//! How hosts reach each other when they share no private network.
//!
//! A member has one advertised address, which identifies it. That is not always the address to connect to: a
//! neighbour uses the private one, a host with only IPv6 needs an IPv6 address, and a host at home accepts no
//! connection at all. So such a member describes itself with a [`Reach`], and every host derives the way between
//! two hosts from their descriptions. Both ends come to the same result without a negotiation.
//!
//! A host whose advertised address is not an IPv4 address of its own interface also has a *tunnel address*. It
//! stands for the host in the networks of containers, and leads to it through WireGuard where no direct way exists.
//!
//! The tunnel address is in 247.0.0.0/8, and is derived from the node id. `members --detailed` shows it in the tag `reach`. A host at
//! home also has it as its address in `members` and in the catalog.
//!
//! To find its site, a new host tries the private address of one host of each site. Comparing subnets would not be enough, because two
//! providers may give out the same subnet.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ipnet::Ipv4Net;
use parking_lot::RwLock;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::{Member, MemberStatus};

/// The tag of a member that has its [`Reach`] as JSON. A member with a single ordinary address has none.
pub const REACH_TAG: &str = "reach";
/// The tunnel addresses. They are a part of the reserved 240.0.0.0/4, which providers and Docker leave alone.
pub const TUNNEL_ADDRESSES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(247, 0, 0, 0), 8);

/// The addresses of a host. The names of the fields are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The address of its interface.
    pub local: IpAddr,
    /// The hosts of one site reach each other at their local addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Where the hosts of other sites reach it, the best address first. Empty if it can only connect outwards.
    #[serde(default)]
    pub public: Vec<IpAddr>,
    /// Its tunnel address, if it needs one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Ipv4Addr>,
}

impl Reach {
    /// A host that all others reach at the address of its interface.
    pub fn at(address: IpAddr) -> Self {
        Self { local: address, site: None, public: vec![address], tunnel: None }
    }

    /// What a member says about itself. `None` if its address is invalid.
    pub fn of(member: &Member) -> Option<Self> {
        let advertised = member.address.parse().ok()?;
        let described = member.tags.get(REACH_TAG).and_then(|tag| serde_json::from_str(tag).ok());
        let is_consistent = |reach: &Self| {
            reach.public.first().copied().or(reach.tunnel.map(IpAddr::V4)) == Some(advertised)
        };
        Some(described.filter(is_consistent).unwrap_or_else(|| Self::at(advertised)))
    }

    /// Whether one address says all about this host.
    pub fn is_ordinary(&self) -> bool {
        *self == Self::at(self.local)
    }

    /// Whether the hosts of other sites can't open a connection to it.
    pub fn is_outbound_only(&self) -> bool {
        self.public.is_empty()
    }

    /// Whether the hosts of other sites see another address than that of its interface.
    pub fn is_behind_nat(&self) -> bool {
        !self.public.contains(&self.local)
    }

    /// Its public addresses, and then its local one.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.public.iter().copied().chain(self.is_behind_nat().then_some(self.local))
    }

    /// Whether it uses IPv4 towards other hosts.
    pub fn has_ipv4(&self) -> bool {
        self.addresses().any(|address| address.is_ipv4())
    }

    /// Whether it uses IPv6 towards other hosts.
    pub fn has_ipv6(&self) -> bool {
        self.addresses().any(|address| address.is_ipv6())
    }

    /// The address at which this host opens connections to `other`, if it can without a tunnel.
    pub fn way_to(&self, other: &Self) -> Option<IpAddr> {
        let nearby = (self.site.is_some() && self.site == other.site).then_some(other.local);
        let mut all = nearby.into_iter().chain(other.public.iter().copied());
        all.find(|address| if address.is_ipv4() { self.has_ipv4() } else { self.has_ipv6() })
    }

    /// Whether one of the two hosts can connect to the other, which is enough for WireGuard.
    pub fn meets(&self, other: &Self) -> bool {
        self.way_to(other).is_some() || other.way_to(self).is_some()
    }

    /// Whether each of the two hosts can connect to the other, as servers must.
    pub fn is_mutual_with(&self, other: &Self) -> bool {
        self.way_to(other).is_some() && other.way_to(self).is_some()
    }

    /// The name of a server that keeps this host from being one too.
    pub fn separated_server<'a>(
        &self,
        members: impl IntoIterator<Item = &'a Member>,
    ) -> Option<&'a str> {
        let is_separated = |server: Self| {
            let are_ordinary = self.is_ordinary() && server.is_ordinary();
            self.is_outbound_only() || !(are_ordinary || self.is_mutual_with(&server))
        };
        let mut servers = members
            .into_iter()
            .filter(|member| member.is_server() && member.status != MemberStatus::Left);
        let found = servers.find(|server| Self::of(server).is_some_and(is_separated));
        found.map(|server| server.name.as_str())
    }
}

/// The tunnel address of the node with this id.
pub fn tunnel_address(node: Uuid) -> Ipv4Addr {
    let mut octets = TUNNEL_ADDRESSES.addr().octets();
    octets[1..].copy_from_slice(&digest(&SHA256, node.as_bytes()).as_ref()[..3]);
    octets.into()
}

/// Whether an address is of those that the internet doesn't route, and that providers and homes use behind NAT.
pub fn is_private(address: IpAddr) -> bool {
    const OF_CARRIERS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);
    match address {
        IpAddr::V4(address) => address.is_private() || OF_CARRIERS.contains(&address),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}

/// The addresses that this host uses in place of the advertised ones. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Detours {
    own: Option<Arc<Reach>>,
    ways: Arc<RwLock<BTreeMap<IpAddr, IpAddr>>>,
}

impl Detours {
    /// The detours of this host, of which it knows none yet.
    pub fn of(own: &Reach) -> Self {
        Self { own: (!own.is_ordinary()).then(|| Arc::new(own.clone())), ways: Arc::default() }
    }

    /// Whether this host reaches the member only through a tunnel, which itself depends on the servers.
    pub fn needs_tunnel(&self, member: &Member) -> bool {
        // Each request asks this, so the usual case doesn't read the member's tag.
        let Some(own) =
            self.own.as_ref().filter(|own| !(own.has_ipv4() && member.address.contains('.')))
        else {
            return false;
        };
        Reach::of(member).is_some_and(|other| own.way_to(&other).is_none())
    }

    /// Finds the detours of the host `own`. Of two members with the same address, a server counts before an agent.
    pub fn plan(own: &Reach, members: &[Arc<Member>]) -> BTreeMap<IpAddr, IpAddr> {
        if !members.iter().any(|member| member.tags.contains_key(REACH_TAG)) {
            return BTreeMap::new();
        }
        let mut members: Vec<_> =
            members.iter().filter(|member| member.status != MemberStatus::Left).collect();
        members.sort_by_key(|member| {
            (member.is_server(), member.status == MemberStatus::Alive, member.generation)
        });
        let ways = members.into_iter().filter_map(|member| {
            let advertised: IpAddr = member.address.parse().ok()?;
            let other = Reach::of(member)?;
            let way = own.way_to(&other).or(other.tunnel.map(IpAddr::V4));
            Some((advertised, way.unwrap_or(advertised)))
        });
        let mut ways: BTreeMap<_, _> = ways.collect();
        ways.retain(|advertised, way| advertised != way);
        ways
    }

    /// Replaces all detours, and returns whether they have changed.
    pub fn replace(&self, new: &BTreeMap<IpAddr, IpAddr>) -> bool {
        std::mem::replace(&mut *self.ways.write(), new.clone()) != *new
    }

    /// Where packets for this advertised address go.
    pub fn apply(&self, advertised: SocketAddr) -> SocketAddr {
        let way = self.ways.read().get(&advertised.ip()).copied();
        way.map_or(advertised, |way| SocketAddr::new(way, advertised.port()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(site: &str, local: &str, public: &[&str]) -> Reach {
        Reach {
            local: local.parse().unwrap(),
            site: Some(site.to_owned()),
            public: public.iter().map(|address| address.parse().unwrap()).collect(),
            tunnel: None,
        }
    }

    #[test]
    fn the_way_follows_from_the_sites_and_the_families() {
        let cloud = host("a", "10.0.0.1", &["198.18.0.1", "2001:db8::1"]);
        let neighbour = host("a", "10.0.0.2", &["198.18.0.2"]);
        let same_subnet_elsewhere = host("b", "10.0.0.1", &["198.18.0.3"]);
        let home = host("c", "192.168.1.2", &[]);
        let six = host("d", "2001:db8::6", &["2001:db8::6"]);
        let ordinary = Reach::at("198.18.0.9".parse().unwrap());
        for (from, to, expected) in [
            (&neighbour, &cloud, Some("10.0.0.1")),
            (&same_subnet_elsewhere, &cloud, Some("198.18.0.1")),
            (&ordinary, &cloud, Some("198.18.0.1")),
            (&home, &cloud, Some("198.18.0.1")),
            (&six, &cloud, Some("2001:db8::1")),
            (&cloud, &six, Some("2001:db8::6")),
            (&cloud, &home, None),
            (&six, &neighbour, None),
            (&ordinary, &six, None),
        ] {
            let way = from.way_to(to).map(|way| way.to_string());
            assert_eq!(way.as_deref(), expected, "{from:?} to {to:?}");
        }
        assert!(home.meets(&cloud) && !home.is_mutual_with(&cloud) && !home.meets(&six));
    }

    #[test]
    fn a_node_keeps_its_tunnel_address_in_every_version() {
        assert_eq!(tunnel_address(Uuid::nil()), Ipv4Addr::new(247, 0x37, 0x47, 0x08));
    }
}
