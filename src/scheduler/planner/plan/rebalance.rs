//! Moves copies to hosts that have less than their share, and away from overloaded ones.
//!
//! A move for the shares makes the first of these more even that it changes at all: the copies of the service
//! in each zone, those on each host, and all containers on each host. So no series of moves leads back to
//! where it began. A move for the load and one for the shares can't undo each other either, because of the
//! gaps between the thresholds. Shares of a host's capacity are in thousandths, and times in seconds.
//!
//! A project stays together. So the only copy of a service never moves for the shares, but goes back to the home
//! host if it had to leave that. Of several copies, the last one at home doesn't leave for the sake of other services.
//! The member of a cluster never moves to the host of a peer.
//!
//! A host gets no replica that would fill it beyond 75% of its CPU or memory, unless the other hosts are as busy. An overloaded
//! host gives up its largest replicas, and only to hosts that stay below 65% with them. With `x-placement: spread`, the only
//! replica of a service does move to even out the hosts.
//!
//! Moves are paced. At most one replica moves to or from a host every 10 s. One replica of a service moves at a time, or one in
//! twenty for a large service. Nothing of a project moves within 30 s of a command for it. If the new replica fails, the old one
//! stays, and no replica of that service moves for half an hour.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use fleet_types::api::Action;
use fleet_types::{Goal, Move, Resources, Restart, Standing, State, Strain, Wanted};

use super::anonymous::needs_last_look;
use super::draft::Draft;
use super::removal::{remove, why_not_ready};
use super::service::{Missing, ServicePlanner};
use super::updater::Updater;
use super::view::{Placed, PlanningView};
use crate::fit::Zone;
use crate::reasons::{Cause, Imbalance, WhyHere};

/// A host that uses this much gives copies.
const OVERLOADED: u64 = 850;
/// With such a copy, the other host must stay below this.
const RELAXED: u64 = 650;
/// A host gets its share unless that takes it above this, and [`MARGIN`] above the one that gives.
const BUSY: u64 = 750;
const MARGIN: u64 = 200;
/// The margin for a host that would be overloaded.
const SMALL_MARGIN: u64 = 50;
/// A copy that uses less is no relief for its host.
const NOTICEABLE: u64 = 20;
/// How long a copy stays after a move, and how long a move may take.
const REST: u64 = 600;
/// How long no copy of a service moves after a move has failed.
const REST_AFTER_FAILURE: u64 = 1800;
/// Of so many copies, one moves at a time.
const COPIES_A_MOVE: usize = 20;

/// What the plans of one occasion share.
pub(super) struct Round<'a> {
    state: &'a State,
    /// The hosts that have not yet given or got a copy, each with the number of containers that it runs.
    free: BTreeMap<&'a str, u32>,
    /// The overloaded hosts, each with its [`Self::overload`].
    overloads: BTreeMap<&'a str, usize>,
}

/// The processors and the memory, in this order.
type Shares = [u64; 2];

impl<'a> Round<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        let mut free: BTreeMap<_, _> =
            state.occasion.hosts.keys().map(|host| (host.as_str(), 0)).collect();
        let has_hosts = !free.is_empty();
        for (host, assignment) in state.assignments.values().filter(|_| has_hosts).flatten() {
            let running = assignment
                .instances
                .values()
                .filter(|instance| instance.wanted == Wanted::Run && instance.run.is_none());
            let count = u32::try_from(running.count()).unwrap_or(0);
            free.entry(host).and_modify(|all| *all += count);
        }
        let round = Self { state, free, overloads: BTreeMap::new() };
        let overloads = round.free.keys().filter_map(|host| Some((*host, round.overload(host)?)));
        Self { overloads: overloads.collect(), ..round }
    }

    fn strain(&self, host: &str) -> Strain {
        self.state.occasion.hosts.get(host).copied().unwrap_or_default()
    }

    fn shares(&self, host: &str, used: Resources) -> Shares {
        let whole = self.state.hosts.get(host).map_or_default(|record| record.capacity);
        [(used.millicpus, whole.millicpus), (used.memory, whole.memory)]
            .map(|(part, whole)| part.saturating_mul(1000) / whole.max(1))
    }

    /// The larger share of a host, with a copy more or less.
    fn fullest(&self, host: &str, copy: Resources, change: fn(u64, u64) -> u64) -> u64 {
        let (own, copy) = (self.shares(host, self.strain(host).lasting), self.shares(host, copy));
        change(own[0], copy[0]).max(change(own[1], copy[1]))
    }

    /// The index of the share that has been too large for a while, and still is.
    fn overload(&self, host: &str) -> Option<usize> {
        let Strain { present, lasting } = self.strain(host);
        let (present, lasting) = (self.shares(host, present), self.shares(host, lasting));
        (0..2).find(|at| present[*at].min(lasting[*at]) >= OVERLOADED)
    }
}

