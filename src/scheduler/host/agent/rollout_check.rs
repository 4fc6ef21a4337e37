//! Checks whether a new or restarted container works (pure).
//!
//! Many programs exit until their database answers, and rely on their restart policy. So an exit within
//! [`Report::start_allowance`] is no failure if that policy starts the container again. The check then begins anew,
//! and is stricter: the container has to be healthy, or to run for [`STEADY`].
//!
//! From Docker Engine 25 on, a health check without `start_interval` runs early, so that a long `interval` doesn't slow an
//! update: every fifth of the `interval`, and at least once a second. Until the first `interval` is over, the container must also
//! listen.

use std::time::Duration;

use fleet_types::reasons::{CheckFailure, Explanation as _, Reason};
use fleet_types::{Instance, Phase, Report, Restart, RolloutCheck, RolloutStatus, Trouble};
use tokio::time::Instant;

/// How long a container with neither a health check nor a port runs until it counts as working.
const SETTLING: Duration = Duration::from_secs(1);
/// How long a container without a health check is watched, unless the file says it. Source: Swarm's
/// `monitor`.
const MONITOR: Duration = Duration::from_secs(5);
/// How long such a container may take to listen, if the one before it has.
const LISTENING_MAX: Duration = Duration::from_mins(2);
/// How long a container without a health check runs after an exit until it counts as working. Source: Docker's
/// restart policies.
const STEADY: Duration = Duration::from_secs(10);
/// How long a status is [`RolloutStatus::Failing`].
const LAST_LOOK: Duration = Duration::from_secs(1);

/// The exit code of a program that the signal to stop has ended.
const TERMINATED: i64 = 143;

/// Why a container has failed its check. The text follows its name.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{0}")]
    Trouble(Trouble),
    #[error(
        "listens on no port after two minutes, although the version before it did; if that is right, add a \
         healthcheck, or stop the service before the update"
    )]
    NoPort,
}

impl Failure {
    /// The reason as a report has it.
    fn stored(&self) -> Reason<CheckFailure> {
        let (sentence, kind) = match self {
            Self::Trouble(error @ Trouble::Error(_)) => (error.sentence(), CheckFailure::CantStart),
            Self::Trouble(trouble) => (trouble.sentence(), CheckFailure::DoesntWork),
            Self::NoPort => (self.to_string().into(), CheckFailure::NoPort),
        };
        Reason { sentence, kind: Some(kind) }
    }
}

/// What a host remembers of one rollout check. An agent that starts again begins the check again.
#[derive(Debug, Default)]
pub(super) struct RolloutChecker {
    id: u64,
    started: Option<Instant>,
    /// When the present run has begun, as the Engine writes it.
    run: Option<String>,
    /// When the container was last seen to be down, or in a new run.
    restarted: Option<Instant>,
    worked: Option<Instant>,
    failed: Option<(Instant, Failure)>,
    has_passed: bool,
}

/// What the host sees of a container during its check.
pub(super) struct Observation<'a> {
    pub instance: &'a Instance,
    /// `None` if it does not exist yet.
    pub report: Option<&'a Report>,
    /// Why the Engine keeps refusing to create or start it.
    pub error: Option<String>,
}

impl RolloutChecker {
    /// Returns the status, and when it may change although nothing else does.
    pub(super) fn check(
        &mut self,
        check: RolloutCheck,
        Observation { instance, report, error }: Observation<'_>,
        now: Instant,
    ) -> (RolloutStatus, Option<Instant>) {
        if self.id != check.id {
            *self = Self { id: check.id, ..Self::default() };
        }
        if self.has_passed {
            return (RolloutStatus::Passed, None);
        }

        let report = report.filter(|report| self.is_this_run(instance, report));
        let started =
            *self.started.insert(self.started.filter(|_| report.is_some()).unwrap_or(now));
        let allowed_until = started + report.map_or(Duration::ZERO, Report::start_allowance);
        let is_down = report.is_some_and(|report| awaits_restart(instance, report));
        self.follow_runs(report, is_down, now);

        let is_late = now >= started + LISTENING_MAX && self.worked.is_none();
        let trouble = error.map(|error| Failure::Trouble(Trouble::Error(error))).or_else(|| {
            let report = report?;
            if self.restarted.is_some_and(|at| at >= allowed_until && now < at + STEADY) {
                return Some(Failure::Trouble(Trouble::Restarting));
            } else if is_down {
                return None;
            }
            let this_run = Report { order: instance.order, is_crashing: false, ..report.clone() };
            let trouble = Trouble::of(instance, &this_run);
            let has_left = check.must_run && report.phase == Phase::Exited;
            let trouble = trouble.or(has_left.then_some(Trouble::Exited(report.exit_code)));
            let lacks_port =
                is_late && check.needs_port && report.health.is_none() && !report.is_serving;
            trouble.map(Failure::Trouble).or(lacks_port.then_some(Failure::NoPort))
        });
        if self.failed.is_none() || trouble.is_none() && !check.is_update {
            self.failed = trouble.map(|why| (now, why));
        }

        match (&self.failed, report) {
            (Some((at, _)), _) if now < *at + LAST_LOOK => {
                (RolloutStatus::Failing, Some(*at + LAST_LOOK))
            }
            (Some((_, why)), _) => {
                let steady = self.restarted.map(|at| at + STEADY).filter(|at| *at > now);
                (RolloutStatus::Failed(why.stored()), steady)
            }
            (None, None) => {
                self.started = None;
                (RolloutStatus::Pending, None)
            }
            (None, Some(_)) if is_down => (RolloutStatus::Pending, Some(allowed_until)),
            (None, Some(report)) => self.watch(check, report, (started, now)),
        }
    }

