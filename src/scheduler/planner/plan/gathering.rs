//! Keeps a project together: on its home host while that has room, and else on one other host.
//!
//! The hosts get one order for each plan of a project. New volumes, and the first copy of each service, take the
//! first host in that order that fits them. So what doesn't fit at home still ends up side by side. The order
//! concerns only containers that need a host, and never moves one.
//!
//! The home host has no room if it is down or drained, if it can't satisfy the reservations, or if it uses 85% of its memory. If
//! it can reserve enough for only part of a new project, the whole project goes to the other host. A project that is already on
//! its home host stays there, and only the services that no longer fit go elsewhere. The one running container that moves to join
//! its project is one that gets its first named volume.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fleet_types::{Goal, Service};

use super::loads::Loads;
use super::pins::volumes;
use super::view::{PlanningView, mix};
use crate::fit::Load;
use crate::reasons::{Unfit, UnfitHost};

/// A host that uses so many percent of its memory has no room, whatever is reserved there. Its processors
/// don't count, because the build of an image keeps them busy just before a deployment.
const MEMORY_FULL: u64 = 85;

/// The hosts in the order in which a project wants them.
pub(super) struct Gathering<'a> {
    places: BTreeMap<&'a str, usize>,
    /// Why the home host is not the first.
    why_not_home: Unfit<'a>,
}

/// How much a project wants a host. The lowest rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "they are the keys of an order")]
struct Rank<'a> {
    is_closed: bool,
    is_short_of_memory: bool,
    is_away: bool,
    members: Reverse<usize>,
    is_too_small: bool,
    is_other_than_home: bool,
    fullness: u64,
    luck: u64,
    host: &'a str,
}

impl<'a> Gathering<'a> {
    /// The order for this plan. It is worked out when the first container needs it.
    pub(super) fn of<'v>(view: &'v PlanningView<'a>, loads: &mut Loads<'a>, seed: u64) -> &'v Self {
        view.gathering.get_or_init(|| Self::new(view, loads, seed))
    }

    fn new(view: &PlanningView<'a>, loads: &mut Loads<'a>, seed: u64) -> Self {
        let (state, home) = (view.state, view.project.home.as_str());
        let services = view.project.services.iter().map(|(name, service)| (&**name, service));
        let members: Vec<_> = services.filter(|(_, service)| is_member(view, service)).collect();
        let present = count_by_host(view, &members);

        let mut ranks = Vec::with_capacity(state.hosts.len());
        for (host, record) in &state.hosts {
            let (host, load) = (host.as_str(), loads.of(host));
            let fits = fits_all(view, &members, host, load.clone());
            let members = present.get(host).copied().unwrap_or(0);
            ranks.push(Rank {
                is_closed: state.standing(host) != fleet_types::Standing::Up
                    || state.is_drained(host),
                is_short_of_memory: record.used.memory / MEMORY_FULL > record.capacity.memory / 100,
                is_away: host != home || !fits && members == 0,
                members: Reverse(members),
                is_too_small: !fits,
                is_other_than_home: host != home,
                fullness: load.fullness(state, host),
                luck: mix(seed, host),
                host,
            });
        }
        ranks.sort_unstable();

        let is_short = ranks.iter().any(|rank| rank.host == home && rank.is_short_of_memory);
        Self {
            places: ranks.iter().enumerate().map(|(at, rank)| (rank.host, at)).collect(),
            why_not_home: if is_short { Unfit::MemoryInUse } else { Unfit::TooSmallForProject },
        }
    }

    /// The place of a host in the order, from 0.
    pub(super) fn place(&self, host: &str) -> usize {
        self.places.get(host).copied().unwrap_or(usize::MAX)
    }

    /// Why a service has got another host than the home host, which has this load.
    pub(super) fn why_away(
        &self,
        view: &PlanningView<'a>,
        service: &'a Service,
        load: &Load<'a>,
    ) -> UnfitHost<'a> {
        let home = view.project.home.as_str();
        let fits = view
            .rules(service)
            .admits(home)
            .and_then(|()| view.rules(service).has_room(home, load));
        fits.err().unwrap_or(self.why_not_home).of(home)
    }
}

/// Whether all copies of a service are meant to be with the rest of the project.
fn is_member<'a>(view: &PlanningView<'a>, service: &'a Service) -> bool {
    let has_one_host = service.replicas == 1
        || service.placement.home.is_some()
        || volumes(view, service).next().is_some();
    has_one_host && service.placement.gathers() && !service.is_global
}

/// How many of these services each host has, as a container or as data.
fn count_by_host<'a>(
    view: &PlanningView<'a>,
    members: &[(&'a str, &'a Service)],
) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for &(name, service) in members {
        let at_home = service.placement.home.as_ref().map(|_| view.project.home.as_str());
        let host = at_home
            .or_else(|| host_of_volumes(view, service))
            .or_else(|| Some(view.copies(name).first()?.host));
        if let Some(host) = host {
            *counts.entry(host).or_default() += 1;
        }
    }
    counts
}

/// The host of the first volume of a service that has one.
fn host_of_volumes<'a>(view: &PlanningView<'a>, service: &'a Service) -> Option<&'a str> {
    let record = volumes(view, service).find_map(|name| view.state.volumes.get(name))?;
    Some(&record.host)
}

/// Whether a host could reserve enough for all of these services that may run there. A port that is taken
/// doesn't count, because it must not decide where the project's data is.
fn fits_all<'a>(
    view: &PlanningView<'a>,
    members: &[(&'a str, &'a Service)],
    host: &str,
    mut load: Load<'a>,
) -> bool {
    let mut candidates = members.iter().filter(|(_, service)| {
        service.goal != Goal::Stopped && view.rules(service).suits(host).is_ok()
    });
    candidates.all(|&(name, service)| {
        let there = view.copies(name).iter().filter(|copy| copy.host == host).count();
        (there..service.replicas as usize).all(|_| {
            let fits = view.rules(service).has_capacity(host, &load).is_ok();
            load.add(name, service);
            fits
        })
    })
}
