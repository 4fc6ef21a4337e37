//! Decides which entry hosts are in the address records of a name (pure).
//!
//! A host leaves soon after it has stopped serving, and comes back only after a quiet minute. So one that fails again
//! and again changes DNS once.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use fleet_types::ingress::{Addresses, Entrance};
use fleet_types::limits::ABSENCE_DELAY;

/// How long a host stays in DNS after it has stopped serving. A crashed agent or Caddy is back sooner.
const FAILURE_HOLD: Duration = Duration::from_secs(5);
/// How long a host that has failed must serve before it is in DNS again.
const QUIET_TIME: Duration = Duration::from_mins(1);

/// An entry host, as the leader has seen it.
#[derive(Clone, Debug)]
pub(crate) struct Candidate<'a> {
    pub host: &'a str,
    pub addresses: Vec<IpAddr>,
    pub serves: bool,
    /// For how long it has served, or has not.
    pub since: Duration,
    /// Whether its agent was stopped on purpose. Caddy goes on then.
    pub is_away: bool,
    pub is_drained: bool,
}

/// The next [`Entrance::published`] and [`Entrance::failed`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    pub published: Addresses,
    pub failed: BTreeSet<String>,
}

pub(crate) fn listing(last: &Entrance, candidates: &[Candidate<'_>]) -> Listing {
    let mut next = Listing::default();
    let candidates = candidates.iter().filter(|candidate| !candidate.addresses.is_empty());
    for candidate in candidates.clone() {
        let Candidate { host, serves, since, is_away, is_drained, .. } = *candidate;
        let was_listed = last.published.contains_key(host);
        let has_failed = if last.failed.contains(host) {
            !serves || since < QUIET_TIME
        } else {
            let hold = if is_away { ABSENCE_DELAY } else { FAILURE_HOLD };
            was_listed && !serves && !is_drained && since >= hold
        };

        if has_failed {
            next.failed.insert(host.to_owned());
        } else if (serves || was_listed) && !is_drained {
            next.published.insert(host.to_owned(), candidate.addresses.clone());
        }
    }
    if !next.published.is_empty() {
        return next;
    }

    // A drained or unsteady host is better than none.
    for candidate in candidates.filter(|candidate| candidate.serves) {
        next.failed.remove(candidate.host);
        next.published.insert(candidate.host.to_owned(), candidate.addresses.clone());
    }
    if !next.published.is_empty() {
        return next;
    }

    // Resolvers would remember for long that the name has no address.
    Listing { published: last.published.clone(), failed: last.failed.clone() }
}