    /// Whether a report describes the run that is checked, and not the time before its start.
    fn is_this_run(&self, instance: &Instance, report: &Report) -> bool {
        // An earlier agent has stopped it for lack of a lease, and this one starts it again.
        let is_fenced = instance.spec.is_singleton
            && instance.spec.restart != Restart::Never
            && self.started.is_none()
            && (report.phase, report.exit_code) == (Phase::Exited, TERMINATED);
        report.phase != Phase::Created
            && instance.options.restart_if_started_at.as_ref() != Some(&report.started_at)
            && !is_fenced
    }

    /// Notes a restart. What the container has shown before it no longer counts.
    fn follow_runs(&mut self, report: Option<&Report>, is_down: bool, now: Instant) {
        let last = std::mem::replace(&mut self.run, report.map(|own| own.started_at.clone()));
        let Some(report) = report else {
            self.restarted = None;
            return;
        };
        if is_down || last.map_or(report.is_crashing, |last| last != report.started_at) {
            (self.restarted, self.worked) = (Some(now), None);
        }
    }

    /// The status of a container that was started and has not failed.
    fn watch(
        &mut self,
        check: RolloutCheck,
        report: &Report,
        (started, now): (Instant, Instant),
    ) -> (RolloutStatus, Option<Instant>) {
        let is_checked = report.health.is_some();
        let steady = self.restarted.map(|at| at + STEADY).filter(|_| !is_checked);
        if steady.is_some_and(|at| now < at) && report.phase != Phase::Exited {
            return (RolloutStatus::Pending, steady);
        }
        let limit = started + if check.needs_port { LISTENING_MAX } else { SETTLING };
        let is_settled = !is_checked && !check.needs_port && now >= limit;
        let has_finished = report.phase == Phase::Exited;
        if self.worked.is_none() && !(report.is_serving || is_settled || has_finished) {
            return (RolloutStatus::Pending, Some(limit).filter(|at| *at > now));
        }
        let worked = *self.worked.get_or_insert(now);
        let usual = if is_checked || steady.is_some() || !check.is_update {
            Duration::ZERO
        } else {
            MONITOR
        };
        let rested = worked + Duration::from_millis(check.delay_ms);
        let watched = worked + check.monitor_ms.map_or(usual, Duration::from_millis);
        if now < rested {
            (RolloutStatus::Resting, Some(rested))
        } else if now < watched && !has_finished {
            (RolloutStatus::Monitored, Some(watched))
        } else {
            self.has_passed = true;
            (RolloutStatus::Passed, None)
        }
    }
}

/// Whether a container has exited, and its restart policy will start it again. The Engine shows that by the phase.
/// A singleton is restarted by the agent.
fn awaits_restart(instance: &Instance, report: &Report) -> bool {
    let restarts = match instance.spec.restart {
        Restart::Never => false,
        Restart::OnFailure => report.exit_code != 0,
        Restart::Always => true,
    };
    report.phase == Phase::Restarting
        || report.phase == Phase::Exited && instance.spec.is_singleton && restarts
}

#[cfg(test)]
mod tests {
    use fleet_types::{Health, Spec, Wanted};

    use super::*;

    fn report(word: &str) -> Option<Report> {
        let running =
            Report { phase: Phase::Running, started_at: "noon".into(), ..Report::default() };
        let checked = |health| Report { health: Some(health), ..running.clone() };
        Some(match word {
            "absent" => return None,
            "stale" => Report { started_at: "morning".into(), is_serving: true, ..running },
            "runs" => running,
            "listens" => Report { is_serving: true, ..running },
            "starting" => checked(Health::Starting),
            "healthy" => Report { is_serving: true, ..checked(Health::Healthy) },
            "unhealthy" => checked(Health::Unhealthy),
            "restarting" => Report { phase: Phase::Restarting, is_crashing: true, ..running },
            "slow" => Report { start_seconds: Some(90), ..report("restarting")? },
            "again" => {
                Report { started_at: "later".into(), is_crashing: true, ..report("listens")? }
            }
            "recovered" => Report { health: Some(Health::Healthy), ..report("again")? },
            "done" => Report { phase: Phase::Exited, ..running },
            _ => Report { phase: Phase::Exited, exit_code: 3, ..running },
        })
    }

