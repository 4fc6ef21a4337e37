//! Decides the next order for a container that stays on its host.
//!
//! The scheduler works in rounds. The planner gives a host an *order* for a container, such as "run it". The host
//! carries the order out and sends a *report*, and the next plan starts from that report. So no function here waits.
//! If a container can't take its next step yet, the function returns, and a later plan looks at it again.
//!
//! Start reading at [`Updater::advance`]. It compares one *copy*, which is one container of a service, with what the
//! user wants for that service, and chooses between stopping, replacing, starting and watching it.
//!
//! # Terms
//!
//! - The *goal* of a service is what the last command has asked for: its containers run, are stopped, or only exist.
//! - A copy's *record* is its [`Instance`]. It has the order, which is a value of [`Wanted`]. A new container goes
//!   through `Pull` (get the image), `Prepare` (create the container) and `Run`, and skips the first two if nothing
//!   delays it. Until `Run` it is *unstarted*. `Stop` stops it. `Keep` leaves a container alone that has ended by itself.
//! - A container is *alive* if it runs, is paused, or is being restarted by Docker. It is *working* if it runs and is
//!   ready for requests.
//! - The *revision* of a project counts its commands. A record has the revision at which it got its order.
//! - A copy is *outdated* if its image or settings differ from those of its service. It has to be replaced.
//! - A copy is *current* if it is not outdated, and no command has asked to start or restart it since its last order.
//!   `made_current` returns its record with the present revision.
//! - A *singleton* must never run twice. If its host is cut off, the planner waits until that host has stopped it.
//! - An *upcoming* container is a replacement that the host creates ahead of time, while the outdated one still runs.
//! - A *rollout check* is a trial period. The host watches a replaced, moved or restarted container, and reports whether
//!   it works. Only a check with `is_update` can fail an *update*, which is the change of a service to a new version.
//! - A *predecessor* is an older container on the same host, which keeps running until its replacement works.
//! - A *turn* is the permission to take a working copy out of service. A service has only a few turns at a time
//!   (`parallelism` in the Compose file), so that its other copies keep serving. A copy keeps its turn until it works
//!   again, so the others don't follow a copy that has failed.
//!
//! # Results
//!
//! All results go into the [`Draft`] of the plan:
//!
//! | call | effect |
//! |---|---|
//! | `order` | stores a record under a new order id, so the host acts on it and reports again |
//! | `store` | stores a record under the same order id, so the host has nothing new to do |
//! | `edit_and_order`, `edit_and_store` | the same for a copy's present record, which a closure changes first |
//! | `decide` | explains an action to the user, for example in `--dry-run` |
//! | `mark_busy` | says that the project will get further by itself, so `up` keeps waiting |
//! | `block` | says that the service won't get further without help, and why |

use fleet_types::api::Action;
use fleet_types::{Goal, Instance, Phase, Restart, RolloutCheck, RolloutStatus, Standing, Wanted};

use super::draft::Draft;
use super::progress::fatal_failure;
use super::roles::stops_later;
use super::update_outcome::is_paused_for_data;
use super::updater::Updater;
use super::view::Placed;
use crate::reasons::{Blocker, Cause};

