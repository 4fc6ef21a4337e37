//! `x-cron`: each run is a container with the next number. Times are in seconds.
//!
//! A run is a singleton: a host that is cut off stops it before the leader treats it as ended. So the next
//! run can't overlap it.
//!
//! The schedule follows the clock of the scheduler's leader. A run uses the host of the previous run if that has enough capacity.
//! It waits while there is no leader, no host fits, or no replica of a dependency meets its condition. If its container can't
//! start, the host retries until the next run is due, for at most an hour, and then the run has failed. Runs that were due while
//! the service was stopped are skipped. A run never starts twice, which is why a job can't have `restart`.

use fleet_types::api::Action;
use fleet_types::reasons::Explanation as _;
use fleet_types::{Bookmark, Cron, Goal, JobRun, Phase, Standing, Timetable, Wanted};

use super::dependencies::Gate;
use super::draft::Draft;
use super::removal::remove;
use super::service::{Missing, ServicePlanner};
use super::update::mark_ended;
use super::updater::Updater;
use super::view::{Placed, PlanningView};
use crate::reasons::{Awaited, Blocker, Cause, Missed, SkippedRun, WhyHere, WhyStuck};

/// How late a run may begin.
const LATENESS_MAX: u64 = 3600;
/// How many runs that have ended are kept.
const KEPT: usize = 5;
/// A bookmark that is further ahead was written by a wrong clock.
const AHEAD_MAX: u64 = 86_400;
/// The exit codes of a run that has vanished, and of one that has never started. Source: Docker's.
const VANISHED: i64 = 255;
const NOT_STARTED: i64 = 125;

impl<'a> ServicePlanner<'_, '_, 'a> {
    pub(super) fn plan_job(&mut self, cron: &Cron) {
        let Updater { view, name, service, .. } = self.updater;
        let runs = view.copies(name).iter().filter(|copy| copy.instance.run.is_some());
        let (ended, open): (Vec<_>, Vec<_>) =
            runs.partition(|copy| copy.instance.wanted == Wanted::Keep);
        self.tidy(&ended);
        for placed in &open {
            self.follow(placed);
        }
        let stored =
            view.state.journals.get(view.name).and_then(|journal| journal.schedules.get(name));
        let mut mark = stored.cloned().unwrap_or_default();
        match Timetable::of(cron) {
            _ if service.goal != Goal::Running || view.state.backups.settings.is_drill => {
                (mark.cron, mark.stall) = (None, None);
            }
            Ok(table) => self.keep_time((cron, &table), &mut mark, open.first().copied()),
            Err(error) => self.draft.block(name, Blocker::Schedule(error.to_string())),
        }
        if stored != Some(&mark) {
            self.draft.journal().schedules.insert(name.to_owned(), mark);
        }
    }

