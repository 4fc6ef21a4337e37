//! Chooses between the controller's outcome and the client's own (pure).
//!
//! The client feeds an [`OutcomeTracker`] as the controller does. Its result counts only if no stored outcome is
//! on its way.

use std::time::Duration;

use fleet_types::api::ProjectView;
use fleet_types::outcome::{Expectation, Obstacle, Outcome, OutcomeTracker};

/// The shortest pause between two reads of the project.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause while a time of the client's own tracker runs out.
const TIMED_PAUSE: Duration = Duration::from_millis(100);
/// How long the controller may lag behind the client's own result. A leader that has announced an outcome may
/// have been followed by one of an earlier release, which stores none.
const CONTROLLER_LAG_MAX: Duration = Duration::from_secs(10);

/// Where an outcome was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decider {
    /// The controller, which has stored it with the version.
    Controller,
    /// The client, by the same rules. [`fleet_types::outcome`] says when that happens.
    Client,
}

/// What the client does after it has read the project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Done(Outcome, Decider),
    Read { pause: Duration, waits_for_change: bool },
}

pub(crate) struct Waiter {
    tracker: OutcomeTracker,
    /// Since when the client's own tracker has a result.
    ready_since: Option<Duration>,
    /// Whether it waits for more than the controller does, so that no stored outcome counts.
    is_on_its_own: bool,
}

impl Waiter {
    pub(crate) fn new(expectation: Expectation) -> Self {
        Self { tracker: OutcomeTracker::new(expectation), ready_since: None, is_on_its_own: false }
    }

    pub(crate) fn on_its_own(expectation: Expectation) -> Self {
        Self { is_on_its_own: true, ..Self::new(expectation) }
    }

    pub(crate) fn step(&mut self, view: &ProjectView, now: Duration) -> Step {
        let own = self.tracker.observe(&view.into(), now);
        let expectation = self.tracker.expectation();
        let is_planned = expectation.is_planned(&view.progress);
        // Revisions begin anew after `down`, so another command may have this one's number.
        let is_foreign = view.project.revision == expectation.revision
            && self.tracker.obstacles().any(|one| matches!(one, Obstacle::Superseded { .. }));
        let stored = view.project.outcome_of(expectation.revision);
        if let Some(stored) = stored.filter(|_| is_planned && !is_foreign && !self.is_on_its_own) {
            return Step::Done(self.completed(stored), Decider::Controller);
        }
        let is_announced = is_planned
            && !self.is_on_its_own
            && view.progress.awaits_outcome
            && view.project.revision == expectation.revision;
        let Some(own) = own else {
            self.ready_since = None;
            // The controller writes when a time has run out, so only a client on its own has to poll.
            let polls = !is_announced && self.tracker.has_running_time();
            let pause = if polls { TIMED_PAUSE } else { PAUSE };
            return Step::Read { pause, waits_for_change: !polls };
        };
        let lag = now.saturating_sub(*self.ready_since.get_or_insert(now));
        if is_announced && lag < CONTROLLER_LAG_MAX {
            // The outcome is usually being written at this moment.
            return Step::Read { pause: lag.min(PAUSE), waits_for_change: true };
        }
        Step::Done(own, Decider::Client)
    }

    /// Adds the obstacles for which a stored outcome had no room, as far as they are still there.
    fn completed(&self, stored: &Outcome) -> Outcome {
        match stored {
            Outcome::Failed { obstacles, omitted: 1.. } => {
                Outcome::failed(obstacles.iter().chain(self.tracker.obstacles()).cloned())
            }
            _ => stored.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use fleet_types::Version;

    use super::*;

    /// A deployment at revision 2 whose expectation is met, and which has no stored outcome.
    fn view(awaits_outcome: bool) -> ProjectView {
        let mut view = ProjectView::default();
        (view.project.revision, view.project.history) = (2, vec![Version::default()]);
        (view.progress.revision, view.progress.awaits_outcome) = (2, awaits_outcome);
        view
    }

    fn waiter() -> Waiter {
        Waiter::new(Expectation { revision: 2, ..Expectation::default() })
    }

    #[test]
    fn the_stored_outcome_counts_although_the_client_sees_no_obstacle() {
        let (mut waiter, mut view) = (waiter(), view(true));
        let at_once = Step::Read { pause: Duration::ZERO, waits_for_change: true };
        assert_eq!(waiter.step(&view, Duration::ZERO), at_once);
        let failure = Outcome::failed([Obstacle::TimedOut]);
        view.project.conclude_deployment(failure.clone());
        assert_eq!(waiter.step(&view, PAUSE), Step::Done(failure, Decider::Controller));
    }

    #[test]
    fn the_client_decides_if_no_stored_outcome_comes() {
        let own = Step::Done(Outcome::Succeeded, Decider::Client);
        assert_eq!(waiter().step(&view(false), Duration::ZERO), own, "an earlier release leads");
        let mut later = view(true);
        later.project.revision = 3;
        assert_eq!(waiter().step(&later, Duration::ZERO), own, "another command has come");
        let mut abandoned = waiter();
        assert_ne!(abandoned.step(&view(true), PAUSE), own);
        assert_ne!(abandoned.step(&view(true), CONTROLLER_LAG_MAX), own);
        assert_eq!(abandoned.step(&view(true), CONTROLLER_LAG_MAX + PAUSE), own);
    }

    #[test]
    fn the_outcome_of_other_files_with_the_same_revision_does_not_count() {
        let templates = [("web".to_owned(), "sent".to_owned())].into();
        let mut waiter =
            Waiter::new(Expectation { revision: 2, templates, ..Expectation::default() });
        let mut view = view(false);
        view.project.conclude_deployment(Outcome::Succeeded);
        let failure = Outcome::failed([Obstacle::Superseded { service: "web".to_owned() }]);
        assert_eq!(waiter.step(&view, Duration::ZERO), Step::Done(failure, Decider::Client));
    }

    #[test]
    fn the_client_gets_all_obstacles_although_only_a_few_are_stored() {
        let mut view = view(false);
        view.progress.blocked =
            (0..8).map(|at| (format!("s{at}"), format!("why {at}").as_str().into())).collect();
        let Step::Done(all, _) = waiter().step(&view, Duration::ZERO) else { panic!("it waits") };
        view.project.conclude_deployment(all.clone());
        assert_ne!(view.project.outcome_of(2), Some(&all));
        assert_eq!(waiter().step(&view, Duration::ZERO), Step::Done(all, Decider::Controller));
    }
}