/// Where the copies of one service are.
struct Spread<'a> {
    by_host: BTreeMap<&'a str, u32>,
    /// The most on one host. A move from there may even out both the service and the hosts.
    most: u32,
    by_zone: BTreeMap<Zone<'a>, u32>,
    /// How many hosts of each zone have a copy or could get one.
    hosts_by_zone: BTreeMap<Zone<'a>, u32>,
    /// The hosts that could get one, by zone, the emptiest first.
    takers: BTreeMap<Zone<'a>, Vec<&'a str>>,
}

impl<'a> Spread<'a> {
    fn copies(&self, host: &str) -> u32 {
        self.by_host.get(host).copied().unwrap_or(0)
    }

    fn count(&mut self, host: &'a str, zone: &Zone<'a>, change: i32) {
        let add = |count: &mut u32| *count = count.saturating_add_signed(change);
        add(self.by_host.entry(host).or_default());
        for length in 0..=zone.len() {
            add(self.by_zone.entry(zone[..length].to_vec()).or_default());
        }
    }

    /// The fewest copies that a host of the zone has once they are spread evenly.
    fn least_share(&self, zone: &Zone<'a>) -> u32 {
        let copies = self.by_zone.get(zone).copied().unwrap_or(0);
        copies / self.hosts_by_zone.get(zone).copied().unwrap_or(1)
    }