    #[test]
    fn a_singleton_that_was_stopped_before_the_agent_began_has_not_failed() {
        let spec = Spec { is_singleton: true, restart: Restart::Always, ..Spec::default() };
        let instance = Instance { wanted: Wanted::Run, spec, ..Instance::default() };
        let (check, mut checker) = (
            RolloutCheck { id: 1, is_update: true, ..RolloutCheck::default() },
            RolloutChecker::default(),
        );
        let stopped = Report { exit_code: TERMINATED, ..report("crashed").unwrap() };
        let (runs, began) = (report("runs").unwrap(), base::time::now());
        let steps = [(&stopped, 0), (&runs, 60), (&stopped, 61), (&stopped, 90)];
        let statuses = steps.map(|(report, seconds)| {
            let observation =
                Observation { instance: &instance, report: Some(report), error: None };
            checker.check(check, observation, began + Duration::from_secs(seconds)).0
        });
        assert_eq!(
            statuses,
            [
                RolloutStatus::Pending,
                RolloutStatus::Pending,
                RolloutStatus::Pending,
                RolloutStatus::Failing
            ]
        );
    }

    #[test]
    fn a_container_passes_when_it_has_worked_for_long_enough() {
        let update = RolloutCheck { id: 1, is_update: true, ..RolloutCheck::default() };
        let restart = RolloutCheck { is_update: false, ..update };
        let server = RolloutCheck { needs_port: true, must_run: true, ..update };
        let slow = RolloutCheck { delay_ms: 3000, monitor_ms: Some(9000), ..update };
        for (check, story) in [
            (
                update,
                "0 absent Pending, 50 starting Pending, 500 starting Pending, 501 healthy Passed",
            ),
            (update, "0 healthy Passed, 1 unhealthy Passed"),
            (update, "0 absent Pending, 9 runs Pending, 10 runs Monitored, 15 runs Passed"),
            (update, "0 runs Pending, 1 runs Monitored, 3 crashed Failing, 4 listens Failed"),
            (update, "0 runs Pending, 0 done Passed"),
            (server, "0 runs Pending, 1 restarting Pending, 3 again Pending, 13 again Passed"),
            (server, "0 again Pending, 9 again Pending, 10 again Passed"),
            (
                server,
                "0 listens Monitored, 2 restarting Pending, 29 again Pending, 39 again Passed",
            ),
            (update, "0 starting Pending, 1 restarting Pending, 2 recovered Passed"),
            (update, "0 restarting Pending, 29 restarting Pending, 30 restarting Failing"),
            (update, "0 starting Pending, 31 again Failing, 50 again Failed"),
            (update, "0 slow Pending, 89 slow Pending, 90 slow Failing"),
            (
                restart,
                "0 restarting Pending, 30 restarting Failing, 31 again Failed, 41 again Passed",
            ),
            (restart, "0 stale Pending, 9 runs Pending, 10 runs Passed"),
            (restart, "0 unhealthy Failing, 1 unhealthy Failed, 2 healthy Passed"),
            (server, "0 runs Pending, 119 runs Pending, 119 listens Monitored, 124 runs Passed"),
            (server, "0 runs Pending, 120 runs Failing, 121 listens Failed"),
            (server, "0 runs Pending, 0 done Failing, 1 done Failed"),
            (slow, "0 healthy Resting, 3 healthy Monitored, 8 unhealthy Failing"),
            (
                slow,
                "0 starting Pending, 5 healthy Resting, 13 healthy Monitored, 14 healthy Passed",
            ),
        ] {
            let (mut checker, began, mut due) =
                (RolloutChecker::default(), base::time::now(), None);
            let mut instance = Instance { wanted: Wanted::Run, ..Instance::default() };
            instance.options.restart_if_started_at = Some("morning".to_owned());
            let mut last = ("", "");
            for step in story.split(", ") {
                let [seconds, seen, expected] = step.split(' ').collect::<Vec<_>>()[..] else {
                    panic!()
                };
                let (now, report) =
                    (began + Duration::from_secs(seconds.parse().unwrap()), report(seen));
                let observation =
                    Observation { instance: &instance, report: report.as_ref(), error: None };
                let (status, next) = checker.check(check, observation, now);
                assert!(format!("{status:?}").starts_with(expected), "{story}: {step}: {status:?}");
                let is_by_time = last.0 == seen && last.1 != expected;
                assert!(
                    !is_by_time || due.is_some_and(|at| at <= now),
                    "{story}: no alarm for {step}"
                );
                (last, due) = ((seen, expected), next);
            }
        }
    }
}
