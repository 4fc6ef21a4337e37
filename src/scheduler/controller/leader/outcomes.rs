//! Decides whether each deployment has succeeded, and adds the outcome to the project's plan.
//!
//! The tracker sees the project as it will be after the plan, so the outcome is written together with the last
//! progress, and a command doesn't wait for another round. A new leader begins the times of patience anew,
//! but goes on with the time of `--wait-timeout`.
//!
//! A failed deployment is followed further, whenever its project is planned anyway, because the fleet keeps
//! trying. When its expectation is met at last, `status` stops reporting it. A version that has not failed is followed in the same
//! way until it has run well.

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::diagnosis::Placed;
use fleet_types::outcome::{Expectation, Observation, Outcome, OutcomeTracker, Unreachable};
use fleet_types::{Assignment, Project, State};
use planner::Plan;
use tokio::time::Instant;

use crate::admin::unreachable;

/// The deployments whose expectations are open or unmet, or whose versions have yet to run well, by project.
#[derive(Default)]
pub(super) struct Outcomes(BTreeMap<String, Followed>);

struct Followed {
    tracker: OutcomeTracker,
    began: Instant,
    /// When the project has to be planned although no record has changed.
    due: Option<Instant>,
}

impl Outcomes {
    /// Compares a project with the expectation of its deployment, and changes the plan if that has ended.
    pub(super) fn review(&mut self, state: &State, plan: &mut Plan, now: Instant) {
        let earlier = self.0.remove(&plan.project);
        let project = plan.record.as_ref().or_else(|| state.projects.get(&plan.project));
        // The state may have an outdated copy of an unreadable record, and that must not be written back.
        let Some(project) = project.filter(|_| state.unreadable.is_empty()) else { return };
        let (open, revision) = (project.open_expectation(), project.revision);
        let of_command = open.or(project.unmet_expectation());
        let Some(expectation) = of_command.cloned().or_else(|| project.missing_proof()) else {
            return;
        };
        let expectation = Expectation { revision, ..expectation };
        let stored = state.progress.get(&plan.project).filter(|own| expectation.is_planned(own));
        let are_orders_stored = stored.is_some();
        let since = stored.and_then(|progress| progress.awaited_since).unwrap_or(state.now);
        let awaited_since = expectation.wait_seconds.map(|_| since);
        let (mut tracker, began) = match earlier {
            Some(Followed { tracker, began, .. }) if *tracker.expectation() == expectation => {
                (tracker, began)
            }
            _ if of_command.is_none() => (OutcomeTracker::of_proof(expectation), now),
            // Both times are rounded, so up to a second less may have passed.
            _ => {
                let waited = Duration::from_secs(state.now.saturating_sub(since + 1));
                (OutcomeTracker::resume(expectation, waited), now)
            }
        };
        let elapsed = now - began;
        let unreachable = unreachable(state, &plan.project, project);
        let seen = after_plan(state, plan, project, &unreachable);
        if elapsed.is_zero() && tracker.expectation().needs_health {
            tracker.note_earlier_runs(&seen, base::time::wall_millis());
        }
        match (tracker.observe(&seen, elapsed), open) {
            (Some(outcome), Some(_)) => {
                let mut record = project.clone();
                record.conclude_observed_deployment(outcome, &seen);
                plan.record = Some(record);
            }
            (None, Some(_)) => {
                (plan.progress.awaits_outcome, plan.progress.awaited_since) = (true, awaited_since);
            }
            (Some(Outcome::Succeeded), None) => {
                let mut record = project.clone();
                if of_command.is_some() {
                    record.note_recovery();
                } else {
                    record.note_good_run();
                }
                plan.record = Some(record);
            }
            (_, None) => {}
        }
        // The hosts can't answer before they have their orders, so no time runs until then. The write of the
        // progress causes another plan.
        if !are_orders_stored {
            return;
        }
        // The tracker stays even after an outcome, because the write of this plan may fail.
        let due = tracker.deadline(elapsed).and_then(|time| began.checked_add(time));
        self.0.insert(plan.project.clone(), Followed { tracker, began, due });
    }

