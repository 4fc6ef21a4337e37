//! Judges whether a new or restarted container works (pure).

use std::time::Duration;

use model::{Instance, Phase, Report, Restart, RolloutCheck, RolloutStatus, Trouble};
use tokio::time::Instant;

/// How long a container with neither a health check nor a port runs until it counts as working.
const SETTLING: Duration = Duration::from_secs(1);
/// How long a container without a health check is watched, unless the file says it. Source: Swarm's
/// `monitor`.
const MONITOR: Duration = Duration::from_secs(5);
/// How long such a container may take to listen, if the one before it has.
const LISTENING_MAX: Duration = Duration::from_mins(2);
/// How long a status is [`RolloutStatus::Failing`].
const LAST_LOOK: Duration = Duration::from_secs(1);

/// The exit code of a program that the signal to stop has ended.
const TERMINATED: i64 = 143;

/// What a host remembers of one rollout check. An agent that starts again begins the rollout check anew.
#[derive(Debug, Default)]
pub(super) struct Judge {
    id: u64,
    started: Option<Instant>,
    worked: Option<Instant>,
    failed: Option<(Instant, String)>,
    has_passed: bool,
}

/// What the host sees of a container on rollout check.
pub(super) struct Evidence<'a> {
    pub instance: &'a Instance,
    /// `None` if it does not exist yet.
    pub report: Option<&'a Report>,
    /// Why the Engine keeps refusing to create or start it.
    pub error: Option<String>,
}

impl Judge {
    /// Returns the status, and when it may change although nothing else does.
    pub(super) fn judge(
        &mut self,
        rollout_check: RolloutCheck,
        Evidence { instance, report, error }: Evidence<'_>,
        now: Instant,
    ) -> (RolloutStatus, Option<Instant>) {
        if self.id != rollout_check.id {
            *self = Self { id: rollout_check.id, ..Self::default() };
        }
        if self.has_passed {
            return (RolloutStatus::Passed, None);
        }
        let is_this_run = |it: &&Report| {
            // An earlier agent has stopped it for lack of a lease, and this one starts it again.
            let is_fenced = instance.is_singleton
                && instance.restart != Restart::Never
                && self.started.is_none()
                && (it.phase, it.exit_code) == (Phase::Exited, TERMINATED);
            it.phase != Phase::Created
                && instance.stale_start.as_ref() != Some(&it.started_at)
                && !is_fenced
        };
        let report = report.filter(is_this_run);
        let started =
            *self.started.insert(self.started.filter(|_| report.is_some()).unwrap_or(now));
        let is_late = now >= started + LISTENING_MAX && self.worked.is_none();
        let trouble = error.map(|it| Trouble::Error(it).to_string()).or_else(|| {
            let report = report?;
            let trouble =
                Trouble::of(instance, &Report { order: instance.order, ..report.clone() });
            let has_left = rollout_check.must_run && report.phase == Phase::Exited;
            let trouble = trouble.or(has_left.then_some(Trouble::Exited(report.exit_code)));
            let is_deaf = is_late
                && rollout_check.needs_port
                && report.health.is_none()
                && !report.is_serving;
            trouble.map(|it| it.to_string()).or_else(|| is_deaf.then(|| DEAF.to_owned()))
        });
        if self.failed.is_none() || trouble.is_none() && !rollout_check.is_update {
            self.failed = trouble.map(|why| (now, why));
        }
        match (&self.failed, report) {
            (Some((at, _)), _) if now < *at + LAST_LOOK => {
                (RolloutStatus::Failing, Some(*at + LAST_LOOK))
            }
            (Some((_, why)), _) => (RolloutStatus::Failed(why.clone()), None),
            (None, None) => {
                self.started = None;
                (RolloutStatus::Pending, None)
            }
            (None, Some(report)) => self.watch(rollout_check, report, (started, now)),
        }
    }

