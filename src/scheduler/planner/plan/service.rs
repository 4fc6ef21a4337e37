//! The containers that a service gets, and those that leave their hosts.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::Action;
use fleet_types::{Goal, Move, OwnData, Phase, Restart, Service, Standing, Wanted};

use super::anonymous::{movable_volumes, needs_last_look};
use super::choose::Chooser;
use super::copy_pins::{ServicePins, old_volume};
use super::dependencies::{Gate, gate, gate_after_transfer, gate_of_upkeep, is_still_needed};
use super::draft::Draft;
use super::healing::heal;
use super::loads::Loads;
use super::pins::Pin;
use super::pre_start::PreStart;
use super::progress::RolloutProgress;
use super::rebalance::Round;
use super::removal::remove;
use super::roles;
use super::safeguards::is_only_replica;
use super::start_order::waiting_copies;
use super::update::{keep_if_ended, mark_ended};
use super::updater::Updater;
use super::view::{Placed, PlanningView};
use super::volumes::{hold_copies, make_way};
use crate::reasons::{
    Awaited, Blocker, Cause, Immovable, NoHostFits, PinReason, Unfit, WhyHere, WhyLeave, WhyStuck,
    WhyUnplaced,
};

/// A shutdown stops containers too. So an exit counts as a user's only if its host was up for so many seconds afterwards.
const STOPPED_SECONDS_MIN: u64 = 30;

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
    pub pins: &'p ServicePins<'p, 'a>,
    pub loads: &'p mut Loads<'a>,
    pub draft: &'p mut Draft<'a>,
    /// Whether any host would take one more container; an error says why none does.
    vacancy: Option<Result<(), NoHostFits<'a>>>,
}

impl<'p, 's, 'a> ServicePlanner<'p, 's, 'a> {
    pub(super) fn new(
        view: &'s PlanningView<'a>,
        (name, service): (&'a str, &'a Service),
        pins: &'p ServicePins<'p, 'a>,
        loads: &'p mut Loads<'a>,
        draft: &'p mut Draft<'a>,
    ) -> Self {
        let leaving = view.leaving.iter().filter(|copy| copy.instance.service == name);
        let gate = if service.cron.is_some() {
            gate_of_upkeep
        } else if view
            .copies(name)
            .iter()
            .chain(leaving)
            .any(|copy| is_resuming(view, service, copy))
        {
            gate_after_transfer
        } else {
            gate
        };

        let is_attached = service.depends_on.values().any(|dependency| dependency.is_attached);
        let pre_start = PreStart::of(view, name, service);
        let gate = match (gate(view, service), pre_start.clone()) {
            (Gate::Waiting(_), _) if draft.skips_waits && !is_attached => Gate::Open,
            (Gate::Open, PreStart::UnderWay(gate)) | (gate, _) => gate,
        };

        let updater = Updater {
            view,
            name,
            service,
            gate,
            pre_start,
            has_running_dependents: service.goal == Goal::Stopped && is_still_needed(view, name),
            progress: RolloutProgress::of(view, name, service),
            waits_at_gate: false,
        };
        Self { updater, pins, loads, draft, vacancy: None }
    }