    /// Whether a move makes the zones more even (`Greater`) or less.
    fn gain(&self, from: &Zone<'a>, to: &Zone<'a>) -> Ordering {
        let copies = |zone: &[Option<&'a str>]| self.by_zone.get(zone).copied().unwrap_or(0);
        let differing = (1..=from.len()).filter(|length| from[..*length] != to[..*length]);
        let mut gains =
            differing.map(|length| copies(&from[..length]).cmp(&(copies(&to[..length]) + 1)));
        gains.find(|gain| gain.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl<'a> ServicePlanner<'_, '_, 'a> {
    pub(super) fn rebalance(&mut self, round: &mut Round<'a>) {
        let Updater { view, name, .. } = self.updater;
        if !view.state.occasion.projects.contains(view.name) || !self.is_calm() {
            return;
        }
        let copies = view.copies(name);
        let mut movable: Vec<_> = copies
            .iter()
            .filter(|copy| round.free.contains_key(copy.host) && self.may_move(copy))
            .collect();
        if movable.is_empty() {
            return;
        }
        let mut spread = self.spread(round);
        movable.sort_by_cached_key(|copy| {
            let relief = round
                .overloads
                .get(copy.host)
                .map(|at| round.shares(copy.host, self.use_of(copy))[*at]);
            let (containers, is_displaced) = (
                round.free.get(copy.host).copied(),
                copy.instance.history.moved == Some(Move::Displaced),
            );
            Reverse((
                relief,
                spread.copies(copy.host),
                containers,
                is_displaced,
                copy.instance.number,
            ))
        });
        let mut room = copies.len().div_ceil(COPIES_A_MOVE);
        for placed in movable {
            let found = self
                .for_load(placed, &spread, round)
                .or_else(|| self.for_home(placed, &spread, round))
                .or_else(|| self.for_shares(placed, &spread, round));
            let Some((to, why)) = found else { continue };
            round.free.remove(placed.host);
            round.free.remove(to);
            spread.count(placed.host, &self.zone(placed.host), -1);
            spread.count(to, &self.zone(to), 1);
            self.send(placed, to, why);
            room -= 1;
            if room == 0 {
                return;
            }
        }
    }

    /// Whether the service can move a copy without a loss, and nothing else happens to it.
    fn is_calm(&self) -> bool {
        let Updater { view, name, service, .. } = self.updater;
        let (copies, now) = (view.copies(name), view.state.now);
        // Clients may know the host or the address of such a copy.
        let is_addressed = service.reach.is_dnsrr || !service.placement.ports.is_empty();
        let is_steady = |copy: &Placed<'_>| {
            let has_failed = matches!(copy.instance.history.moved, Some(Move::Failed(at)) if now < at + REST_AFTER_FAILURE);
            copy.standing == Standing::Up
                && copy.is_working()
                && copy.instance.rollout.check.is_none()
                && !has_failed
                && !self.draft.has_changed(copy)
        };
        service.upkeep.rebalances.unwrap_or(!is_addressed && !service.placement.packs)
            && service.goal == Goal::Running
            && !(service.is_global || service.is_changing() || service.one_off_of.is_some())
            && self.pins.shared.is_none()
            && self.updater.are_dependencies_ready()
            && self.can_spare_a_copy()
            && copies.len() == service.replicas as usize
            && copies.iter().all(is_steady)
            && view.leaving.iter().all(|copy| copy.instance.service != name)
    }

    /// Whether the service goes on while one copy moves. One with anonymous volumes stops before its successor starts.
    fn can_spare_a_copy(&self) -> bool {
        let Updater { view, name, service, .. } = self.updater;
        if !service.placement.stays_only_for_anonymous() {
            return view.may_overlap(name, service);
        }

        let sharing = fleet_types::Service { shares_storage: true, ..service.clone() };
        service.replicas > 1 && view.may_overlap(name, &sharing)
    }

    fn may_move(&self, placed: &Placed<'a>) -> bool {
        let Updater { view, service, .. } = self.updater;
        let (moved, restart) = (placed.instance.history.moved, placed.instance.spec.restart);
        // The only copy may have data in its container. One that neither listens nor restarts is a task.
        let is_replaceable = (service.replicas > 1 || moved == Some(Move::Displaced))
            && (placed.report.is_serving || restart == Restart::Always);
        service.upkeep.rebalances.unwrap_or(is_replaceable)
            && view.own_data(service, placed).is_none()
            && !service.has_copy_volumes()
            && !placed.report.is_primary()
            && !matches!(moved, Some(Move::Arrived(at)) if view.state.now < at + REST)
    }

    fn zone(&self, host: &'a str) -> Zone<'a> {
        self.updater.view.rules(self.updater.service).zone(host)
    }

    fn use_of(&self, placed: &Placed<'_>) -> Resources {
        let view = self.updater.view;
        let sample = view.state.samples.get(placed.host);
        let used = sample.and_then(|sample| sample.containers.get(view.name)?.get(placed.name));
        used.map_or_default(|used| Resources { millicpus: used.millicpus, memory: used.memory })
    }

    fn spread(&mut self, round: &Round<'a>) -> Spread<'a> {
        let Updater { view, name, service, .. } = self.updater;
        let mut spread = Spread {
            by_host: BTreeMap::new(),
            most: 0,
            by_zone: BTreeMap::new(),
            hosts_by_zone: BTreeMap::new(),
            takers: BTreeMap::new(),
        };
        for placed in view.copies(name) {
            spread.count(placed.host, &self.zone(placed.host), 1);
        }
        spread.most = spread.by_host.values().copied().max().unwrap_or(0);
        let mut hosts: Vec<_> =
            round.free.iter().map(|(host, all)| (spread.copies(host), *all, *host)).collect();
        hosts.sort_unstable();
        for (copies, _, host) in hosts {
            if view.rules(service).allows_replicas(copies as usize, 1).is_ok()
                && self.pins.peers.as_ref().is_none_or(|peers| peers.on(host) == 0)
                && self.has_place(host)
            {
                spread.takers.entry(self.zone(host)).or_default().push(host);
            }
        }
        let empty =
            spread.takers.values().flatten().filter(|host| !spread.by_host.contains_key(*host));
        for host in spread.by_host.keys().chain(empty) {
            *spread.hosts_by_zone.entry(self.zone(host)).or_default() += 1;
        }
        spread
    }

    /// The host that relieves an overloaded one of this copy, with the reason.
    fn for_load(
        &self,
        placed: &Placed<'a>,
        spread: &Spread<'a>,
        round: &Round<'a>,
    ) -> Option<(&'a str, Imbalance<'a>)> {
        let at = *round.overloads.get(placed.host)?;
        let (from, used, zone) = (placed.host, self.use_of(placed), self.zone(placed.host));
        if !round.free.contains_key(from) || round.shares(from, used)[at] < NOTICEABLE {
            return None;
        }
        let zones = spread.takers.iter().filter(|(other, _)| spread.gain(&zone, other).is_ge());
        let has_room = |host: &&str| {
            let Strain { present, lasting } = round.strain(host);
            let is_rising = round.shares(host, present).iter().any(|share| *share >= RELAXED);
            let is_known = lasting != Resources::default();
            round.free.contains_key(host)
                && is_known
                && !is_rising
                && round.fullest(host, used, u64::saturating_add) < RELAXED
        };
        let to = zones.flat_map(|(_, hosts)| hosts.iter().copied()).find(has_room)?;
        let percent = |host| round.shares(host, round.strain(host).lasting)[at] / 10;
        let resource = ["CPUs", "memory"][at];
        Some((to, Imbalance::Load { from, to, resource, percent: [percent(from), percent(to)] }))
    }

    /// Whether the service has one copy, which is meant to be with the rest of its project.
    fn is_gathered(&self) -> bool {
        self.updater.service.replicas == 1 && self.updater.service.placement.gathers()
    }

    /// The home host, if the only copy had to leave it, and it has room again.
    fn for_home(
        &self,
        placed: &Placed<'a>,
        spread: &Spread<'a>,
        round: &Round<'a>,
    ) -> Option<(&'a str, Imbalance<'a>)> {
        let history = &placed.instance.history;
        let may_return = self.updater.service.placement.stays.is_none() || history.returns_if_empty;
        if !self.is_gathered() || !history.has_left_home || !may_return {
            return None;
        }
        let (home, used) = (self.updater.view.project.home.as_str(), self.use_of(placed));
        let is_free = |host| round.free.contains_key(host);
        let burdened = round.fullest(home, used, u64::saturating_add);
        let relieved = round.fullest(placed.host, used, u64::saturating_sub);
        let may_go = placed.host != home
            && is_free(home)
            && is_free(placed.host)
            && spread.takers.values().flatten().any(|host| *host == home)
            && (burdened < BUSY || burdened <= relieved + margin(burdened));
        may_go.then_some((home, Imbalance::Home(home)))
    }

    /// The host that has less than its share, with the reason.
    fn for_shares(
        &self,
        placed: &Placed<'a>,
        spread: &Spread<'a>,
        round: &Round<'a>,
    ) -> Option<(&'a str, Imbalance<'a>)> {
        if self.is_gathered() {
            return None;
        }
        let Updater { view, name, service, .. } = self.updater;
        let (from, zone) = (placed.host, self.zone(placed.host));
        let (copies, all) = (spread.copies(from), *round.free.get(from)?);
        let is_last_at_home =
            copies == 1 && from == view.project.home && service.placement.gathers();
        for (other, hosts) in &spread.takers {
            // A fuller host has to give, or this one would get a copy back from it.
            if *other == zone && copies <= spread.least_share(&zone) {
                continue;
            }
            let of_zones = spread.gain(&zone, other);
            for (to, its_all) in
                hosts.iter().filter_map(|host| Some((*host, *round.free.get(host)?)))
            {
                let its_copies = spread.copies(to);
                let why = match (of_zones, copies.cmp(&(its_copies + 1))) {
                    (Ordering::Greater, _) => Imbalance::Zones(&service.placement.spread_over),
                    (Ordering::Equal, Ordering::Greater) => {
                        Imbalance::Copies { from, to, service: name, copies: [copies, its_copies] }
                    }
                    (Ordering::Equal, Ordering::Equal)
                        if !is_last_at_home
                            && copies >= spread.most
                            && all > its_all + 1 + its_all / 10 =>
                    {
                        Imbalance::Containers { from, to, containers: [all, its_all] }
                    }
                    _ => break,
                };
                let used = self.use_of(placed);
                let relieved = round.fullest(from, used, u64::saturating_sub);
                let burdened = round.fullest(to, used, u64::saturating_add);
                // A new container goes to the host that is less used, whatever the number of all of them.
                let is_for_service = of_zones.is_gt() || copies > its_copies + 1;
                if is_for_service && burdened < BUSY || burdened <= relieved + margin(burdened) {
                    return Some((to, why));
                }
            }
        }
        None
    }

    fn send(&mut self, placed: &Placed<'a>, to: &'a str, why: Imbalance<'a>) {
        let Updater { view, name, service, .. } = self.updater;
        let now = view.state.now;
        let reason = Cause::Rebalanced { from: placed.host, why };
        self.draft.log(Action::Rebalance, name, (placed.name, to), &reason);
        self.draft.edit_and_order(placed, |next| {
            next.wanted = Wanted::Retire;
            next.options.spares_content = needs_last_look(view, placed);
            next.history.moved = Some(Move::Leaving(now));
        });
        self.loads.of(to).add(name, service);
        let container = Missing {
            name: placed.name.to_owned(),
            number: placed.instance.number,
            instead_of: Some(*placed),
        };
        self.create(&container, to, WhyHere::Rebalanced(why));
        if let Some(instance) = self.draft.assignment(to).instances.get_mut(placed.name) {
            instance.history.moved = Some(Move::Arrived(now));
        }
    }
}

/// How much fuller than the host that gives a copy the other one may be, if it has this share with the copy.
fn margin(burdened: u64) -> u64 {
    if burdened < OVERLOADED { MARGIN } else { SMALL_MARGIN }
}

/// Lets the copies stay whose successors don't work. Returns whether there is one.
pub(super) fn undo_failed_moves(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let (now, mut has_undone) = (view.state.now, false);
    for placed in view.leaving.iter().filter(|copy| copy.instance.wanted == Wanted::Retire) {
        let (Some(Move::Leaving(at)), Some(next)) =
            (placed.instance.history.moved, view.successor(placed))
        else {
            continue;
        };
        let service = view.project.services.get(&placed.instance.service);
        // After a command, the successor has what is wanted.
        let is_current = service.is_some_and(|service| {
            service.goal == Goal::Running && !view.is_outdated(placed.instance)
        });
        if !is_current
            || placed.standing != Standing::Up
            || !placed.report.phase.is_alive()
            || next.is_ready()
        {
            continue;
        }
        draft.wake_at(at + REST);
        let is_late =
            (now >= at + REST).then_some(Cause::NotReady { host: next.host, minutes: REST / 60 });
        let is_lost = view.may_abandon(next).then_some(Cause::HostGone(next.host));
        let Some(why) = why_not_ready(next).map(Cause::Failed).or(is_lost).or(is_late) else {
            continue;
        };
        draft.log(Action::Stay, &placed.instance.service, (placed.name, placed.host), &why);
        remove(view, next, &why, draft);
        draft.edit_and_order(placed, |staying| {
            staying.wanted = Wanted::Run;
            staying.history.moved = Some(Move::Failed(now));
        });
        has_undone = true;
    }
    if has_undone {
        draft.plan.progress.busy_services.extend(view.project.services.keys().cloned());
    }
    has_undone
}
