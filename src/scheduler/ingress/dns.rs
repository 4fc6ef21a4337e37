//! The leader's work for the DNS of each name: it keeps the address records, and lets former entry hosts go.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use base::time::{self, wall_seconds};
use client::{Client, Operation, StoreError};
use fleet_types::State;
use fleet_types::ingress::{Addresses, ENTRANCE, Entrance, Zone, wildcard_of, zone_of};
use futures::FutureExt as _;
use tokio::time::Instant;

use super::choice::addresses;
use super::entries::{Site, Sites, is_kept, serves};
use super::listing::{Candidate, Listing, listing};
use super::tasks::{Kind, Tasks};
use crate::store;
use crate::zones::{
    Mark, Resolved, Written, ZoneError, remove_addresses, renew_ttl, resolve, write_addresses,
};

/// How often the records of a name are compared with the zone, which somebody may have changed.
const COMPARE_INTERVAL: Duration = Duration::from_mins(15);
/// The same while the test of the name fails.
const SUSPECT_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a change, after a failure, and while records of others are in the way.
const CHANGE_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const BLOCKED_PAUSE: Duration = Duration::from_secs(30);
/// These pauses grow with each further group of names that have a problem, up to the maximum. A provider counts the
/// requests of all names together.
const TROUBLED_NAMES: usize = 10;
const PAUSE_MAX: Duration = Duration::from_mins(15);
/// How often DNS is asked whether it has left a former entry host.
const DEPARTURE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a former entry host serves beyond the time for which resolvers keep its address, in seconds.
const MARGIN_SECONDS: u64 = 5;
/// The longest such time that counts, in seconds. Resolvers commonly keep nothing for more than a day.
const TTL_MAX: u32 = 86_400;

/// What one term remembers of a name whose records it keeps.
struct Watched {
    /// Whether each entry host serves the name, and since when that is so.
    hosts: BTreeMap<String, (bool, Instant)>,
    compared_at: Instant,
}

pub(crate) struct Dns {
    writer: Writer,
    watched: BTreeMap<String, Watched>,
    /// The factor for the pause after a problem.
    slowdown: u32,
}

/// Changes entrances for as long as the leadership lasts.
#[derive(Clone)]
struct Writer {
    client: Client,
    guard: Operation,
    /// The name of this server.
    leader: String,
}

impl Dns {
    pub(crate) fn new(client: Client, guard: Operation, leader: String) -> Self {
        Self { writer: Writer { client, guard, leader }, watched: BTreeMap::new(), slowdown: 1 }
    }

    /// Starts the work that is due. A drill does nothing, because the zones belong to the real cluster.
    pub(crate) fn review(&mut self, state: &State, sites: &Sites, tasks: &mut Tasks) {
        self.watched.retain(|name, _| sites.contains_key(name) && is_kept(state, name));
        let troubled = state.ingress.entrances.values().filter(|own| own.problem.is_some()).count()
            + state.ingress.names.values().filter(|own| own.finding.is_some()).count();
        self.slowdown = u32::try_from(1 + troubled / TROUBLED_NAMES).unwrap_or(u32::MAX);

        for name in state.ingress.entrances.keys().filter(|name| hides_wildcard(state, sites, name))
        {
            if let (Some((zone_name, zone)), Some(account)) =
                (zone_of(&state.ingress.zones, name), &state.ingress.account)
            {
                tasks.start(Kind::Addresses, name, || {
                    let zone = (zone_name.to_owned(), zone.clone());
                    self.writer.clone().withdraw(name.clone(), zone, Mark::of(account)).boxed()
                });
            }
        }

        for (name, site) in sites {
            let Some(entrance) = state.ingress.entrances.get(name) else { continue };
            if is_kept(state, name) {
                self.keep_records(state, (name, site), entrance, tasks);
            } else if !entrance.published.is_empty() || entrance.problem.is_some() {
                tasks.start(Kind::Addresses, name, || {
                    self.writer.clone().forget_records(name.clone()).boxed()
                });
            }

            if !site.leaving.is_disjoint(&entrance.hosts) {
                tasks.start(Kind::Departure, name, || {
                    let departure = Departure::of(state, (name, site), entrance);
                    self.writer.clone().follow(name.clone(), departure).boxed()
                });
            }
        }
    }

