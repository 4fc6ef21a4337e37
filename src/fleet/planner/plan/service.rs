//! The containers that a service gets, and those that leave their hosts.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::Action;
use fleet_types::{Goal, Move, OwnData, Phase, Service, Standing, Wanted};

use super::choose::Chooser;
use super::dependencies::{Gate, gate, gate_after_transfer, gate_of_upkeep, is_still_needed};
use super::draft::Draft;
use super::fit::{Loads, admits, has_room, suits};
use super::healing::heal;
use super::pins::Pin;
use super::progress::RolloutProgress;
use super::rebalance::Round;
use super::removal::remove;
use super::update::keep_if_ended;
use super::updater::Updater;
use super::view::{Placed, PlanningView};
use crate::reasons::{
    Blocker, Cause, Immovable, NoHostFits, NoPlace, Stuck, Unfit, WhyHere, WhyLeave,
};

/// A container that needs a host.
pub(super) struct Missing<'a> {
    pub name: String,
    pub number: u32,
    /// The container whose place it takes.
    pub instead_of: Option<Placed<'a>>,
}

/// Plans one service.
pub(super) struct ServicePlanner<'p, 's, 'a> {
    pub updater: Updater<'s, 'a>,
    pub pin: Option<&'p Pin<'a>>,
    pub loads: &'p mut Loads<'a>,
    pub draft: &'p mut Draft<'a>,
    /// Whether any host would take one more container; an error says why none does.
    vacancy: Option<Result<(), NoHostFits<'a>>>,
}