    /// The status on a container that was started and has not failed.
    fn watch(
        &mut self,
        rollout_check: RolloutCheck,
        report: &Report,
        (started, now): (Instant, Instant),
    ) -> (RolloutStatus, Option<Instant>) {
        let is_checked = report.health.is_some();
        let limit = started + if rollout_check.needs_port { LISTENING_MAX } else { SETTLING };
        let is_settled = !is_checked && !rollout_check.needs_port && now >= limit;
        let has_finished = report.phase == Phase::Exited;
        if self.worked.is_none() && !(report.is_serving || is_settled || has_finished) {
            return (RolloutStatus::Pending, Some(limit).filter(|at| *at > now));
        }
        let worked = *self.worked.get_or_insert(now);
        let usual = if is_checked || !rollout_check.is_update { Duration::ZERO } else { MONITOR };
        let rested = worked + Duration::from_millis(rollout_check.delay_ms);
        let watched = worked + rollout_check.monitor_ms.map_or(usual, Duration::from_millis);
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

const DEAF: &str = "listens on no port after two minutes, although the version before it did; if that is \
                    right, add a healthcheck, or stop the service before the update";

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Health, Wanted};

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
            "done" => Report { phase: Phase::Exited, ..running },
            _ => Report { phase: Phase::Exited, exit_code: 3, ..running },
        })
    }

    #[test]
    fn a_singleton_that_was_stopped_before_the_agent_began_has_not_failed() {
        let instance = Instance {
            wanted: Wanted::Run,
            is_singleton: true,
            restart: Restart::Always,
            ..Instance::default()
        };
        let (rollout_check, mut judge) =
            (RolloutCheck { id: 1, is_update: true, ..RolloutCheck::default() }, Judge::default());
        let stopped = Report { exit_code: TERMINATED, ..report("crashed").unwrap() };
        let verdicts = [&stopped, &report("runs").unwrap(), &stopped].map(|it| {
            let evidence = Evidence { instance: &instance, report: Some(it), error: None };
            judge.judge(rollout_check, evidence, base::time::now()).0
        });
        assert_eq!(
            verdicts,
            [RolloutStatus::Pending, RolloutStatus::Pending, RolloutStatus::Failing]
        );
    }

    #[test]
    fn a_container_passes_when_it_has_worked_for_long_enough() {
        let update = RolloutCheck { id: 1, is_update: true, ..RolloutCheck::default() };
        let restart = RolloutCheck { is_update: false, ..update };
        let server = RolloutCheck { needs_port: true, must_run: true, ..update };
        let slow = RolloutCheck { delay_ms: 3000, monitor_ms: Some(9000), ..update };
        for (rollout_check, story) in [
            (
                update,
                "0 absent Pending, 50 starting Pending, 500 starting Pending, 501 healthy Passed",
            ),
            (update, "0 healthy Passed, 1 unhealthy Passed"),
            (update, "0 absent Pending, 9 runs Pending, 10 runs Monitored, 15 runs Passed"),
            (update, "0 runs Pending, 1 runs Monitored, 3 crashed Failing, 4 listens Failed"),
            (update, "0 runs Pending, 0 done Passed"),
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
            let (mut judge, began, mut due) = (Judge::default(), base::time::now(), None);
            let stale_start = Some("morning".to_owned());
            let instance = Instance { wanted: Wanted::Run, stale_start, ..Instance::default() };
            let mut last = ("", "");
            for step in story.split(", ") {
                let [seconds, seen, expected] = step.split(' ').collect::<Vec<_>>()[..] else {
                    panic!()
                };
                let (now, report) =
                    (began + Duration::from_secs(seconds.parse().unwrap()), report(seen));
                let evidence =
                    Evidence { instance: &instance, report: report.as_ref(), error: None };
                let (rollout_status, next) = judge.judge(rollout_check, evidence, now);
                assert!(
                    format!("{rollout_status:?}").starts_with(expected),
                    "{story}: {step}: {rollout_status:?}"
                );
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