    /// Removes the oldest runs. Only the failure of the last one counts as a trouble.
    fn tidy(&mut self, ended: &[&Placed<'a>]) {
        let view = self.updater.view;
        for (age, placed) in ended.iter().rev().enumerate().skip(1) {
            if age >= KEPT && placed.standing == Standing::Up {
                remove(view, placed, &Cause::OldRun, self.draft);
            } else if age >= KEPT && view.may_abandon(placed) {
                self.draft.forget(placed);
            } else if placed.instance.history.has_run {
                self.draft.edit_and_store(placed, |next| next.history.has_run = false);
            }
        }
    }

    /// Follows a run to its end.
    fn follow(&mut self, placed: &Placed<'a>) {
        let Updater { view, name, service, .. } = self.updater;
        let Placed { instance, report, .. } = *placed;
        let (run, now) = (instance.run.unwrap_or_default(), view.state.now);
        let has_begun = has_begun(placed);
        // After a hook has failed, the host never reports the order as carried out.
        let is_over = (placed.is_order_done() || has_begun && report.error.is_some())
            && !report.phase.is_alive()
            && matches!(instance.wanted, Wanted::Run | Wanted::Stop);
        let ending = match report.phase {
            Phase::Exited if is_over => Some((report.exit_code, Cause::Exited(report.exit_code))),
            _ if is_over && has_begun => Some((VANISHED, Cause::ContainerRemoved)),
            _ if is_over => Some((NOT_STARTED, Cause::GivenUp(&instance.history.reason))),
            _ if view.may_abandon(placed) => Some((VANISHED, Cause::HostGone(placed.host))),
            _ => None,
        };
        if let Some((code, why)) = ending {
            if placed.standing != Standing::Up {
                self.draft.plan.abandoned.insert(placed.host.to_owned());
            }
            let is_stopped = instance.wanted == Wanted::Stop && service.goal == Goal::Stopped;
            self.draft.log(Action::Finish, name, (placed.name, placed.host), &why);
            return self.draft.edit_and_store(placed, |next| {
                mark_ended(next, code);
                next.history.has_run = !is_stopped;
                if code == VANISHED {
                    next.history.reason = why.sentence();
                }
            });
        }
        self.draft.plan.waits_for_time |= placed.standing != Standing::Up;
        if view.state.is_drained(placed.host) {
            self.draft.stuck(placed, &WhyStuck::JobRun);
        }
        let is_hopeless =
            report.error.is_some() && view.is_outdated(instance) || now >= run.at + LATENESS_MAX;
        if instance.wanted == Wanted::Stop {
            self.draft.plan.progress.is_busy |= placed.standing == Standing::Up;
        } else if !has_begun && (is_hopeless || service.goal == Goal::Stopped) {
            self.give_up(placed);
        } else if service.goal == Goal::Stopped {
            self.draft.edit_and_order(placed, |next| next.wanted = Wanted::Stop);
        } else if has_begun && !run.has_begun {
            self.draft.edit_and_store(placed, |next| next.run = Some(JobRun { has_begun, ..run }));
        } else if !has_begun {
            self.draft.wake_at(run.at + LATENESS_MAX);
            if instance.wanted != Wanted::Run
                && self.updater.first_order(placed.host) == Wanted::Run
            {
                self.draft.edit_and_order(placed, |next| next.wanted = Wanted::Run);
            }
        }
    }

    /// Ends a run that has not begun.
    fn give_up(&mut self, placed: &Placed<'a>) {
        let why = placed.report.error.as_deref().map_or(Cause::NotStarted, Cause::CantStart);
        self.draft.edit_and_order(placed, |next| {
            next.wanted = Wanted::Stop;
            next.history.reason = why.sentence();
        });
    }

    /// Begins or skips the run that is due.
    fn keep_time(
        &mut self,
        (cron, table): (&Cron, &Timetable),
        mark: &mut Bookmark,
        open: Option<&Placed<'a>>,
    ) {
        let Updater { view, name, .. } = self.updater;
        let now = view.state.now;

        if mark.cron.as_ref() != Some(cron) || mark.until > now + AHEAD_MAX {
            (mark.cron, mark.until) = (Some(cron.clone()), now);
            let why = Cause::FirstRun(show_time(table, table.after(now)));
            self.draft.log(Action::Schedule, name, (name, ""), &why);
        }

        let earliest = now.saturating_sub(LATENESS_MAX);
        let due = table.after(mark.until.max(earliest)).filter(|time| self.is_due(*time));
        let expired =
            table.after(mark.until).filter(|first| self.is_due(*first) && *first <= earliest);
        let too_late = expired.map(|first| (first, earliest, Missed::TooLate));

        // The first time that is left out, the last one, and why.
        let skipped = match (due, open) {
            (None, _) => too_late,
            // The end of that one is stored first, and the next plan begins this one.
            (Some(_), Some(open))
                if self.draft.has_changed(open) || open.instance.wanted == Wanted::Stop =>
            {
                None
            }
            (Some(_), Some(open)) if open.report.error.is_some() && !has_begun(open) => {
                self.give_up(open);
                None
            }
            (Some(due), Some(open)) => Some((due, now, Missed::Overlap(open.name))),
            (Some(due), None) if self.begin(mark, &table.show(due)) => {
                mark.until = now;
                None
            }
            (Some(due), None) => {
                self.draft.wake_at(due + LATENESS_MAX);
                too_late
            }
        };

        if let Some((time, until, why)) = skipped {
            let skipped = SkippedRun { time: table.show(time), why };
            self.draft.log(Action::Skip, name, (name, ""), &Cause::Skipped(skipped.clone()));
            let began = open.and_then(|open| open.instance.run).map_or(0, |run| run.at);
            (mark.until, mark.stall) =
                (until, (now >= began + LATENESS_MAX).then(|| skipped.to_string()));
        }

        let next = table.after(mark.until.max(now));
        self.draft.wake_at(next.unwrap_or(u64::MAX));
        self.draft.plan.progress.scheduled.insert(name.to_owned(), show_time(table, next));
    }

    /// Whether the time of a run has come. In a dry run, it never has.
    fn is_due(&self, time: u64) -> bool {
        time <= self.updater.view.state.now && !self.draft.is_dry_run
    }

    /// Returns whether the run has a host.
    fn begin(&mut self, mark: &mut Bookmark, time: &str) -> bool {
        let Updater { view, name, service, .. } = self.updater;
        let awaited = match self.updater.gate.clone() {
            Gate::Open => None,
            Gate::Waiting(what) => Some(what),
            Gate::Blocked(failure) => Some(Awaited::FailedDependency(failure)),
        };
        if let Some(what) = awaited {
            self.draft.wait(name, what);
            return false;
        }
        // These are the copies from before it had a schedule, or runs from before it lost one.
        let is_earlier = |copy: &Placed<'_>| {
            copy.instance.service == name
                && (copy.instance.run.is_none() || copy.instance.history.ended.is_none())
        };
        if view.copies(name).iter().chain(&view.leaving).any(is_earlier) {
            return false;
        }
        let last = view.copies(name).last();
        let number = mark.number.max(last.map_or(0, |last| last.instance.number)).saturating_add(1);
        let container =
            Missing { name: service.container(view.name, name, number), number, instead_of: None };
        let decided = self.draft.plan.decisions.len();
        // The last host has the image, and what a run has written to its folders.
        match last
            .map(|last| last.host)
            .filter(|host| self.pins.shared.is_none() && self.has_place(host))
        {
            Some(host) => {
                self.loads.of(host).add(name, service);
                self.create(&container, host, WhyHere::LastRun);
            }
            None => self.add(std::slice::from_ref(&container)),
        }
        let created = self.draft.plan.decisions[decided..]
            .iter()
            .find(|decision| decision.action == Action::Create);
        let Some(host) = created.map(|decision| decision.host.clone()) else { return false };
        if let Some(instance) = self.draft.assignment(&host).instances.get_mut(&container.name) {
            let run = JobRun { at: view.state.now, has_begun: false };
            (instance.run, instance.spec.is_singleton, instance.rollout.check) =
                (Some(run), true, None);
            instance.history.reason = WhyHere::JobRun(time.to_owned()).to_string().into();
        }
        self.draft.log(Action::Run, name, (&container.name, &host), &Cause::Due(time.to_owned()));
        (mark.number, mark.stall) = (number, None);
        true
    }
}

/// Until the host is through, its report may be of a container that Docker Compose has left with this name.
fn has_begun(placed: &Placed<'_>) -> bool {
    let is_own = placed.is_order_done() || placed.report.error.is_some();
    placed.instance.run.is_some_and(|run| run.has_begun)
        || is_own && !placed.report.started_at.is_empty()
}

fn show_time(table: &Timetable, time: Option<u64>) -> String {
    time.map_or_else(|| "no time".to_owned(), |time| table.show(time))
}

/// Forgets the bookmarks of services that no longer have a schedule.
pub(super) fn forget_schedules(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    let stored = view.state.journals.get(view.name);
    if stored.is_some_and(|journal| !journal.schedules.keys().all(|name| has_schedule(view, name)))
    {
        draft.journal().schedules.retain(|name, _| has_schedule(view, name));
    }
}

fn has_schedule(view: &PlanningView<'_>, name: &str) -> bool {
    view.project.services.get(name).is_some_and(|service| service.cron.is_some())
}