impl<'a> Updater<'_, 'a> {
    /// Takes one copy a step towards the goal of its service.
    pub(super) fn advance(&mut self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        let (instance, goal) = (copy.instance, self.service.goal);
        // A stop is also ordered for a host that is down, which carries it out when it is back.
        if goal == Goal::Stopped {
            return self.stop(copy, draft);
        }
        // Everything else waits until the host is up.
        if copy.standing != Standing::Up {
            return;
        }
        // `compose run` makes a one-off service. Once it is past `Pull`, the command line starts it.
        if self.service.one_off_of.is_some() && instance.wanted != Wanted::Pull {
            return keep_one_off_if_ended(copy, draft);
        }

        let is_current = self.view.is_current(self.service, instance);
        // After a failed update, a new command such as `up` gives the copy another try.
        let gets_another_try = copy.has_failed_update() && !is_current;
        if self.view.is_outdated(instance) || gets_another_try {
            return self.replace(copy, draft);
        }
        // This copy was outdated, and no longer is, because the update was taken back. So it needs no replacement.
        if instance.rollout.upcoming.is_some() {
            draft.edit_and_store(copy, |next| next.rollout.upcoming = None);
            return draft.mark_busy();
        }
        if goal == Goal::Created {
            return self.create_without_starting(copy, draft);
        }

        let only_needs_watching = match instance.wanted {
            Wanted::Run => is_current,
            // If a container that had ended is alive, a user has run `docker start`. `start` then orders `Run`.
            Wanted::Keep => is_current && !copy.report.phase.is_alive(),
            _ => false,
        };
        if only_needs_watching {
            keep_if_ended(copy, draft);
            self.follow_rollout_check(copy, draft);
        } else {
            self.start(copy, draft);
        }
    }

    /// Stops a copy, after the services that depend on it have stopped. The host keeps it stopped from then on.
    fn stop(&self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        let wanted = copy.instance.wanted;
        let was_started_by_hand = wanted == Wanted::Keep && copy.report.phase.is_alive();
        // An active order is `Pull`, `Prepare` or `Run`.
        if !wanted.is_active() && !was_started_by_hand {
            return;
        }
        draft.mark_busy();
        if self.has_running_dependents || stops_later(self.view, copy, true) {
            return;
        }
        draft.decide(Action::Stop, copy.name, copy.host, &Cause::StopCommand);
        draft.edit_and_order(copy, |next| {
            next.wanted = Wanted::Stop;
            next.history.ended = None;
        });
        draft.require_pre_stop(copy);
    }

    /// Creates the container of a copy that so far has only its image. That waits for the same as a start: the
    /// dependencies, and the removal of a container that still has its volume or port.
    fn create_without_starting(&mut self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        if copy.instance.wanted != Wanted::Pull {
            return;
        }
        if self.may_start(copy.host) {
            let next = Instance { wanted: Wanted::Prepare, ..self.made_current(copy.instance) };
            draft.order(copy.host, copy.name, next);
        } else if self.are_dependencies_ready() {
            // Otherwise `run` and `create` would go on before the container exists.
            draft.mark_busy();
        }
    }

    /// Starts or restarts a copy, as soon as nothing delays it.
    fn start(&mut self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        let must_restart = self.view.needs_restart(self.service, copy.instance);
        let is_alive = copy.report.phase.is_alive();
        let may_keep_running = is_alive && !must_restart;
        let is_start_pending = !is_alive && !copy.is_order_done();
        if copy.instance.wanted == Wanted::Run && (may_keep_running || is_start_pending) {
            return self.confirm_start(copy, draft);
        }
        if self.postpone_start(copy, draft) {
            return;
        }

        // The copies of a service restart in turns. A single copy has no other to wait for, and
        // `take_turn` never refuses a copy that is not working.
        let has_other_copies = self.view.copies(self.name).len() > 1;
        let needs_turn = must_restart && !copy.is_unstarted() && has_other_copies;
        if needs_turn && !self.take_turn(copy, draft) {
            return;
        }

        let mut next = Instance { wanted: Wanted::Run, ..self.made_current(copy.instance) };
        next.options.runs_pre_start = self.take_pre_start();
        next.rollout.check = if needs_turn && copy.is_working() {
            self.check_for_restart(copy, draft)
        } else {
            // If the copy has an unfinished check, a new id makes the host begin that check again.
            next.rollout.check.map(|check| RolloutCheck { id: draft.random(), ..check })
        };
        // For a plain `Run`, a host starts a container only once. For a further start, the order names the time of
        // the last one. That time changes with the start, so the host never starts it twice for one order.
        let starts_again = needs_another_start(copy, must_restart);
        next.options.restart_if_started_at = starts_again.then(|| copy.report.started_at.clone());
        if starts_again {
            self.explain_another_start(copy, draft);
        }
        let is_restart_command = self.service.restarted > copy.instance.basis.revision;
        draft.order(copy.host, copy.name, next);
        if starts_again && is_restart_command {
            draft.require_pre_stop(copy);
        }
    }

    /// The copy already does what a new command asks for, so this only marks it as current.
    fn confirm_start(&self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        let next = self.made_current(copy.instance);
        if copy.report.error.is_some() {
            // A host pauses between its tries. A new order makes it try again at once.
            draft.order(copy.host, copy.name, next);
        } else {
            draft.store(copy.host, copy.name, next);
        }
    }

    /// Returns whether the start of a copy has to wait. It waits for its dependencies, for its host to finish the last
    /// order, and for a host that it has left to remove its old container.
    fn postpone_start(&mut self, copy: &Placed<'a>, draft: &mut Draft<'_>) -> bool {
        let is_current = self.view.is_current(self.service, copy.instance);
        // `depends_on` delays only the start that a command asks for. A copy that has run on another host
        // doesn't wait for its dependencies again.
        let has_only_moved = copy.is_unstarted() && copy.instance.history.has_run && is_current;
        let may_start = has_only_moved || self.may_start(copy.host);
        // The host has not finished the last order, such as a stop. A `Pull` or `Prepare` need not finish first.
        let is_host_busy = !copy.is_unstarted() && !copy.is_order_done();
        if may_start && !is_host_busy && !self.waits_for_former_host(copy) {
            return false;
        }

        // If dependencies are not the cause, the wait ends by itself. If they are, the service's plan reports that.
        if has_only_moved || self.are_dependencies_ready() {
            draft.mark_busy();
        }
        // The copy keeps its kind of order. The new id makes a host that has failed try again at once.
        if copy.is_unstarted() && !is_current {
            draft.order(copy.host, copy.name, self.made_current(copy.instance));
        }
        true
    }

    /// The rollout check for the restart of a working copy. The next copy restarts when this one works again.
    fn check_for_restart(&self, copy: &Placed<'a>, draft: &mut Draft<'_>) -> Option<RolloutCheck> {
        let mut check = self.new_rollout_check(Some(copy), draft)?;
        // A passed check is removed. So a copy without one is not part of an update, and its restart can't fail one.
        if copy.instance.rollout.check.is_none() {
            check.is_update = false;
        }
        Some(check)
    }

    fn explain_another_start(&self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        // `restarted` is the revision of the last `compose restart`.
        let is_commanded = self.service.restarted > copy.instance.basis.revision;
        let (action, cause) = if !copy.report.phase.is_alive() {
            (Action::Start, Cause::Stopped)
        } else if is_commanded {
            (Action::Restart, Cause::RestartCommand)
        } else {
            (Action::Restart, Cause::DependencyRestarted)
        };
        draft.decide(action, copy.name, copy.host, &cause);
    }

    /// Acts on what the host reports about the rollout check of a copy, if it has one.
    fn follow_rollout_check(&self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        let Some(status) = copy.rollout_status() else { return };
        if *status == RolloutStatus::Passed && copy.is_order_done() {
            draft.edit_and_store(copy, |next| {
                next.rollout.check = None;
                next.rollout.predecessor = None;
            });
            draft.mark_busy();
        } else if copy.has_failed_update() {
            self.follow_failed_update(copy, draft);
        } else if let Some(failure) = copy.failure() {
            // The check was for a move or a restart, so the copy may still recover. Until then its predecessor
            // has to keep running, which the user must learn.
            if copy.instance.rollout.predecessor.is_some() {
                draft.block(self.name, Blocker::Failed(failure));
            }
        } else {
            // The check is still under way.
            draft.mark_busy();
        }
    }

    /// Pauses an update or lets it go on, after this copy has failed with the new version. A rollback is not
    /// decided here, but for the whole project, before any copy is looked at.
    fn follow_failed_update(&self, copy: &Placed<'a>, draft: &mut Draft<'_>) {
        if let Some(failure) = fatal_failure(self.view, self.name, self.service) {
            let blocker = if self.service.is_restoring {
                Blocker::RollbackPaused(failure)
            } else if is_paused_for_data(self.view, self.name, self.service) {
                Blocker::PausedForData(failure)
            } else {
                Blocker::UpdatePaused(failure)
            };
            return draft.block(self.name, blocker);
        }

        // The policy tolerates this failure, so the host may remove the old container that it has kept running.
        // The failed check stays until all copies are checked, because it counts towards the tolerated number.
        let are_all_checked = self.progress.are_all_checked;
        if copy.instance.rollout.predecessor.is_some() || are_all_checked {
            draft.edit_and_order(copy, |next| {
                next.rollout.predecessor = None;
                if are_all_checked {
                    next.rollout.check = None;
                }
            });
        }
    }
}