impl<'p, 's, 'a> ServicePlanner<'p, 's, 'a> {
    pub(super) fn new(
        view: &'s PlanningView<'a>,
        (name, service): (&'a str, &'a Service),
        pin: Option<&'p Pin<'a>>,
        loads: &'p mut Loads<'a>,
        draft: &'p mut Draft<'a>,
    ) -> Self {
        let leaving = view.leaving.iter().filter(|copy| copy.instance.service == name);
        let resumes = |copy: &Placed<'_>| {
            copy.instance.history.resumes && view.is_current(service, copy.instance)
        };
        let gate = if service.cron.is_some() {
            gate_of_upkeep
        } else if view.copies(name).iter().chain(leaving).any(resumes) {
            gate_after_transfer
        } else {
            gate
        };
        let is_attached = service.depends_on.values().any(|dependency| dependency.is_attached);
        let gate = match gate(view, service) {
            Gate::Waiting(_) if draft.skips_waits && !is_attached => Gate::Open,
            gate => gate,
        };
        let updater = Updater {
            view,
            name,
            service,
            gate,
            has_running_dependents: service.goal == Goal::Stopped && is_still_needed(view, name),
            progress: RolloutProgress::of(view, name, service),
            waits_at_gate: false,
        };
        Self { updater, pin, loads, draft, vacancy: None }
    }

    /// `gone` has the containers that were removed in this plan, by name.
    pub(super) fn plan(mut self, gone: &BTreeMap<&str, Placed<'a>>, round: &mut Round<'a>) {
        let Updater { view, name, service, .. } = self.updater;
        if let Some(cron) = &service.cron {
            return self.plan_job(cron);
        }
        let (mut numbers, mut missing) = (BTreeSet::new(), Vec::new());
        for placed in view.copies(name).iter().filter(|placed| view.is_wanted(placed)) {
            numbers.insert(placed.instance.number);
            if service.is_global {
                self.review_global(placed);
            } else if self.review(placed) {
                let number = placed.instance.number;
                let name = service.container(view.name, name, number);
                missing.push(Missing { name, number, instead_of: Some(*placed) });
            }
        }
        // A name is free when its last container is gone.
        let is_taken = |name: &str| view.has_container(name) && !gone.contains_key(name);
        let last = if service.is_global { u32::MAX } else { service.replicas };
        let free = (1..=last).filter(|number| !numbers.contains(number)).filter_map(|number| {
            let name = service.container(view.name, name, number);
            let instead_of = gone.get(name.as_str()).copied();
            (!is_taken(&name)).then_some(Missing { name, number, instead_of })
        });
        if service.goal == Goal::Stopped {
            // A stopped service gets its missing containers when it starts.
        } else if service.is_global {
            self.add_global(free);
        } else {
            missing.extend(free);
            self.add(&missing);
        }
        heal(&self.updater, self.draft);
        self.rebalance(round);
        match self.updater.gate {
            Gate::Waiting(what) if self.updater.waits_at_gate => {
                self.draft.mark_busy();
                self.draft.wait(name, what);
            }
            Gate::Blocked(why) if self.updater.waits_at_gate => {
                self.draft.block(name, &Blocker::Dependency(why));
            }
            _ => {}
        }
    }

    /// Decides about a container that has a host. Returns whether it needs another one now.
    fn review(&mut self, placed: &Placed<'a>) -> bool {
        let Updater { view, service, .. } = self.updater;
        let instance = placed.instance;
        // The report may be the last one of a host that is down or drained by now.
        let is_current = service.goal == Goal::Running && view.is_current(service, instance);
        if is_current && keep_if_ended(placed, self.draft) {
            return false;
        }
        let is_at_rest = instance.wanted == Wanted::Keep && view.is_current(service, instance);
        let is_abandoned = view.may_abandon(placed);
        let has_begun = service.one_off_of.is_some() && instance.wanted != Wanted::Pull;
        if is_at_rest || service.goal == Goal::Stopped || has_begun {
            self.updater.advance(placed, self.draft);
            return false;
        }
        let Some(why) = self.why_leave(placed) else {
            self.updater.advance(placed, self.draft);
            return false;
        };
        let is_gone = matches!(placed.standing, Standing::Lost | Standing::Removed);
        let obstacle = self
            .obstacle(placed)
            .or_else(|| (is_gone && !is_abandoned).then_some(Immovable::Singleton));
        self.draft.plan.waits_for_time |= is_gone && !is_abandoned;
        if let Some(obstacle) = obstacle {
            let has_lost_data = matches!(obstacle, Immovable::LostData { .. });
            self.draft.stuck(placed, &Stuck::of(why, obstacle));
            let is_with_its_data =
                self.pin.is_none_or(|pin| !pin.is_fixed || pin.host == Some(placed.host));
            let is_unsuited =
                placed.standing == Standing::Up && suits(view, service, placed.host).is_err();
            let is_too_large = self.outgrows_host(placed);
            let may_advance = is_with_its_data && !is_too_large && !has_lost_data;
            if is_unsuited || !may_advance {
                self.draft.plan.progress.held_back.insert(placed.name.to_owned());
            }
            if may_advance {
                self.updater.advance(placed, self.draft);
            } else if !view.is_current(service, instance) {
                // Otherwise its dependents would wait for ever.
                self.draft.block(self.updater.name, &Blocker::HeldBack(placed.name));
            }
        } else if is_abandoned {
            self.draft.decide(Action::Remove, placed.name, placed.host, &Cause::Leaves(why));
            self.draft.forget(placed);
            return true;
        } else if placed.standing == Standing::Up && self.updater.take_turn(placed, self.draft) {
            return self.send_away(placed, why);
        }
        false
    }

    /// Whether an update of a container reserves more than its host has left.
    fn outgrows_host(&mut self, placed: &Placed<'a>) -> bool {
        let Updater { view, service, .. } = self.updater;
        let has_grown = service
            .previous
            .as_ref()
            .is_some_and(|previous| previous.placement.reserved != service.placement.reserved);
        has_grown && placed.is_working() && view.is_outdated(placed.instance) && {
            let others = self.loads.of(placed.host).without(service);
            matches!(
                has_room(view, service, placed.host, &others),
                Err(Unfit::Processors | Unfit::Memory)
            )
        }
    }

    /// Takes a container from its host. Returns whether it runs on until its successor is ready.
    fn send_away(&mut self, placed: &Placed<'a>, why: WhyLeave<'a>) -> bool {
        let Updater { view, service, .. } = self.updater;
        let serves = placed.is_working() || placed.instance.rollout.predecessor.is_some();
        let retires = serves && self.pin.is_none() && service.goal == Goal::Running;
        if retires {
            self.draft.edit_and_order(placed, |next| next.wanted = Wanted::Retire);
        } else {
            remove(view, placed, &Cause::Leaves(why), self.draft);
        }
        retires
    }

    /// Why a container should not stay on its host.
    fn why_leave(&mut self, placed: &Placed<'a>) -> Option<WhyLeave<'a>> {
        let Updater { view, service, .. } = self.updater;
        let (host, instance) = (placed.host, placed.instance);
        let unfit = match placed.standing {
            Standing::Lost => Err(Unfit::Down),
            Standing::Removed if view.state.hosts.contains_key(host) => Err(Unfit::Replaced),
            Standing::Removed => Err(Unfit::Unknown),
            Standing::Down => return None,
            Standing::Up if view.state.is_drained(host) => Err(Unfit::Drained),
            Standing::Up => suits(view, service, host),
        };
        // While it was stopped, or with its former settings, others may have taken the room.
        let needs_room = view.is_outdated(instance) || !instance.wanted.is_active();
        let unfit = unfit.and_then(|()| {
            if !needs_room {
                return Ok(());
            }
            let load = self.loads.of(host);
            let others =
                if instance.wanted.is_active() { load.without(service) } else { load.clone() };
            has_room(view, service, host, &others)
        });
        if let Err(unfit) = unfit {
            return Some(WhyLeave::Unfit(unfit.of(host)));
        }
        let elsewhere =
            self.pin.filter(|pin| pin.host != Some(host) && (pin.is_fixed || pin.host.is_some()));
        elsewhere
            .map(|pin| WhyLeave::PinnedElsewhere(pin.reason.clone()))
            .or_else(|| self.why_go_home(placed))
    }

    /// A command brings one copy with fixed ports back to the home host, where users expect them. The only copy
    /// of a service also follows its project to a new home host.
    fn why_go_home(&mut self, placed: &Placed<'a>) -> Option<WhyLeave<'a>> {
        let Updater { view, name, service, .. } = self.updater;
        let (home, copies) = (view.project.home.as_str(), view.copies(name));
        let since = placed.instance.basis.revision;
        let has_ports = !service.placement.ports.is_empty() && service.started > since;
        let follows = view.project.home_since > Some(since)
            && service.replicas == 1
            && service.placement.gathers();
        let may_go = (has_ports || follows)
            && self.pin.is_none()
            // Its replacement would have to wait, perhaps for a migration that fails.
            && self.updater.are_dependencies_ready()
            && copies.first().is_some_and(|first| first.name == placed.name)
            && copies.iter().all(|copy| copy.host != home)
            && view.leaving.iter().all(|copy| copy.instance.service != name)
            && view.own_data(service, placed).is_none()
            && self.has_place(home);
        may_go.then_some(if follows {
            WhyLeave::NewHome(home)
        } else {
            WhyLeave::PortsAtHome(home)
        })
    }

    /// Why a container can't go to another host.
    fn obstacle(&mut self, placed: &Placed<'a>) -> Option<Immovable<'a>> {
        let Updater { view, name, service, .. } = self.updater;
        let (host, data) = (placed.host, view.own_data(service, placed));
        if placed.standing == Standing::Removed {
            return data.map(|why| Immovable::LostData { service: name, why });
        }
        if let Some(why) = data {
            let is_leaving = view.state.is_drained(host) || placed.standing != Standing::Up;
            return Some(match service.placement.stays_for {
                Some(OwnData::Anonymous) if is_leaving => Immovable::AnonymousData { host, why },
                _ => Immovable::OwnData { host, why },
            });
        }
        let runs = placed.standing == Standing::Up && placed.report.phase == Phase::Running;
        if runs && view.is_job(name) {
            return Some(Immovable::Awaited);
        }
        match self.pin {
            Some(Pin { host: Some(host), reason, .. }) if *host != placed.host => {
                let unfit = self.check_pinned_host(host).err()?;
                Some(Immovable::PinnedToUnfit(reason.clone(), unfit.of(host)))
            }
            Some(pin) => Some(Immovable::Pinned(pin.reason.clone())),
            None => {
                let seed = self.draft.random();
                let vacancy = self.vacancy.get_or_insert_with(|| {
                    let chooser = Chooser::new(view, (name, service), self.loads, seed);
                    if chooser.has_host() { Ok(()) } else { Err(chooser.why_none()) }
                });
                vacancy.clone().err().map(Immovable::NoHostFits)
            }
        }
    }

    /// Whether a host takes one more container.
    pub(super) fn has_place(&mut self, host: &'a str) -> bool {
        let Updater { view, service, .. } = self.updater;
        admits(view, service, host).is_ok()
            && has_room(view, service, host, self.loads.of(host)).is_ok()
    }

    /// Checks a host that is not a matter of choice. It may be drained, because there is no other one.
    fn check_pinned_host(&mut self, host: &'a str) -> Result<(), Unfit<'a>> {
        let Updater { view, service, .. } = self.updater;
        match admits(view, service, host) {
            Ok(()) | Err(Unfit::Drained) => has_room(view, service, host, self.loads.of(host)),
            unfit => unfit,
        }
    }

    pub(super) fn add(&mut self, missing: &[Missing<'a>]) {
        let Updater { view, name, service, .. } = self.updater;
        let mut chooser = None;
        let copies = view.copies(name).iter().filter(|copy| copy.instance.run.is_none()).count()
            - missing.iter().filter(|container| container.is_lost()).count();
        for (at, container) in missing.iter().enumerate() {
            let found = if let Some((host, reason)) = self.fixed_host(container) {
                let most =
                    service.placement.copies_a_host.filter(|most| copies + at >= *most as usize);
                let is_fit = most
                    .map_or_else(|| self.check_pinned_host(host), |most| Err(Unfit::Copies(most)));
                match is_fit {
                    Ok(()) => {
                        self.loads.of(host).add(name, service);
                        Ok((host, reason))
                    }
                    Err(unfit) => Err(NoPlace::OnlyHostUnfit(reason, unfit.of(host))),
                }
            } else if let Some(pin) = self.pin {
                Err(NoPlace::Pinned(pin.reason.clone()))
            } else {
                let seed = self.draft.random();
                let chooser = chooser
                    .get_or_insert_with(|| Chooser::new(view, (name, service), self.loads, seed));
                chooser.take(self.loads).ok_or_else(|| NoPlace::NoHostFits(chooser.why_none()))
            };
            match found {
                Ok((host, reason)) => self.create(container, host, reason),
                Err(why) => {
                    let names = missing[at..].iter().map(|container| container.name.as_str());
                    return self.draft.unplaced(name, names, &why);
                }
            }
        }
    }

    /// The host of a new container, if there is no choice.
    fn fixed_host(&self, container: &Missing<'a>) -> Option<(&'a str, WhyHere<'a>)> {
        if let Some(pin) = self.pin {
            return pin.host.map(|host| (host, WhyHere::Pinned(pin.reason.clone())));
        }
        let view = self.updater.view;
        let host = view.project.taken_over.as_deref()?;
        let foreign = view.state.hosts.get(host)?.foreign_projects.get(view.name)?;
        let was_there = foreign.contains_key(&container.name);
        was_there.then_some((host, WhyHere::TakenOver))
    }

    pub(super) fn create(
        &mut self,
        container: &Missing<'a>,
        host: &'a str,
        mut reason: WhyHere<'a>,
    ) {
        let Updater { view, service, .. } = self.updater;
        let retiring = || {
            view.leaving
                .iter()
                .find(|copy| copy.name == container.name && copy.instance.wanted == Wanted::Retire)
        };
        let container = &Missing {
            instead_of: container.instead_of.or_else(|| retiring().copied()),
            name: container.name.clone(),
            ..*container
        };
        let before = container.instead_of.filter(|placed| placed.host != host);
        if let Some(before) = before {
            reason = WhyHere::Moved { from: before.host, why: Box::new(reason) };
        }
        // Conditions hold for `up`. A container that has only lost its host doesn't wait for them again.
        let goes_on = container.instead_of.is_some_and(|Placed { instance, .. }| {
            instance.history.has_run
                && service.goal == Goal::Running
                && view.is_current(service, instance)
        });
        // Nor does a copy that the load asks for, beside others of its version that work.
        let grows = || {
            let works = |copy: &Placed<'_>| copy.is_working() && !view.is_outdated(copy.instance);
            service.goal == Goal::Running
                && !service.is_changing()
                && view.copies(self.updater.name).iter().any(works)
        };
        let resumes =
            goes_on && container.instead_of.is_some_and(|old| old.instance.history.resumes);
        let (goes_on, is_free) =
            (goes_on || service.upkeep.autoscale.is_some() && grows(), self.pin.is_none());
        let mut wanted =
            if goes_on && is_free { Wanted::Run } else { self.updater.first_order(host) };
        let serving = container.instead_of.filter(|old| {
            old.standing == Standing::Up
                && matches!(old.instance.wanted, Wanted::Run | Wanted::Retire)
        });
        let other = serving.or_else(|| retiring().copied());
        let waits = other.is_some_and(|old| view.must_end_first(&old, service));
        if wanted == Wanted::Run && waits {
            wanted = Wanted::Prepare;
        }
        self.draft.decide_creation(&container.name, host, &reason);
        let mut new = self.updater.new_instance(container.number, reason.to_string(), self.draft);
        new.wanted = wanted;
        let needs_check = serving.is_some() || service.is_changing();
        new.rollout.check =
            self.updater.new_rollout_check(serving.as_ref(), self.draft).filter(|_| needs_check);
        new.history.has_run = goes_on && is_free;
        new.history.moved = before.map(|_| Move::Displaced);
        let home = view.project.home.as_str();
        let was_at_home = |old: Placed<'_>| old.host == home || old.instance.history.has_left_home;
        new.history.has_left_home = host != home && container.instead_of.is_some_and(was_at_home);
        new.history.resumes = resumes;
        self.draft.order(host, &container.name, new);
    }

    /// A container of a global service never moves, and waits for its host.
    fn review_global(&mut self, placed: &Placed<'a>) {
        let Updater { view, name, service, .. } = self.updater;
        let unfit = match suits(view, service, placed.host) {
            Ok(()) if view.state.is_drained(placed.host) => Err(Unfit::Drained),
            other => other,
        };
        // The service may have had several copies on a host before it was global.
        let of_host = view.state.assignments.get(view.name).and_then(|all| all.get(placed.host));
        let is_second =
            of_host.iter().flat_map(|assignment| assignment.instances.values()).any(|other| {
                other.service == name
                    && other.number < placed.instance.number
                    && !other.wanted.is_leaving()
            });
        // A global service never waits for a host that has left.
        let data = view.own_data(service, placed).filter(|_| placed.standing != Standing::Removed);
        match (unfit.map_err(|unfit| unfit.of(placed.host)), data) {
            (Ok(()), _) if is_second => remove(view, placed, &Cause::SecondOnHost, self.draft),
            (Ok(()), _) => self.updater.advance(placed, self.draft),
            (Err(host), None) => {
                remove(view, placed, &Cause::Leaves(WhyLeave::Unfit(host)), self.draft);
            }
            (Err(host), Some(why)) => {
                self.draft.stuck(placed, &Stuck::GlobalWithData { host, why });
                self.updater.advance(placed, self.draft);
            }
        }
    }

    fn add_global(&mut self, mut free: impl Iterator<Item = Missing<'a>>) {
        let Updater { view, name, service, .. } = self.updater;
        let leaving = view.leaving.iter().filter(|placed| placed.instance.service == name);
        let served: BTreeSet<_> =
            view.copies(name).iter().chain(leaving).map(|copy| copy.host).collect();
        let mut refusals = Vec::new();
        for host in view.state.hosts.keys().filter(|host| !served.contains(host.as_str())) {
            if let Err(unfit) = admits(view, service, host) {
                refusals.push(unfit.of(host));
                continue;
            }
            let Some(container) = free.next() else { return };
            if let Err(unfit) = has_room(view, service, host, self.loads.of(host)) {
                self.draft.unplaced(
                    name,
                    [&*container.name].into_iter(),
                    &NoPlace::Global(unfit.of(host)),
                );
                continue;
            }
            self.loads.of(host).add(name, service);
            let container = Missing { instead_of: None, ..container };
            self.create(&container, host, WhyHere::Global);
        }
        if refusals.len() == view.state.hosts.len() && served.is_empty() {
            let first = service.container(view.name, name, 1);
            self.draft.unplaced(
                name,
                [&*first].into_iter(),
                &NoPlace::NoHostFits(refusals.into_iter().collect()),
            );
        }
    }
}

impl Missing<'_> {
    /// Whether its predecessor still counts among the copies of the view.
    fn is_lost(&self) -> bool {
        self.instead_of.is_some_and(|placed| !placed.instance.wanted.is_leaving())
    }
}