    /// Returns when the next project is due, but `latest` at the latest.
    pub(super) fn next_due(&self, latest: Instant) -> Instant {
        self.0.values().filter_map(|followed| followed.due).fold(latest, Instant::min)
    }

    /// Returns the projects whose time has come, each only once.
    pub(super) fn take_due(&mut self, now: Instant) -> impl Iterator<Item = String> {
        self.0.iter_mut().filter_map(move |(project, followed)| {
            followed.due.take_if(|due| *due <= now).map(|_| project.clone())
        })
    }
}

/// A project as a client will see it when the plan is written.
fn after_plan<'a>(
    state: &'a State,
    plan: &'a Plan,
    project: &'a Project,
    unreachable: &'a Unreachable,
) -> Observation<'a> {
    let (progress, host_errors, containers) = (&plan.progress, Vec::new(), Vec::new());
    let mut seen = Observation { project, progress, host_errors, containers, unreachable };
    let stored = state.assignments.get(&plan.project).into_iter().flatten();
    let unchanged = stored.filter(|(host, _)| !plan.assignments.contains_key(*host));
    // An empty assignment is deleted.
    let planned = plan.assignments.iter().filter(|(_, new)| **new != Assignment::default());
    for (host, assignment) in unchanged.chain(planned) {
        if let Some(error) = state.host_error(&plan.project, host) {
            seen.host_errors.push((host, error));
        }
        let containers = state.join(&plan.project, host, assignment);
        seen.containers.extend(containers.map(|container| Placed {
            record: project,
            progress,
            ..container
        }));
    }
    seen
}

#[cfg(test)]
mod tests {
    use fleet_types::outcome::{DeploymentState, Obstacle};
    use fleet_types::{Health, Instance, Phase, Progress, Report, Version, Wanted};

    use super::*;

    /// A project whose revision 2 is a deployment.
    fn deployed(wait_seconds: Option<u64>) -> State {
        let mut project =
            Project { revision: 2, history: vec![Version::default()], ..Project::default() };
        project.begin_deployment(Expectation { wait_seconds, ..Expectation::default() });
        State { projects: [("shop".to_owned(), project)].into(), ..State::default() }
    }

    /// Reviews and applies a plan. Returns whether that has changed the record, and whether a client waits.
    fn round(
        outcomes: &mut Outcomes,
        state: &mut State,
        is_busy: bool,
        now: Instant,
    ) -> (bool, bool) {
        let progress = Progress { revision: 2, is_busy, ..Progress::default() };
        let mut plan = Plan { project: "shop".to_owned(), progress, ..Plan::default() };
        outcomes.review(state, &mut plan, now);
        plan.apply_to(state);
        (plan.record.is_some(), plan.progress.awaits_outcome)
    }

    #[test]
    fn a_failure_and_the_recovery_are_each_written_once() {
        let (mut outcomes, mut state) = (Outcomes::default(), deployed(Some(3)));
        let began = base::time::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let shown = |state: &State| state.projects["shop"].last_deployment().unwrap().state;
        assert_eq!(round(&mut outcomes, &mut state, true, at(0)), (false, true));
        assert_eq!(outcomes.next_due(at(99)), at(99), "no time runs until the orders are stored");
        assert_eq!(round(&mut outcomes, &mut state, true, at(0)), (false, true));
        assert_eq!((outcomes.next_due(at(99)), outcomes.take_due(at(2)).count()), (at(3), 0));
        assert_eq!(outcomes.take_due(at(3)).count(), 1);
        assert_eq!(round(&mut outcomes, &mut state, true, at(3)), (true, false));
        assert_eq!(round(&mut outcomes, &mut state, true, at(4)), (false, false));
        assert_eq!((shown(&state), outcomes.next_due(at(99))), (DeploymentState::Failed, at(99)));
        assert_eq!(round(&mut outcomes, &mut state, false, at(9)), (true, false));
        assert_eq!(round(&mut outcomes, &mut state, false, at(10)), (false, false));
        assert_eq!(shown(&state), DeploymentState::FailedEarlier);
        let failure = Outcome::failed([Obstacle::TimedOut]);
        assert_eq!(state.projects["shop"].outcome_of(2), Some(&failure));
        assert!(outcomes.0.is_empty());
    }

