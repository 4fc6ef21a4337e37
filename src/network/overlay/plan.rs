//! Decides what follows from a change, without I/O. `follow` and `lease` carry it out.

use std::collections::{BTreeMap, BTreeSet};

use client::{Change, Raw};

use super::kernel::{Host, HostChange};
use super::records::HostRecord;

/// What this host does after changes of the hosts' records.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    /// Hosts have only gained or lost blocks. This is the usual change, and its cost does not depend on
    /// the number of hosts.
    ChangeRoutes(Vec<HostChange>),
    /// A host has come or gone, or has another address or MTU. That concerns the filter and all networks.
    UpdateAll,
}

/// `own` is the name of this host, and `used` are the networks in which it has containers.
pub(super) fn react(changes: &[Change<HostRecord>], own: &str, used: &BTreeSet<u32>) -> Reaction {
    let mut routes = Vec::new();
    for Change { name, before, after } in changes {
        let (Some(before), Some(after)) = (before, after) else { return Reaction::UpdateAll };
        if (before.address, before.mtu) != (after.address, after.mtu) {
            return Reaction::UpdateAll;
        }
        let networks = used.iter().filter(|_| name != own).map(|network| HostChange {
            network: *network,
            before: in_network(before, *network),
            after: in_network(after, *network),
        });
        routes.extend(networks.filter(|change| change.before != change.after));
    }
    Reaction::ChangeRoutes(routes)
}

/// What the kernel needs to know of a host in one network. `None` if it has no containers there.
pub(super) fn in_network(host: &HostRecord, network: u32) -> Option<Host> {
    let blocks = host.blocks.iter().filter(|block| block.network == network);
    let blocks: Vec<_> = blocks.map(|block| block.subnet).collect();
    (!blocks.is_empty()).then_some(Host { address: host.address, blocks })
}

/// The records that a host publishes, by the prefix of their collection and their name in one text.
pub(super) type Records = BTreeMap<String, Raw>;

/// One change of a host's records in the store.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Remove(&'a str),
    /// Writes the record under the host's lease.
    Hold(&'a str, &'a Raw),
}

/// The steps that turn what a host has `published` under its lease into what is `wanted`.
pub(super) fn publish<'a>(published: &'a Records, wanted: &'a Records) -> Vec<Step<'a>> {
    let gone = published.keys().filter(|name| !wanted.contains_key(*name));
    let mut steps: Vec<_> = gone.map(|name| Step::Remove(name)).collect();
    for (name, value) in wanted {
        match published.get(name) {
            Some(present) if present == value => {}
            Some(_) => steps.push(Step::Hold(name, value)),
            // An earlier lease may still hold the record.
            None => steps.extend([Step::Remove(name), Step::Hold(name, value)]),
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn host(mtu: u32, networks: &[u32]) -> HostRecord {
        let block = |network| json!({"network": network, "subnet": "10.128.0.0/26"});
        let blocks: Vec<_> = networks.iter().map(block).collect();
        serde_json::from_value(json!({"address": "10.0.0.2", "mtu": mtu, "blocks": blocks}))
            .unwrap()
    }

    #[test]
    fn only_the_routes_of_used_networks_follow_a_change_of_blocks() {
        let (before, after) = (host(1450, &[1, 2]), host(1450, &[2, 3, 4]));
        let routes = vec![
            HostChange { network: 1, before: in_network(&before, 1), after: None },
            HostChange { network: 3, before: None, after: in_network(&after, 3) },
        ];
        for (name, before, after, expected) in [
            ("h2", Some(&before), Some(&after), Reaction::ChangeRoutes(routes)),
            ("h1", Some(&before), Some(&after), Reaction::ChangeRoutes(Vec::new())),
            ("h2", Some(&before), Some(&host(1400, &[1, 2])), Reaction::UpdateAll),
            ("h2", None, Some(&after), Reaction::UpdateAll),
            ("h2", Some(&before), None, Reaction::UpdateAll),
        ] {
            let change =
                Change { name: name.into(), before: before.cloned(), after: after.cloned() };
            assert_eq!(react(&[change], "h1", &[1, 2, 3].into()), expected);
        }
    }

    #[test]
    fn only_differences_are_published() {
        let records = |all: [(&str, &'static str); 3]| -> Records {
            all.map(|(name, value)| (name.to_owned(), Raw(value.into()))).into()
        };
        let published = records([("changed", "1"), ("gone", "1"), ("same", "1")]);
        let wanted = records([("changed", "2"), ("new", "2"), ("same", "1")]);
        let two = &wanted["new"];
        let expected = [
            Step::Remove("gone"),
            Step::Hold("changed", two),
            Step::Remove("new"),
            Step::Hold("new", two),
        ];
        assert_eq!(publish(&published, &wanted), expected);
    }
}