    /// `gone` has the containers that were removed in this plan, by name.
    pub(super) fn plan(mut self, gone: &BTreeMap<&str, Placed<'a>>, round: &mut Round<'a>) {
        let Updater { view, name, service, .. } = self.updater;
        if let Some(cron) = &service.cron {
            return self.plan_job(cron);
        }

        let (mut numbers, mut missing) = (BTreeSet::new(), Vec::new());
        let held = self.held_copies();
        numbers.extend(held.iter().copied());

        let free_copies = view
            .copies(name)
            .iter()
            .filter(|placed| view.is_wanted(placed) && !held.contains(&placed.instance.number));
        for placed in free_copies {
            numbers.insert(placed.instance.number);
            if service.is_global {
                self.review_global(placed);
            } else if self.review(placed) {
                let number = placed.instance.number;
                let name = service.container(view.name, name, number);
                missing.push(Missing { name, number, instead_of: Some(*placed) });
            }
        }

        let last = if service.is_global { u32::MAX } else { service.replicas };
        let free = (1..=last).filter(|number| !numbers.contains(number)).filter_map(|number| {
            let name = service.container(view.name, name, number);
            let instead_of = gone.get(name.as_str()).copied();
            // A name is free when its last container is gone.
            let is_taken = view.has_container(&name) && !gone.contains_key(name.as_str());
            (!is_taken).then_some(Missing { name, number, instead_of })
        });
        if service.goal == Goal::Stopped {
            // A stopped service gets its missing containers when it starts.
        } else if service.is_global {
            self.add_global(free);
        } else {
            missing.extend(free);
            // A copy that can't get to its data keeps no other one from starting.
            let (pinned, free): (Vec<_>, _) = missing
                .into_iter()
                .partition(|container| self.pins.own.contains_key(&container.number));
            pinned.chunks(1).for_each(|container| self.add(container));
            let free = self.return_to_data(free);
            self.add(&free);
        }

        if held.is_empty() {
            heal(&self.updater, self.draft);
        }
        roles::follow(view, (name, service), self.draft);
        self.rebalance(round);

        match self.updater.gate.clone() {
            Gate::Waiting(what) if self.updater.waits_at_gate => {
                self.draft.mark_busy();
                self.draft.wait(name, what);
            }
            Gate::Blocked(why) if self.updater.waits_at_gate => {
                self.draft.block(name, Blocker::Dependency(why));
            }
            _ => {}
        }
    }

    /// The numbers of the copies that must not run, because of a transfer, a restore, or their older data.
    fn held_copies(&mut self) -> BTreeSet<u32> {
        let Updater { view, name, service, .. } = self.updater;
        let mut held = hold_copies(view, (name, service), self.draft);
        if !held.is_empty() {
            self.updater.progress.turns = 0;
        } else if service.restored_copy.is_some() {
            roles::await_restored_copy(view, (name, service), self.draft);
        }
        if let Some(first) = service.restored_copy.filter(|_| service.goal != Goal::Stopped) {
            held.extend((1..=service.replicas).filter(|number| *number != first));
            self.updater.progress.turns = 1;
        } else if held.is_empty() {
            held = waiting_copies(view, name, service, self.draft);
            // The copies that wait must not keep the one that they wait for from being repaired.
            if !held.is_empty() {
                self.updater.progress.turns = 1;
            }
        } else {
            held.extend(waiting_copies(view, name, service, self.draft));
        }
        held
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
        let is_in_place =
            self.pins.own.get(&instance.number).is_some_and(|pin| pin.host == Some(placed.host));
        if is_in_place
            && placed.standing == Standing::Up
            && self.awaits_old_data(instance.number, placed.host)
        {
            make_way(placed, self.draft);
            return false;
        }
        let Some(why) = self.why_leave(placed) else {
            self.updater.advance(placed, self.draft);
            return false;
        };
        if is_current && self.stays_stopped(placed) {
            return false;
        }
        let is_gone = matches!(placed.standing, Standing::Lost | Standing::Removed);
        let fence =
            if instance.spec.is_singleton { Immovable::Singleton } else { Immovable::Worker };
        let obstacle = self.obstacle(placed).or((is_gone && !is_abandoned).then_some(fence));
        self.draft.plan.waits_for_time |= is_gone && !is_abandoned;
        if let Some(obstacle) = obstacle {
            let needs_user = matches!(
                obstacle,
                Immovable::LostData { .. } | Immovable::JobBegun(_) | Immovable::MayBeJob(_)
            );
            self.draft.stuck(placed, &WhyStuck::of(why, obstacle));
            let is_with_its_data = self
                .pins
                .of(instance.number)
                .is_none_or(|pin| !pin.is_fixed || pin.host == Some(placed.host))
                && old_volume(view, service, instance.number, placed.host).is_none();
            let is_unsuited =
                placed.standing == Standing::Up && view.rules(service).suits(placed.host).is_err();
            let is_too_large = self.outgrows_host(placed);
            let may_advance = is_with_its_data && !is_too_large && !needs_user;
            if is_unsuited || !may_advance {
                self.draft.plan.progress.held_back.insert(placed.name.to_owned());
            }
            if may_advance {
                self.updater.advance(placed, self.draft);
            } else if !view.is_current(service, instance) {
                // Otherwise its dependents would wait for ever.
                self.draft.block(self.updater.name, Blocker::HeldBack(placed.name.to_owned()));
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

    /// Whether a container doesn't move because a user has stopped it, or may have.
    fn stays_stopped(&mut self, placed: &Placed<'a>) -> bool {
        if was_stopped_by_hand(self.updater.view, placed) {
            self.draft.edit_and_store(placed, |next| mark_ended(next, placed.report.exit_code));
            return true;
        }

        // It is too early to tell a stop by hand from a shutdown.
        let waits = placed.standing == Standing::Up && stopped_at(placed).is_some();
        if waits {
            self.draft.mark_busy();
            self.draft.plan.waits_for_time = true;
        }
        waits
    }

    /// Whether a host first has to put aside what it has of the volumes of this copy.
    fn awaits_old_data(&mut self, number: u32, host: &'a str) -> bool {
        let Updater { view, name, service, .. } = self.updater;
        let Some(volume) = old_volume(view, service, number, host) else { return false };
        self.draft.mark_busy();
        self.draft
            .wait(name, Awaited::OldData { host: host.to_owned(), volume: volume.to_owned() });
        true
    }

    /// Whether neither a group nor named volumes decide about its hosts.
    fn is_mobile(&self) -> bool {
        self.pins.shared.is_none() && !self.updater.service.has_copy_volumes()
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
                view.rules(service).has_room(placed.host, &others),
                Err(Unfit::Processors | Unfit::Memory)
            )
        }
    }

    /// Takes a container from its host. Returns whether it runs on until its successor is ready.
    fn send_away(&mut self, placed: &Placed<'a>, why: WhyLeave<'a>) -> bool {
        let Updater { view, service, .. } = self.updater;
        let serves = placed.is_working() || placed.instance.rollout.predecessor.is_some();
        let retires = serves && self.is_mobile() && service.goal == Goal::Running;
        if retires {
            self.draft.edit_and_order(placed, |next| {
                next.wanted = Wanted::Retire;
                next.options.spares_content = needs_last_look(view, placed);
            });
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
            Standing::Up => match old_volume(view, service, instance.number, host) {
                Some(volume) => Err(Unfit::OldData(volume)),
                None => view.rules(service).suits(host),
            },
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
            view.rules(service).has_room(host, &others)
        });
        if let Err(unfit) = unfit {
            return Some(WhyLeave::Unfit(unfit.of(host)));
        }
        let elsewhere = self
            .pins
            .of(instance.number)
            .filter(|pin| pin.host != Some(host) && (pin.is_fixed || pin.host.is_some()));
        elsewhere
            .map(|pin| WhyLeave::PinnedElsewhere(pin.reason.clone()))
            .or_else(|| self.why_go_home(placed))
    }

