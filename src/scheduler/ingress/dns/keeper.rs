//! The leader's work for DNS: it watches the entry hosts, and compares a name with its zone when that is due.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use base::model::Feature;
use base::time;
use client::{Client, Operation};
use fleet_types::State;
use fleet_types::ingress::{Conflict, Entrance, Reach, Zone, wildcard_of, zone_of};
use futures::FutureExt as _;
use tokio::time::Instant;

use super::departure::Departure;
use super::listing::{Candidate, Listing, Test, listing};
use super::mark::Claimant;
use super::plan::Wish;
use super::reach::{Needs, Tester};
use super::update::{CHANGE_PAUSE, Update, Writer};
use crate::choice::{addresses, hosts_by_address};
use crate::entries::{Site, Sites, is_kept, serves};
use crate::tasks::{Kind, Tasks};

/// How often the records of a name are compared with the zone, which somebody may have changed.
const COMPARE_INTERVAL: Duration = Duration::from_mins(15);
/// The same for a name without routes. A cluster may have had thousands of them.
const UNUSED_INTERVAL: Duration = Duration::from_hours(12);
/// The same while the test of the name fails.
const SUSPECT_INTERVAL: Duration = Duration::from_secs(30);
/// A new leader compares all names, one after another with this pause. That keeps it within a provider's rate limit, also
/// while it migrates their marks.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// The pauses after problems grow with each further group of names that have one. A provider counts the requests of all
/// names together.
const TROUBLED_NAMES: usize = 10;
/// How long the address of a removed host stays as the last one of a route. Its provider may give it to a stranger, but
/// resolvers would remember a gap in which another entry host starts.
const REMOVED_HOLD: Duration = Duration::from_mins(5);

/// A value, and since when it has been the same.
struct Lasting<T>(T, Instant);

impl<T: PartialEq> Lasting<T> {
    fn new(value: T) -> Self {
        Self(value, time::now())
    }

    /// Returns for how long it has had this value.
    fn note(&mut self, value: T) -> Duration {
        if self.0 != value {
            *self = Self::new(value);
        }
        self.1.elapsed()
    }
}

/// What one term remembers of a name in a zone with `--addresses`.
#[derive(Default)]
struct Watched {
    /// Whether each entry host serves the name, and whether the test of each address passes.
    hosts: BTreeMap<String, Lasting<bool>>,
    tests: BTreeMap<IpAddr, Lasting<Option<bool>>>,
    /// Since when the name has led to a removed host.
    stranded_at: Option<Instant>,
    compared_at: Option<Instant>,
    /// What the last comparison began with.
    occasion: Option<Occasion>,
}

/// A change of any of these ends the pause of a name, and makes its comparison due.
#[derive(PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a reason of its own")]
struct Occasion {
    has_route: bool,
    consent: Option<Conflict>,
    is_pruned: bool,
    /// Whether the probe of the name fails. Another cluster may have taken it.
    is_suspect: bool,
    /// Whether the name has no route, and its records hide a wildcard that this cluster keeps.
    hides_own_wildcard: bool,
    /// The addresses that have to leave even as the last ones.
    strangers: BTreeSet<IpAddr>,
}

pub(crate) struct Keeper {
    writer: Writer,
    tester: Tester,
    watched: BTreeMap<String, Watched>,
    /// When the next name may have the first comparison of this term.
    next_first_at: Instant,
    had_old_servers: bool,
}

/// What all names share in one review.
struct Round<'a> {
    state: &'a State,
    sites: &'a Sites,
    claimant: Claimant,
    hosts: BTreeMap<IpAddr, String>,
    /// What was seen at each address; `None` if addresses are not tested.
    reach: Option<BTreeMap<IpAddr, Reach>>,
    /// The factor for the pause after a problem.
    slowdown: u32,
}

impl Keeper {
    pub(crate) fn new(client: Client, guard: Operation, leader: String) -> Self {
        Self {
            writer: Writer { client, guard, leader },
            tester: Tester::default(),
            watched: BTreeMap::new(),
            next_first_at: time::now(),
            had_old_servers: false,
        }
    }

    /// Starts the work that is due. A drill changes no zone, because those belong to the real cluster.
    pub(crate) fn review(&mut self, state: &State, sites: &Sites, tasks: &mut Tasks) {
        let entrances = &state.ingress.entrances;
        self.watched.retain(|name, _| entrances.contains_key(name) && is_kept(state, name));
        let round = self.begin_round(state, sites, tasks);

        for (name, entrance) in entrances {
            if !is_kept(state, name) {
                self.stop_keeping(name, entrance, tasks);
            } else if let Some(round) = &round {
                self.keep_records(round, name, entrance, tasks);
            }

            if let Some(site) = sites.get(name)
                && !site.leaving.is_disjoint(&entrance.hosts)
            {
                tasks.start(Kind::Departure, name, || {
                    Departure::of(state, (name, site), entrance)
                        .follow(self.writer.clone(), name.clone())
                        .boxed()
                });
            }
        }
    }