/// Whether a container that was started before has to be started once more.
fn needs_another_start(copy: &Placed<'_>, must_restart: bool) -> bool {
    let was_started_before = !copy.report.started_at.is_empty();
    // Until the host has carried out the last order, its report may describe an older container.
    let is_report_fresh = copy.is_order_done();
    was_started_before && is_report_fresh && (must_restart || !copy.report.phase.is_alive())
}

/// Stores the exit code of a container that has exited, if its restart policy won't start it again. Only a command
/// starts it then, even if its host is lost. Returns whether it has ended for good.
pub(super) fn keep_if_ended(copy: &Placed<'_>, draft: &mut Draft<'_>) -> bool {
    let instance = copy.instance;
    // During a rollout check, that check decides what an exit means.
    if instance.wanted != Wanted::Run || instance.rollout.check.is_some() {
        return false;
    }
    let Some(code) = copy.exit_code() else { return false };
    // Its record would count as a success.
    if code == 0 && copy.report.is_cut_short {
        return false;
    }
    let will_restart = match instance.spec.restart {
        Restart::Never => false,
        Restart::OnFailure => code != 0,
        Restart::Always => true,
    };
    if !will_restart {
        draft.edit_and_store(copy, |next| mark_ended(next, code));
    }
    !will_restart
}

/// Stores the exit code of a one-off container, which frees its ports. Its order is `Prepare` even while it runs.
fn keep_one_off_if_ended(copy: &Placed<'_>, draft: &mut Draft<'_>) {
    if copy.instance.wanted == Wanted::Prepare && copy.report.phase == Phase::Exited {
        draft.edit_and_store(copy, |next| mark_ended(next, copy.report.exit_code));
    }
}

/// Changes the record of a container to that of one that has ended with this exit code.
pub(super) fn mark_ended(instance: &mut Instance, code: i64) {
    instance.wanted = Wanted::Keep;
    instance.history.ended = Some(code);
    // It no longer runs, so the planner need not wait for its host if that is lost.
    instance.spec.is_singleton = false;
    // `template` and `credentials` let a host read the service's secrets. The record may outlive its host, and a
    // later host with the same name must not get them. Another start sets them again.
    instance.spec.template = String::new();
    instance.spec.credentials = None;
}
