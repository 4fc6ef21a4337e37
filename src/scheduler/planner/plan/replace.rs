//! Replaces a container by a new one on the same host. `update` explains the terms.
//!
//! If both can run side by side, the new container *starts first*: its record names the old one as its predecessor,
//! and the host keeps that running until the new one works. Otherwise the host stops the old one first.
//!
//! The host fetches the image and creates the new container early, while the previous replica is still being replaced. An
//! explicit `order: start-first` applies to rollbacks too.
//!
//! A replica that moves to another host keeps running until its replacement is ready. If the two must not overlap, it keeps
//! running until the other host has the image. When a service is scaled down, a surplus replica stays as long as it is the only
//! one that works.

use fleet_types::api::Action;
use fleet_types::{Goal, Instance, Service, Wanted};

use super::draft::Draft;
use super::updater::Updater;
use super::view::{Placed, is_only_worker};
use crate::reasons::{Blocker, Cause};

impl<'a> Updater<'_, 'a> {
    /// Orders the replacement of a copy, when its dependencies are ready and it gets a turn.
    pub(super) fn replace(&mut self, old: &Placed<'a>, draft: &mut Draft<'_>) {
        let wanted = match self.first_order(old.host) {
            Wanted::Run if self.waits_for_former_host(old) => Wanted::Prepare,
            wanted => wanted,
        };
        // A container that was started stays until its replacement can go all the way to the goal.
        let last_order =
            if self.service.goal == Goal::Running { Wanted::Run } else { Wanted::Prepare };
        if wanted != last_order && !old.is_unstarted() {
            if self.are_dependencies_ready() {
                draft.mark_busy();
            }
            return;
        }

        let name = self.service.container(self.view.name, self.name, old.instance.number);
        let is_renamed = name != old.name;
        if is_renamed && self.view.has_container(&name) {
            return draft.block(self.name, Blocker::NameTaken(name));
        }
        let starts_first = wanted == Wanted::Run && !is_renamed && self.may_run_beside(old);
        if !self.take_turn(old, draft) {
            if starts_first && !draft.has_changed(old) {
                self.prepare_replacement(old, draft);
            }
            return;
        }

        draft.decide(Action::Replace, &name, old.host, &self.why_replace(old, is_renamed));
        let mut new = Instance { wanted, ..self.replacement(old, draft) };
        new.options.runs_pre_start = wanted == Wanted::Run && self.take_pre_start();
        if is_renamed {
            draft.forget(old);
            new.options.former_name = Some(old.name.to_owned());
        }
        // Only a rollout check tells the host when the new container works.
        if starts_first && new.rollout.check.is_some() {
            self.start_beside(old, &mut new);
        }
        draft.order(old.host, &name, new);
    }

    /// Whether a container and its replacement can run on one host at the same time.
    fn may_run_beside(&self, old: &Placed<'_>) -> bool {
        !old.instance.spec.is_singleton
            && (old.report.keeps_data.is_none() || self.service.shares_storage)
            && self.service.placement.ports.is_empty()
            && self.view.may_overlap(self.name, self.service)
            && !is_only_worker(old, self.service)
    }

    /// Whether only its storage keeps a container from running beside its replacement.
    fn stops_first_for_storage(&self) -> bool {
        let sharing = Service { shares_storage: true, ..self.service.clone() };
        self.service.placement.ports.is_empty()
            && !self.view.may_overlap(self.name, self.service)
            && self.view.may_overlap(self.name, &sharing)
    }

    fn replacement(&self, old: &Placed<'_>, draft: &mut Draft<'_>) -> Instance {
        let Instance { number, options, rollout, history, .. } = old.instance;
        let mut new = self.new_instance(*number, history.reason.clone(), draft);
        new.options.former_name.clone_from(&options.former_name);
        new.luggage.clone_from(&old.instance.luggage);
        new.history.moved = history.moved;
        new.history.has_left_home = history.has_left_home;
        new.history.returns_if_empty = history.returns_if_empty;
        // Outside of an update, a check matters only if something works that the new container takes over from.
        let needs_check =
            self.service.is_changing() || old.is_working() || rollout.predecessor.is_some();
        new.rollout.check = self.new_rollout_check(Some(old), draft).filter(|_| needs_check);
        new
    }

    /// Lets the container that serves now keep running until `new` works.
    fn start_beside(&self, old: &Placed<'_>, new: &mut Instance) {
        if let Some(prepared) = self.prepared_replacement(old.instance) {
            new.incarnation.clone_from(&prepared.incarnation);
        }
        let serving = match &old.instance.rollout.predecessor {
            // `old` is a replacement itself, and has never worked. So its predecessor still serves.
            Some(predecessor) if !old.is_ready() => predecessor,
            _ => &old.instance.incarnation,
        };
        // In a rollback, that predecessor has the right version. The host then keeps it, and creates nothing.
        let is_predecessor = *serving != old.instance.incarnation;
        if is_predecessor && self.view.target(self.name).has(serving) {
            new.incarnation.clone_from(serving);
        }
        new.rollout.predecessor = Some(serving.clone());
    }

    fn why_replace(&self, old: &Placed<'_>, is_renamed: bool) -> Cause<'static> {
        let instance = old.instance;
        if self.service.is_restoring {
            Cause::Rollback
        } else if !self.view.is_outdated(instance) {
            Cause::Retry
        } else if self.service.recreated > instance.basis.revision {
            Cause::RecreateCommand
        } else if instance.spec.template == self.service.template
            && instance.spec.is_singleton == self.service.is_singleton
            && !is_renamed
        {
            Cause::AttachmentReplaced
        } else if old.is_working() && self.stops_first_for_storage() {
            Cause::ChangedWithStorage
        } else {
            Cause::Changed
        }
    }

    /// The replacement that the host was told to create ahead of time, if it still has the right version.
    fn prepared_replacement<'i>(&self, instance: &'i Instance) -> Option<&'i Instance> {
        let target = self.view.target(self.name);
        instance.rollout.upcoming.as_deref().filter(|upcoming| target.has(&upcoming.incarnation))
    }

    /// Lets the host of a copy that is next get the image and create the replacement, so that its turn is short.
    fn prepare_replacement(&mut self, old: &Placed<'_>, draft: &mut Draft<'_>) {
        if self.progress.preparations == 0 {
            return;
        }
        self.progress.preparations -= 1;
        if self.prepared_replacement(old.instance).is_none() {
            let mut upcoming = self.new_instance(old.instance.number, "".into(), draft);
            upcoming.rollout.predecessor = Some(old.instance.incarnation.clone());
            draft.edit_and_store(old, |next| next.rollout.upcoming = Some(Box::new(upcoming)));
        }
    }
}