    fn with_one_replica() -> State {
        let mut state = deployed(None);
        let project = state.projects.get_mut("shop").unwrap();
        project.services.entry("web".to_owned()).or_default();
        let mut instance = Instance { wanted: Wanted::Run, ..Instance::default() };
        instance.service = "web".to_owned();
        let assignment = state.assignments.entry("shop".into()).or_default().entry("h1".into());
        assignment.or_default().instances.insert("web-1".to_owned(), instance);
        state.hosts.entry("h1".to_owned()).or_default();
        state.live.insert("h1".to_owned());
        state
    }

    fn note_report(state: &mut State, report: Report) {
        let status = state.statuses.entry("shop".into()).or_default().entry("h1".into());
        status.or_default().reports.insert("web-1".to_owned(), report);
    }

    #[test]
    fn a_program_that_keeps_crashing_after_a_few_seconds_has_not_run_well() {
        let (mut outcomes, mut state, began) =
            (Outcomes::default(), with_one_replica(), base::time::now());
        for (seconds, run, ran_well_at) in [
            (0, "a", None),
            (0, "a", None),
            (1, "a", None),
            (5, "a", None),
            (6, "b", None),
            (15, "b", None),
            (16, "b", Some(2)),
        ] {
            note_report(
                &mut state,
                Report { phase: Phase::Running, started_at: run.to_owned(), ..Report::default() },
            );
            round(&mut outcomes, &mut state, false, began + Duration::from_secs(seconds));
            assert_eq!(
                state.projects["shop"].history[0].ran_well_at, ran_well_at,
                "after {seconds} s"
            );
        }
    }

    #[test]
    fn a_version_is_followed_beyond_its_outcome_until_it_has_run_well() {
        let (mut outcomes, mut state, now) =
            (Outcomes::default(), with_one_replica(), base::time::now());
        for (health, is_written, ran_well_at) in [
            (Health::Starting, true, None),
            (Health::Unhealthy, false, None),
            (Health::Healthy, true, Some(2)),
            (Health::Healthy, false, Some(2)),
        ] {
            let report =
                Report { phase: Phase::Running, health: Some(health), ..Report::default() };
            note_report(&mut state, report);
            assert_eq!(round(&mut outcomes, &mut state, false, now), (is_written, false));
            assert_eq!(state.projects["shop"].history[0].ran_well_at, ran_well_at, "{health:?}");
        }
    }

    #[test]
    fn a_new_leader_goes_on_with_the_time_of_the_last_one() {
        let (mut state, now) = (deployed(Some(60)), base::time::now());
        state.now = 1000;
        assert_eq!(round(&mut Outcomes::default(), &mut state, true, now), (false, true));
        let mut next = Outcomes::default();
        state.now = 1041;
        assert_eq!(round(&mut next, &mut state, true, now), (false, true));
        assert_eq!(next.next_due(now + Duration::from_secs(99)), now + Duration::from_secs(20));
        state.now = 1061;
        assert_eq!(round(&mut Outcomes::default(), &mut state, true, now), (true, false));
    }

    #[test]
    fn nothing_is_decided_after_a_later_command_or_beside_an_unreadable_record() {
        let (mut later, mut unreadable) = (deployed(None), deployed(None));
        later.projects.get_mut("shop").unwrap().revision = 3;
        unreadable.unreadable.insert("project/shop".to_owned());
        for (mut state, is_decided) in [(deployed(None), true), (later, false), (unreadable, false)]
        {
            let result = round(&mut Outcomes::default(), &mut state, false, base::time::now());
            assert_eq!(result, (is_decided, false));
        }
    }
}