    /// `None` until the cluster has an account and an identity.
    fn begin_round<'a>(
        &mut self,
        state: &'a State,
        sites: &'a Sites,
        tasks: &mut Tasks,
    ) -> Option<Round<'a>> {
        let records = &state.ingress;
        let has_old_servers = !self.writer.client.supports(Feature::DnsOwners);
        let claimant =
            Claimant::new(records.account.as_ref()?, records.identity.as_ref()?, has_old_servers);
        if std::mem::replace(&mut self.had_old_servers, has_old_servers) && !has_old_servers {
            // The upgrade has ended, so the marks can be migrated.
            self.watched.values_mut().for_each(|watched| watched.compared_at = None);
        }

        // During an upgrade, the leader would be the only tester, and would trust its own address alone.
        let is_tested = records.settings.as_ref()?.probes && !has_old_servers;
        let reach = is_tested.then(|| self.tester.review(state, sites, &self.writer.leader, tasks));

        let troubled =
            records.entrances.values().filter(|entrance| entrance.problem.is_some()).count()
                + records.names.values().filter(|name| name.finding.is_some()).count();
        let slowdown = u32::try_from(1 + troubled / TROUBLED_NAMES).unwrap_or(u32::MAX);
        Some(Round { state, sites, claimant, hosts: hosts_by_address(state), reach, slowdown })
    }

    /// The records stay in the zone, and so in [`Entrance::made`].
    fn stop_keeping(&self, name: &str, entrance: &Entrance, tasks: &mut Tasks) {
        fn forget(entrance: &mut Entrance) {
            entrance.published.clear();
            entrance.forget_findings();
        }

        if entrance.published.is_empty()
            && entrance.problem.is_none()
            && entrance.unreached.is_empty()
        {
            return;
        }
        tasks.start(Kind::Addresses, name, || {
            let writer = self.writer.clone();
            let name = name.to_owned();
            async move { writer.change(&name, forget).await.map(|()| CHANGE_PAUSE) }.boxed()
        });
    }

    fn keep_records(
        &mut self,
        round: &Round<'_>,
        name: &str,
        entrance: &Entrance,
        tasks: &mut Tasks,
    ) {
        let Some((zone_name, zone)) = zone_of(&round.state.ingress.zones, name) else { return };
        let site = round.sites.get(name);
        if site.is_none() && entrance.made.is_empty() {
            return;
        }
        let watched = self.watched.entry(name.to_owned()).or_default();
        let listing = site.map(|site| listing(entrance, &watched.candidates(round, name, site)));
        let hosts = own_addresses(round.state, &round.hosts, entrance, site.is_some());
        let mut strangers: BTreeSet<_> =
            entrance.made.keys().copied().filter(|made| !hosts.contains(made)).collect();
        let drops_strangers = watched.note_stranding(!strangers.is_empty()) || site.is_none();
        if !drops_strangers {
            strangers.clear();
        }
        let occasion = round.occasion(name, entrance, strangers);
        let has_news = match &watched.occasion {
            Some(last) => *last != occasion,
            None => occasion.consent.is_some() || !occasion.strangers.is_empty(),
        };

        let is_new =
            watched.compared_at.is_none() && entrance.made.is_empty() && !entrance.is_alias;
        let is_urgent = is_new
            || has_news
            || occasion.is_pruned
            || entrance.is_unchecked
            || entrance.problem.is_some()
            || listing.as_ref().is_some_and(|listing| differs(listing, entrance, zone));
        let is_routine = match watched.compared_at {
            None => time::now() >= self.next_first_at,
            Some(at) if site.is_none() && occasion.strangers.is_empty() => {
                at.elapsed() > UNUSED_INTERVAL
            }
            Some(at) => at.elapsed() > round.interval(name),
        };
        if !is_urgent && !is_routine {
            return;
        }

        // A provider that has failed gets its pause, however often `up` runs.
        let has_provider_failed = entrance.problem.is_some() && entrance.conflict.is_none();
        if (has_news || entrance.is_unchecked) && !has_provider_failed {
            tasks.end_pause(Kind::Addresses, name);
        }
        let has_started = tasks.start(Kind::Addresses, name, || {
            let wish = Wish::new(name, entrance, listing.as_ref(), hosts);
            let update = Update {
                zone_name: zone_name.to_owned(),
                zone: zone.clone(),
                claimant: round.claimant.clone(),
                wish: Wish { drops_strangers, ..wish },
                listing,
                hosts: round.hosts.clone(),
                has_new_ttl: entrance.written_ttl != zone.ttl,
                is_check: entrance.is_unchecked,
                slowdown: round.slowdown,
            };
            self.writer.clone().compare(update).boxed()
        });
        if !has_started {
            return;
        }

        if watched.compared_at.is_none() && !is_urgent {
            self.next_first_at = time::now() + FIRST_PAUSE;
        }
        watched.compared_at = Some(time::now());
        watched.occasion = Some(occasion);
    }
}

