//! The rules for records, and the providers that a mock or a script can stand in for. The tests on hosts have Knot.

mod addresses;
mod cloudflare;
mod commands;
mod program;

use std::collections::BTreeSet;
use std::net::IpAddr;

use fleet_types::ingress::{Account, Provider, Zone, ZoneKey};

use super::Mark;

const KEY: &str = "the-key-of-the-zone";

fn zone(provider: Provider) -> Zone {
    Zone { provider, key: ZoneKey(KEY.to_owned()), ttl: 60, ..Zone::default() }
}

fn mark_of(cluster: &str) -> Mark {
    Mark::of(&Account { thumbprint: cluster.to_owned(), ..Account::default() })
}

/// The addresses 192.0.2.N.
fn addresses(numbers: &[u8]) -> BTreeSet<IpAddr> {
    numbers.iter().map(|number| IpAddr::from([192, 0, 2, *number])).collect()
}
