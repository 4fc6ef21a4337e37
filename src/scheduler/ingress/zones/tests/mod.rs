//! The providers that a mock or a script can stand in for, and lookups. The tests on hosts have Knot.

pub(crate) mod cloudflare;
mod commands;
mod lookup;
pub(crate) mod program;

use fleet_types::ingress::{Provider, Zone, ZoneKey};

const KEY: &str = "the-key-of-the-zone";

fn zone(provider: Provider) -> Zone {
    Zone { provider, key: ZoneKey(KEY.to_owned()), ttl: 60, ..Zone::default() }
}