    fn keep_records(
        &mut self,
        state: &State,
        (name, site): (&str, &Site),
        entrance: &Entrance,
        tasks: &mut Tasks,
    ) {
        let (Some((zone_name, zone)), Some(account)) =
            (zone_of(&state.ingress.zones, name), &state.ingress.account)
        else {
            return;
        };
        let new = || Watched { hosts: BTreeMap::new(), compared_at: time::now() };
        let watched = self.watched.entry(name.to_owned()).or_insert_with(new);
        let listing = listing(entrance, &watched.candidates(state, name, site));

        let is_suspect = state.ingress.names.get(name).is_some_and(|own| own.finding.is_some());
        let interval = if is_suspect {
            SUSPECT_INTERVAL.saturating_mul(self.slowdown)
        } else {
            COMPARE_INTERVAL
        };
        let is_due = listing.published != entrance.published
            || listing.failed != entrance.failed
            || entrance.problem.is_some()
            || entrance.written_ttl != zone.ttl
            || watched.compared_at.elapsed() > interval.min(COMPARE_INTERVAL);
        if !is_due || listing.published.is_empty() {
            return;
        }

        let has_started = tasks.start(Kind::Addresses, name, || {
            let update = Update {
                name: name.to_owned(),
                zone: (zone_name.to_owned(), zone.clone()),
                mark: Mark::of(account),
                own: flatten(&site.addresses(state)),
                listing,
                has_new_ttl: entrance.written_ttl != zone.ttl,
                slowdown: self.slowdown,
            };
            self.writer.clone().publish(update).boxed()
        });
        if has_started {
            watched.compared_at = time::now();
        }
    }
}

/// Whether the records of a name without routes keep its visitors from a wildcard, whose records the leader keeps.
///
/// The records of other such names stay, because resolvers would remember that the name has none.
pub(crate) fn hides_wildcard(state: &State, sites: &Sites, name: &str) -> bool {
    let has_records = |name: &str| {
        is_kept(state, name)
            && state.ingress.entrances.get(name).is_some_and(|own| !own.published.is_empty())
    };
    !sites.contains_key(name) && has_records(name) && {
        let wildcard = wildcard_of(name);
        sites.contains_key(&wildcard) && has_records(&wildcard)
    }
}

impl Watched {
    fn candidates<'a>(&mut self, state: &State, name: &str, site: &'a Site) -> Vec<Candidate<'a>> {
        self.hosts.retain(|host, _| site.chosen.contains(host));
        let mut candidates = Vec::new();
        for host in &site.chosen {
            let Some(record) = state.hosts.get(host) else { continue };
            let serves =
                state.live.contains(host) && !record.is_cut_off && serves(state, host, name);
            let seen = self.hosts.entry(host.clone()).or_insert((serves, time::now()));
            if seen.0 != serves {
                *seen = (serves, time::now());
            }

            candidates.push(Candidate {
                host,
                addresses: addresses(state, host),
                serves,
                since: seen.1.elapsed(),
                is_away: record.is_away,
                is_drained: state.is_drained(host),
            });
        }
        candidates
    }
}

/// One change of the address records of a name.
struct Update {
    name: String,
    zone: (String, Zone),
    mark: Mark,
    /// The addresses of all entry hosts.
    own: BTreeSet<IpAddr>,
    listing: Listing,
    has_new_ttl: bool,
    slowdown: u32,
}

impl Update {
    async fn write(&self) -> Result<Written, ZoneError> {
        let (zone, wanted) =
            ((self.zone.0.as_str(), &self.zone.1), flatten(&self.listing.published));
        let written = write_addresses(zone, &self.name, &self.mark, &wanted, &self.own).await?;
        if self.has_new_ttl && written == Written::All {
            renew_ttl(zone, &self.name, &self.mark).await?;
        }
        Ok(written)
    }
}

