//! Decides which copies get new connections (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::Ipv6Net;

use super::records::{CopyRecord, CopyState, ServiceRecord};
use crate::ipv6;
use crate::kernel::{Copies, Services};

/// A copy, as this host sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) host: &'a str,
    pub(super) endpoint: &'a str,
    pub(super) record: &'a CopyRecord,
    pub(super) is_silent: bool,
}

/// What names and stops need to know of the services in one network.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    /// By their ids.
    pub(crate) services: BTreeMap<String, ServiceView>,
    /// The addresses of the copies that are about to be stopped.
    pub(crate) leaving: BTreeSet<IpAddr>,
    /// The hosts with copies.
    pub(super) hosts: BTreeSet<String>,
}

/// A service in one network.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceView {
    /// Its name and its aliases, in lower case.
    pub(crate) names: BTreeSet<String>,
    /// Its addresses. It has none if its names lead to its copies.
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) is_single: bool,
    pub(crate) has_copies: bool,
    /// The state of the copies that get the connections, unless all hosts with copies are silent.
    pub(crate) best: Option<CopyState>,
    /// The addresses of the copies that get the connections.
    pub(crate) targets: BTreeSet<IpAddr>,
    /// The endpoints of the copies that could take over from another one.
    pub(crate) staying: BTreeSet<String>,
}

/// Those of `all` that have the lowest rank.
pub(super) fn best<T, R: Ord>(all: &[T], rank: impl Fn(&T) -> R) -> impl Iterator<Item = &T> {
    let lowest = all.iter().map(&rank).min();
    all.iter().filter(move |it| Some(rank(it)) == lowest)
}

/// Copies that are not ready get connections if no other can: Docker resolves their names too, and the
/// members of a cluster need each other to get ready. A silent host may only be cut off from its observers,
/// so it is better than none.
pub(super) fn choose<'a>(
    services: impl Iterator<Item = (&'a String, &'a ServiceRecord)>,
    copies: impl Iterator<Item = Candidate<'a>>,
    prefix: Option<Ipv6Net>,
) -> (Services, View) {
    let (mut table, mut view) = (Services::new(), View::default());
    let mut by_service = BTreeMap::<_, Vec<_>>::new();
    for copy in copies {
        by_service.entry(&copy.record.service).or_default().push(copy);
        if !view.hosts.contains(copy.host) {
            view.hosts.insert(copy.host.to_owned());
        }
        if copy.record.state == CopyState::Leaving {
            view.leaving.extend(&copy.record.addresses);
        }
    }
    for (id, service) in services {
        let copies = by_service.remove(id).unwrap_or_default();
        let ipv6 = prefix.zip(service.address).map(|(prefix, it)| ipv6::address(prefix, it).into());
        let addresses: Vec<_> = service.address.map(IpAddr::V4).into_iter().chain(ipv6).collect();
        for address in &addresses {
            let of_version = |copy: &Candidate<'_>| {
                copy.record.addresses.iter().copied().find(|it| it.is_ipv4() == address.is_ipv4())
            };
            let targets =
                best(&copies, |it| (it.is_silent, it.record.state)).filter_map(of_version);
            let alive = copies.iter().filter(|it| !it.is_silent).filter_map(of_version);
            table.insert(*address, Copies { targets: targets.collect(), alive: alive.collect() });
        }
        let staying =
            copies.iter().filter(|it| !it.is_silent && it.record.state != CopyState::Leaving);
        let seen = ServiceView {
            names: service.names.clone(),
            addresses,
            is_single: service.is_single,
            has_copies: !copies.is_empty(),
            best: copies.iter().filter(|copy| !copy.is_silent).map(|copy| copy.record.state).min(),
            targets: best(&copies, |copy| (copy.is_silent, copy.record.state))
                .flat_map(|copy| copy.record.addresses.iter().copied())
                .collect(),
            staying: staying.map(|copy| copy.endpoint.to_owned()).collect(),
        };
        view.services.insert(id.clone(), seen);
    }
    (table, view)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::CopyState::{Leaving, Ready, Running};
    use super::*;

    #[test]
    fn the_best_copies_that_there_are_get_the_connections() {
        let address = |last| Ipv4Addr::new(10, 0, 0, last);
        let service = ServiceRecord { address: Some(address(99)), ..ServiceRecord::default() };
        let services = BTreeMap::from([("web".to_owned(), service)]);
        for (copies, expected) in [
            (
                &[(Ready, false), (Running, false), (Leaving, false), (Ready, false)][..],
                &[0, 3][..],
            ),
            (&[(Ready, true), (Ready, false)], &[1]),
            (&[(Ready, true), (Running, false), (Leaving, false)], &[1]),
            (&[(Ready, true), (Leaving, false)], &[1]),
            (&[(Ready, true), (Ready, true), (Running, true)], &[0, 1]),
            (&[], &[]),
        ] {
            let records = (0..).zip(copies).map(|(last, (state, is_silent))| {
                let addresses = vec![address(last).into()];
                (CopyRecord { service: "web".to_owned(), addresses, state: *state }, *is_silent)
            });
            let records: Vec<_> = records.collect();
            let candidates = records.iter().map(|(record, is_silent)| Candidate {
                host: "h1",
                endpoint: "",
                record,
                is_silent: *is_silent,
            });
            let (table, _) = choose(services.iter(), candidates, None);
            let expected = expected.iter().map(|last| address(*last).into()).collect();
            assert_eq!(table[&address(99).into()].targets, expected, "{copies:?}");
        }
    }
}
