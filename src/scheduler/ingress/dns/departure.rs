//! Lets a former entry host go when no resolver can have its address any more.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use base::time::wall_seconds;
use client::StoreError;
use fleet_types::State;
use fleet_types::ingress::{Addresses, Entrance, zone_of};

use super::update::Writer;
use crate::choice::addresses;
use crate::entries::{Site, is_kept};
use crate::zones::{Resolved, Resolver};

/// How often DNS is asked whether it has left a former entry host.
const DEPARTURE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a former entry host serves beyond the time for which resolvers keep its address, in seconds.
const MARGIN_SECONDS: u64 = 5;
/// The longest such time that counts, in seconds. Resolvers commonly keep nothing for more than a day.
const TTL_MAX: u32 = 86_400;

/// The former entry hosts of a name.
pub(crate) struct Departure {
    pub leaving: Addresses,
    /// The addresses of the present ones.
    pub chosen: BTreeSet<IpAddr>,
    /// The address records, if the leader has written them all. Behind Cloudflare's proxy, no resolver shows them.
    pub published: Option<Resolved>,
}

impl Departure {
    pub(super) fn of(state: &State, (name, site): (&str, &Site), entrance: &Entrance) -> Self {
        let is_written = is_kept(state, name)
            && entrance.problem.is_none()
            && !entrance.is_alias
            && !entrance.published.is_empty();
        let ttl = zone_of(&state.ingress.zones, name)
            .map_or(0, |(_, zone)| entrance.cache_seconds(zone, wall_seconds()));
        Self {
            leaving: site
                .leaving
                .iter()
                .map(|host| (host.clone(), addresses(state, host)))
                .collect(),
            chosen: flatten(&site.addresses(state)),
            published: is_written
                .then(|| Resolved { addresses: flatten(&entrance.published), ttl }),
        }
    }

    /// Asks where DNS leads, and returns the pause before the next question.
    pub(super) async fn follow(self, writer: Writer, name: String) -> Result<Duration, StoreError> {
        let resolved = match &self.published {
            Some(known) => Some(known.clone()),
            None => Resolver::of_host().await.resolve(&name.replace('*', "any-name-at-all")).await,
        };
        if let Some(resolved) = resolved {
            let now = wall_seconds();
            writer.change(&name, |entrance| self.advance(entrance, &resolved, now)).await?;
        }
        Ok(DEPARTURE_INTERVAL)
    }

    /// Lets each host go that DNS has left for long enough (pure).
    pub(crate) fn advance(&self, entrance: &mut Entrance, resolved: &Resolved, now: u64) {
        entrance.ttl = entrance.ttl.max(resolved.ttl.min(TTL_MAX));

        // An unknown address may be that of a CDN, or of a NAT in front of a former host.
        let former = flatten(&self.leaving);
        let is_clear =
            resolved.addresses.iter().all(|own| self.chosen.contains(own) || former.contains(own));

        for (host, addresses) in &self.leaving {
            let is_named =
                |own: &IpAddr| resolved.addresses.contains(own) && !self.chosen.contains(own);
            if !is_clear || addresses.iter().any(is_named) {
                entrance.forgotten_at.remove(host);
                continue;
            }

            let at = now + u64::from(entrance.ttl) + MARGIN_SECONDS;
            if entrance.hosts.contains(host)
                && *entrance.forgotten_at.entry(host.clone()).or_insert(at) <= now
            {
                entrance.forgotten_at.remove(host);
                entrance.hosts.remove(host);
            }
        }
    }
}

fn flatten(hosts: &Addresses) -> BTreeSet<IpAddr> {
    hosts.values().flatten().copied().collect()
}