impl Writer {
    /// Writes nothing if the record stays the same, or is gone.
    async fn update(&self, name: &str, change: impl Fn(&mut Entrance)) -> Result<(), StoreError> {
        let entrances = store::records::<Entrance>(&self.client, ENTRANCE);
        let Some(stored) = entrances.get(name).await? else { return Ok(()) };
        let mut entrance = stored.value.clone();
        change(&mut entrance);
        if entrance == stored.value {
            return Ok(());
        }

        let operations = [self.guard.clone(), entrances.save(name, Some(&stored), &entrance)];
        let outcome = self.client.transact(operations).await?;
        if outcome.is_applied() { Ok(()) } else { Err(StoreError::Contended) }
    }

    async fn publish(self, update: Update) -> Result<Duration, StoreError> {
        // A server that has stood still may have lost its leadership, and the zone wouldn't refuse it.
        if !self.client.transact([self.guard.clone()]).await?.is_applied() {
            return Ok(RETRY_PAUSE);
        }

        let Update { name, zone: (_, zone), listing, slowdown, .. } = &update;
        let written = update.write().await;
        let (problem, pause) = match &written {
            Ok(Written::All | Written::Alias) => (None, CHANGE_PAUSE),
            Ok(Written::Blocked(why)) => (Some(why.clone()), BLOCKED_PAUSE),
            Err(error @ ZoneError::Busy(pause)) => {
                (Some(error.to_string()), RETRY_PAUSE.max(*pause))
            }
            Err(error) => (Some(format!("the leader {} says: {error}", self.leader)), RETRY_PAUSE),
        };

        let note = |entrance: &mut Entrance| {
            entrance.problem.clone_from(&problem);
            if let Ok(written) = &written {
                entrance.published.clone_from(&listing.published);
                entrance.failed.clone_from(&listing.failed);
                entrance.is_alias = *written == Written::Alias;
            }
            if problem.is_none() {
                entrance.note_ttl(zone.ttl, wall_seconds());
            }
        };
        let pause =
            if problem.is_some() { pause.saturating_mul(*slowdown).min(PAUSE_MAX) } else { pause };
        self.update(name, note).await.map(|()| pause)
    }

    async fn withdraw(
        self,
        name: String,
        (zone_name, zone): (String, Zone),
        mark: Mark,
    ) -> Result<Duration, StoreError> {
        if !self.client.transact([self.guard.clone()]).await?.is_applied() {
            return Ok(RETRY_PAUSE);
        }
        if let Err(error) = remove_addresses((&zone_name, &zone), &name, &mark).await {
            tracing::warn!(name, %error, "the records of a removed route stay in DNS");
            return Ok(BLOCKED_PAUSE);
        }
        self.forget_records(name).await
    }

    async fn forget_records(self, name: String) -> Result<Duration, StoreError> {
        let forget = |entrance: &mut Entrance| {
            entrance.published.clear();
            entrance.failed.clear();
            entrance.problem = None;
        };
        self.update(&name, forget).await.map(|()| CHANGE_PAUSE)
    }

    async fn follow(self, name: String, departure: Departure) -> Result<Duration, StoreError> {
        let resolved = match &departure.published {
            Some(known) => Some(known.clone()),
            None => resolve(&name.replace('*', "any-name-at-all")).await,
        };
        if let Some(resolved) = resolved {
            let now = wall_seconds();
            self.update(&name, |entrance| departure.advance(entrance, &resolved, now)).await?;
        }
        Ok(DEPARTURE_INTERVAL)
    }
}

/// The former entry hosts of a name.
pub(crate) struct Departure {
    pub leaving: Addresses,
    /// The addresses of the present ones.
    pub chosen: BTreeSet<IpAddr>,
    /// The address records, if the leader has written them all. Behind Cloudflare's proxy, no resolver shows them.
    pub published: Option<Resolved>,
}

impl Departure {
    fn of(state: &State, (name, site): (&str, &Site), entrance: &Entrance) -> Self {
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
