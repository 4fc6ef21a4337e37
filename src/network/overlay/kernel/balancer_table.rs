//! The table of nftables that translates the address of a service to that of a copy (pure).
//!
//! For each version of IP, in the notation of `nft`:
//!
//! ```text
//! chain arriving { daddr != @served accept; daddr vmap @services; dnat to daddr . 0 map @copies; drop }
//! chain pick-N   { dnat to daddr . numgen random mod N map @copies }
//! chain leaving  { saddr . daddr . ct original daddr @loops snat to ct original daddr }
//! ```
//!
//! All services with N copies share one chain, so a new connection costs a few lookups in hash tables,
//! and a change costs only elements. A packet that passes during a change can find the old number of
//! copies and the new list. It gets the first copy then, or at worst is dropped and sent again.
//!
//! A copy would discard a packet from its own address. So if it gets its own connection, the service's
//! address becomes the source.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString};
use std::net::IpAddr;

use base::nftables::Step::{
    Accept, Dispatch, Drop, Equals, IsIn, IsNotIn, Load, LoadPart, Map, Meta, Translate,
};
use base::nftables::{Datum, Edit, Element, Family, Hook, IPV4, IPV6, Part, Shape, Side, Step};
use netlink_bindings::nftables::MetaKeys;

const TABLE: &CStr = c"portolan-services";

/// The copies of a service that have an address of one version of IP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copies {
    /// Those that get new connections.
    pub(crate) targets: BTreeSet<IpAddr>,
    /// All that can still answer.
    pub(crate) alive: BTreeSet<IpAddr>,
    /// Whether the target is a primary, so that no other copy may keep a connection.
    pub(crate) has_primary: bool,
    /// Those that may keep none even while there is no primary.
    pub(crate) replicas: BTreeSet<IpAddr>,
}

impl Copies {
    /// Whether the open connections to this copy are reset.
    pub(crate) fn resets(&self, copy: IpAddr) -> bool {
        self.replicas.contains(&copy) || self.has_primary && !self.targets.contains(&copy)
    }
}

/// The services of a network, by their addresses.
pub(crate) type Services = BTreeMap<IpAddr, Copies>;

/// The names of the sets for one version of IP.
struct Version {
    family: Family,
    number: &'static [u8],
    served: &'static CStr,
    services: &'static CStr,
    copies: &'static CStr,
    loops: &'static CStr,
}

const VERSIONS: [Version; 2] = [
    Version {
        family: IPV4,
        number: &[IPV4.number],
        served: c"served4",
        services: c"services4",
        copies: c"copies4",
        loops: c"loops4",
    },
    Version {
        family: IPV6,
        number: &[IPV6.number],
        served: c"served6",
        services: c"services6",
        copies: c"copies6",
        loops: c"loops6",
    },
];

impl Version {
    fn rule(&self, steps: &[Step<'static>]) -> Vec<Step<'static>> {
        [&[Meta(MetaKeys::Nfproto), Equals(self.number)], steps].concat()
    }

    fn pick(&self, count: usize) -> Vec<Step<'static>> {
        let (family, count) = (self.family, u32::try_from(count).unwrap_or(u32::MAX));
        self.rule(&[
            Load(family.address(Side::Destination)),
            LoadPart(family.words(), Part::Random(count)),
            Map(self.copies),
            Translate(Side::Destination, family),
        ])
    }

    fn arriving(&self) -> [Vec<Step<'static>>; 4] {
        let destination = Load(self.family.address(Side::Destination));
        [
            self.rule(&[destination, IsNotIn(self.served), Accept]),
            self.rule(&[destination, Dispatch(self.services)]),
            self.pick(1),
            self.rule(&[Drop]),
        ]
    }

    fn leaving(&self) -> Vec<Step<'static>> {
        let family = self.family;
        self.rule(&[
            Load(family.address(Side::Source)),
            LoadPart(family.words(), Part::Field(family.address(Side::Destination))),
            LoadPart(2 * family.words(), Part::FirstDestination(family)),
            IsIn(self.loops),
            LoadPart(0, Part::FirstDestination(family)),
            Translate(Side::Source, family),
        ])
    }
}

/// The changes that turn the table with `present` into one with `wanted`. `None` stands for a table of
/// which nothing is known. Without services there is no table, and so no connection tracking.
pub(super) fn edit(present: Option<&Services>, wanted: &Services) -> Edit {
    let (mut edit, nothing) = (Edit::new(TABLE), Services::new());
    let present = present.unwrap_or(&nothing);
    if present.is_empty() || wanted.is_empty() {
        edit.remove_table();
        if wanted.is_empty() {
            return edit;
        }
        add_frame(&mut edit);
    }
    let (old_counts, new_counts) = (counts(present), counts(wanted));
    for count in new_counts.difference(&old_counts) {
        edit.add_chain(&chain(*count), None, &VERSIONS.map(|version| version.pick(*count)));
    }
    let (old, new) = (differing(present, wanted), differing(wanted, present));
    edit.remove_elements(&old.difference(&new).collect::<Vec<_>>());
    edit.add_elements(&new.difference(&old).collect::<Vec<_>>());
    for count in old_counts.difference(&new_counts) {
        edit.remove_chain(&chain(*count));
    }
    edit
}

fn add_frame(edit: &mut Edit) {
    edit.add_table();
    for version in &VERSIONS {
        let address = Shape::Address(version.family);
        edit.add_set(version.served, &[address], None);
        edit.add_set(version.services, &[address], Some(Shape::Chain));
        edit.add_set(version.copies, &[address, Shape::Number], Some(address));
        edit.add_set(version.loops, &[address; 3], None);
    }
    let arriving: Vec<_> = VERSIONS.iter().flat_map(Version::arriving).collect();
    edit.add_chain(c"arriving", Some(Hook::NewArriving), &arriving);
    edit.add_chain(c"leaving", Some(Hook::NewLeaving), &VERSIONS.map(|it| it.leaving()));
}

fn counts(services: &Services) -> BTreeSet<usize> {
    services.values().map(|copies| copies.targets.len()).filter(|count| *count > 0).collect()
}

fn chain(count: usize) -> CString {
    CString::new(format!("pick-{count}")).unwrap_or_default()
}

/// The elements of the services in `one` that have other targets in `other`.
fn differing(one: &Services, other: &Services) -> BTreeSet<Element> {
    let mut elements = BTreeSet::new();
    for (service, Copies { targets, .. }) in one {
        if targets.is_empty() || other.get(service).is_some_and(|it| it.targets == *targets) {
            continue;
        }
        let (version, service) = (&VERSIONS[usize::from(service.is_ipv6())], octets(*service));
        let mut add = |set, key: &[&[u8]], value| {
            elements.insert(Element { set, key: key.concat(), value });
        };
        add(version.served, &[&service], Datum::Nothing);
        add(version.services, &[&service], Datum::Chain(chain(targets.len())));
        for (place, target) in (0_u32..).zip(targets.iter().copied().map(octets)) {
            add(version.loops, &[&target, &target, &service], Datum::Nothing);
            add(version.copies, &[&service, &place.to_ne_bytes()], Datum::Bytes(target));
        }
    }
    elements
}

pub(super) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}
