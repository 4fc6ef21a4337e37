//! Decides which addresses of entry hosts should be in the records of a name (pure).
//!
//! An address leaves soon after it has stopped working, and comes back only after a quiet minute. So one that fails again
//! and again changes DNS once.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use fleet_types::ingress::{Addresses, Entrance, Reach};
use fleet_types::limits::ABSENCE_DELAY;

/// How long an address stays in DNS after it has stopped working. A crashed agent or Caddy is back sooner.
const FAILURE_HOLD: Duration = Duration::from_secs(5);
/// How long a host that has failed must work before it is in DNS again.
const QUIET_TIME: Duration = Duration::from_mins(1);
/// How long the test of a host that serves must fail before `status` says so.
const REPORT_HOLD: Duration = Duration::from_secs(10);

/// What the tests of an address mean for one site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Test {
    Passes,
    Fails(Reach),
    /// There is no result yet, or no host can test the address.
    Unknown,
}

/// One address of an entry host, as the leader has seen it.
#[derive(Clone, Debug)]
pub(super) struct Candidate<'a> {
    pub host: &'a str,
    pub address: IpAddr,
    /// Whether the host reports that it serves the name, and for how long that has been so, or not so.
    pub serves: bool,
    pub serves_for: Duration,
    /// The result of its tests, and for how long they have passed, or failed.
    pub test: Test,
    pub test_for: Duration,
    /// Whether its agent was stopped on purpose. Caddy goes on then.
    pub is_away: bool,
    /// Whether it should get visitors only if no other host works: it is drained, or a former entry host.
    pub is_reserve: bool,
}

impl Candidate<'_> {
    fn works(&self) -> bool {
        self.serves && self.test == Test::Passes
    }

    fn is_down(&self) -> bool {
        !self.serves && self.serves_for >= if self.is_away { ABSENCE_DELAY } else { FAILURE_HOLD }
    }

    fn is_unreachable(&self) -> bool {
        matches!(self.test, Test::Fails(_)) && self.test_for >= FAILURE_HOLD
    }

    /// Whether nothing speaks against it.
    fn may_work(&self) -> bool {
        (self.serves || self.is_away) && !matches!(self.test, Test::Fails(_))
    }

    fn is_in(&self, addresses: &Addresses) -> bool {
        addresses.get(self.host).is_some_and(|all| all.contains(&self.address))
    }
}

/// The next [`Entrance::published`], [`Entrance::failed`] and [`Entrance::unreached`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Listing {
    pub published: Addresses,
    pub failed: BTreeSet<String>,
    pub unreached: BTreeMap<IpAddr, Reach>,
    /// The published addresses at which the site works now. Only these may be added to the zone.
    pub working: BTreeSet<IpAddr>,
}

impl Listing {
    fn publish(&mut self, candidate: &Candidate<'_>) {
        if !candidate.is_in(&self.published) {
            self.published.entry(candidate.host.to_owned()).or_default().push(candidate.address);
        }
        if candidate.works() {
            self.working.insert(candidate.address);
        }
    }
}

pub(super) fn listing(last: &Entrance, candidates: &[Candidate<'_>]) -> Listing {
    let mut next = if candidates.iter().any(Candidate::works) {
        choose(last, candidates)
    } else {
        hold_on(last, candidates)
    };

    // The stored order must not depend on the way to it.
    next.published.values_mut().for_each(|addresses| addresses.sort());
    next.unreached = unreached(last, candidates);
    next
}

/// The listing while the site works at some address.
fn choose(last: &Entrance, candidates: &[Candidate<'_>]) -> Listing {
    let mut next = Listing::default();
    let mut has_hope = false;
    for candidate in candidates {
        let was_listed = candidate.is_in(&last.published);
        let has_failed = if was_listed {
            candidate.is_down() || candidate.is_unreachable()
        } else {
            let is_steady =
                candidate.works() && candidate.serves_for.min(candidate.test_for) >= QUIET_TIME;
            last.failed.contains(candidate.host) && !is_steady
        };

        if has_failed {
            next.failed.insert(candidate.host.to_owned());
        } else if (was_listed || candidate.works()) && !candidate.is_reserve {
            has_hope |= candidate.may_work();
            next.publish(candidate);
        }
    }
    if !next.working.is_empty() {
        return next;
    }

    // A drained or unsteady host is better than none. It doesn't come back only because a test is still under way.
    for candidate in candidates.iter().filter(|candidate| candidate.works()) {
        if candidate.is_in(&last.published) || !has_hope {
            next.failed.remove(candidate.host);
            next.publish(candidate);
        }
    }
    next
}

/// The listing while the site was seen to work nowhere. The tests themselves may be at fault then, as behind a firewall
/// that admits only a CDN. So only the hosts' own reports take an address out.
fn hold_on(last: &Entrance, candidates: &[Candidate<'_>]) -> Listing {
    let listed: Vec<_> =
        candidates.iter().filter(|candidate| candidate.is_in(&last.published)).collect();
    if listed.is_empty() {
        // Resolvers would remember for long that the name has no address.
        return Listing {
            published: last.published.clone(),
            failed: last.failed.clone(),
            ..Listing::default()
        };
    }

    let mut kept = listed.clone();
    prefer(&mut kept, |candidate| !candidate.is_down());
    if candidates.iter().all(|candidate| candidate.test != Test::Unknown) {
        prefer(&mut kept, |candidate| !candidate.is_reserve);
    }

    let mut next = Listing { failed: last.failed.clone(), ..Listing::default() };
    for candidate in kept {
        next.publish(candidate);
    }
    for candidate in listed {
        if candidate.is_down() && !candidate.is_in(&next.published) {
            next.failed.insert(candidate.host.to_owned());
        }
    }
    next
}

/// Keeps the candidates that meet a condition, unless none does.
fn prefer(candidates: &mut Vec<&Candidate<'_>>, condition: fn(&Candidate<'_>) -> bool) {
    if candidates.iter().any(|candidate| condition(candidate)) {
        candidates.retain(|candidate| condition(candidate));
    }
}

/// The addresses whose hosts serve the name, and whose tests don't pass.
fn unreached(last: &Entrance, candidates: &[Candidate<'_>]) -> BTreeMap<IpAddr, Reach> {
    // The probe of the name covers its only address, and allows for a NAT that a host can't reach itself through.
    if matches!(candidates, [only] if only.is_in(&last.published)) {
        return BTreeMap::new();
    }

    let mut found = BTreeMap::new();
    for candidate in candidates.iter().filter(|candidate| candidate.serves) {
        if candidate.is_reserve && !last.published.is_empty() {
            continue;
        }
        let known = last.unreached.get(&candidate.address).copied();
        let has_lasted = candidate.serves_for.min(candidate.test_for) >= REPORT_HOLD;
        let reach = match candidate.test {
            Test::Fails(reach) if has_lasted || known.is_some() => Some(reach),
            Test::Unknown if !has_lasted => known,
            Test::Unknown if !candidate.is_in(&last.published) => Some(Reach::Untested),
            _ => None,
        };
        if let Some(reach) = reach {
            found.insert(candidate.address, reach);
        }
    }
    found
}