    /// A command brings one copy with fixed ports back to the home host, where users expect them. The only copy
    /// of a service also follows its project to a new home host. The member of a cluster stays away from its peers.
    fn why_go_home(&mut self, placed: &Placed<'a>) -> Option<WhyLeave<'a>> {
        let Updater { view, name, service, .. } = self.updater;
        let (home, copies) = (view.project.home.as_str(), view.copies(name));
        let since = placed.instance.basis.revision;
        // Earlier releases have kept a copy with anonymous volumes where it began, and an unchanged `up` leaves it there.
        let may_return =
            service.placement.stays.is_none() || placed.instance.history.returns_if_empty;
        let has_ports =
            !service.placement.ports.is_empty() && service.started > since && may_return;
        let follows = view.project.home_since > Some(since)
            && service.replicas == 1
            && service.placement.gathers();
        let may_go = (has_ports || follows)
            && self.is_mobile()
            && self.pins.peers.is_none()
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
            let lost = data.map(|why| Immovable::LostData { service: name, why });
            return lost.or_else(|| self.unfinished_job(placed));
        }
        if let Some(why) = data {
            // Advice about its anonymous volumes would be false while something else keeps it here.
            if service.placement.stays_for == Some(OwnData::Anonymous)
                && let Some(pin) = self.pins.of(placed.instance.number)
                && pin.host == Some(host)
                && matches!(pin.reason, PinReason::Volume { .. } | PinReason::Home { .. })
            {
                return Some(Immovable::Pinned(pin.reason.clone()));
            }

            let is_leaving = view.state.is_drained(host) || placed.standing != Standing::Up;
            let can_move =
                placed.standing == Standing::Up && !movable_volumes(view, placed).is_empty();
            let container = placed.name;
            return Some(match service.placement.stays_for {
                Some(OwnData::Anonymous) if is_leaving && can_move => {
                    Immovable::MovableOrCache { container, host, why }
                }
                _ if can_move => Immovable::MovableData { container, host, why },
                Some(OwnData::Anonymous) if is_leaving => Immovable::AnonymousData { host, why },
                _ => Immovable::OwnData { host, why },
            });
        }
        let runs = placed.standing == Standing::Up && placed.report.phase == Phase::Running;
        if runs && view.is_job(name) {
            return Some(Immovable::Awaited);
        }
        if let Some(job) = self.unfinished_job(placed) {
            return Some(job);
        }
        match self.pins.of(placed.instance.number) {
            Some(Pin { host: Some(host), reason, .. }) if *host != placed.host => {
                let unfit = self.check_pinned_host(host).err()?;
                Some(Immovable::PinnedToUnfit(reason.clone(), unfit.of(host)))
            }
            Some(pin) => Some(Immovable::Pinned(pin.reason.clone())),
            None => {
                let seed = self.draft.random();
                let vacancy = self.vacancy.get_or_insert_with(|| {
                    let chooser = Chooser::new(view, (name, service), self.loads, seed, self.pins);
                    if chooser.has_host() { Ok(()) } else { Err(chooser.why_none()) }
                });
                vacancy.clone().err().map(Immovable::NoHostFits)
            }
        }
    }

