//! Chooses the addresses for a name in one network (pure).

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::balance::{ServiceView, View};

/// A container that has the name.
#[derive(Clone, Debug, Default)]
pub(super) struct Holder {
    pub(super) addresses: Vec<IpAddr>,
    /// The service of which it is a copy.
    pub(super) service: Option<String>,
    pub(super) is_silent: bool,
}

/// How useful addresses are. An answer has only the most useful ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Good,
    Leaving,
    /// A silent host may only be cut off from its observers, so it is better than none.
    Silent,
    /// The address of a service without copies. Docker would not know this name.
    Unserved,
}

/// The services whose addresses stand for their copies under this name.
pub(super) fn balanced<'a>(view: &'a View, name: &str) -> Vec<(&'a String, &'a ServiceView)> {
    let all = view.services.iter();
    all.filter(|(_, it)| (it.has_roles || !it.addresses.is_empty()) && it.names.contains(name))
        .collect()
}

/// The only copy of a service gets its own address, because programs such as Kafka listen on the address
/// of their name. `None` if nothing has the name.
pub(super) fn answer(
    view: &View,
    services: &[(&String, &ServiceView)],
    asker: &Holder,
    holders: &[Holder],
) -> Option<(Rank, Vec<IpAddr>)> {
    // Without an address for the service, its name must still not lead to a copy with the wrong role.
    if let Some((_, service)) = services.iter().find(|(_, service)| service.addresses.is_empty()) {
        return Some((Rank::Good, service.targets.iter().copied().collect()));
    }
    let of_services = services.iter().map(|(id, service)| match service {
        ServiceView { is_single: true, .. } if asker.service.as_ref() == Some(id) => {
            (Rank::Good, &asker.addresses)
        }
        ServiceView { has_copies: true, .. } => (Rank::Good, &service.addresses),
        _ => (Rank::Unserved, &service.addresses),
    });
    let is_hidden = |it: &&Holder| services.iter().any(|(id, _)| it.service.as_ref() == Some(id));
    let of_containers = holders.iter().filter(|it| !is_hidden(it)).map(|holder| {
        let is_leaving = holder.addresses.iter().any(|address| view.leaving.contains(address));
        let rank = if is_leaving { Rank::Leaving } else { Rank::Good };
        (if holder.is_silent { Rank::Silent } else { rank }, &holder.addresses)
    });
    let all: Vec<_> = of_services.chain(of_containers).filter(|it| !it.1.is_empty()).collect();
    let best = all.iter().map(|(rank, _)| *rank).min()?;
    let chosen =
        all.iter().filter(|(rank, _)| *rank == best).flat_map(|(_, it)| it.iter().copied());
    Some((best, chosen.collect::<BTreeSet<_>>().into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(last: u8, service: &str) -> Holder {
        let service = Some(service.to_owned()).filter(|it| !it.is_empty());
        Holder { addresses: vec![[10, 0, 0, last].into()], service, is_silent: false }
    }

    #[test]
    fn the_address_of_a_service_stands_for_its_copies() {
        let mut view = View::default();
        for (id, last, names, is_single, has_copies) in [
            ("a:web", 101, ["web", "shared"], false, true),
            ("b:db", 102, ["db", "shared"], true, true),
            ("c:off", 103, ["off", "shared"], true, false),
        ] {
            let (names, addresses) = (names.map(str::to_owned).into(), holder(last, "").addresses);
            let service =
                ServiceView { names, addresses, is_single, has_copies, ..ServiceView::default() };
            view.services.insert(id.to_owned(), service);
        }
        view.leaving.extend(holder(5, "").addresses);
        let (web, db, other) = (holder(1, "a:web"), holder(2, "b:db"), holder(3, ""));
        let dnsrr = [holder(4, "d:rr"), holder(5, "d:rr")];
        for (name, asker, holders, expected) in [
            ("web", &other, vec![&web], &[101][..]),
            ("web", &web, vec![&web], &[101]),
            ("db", &db, vec![&db], &[2]),
            ("db", &web, vec![&db], &[102]),
            ("shared", &other, vec![&web, &db, &other], &[3, 101, 102]),
            ("off", &web, vec![], &[103]),
            ("off", &web, vec![&other], &[3]),
            ("a-web-1", &other, vec![&web], &[1]),
            ("rr", &other, vec![&dnsrr[0], &dnsrr[1]], &[4]),
            ("rr", &other, vec![&dnsrr[1]], &[5]),
        ] {
            let holders: Vec<_> = holders.into_iter().cloned().collect();
            let (_, found) = answer(&view, &balanced(&view, name), asker, &holders).unwrap();
            let expected: Vec<_> =
                expected.iter().flat_map(|it| holder(*it, "").addresses).collect();
            assert_eq!(found, expected, "{name} for {asker:?}");
        }
    }
}