impl Round<'_> {
    fn occasion(&self, name: &str, entrance: &Entrance, strangers: BTreeSet<IpAddr>) -> Occasion {
        let has_route = self.sites.contains_key(name);
        Occasion {
            has_route,
            consent: entrance.consent.clone(),
            is_pruned: entrance.is_pruned,
            // If all names fail at once, the cause is a host, and the failover needs the provider's requests.
            is_suspect: self.is_suspect(name) && self.slowdown == 1,
            hides_own_wildcard: !has_route && self.has_records(&wildcard_of(name)),
            strangers,
        }
    }

    /// Whether the leader has published this name of a route.
    fn has_records(&self, name: &str) -> bool {
        let entrance = self.state.ingress.entrances.get(name);
        self.sites.contains_key(name)
            && entrance.is_some_and(|entrance| !entrance.published.is_empty())
    }

    fn is_suspect(&self, name: &str) -> bool {
        self.state.ingress.names.get(name).is_some_and(|record| record.finding.is_some())
    }

    fn interval(&self, name: &str) -> Duration {
        if self.is_suspect(name) {
            SUSPECT_INTERVAL.saturating_mul(self.slowdown).min(COMPARE_INTERVAL)
        } else {
            COMPARE_INTERVAL
        }
    }
}

/// The addresses that count as this cluster's. A route also keeps the former address of a present host, because the label
/// with the new one may be wrong.
pub(super) fn own_addresses(
    state: &State,
    hosts: &BTreeMap<IpAddr, String>,
    entrance: &Entrance,
    has_route: bool,
) -> BTreeSet<IpAddr> {
    let former =
        entrance.made.iter().filter(|(_, host)| has_route && state.hosts.contains_key(*host));
    hosts.iter().chain(former).map(|(address, _)| *address).collect()
}

fn differs(listing: &Listing, entrance: &Entrance, zone: &Zone) -> bool {
    let has_other_records = listing.published != entrance.published
        || listing.failed != entrance.failed
        || entrance.written_ttl != zone.ttl;
    has_other_records && !entrance.is_alias || listing.unreached != entrance.unreached
}

impl Watched {
    fn candidates<'a>(
        &mut self,
        round: &Round<'_>,
        name: &str,
        site: &'a Site,
    ) -> Vec<Candidate<'a>> {
        let state = round.state;
        let mut candidates = Vec::new();
        for host in site.hosts() {
            let Some(record) = state.hosts.get(host) else { continue };
            let serves =
                state.live.contains(host) && !record.is_cut_off && serves(state, host, name);
            let serves_for =
                self.hosts.entry(host.clone()).or_insert_with(|| Lasting::new(serves)).note(serves);
            candidates.extend(addresses(state, host).into_iter().map(|address| Candidate {
                host,
                address,
                serves,
                serves_for,
                test: Test::Passes,
                test_for: serves_for,
                is_away: record.is_away,
                is_reserve: state.is_drained(host) || site.leaving.contains(host),
            }));
        }
        if let Some(seen) = &round.reach {
            self.add_tests(
                &mut candidates,
                seen,
                Needs { http: site.needs_http(state, name), https: site.has_tls() },
            );
        }

        let addresses: BTreeSet<_> = candidates.iter().map(|candidate| candidate.address).collect();
        self.tests.retain(|address, _| addresses.contains(address));
        self.hosts.retain(|host, _| site.chosen.contains(host) || site.leaving.contains(host));
        candidates
    }

    fn add_tests(
        &mut self,
        candidates: &mut [Candidate<'_>],
        seen: &BTreeMap<IpAddr, Reach>,
        mut needs: Needs,
    ) {
        // Where port 80 is open at all, visitors rely on its redirect.
        needs.http |= candidates.iter().any(|candidate| {
            candidate.serves
                && !candidate.is_reserve
                && seen.get(&candidate.address) == Some(&Reach::Open)
        });

        for candidate in candidates {
            candidate.test =
                seen.get(&candidate.address).map_or(Test::Unknown, |reach| needs.judge(*reach));
            let passes =
                (candidate.test != Test::Unknown).then_some(candidate.test == Test::Passes);
            let lasting =
                self.tests.entry(candidate.address).or_insert_with(|| Lasting::new(passes));
            candidate.test_for = lasting.note(passes);
        }
    }

    /// Returns whether the name has led to a removed host for too long.
    fn note_stranding(&mut self, has_stranger: bool) -> bool {
        if has_stranger {
            self.stranded_at.get_or_insert_with(time::now).elapsed() >= REMOVED_HOLD
        } else {
            self.stranded_at = None;
            false
        }
    }
}