    /// Why a container that may have begun its work must not begin it again elsewhere. A command does ask for that.
    fn unfinished_job(&self, placed: &Placed<'a>) -> Option<Immovable<'a>> {
        let Updater { view, name, service, .. } = self.updater;
        let Placed { host, instance, report, standing, .. } = *placed;
        if instance.wanted != Wanted::Run || !view.is_current(service, instance) {
            return None;
        }

        let runs_pre_start = instance.options.runs_pre_start && !placed.is_order_done();
        if standing == Standing::Up {
            // Its host may have started it since the last report.
            let is_starting =
                view.is_job(name) && !placed.is_order_done() && report.error.is_none();
            return is_starting.then_some(Immovable::Awaited);
        }
        if view.is_job(name) || runs_pre_start {
            return Some(Immovable::JobBegun(name));
        }

        // Nothing tells a job from a worker that may end. A drain or a removal says that the host is gone.
        let is_silent = standing == Standing::Lost && !view.state.is_drained(host);
        let is_free = self.pins.of(instance.number).is_none_or(|pin| !pin.is_fixed);
        let may_be_job = is_only_replica(service)
            && service.restart != Restart::Always
            && !service.is_singleton
            && !service.allows_several_writers
            && !report.listens();
        (is_silent && is_free && may_be_job).then_some(Immovable::MayBeJob(name))
    }

    /// Whether a host takes one more container.
    pub(super) fn has_place(&mut self, host: &'a str) -> bool {
        let Updater { view, service, .. } = self.updater;
        view.rules(service).admits(host).is_ok()
            && view.rules(service).has_room(host, self.loads.of(host)).is_ok()
    }

    /// Checks a host that is not a matter of choice. It may be drained or cut off, because there is no other one.
    pub(super) fn check_pinned_host(&mut self, host: &'a str) -> Result<(), Unfit<'a>> {
        let Updater { view, service, .. } = self.updater;
        match view.rules(service).admits(host) {
            Ok(()) | Err(Unfit::Drained | Unfit::CutOff) => {
                view.rules(service).has_room(host, self.loads.of(host))
            }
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
                // All replicas share this host, unless this one returns to volumes of its own, which no limit prevents.
                let is_allowed = if self.pins.own.contains_key(&container.number) {
                    Ok(())
                } else {
                    view.rules(service).allows_replicas(copies + at, 1)
                };
                match is_allowed.and_then(|()| self.check_pinned_host(host)) {
                    Ok(()) => {
                        self.loads.of(host).add(name, service);
                        Ok((host, reason))
                    }
                    Err(unfit) => Err(WhyUnplaced::OnlyHostUnfit(reason, unfit.of(host))),
                }
            } else if let Some(pin) = self.pins.of(container.number) {
                Err(WhyUnplaced::Pinned(pin.reason.clone()))
            } else if self.pins.is_all_data_away(view) {
                Err(WhyUnplaced::DataAway)
            } else {
                let seed = self.draft.random();
                let chooser = chooser.get_or_insert_with(|| {
                    Chooser::new(view, (name, service), self.loads, seed, self.pins)
                });
                chooser.take(self.loads).ok_or_else(|| WhyUnplaced::NoHostFits(chooser.why_none()))
            };
            match found {
                Ok((host, _)) if self.awaits_old_data(container.number, host) => {}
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
        if let Some(pin) = self.pins.of(container.number) {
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
        let container = &Missing {
            instead_of: container.instead_of.or_else(|| retiring_copy(view, &container.name)),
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
        let resumes =
            goes_on && container.instead_of.is_some_and(|old| old.instance.history.resumes);
        // Nor does a copy that the load asks for, beside others of its version that work.
        let (goes_on, is_free) = (
            goes_on
                || service.upkeep.autoscale.is_some()
                    && is_growing(view, self.updater.name, service),
            self.is_mobile(),
        );

        let mut wanted =
            if goes_on && is_free { Wanted::Run } else { self.updater.first_order(host) };
        let serving = container.instead_of.filter(|old| {
            old.standing == Standing::Up
                && matches!(old.instance.wanted, Wanted::Run | Wanted::Retire)
        });
        let other = serving.or_else(|| retiring_copy(view, &container.name));
        let waits = other.is_some_and(|old| view.must_end_first(&old, service));
        if wanted == Wanted::Run && waits {
            wanted = Wanted::Prepare;
        }

        self.draft.decide_creation(&container.name, host, &reason);
        self.draft.peers.note(self.updater.name, host);
        let mut new =
            self.updater.new_instance(container.number, reason.to_string().into(), self.draft);
        new.wanted = wanted;
        new.options.runs_pre_start = wanted == Wanted::Run && self.updater.take_pre_start();
        let needs_check = serving.is_some() || service.is_changing();
        new.rollout.check =
            self.updater.new_rollout_check(serving.as_ref(), self.draft).filter(|_| needs_check);
        new.history.has_run = goes_on && is_free;
        new.history.moved = before.map(|_| Move::Displaced);

        let home = view.project.home.as_str();
        new.history.has_left_home = host != home
            && container
                .instead_of
                .is_some_and(|old| old.host == home || old.instance.history.has_left_home);
        new.history.returns_if_empty =
            new.history.has_left_home && service.placement.stays.is_some();
        new.history.resumes = resumes;

        self.draft.order(host, &container.name, new);
    }
}

impl Missing<'_> {
    /// Whether its predecessor still counts among the copies of the view.
    fn is_lost(&self) -> bool {
        self.instead_of.is_some_and(|placed| !placed.instance.wanted.is_leaving())
    }
}

/// Whether a user has stopped a container with Docker's own command. It then stays stopped instead of moving.
fn was_stopped_by_hand(view: &PlanningView<'_>, placed: &Placed<'_>) -> bool {
    let down_for = view.state.down_for.get(placed.host).map_or(0, std::time::Duration::as_secs);
    let last_seen = view.state.now.saturating_sub(down_for);
    stopped_at(placed).is_some_and(|at| at + STOPPED_SECONDS_MIN <= last_seen)
}

/// When something other than an order has stopped a container, in seconds since 1970.
fn stopped_at(placed: &Placed<'_>) -> Option<u64> {
    let is_stopped =
        placed.report.is_stopped && placed.instance.wanted == Wanted::Run && placed.is_order_done();
    placed.report.last_exit.filter(|_| is_stopped).map(|exit| exit.at)
}

/// Whether a copy was stopped for a transfer, and no command has changed it since.
fn is_resuming(view: &PlanningView<'_>, service: &Service, copy: &Placed<'_>) -> bool {
    copy.instance.history.resumes && view.is_current(service, copy.instance)
}

/// The container with this name that runs on until its successor is ready.
fn retiring_copy<'a>(view: &PlanningView<'a>, name: &str) -> Option<Placed<'a>> {
    let mut leaving = view.leaving.iter();
    leaving.find(|copy| copy.name == name && copy.instance.wanted == Wanted::Retire).copied()
}

/// Whether a new copy would join working copies of its version, outside of an update.
fn is_growing(view: &PlanningView<'_>, name: &str, service: &Service) -> bool {
    service.goal == Goal::Running
        && !service.is_changing()
        && view
            .copies(name)
            .iter()
            .any(|copy| copy.is_working() && !view.is_outdated(copy.instance))
}
