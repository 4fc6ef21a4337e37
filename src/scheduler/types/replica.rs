//! How far a container is, as the planner asks it. [`diagnosis`](crate::diagnosis) has the same for users.

use crate::diagnosis::Placed;
use crate::reasons::Failure;
use crate::records::{Health, Phase, Report, RolloutStatus, Wanted};

impl Placed<'_> {
    /// The exit code, if it was started as ordered and has ended.
    pub fn exit_code(&self) -> Option<i64> {
        let has_run = self.instance.wanted == Wanted::Run && self.is_order_done();
        let reported =
            (has_run && self.report.phase == Phase::Exited).then_some(self.report.exit_code);
        self.instance.history.ended.or(reported)
    }

    /// Whether its order doesn't let it start yet.
    pub fn is_unstarted(&self) -> bool {
        matches!(self.instance.wanted, Wanted::Pull | Wanted::Prepare)
    }

    /// Whether it does its work, or has done it.
    pub fn is_ready(&self) -> bool {
        if let Some(rollout_status) = self.rollout_status() {
            return rollout_status.works();
        }
        let Report { phase, health, is_crashing, .. } = *self.report;
        let runs =
            self.instance.wanted == Wanted::Run && self.is_order_done() && phase == Phase::Running;
        runs && health.map_or(!is_crashing, |health| health == Health::Healthy)
            || self.exit_code() == Some(0)
    }

    /// Whether it is ready and runs, so that its users would miss it.
    pub fn is_working(&self) -> bool {
        self.is_ready() && self.report.phase == Phase::Running
    }

    /// Why it has failed its rollout check.
    pub fn failure(&self) -> Option<Failure> {
        let RolloutStatus::Failed(why) = self.rollout_status()? else { return None };
        Some(Failure::Check {
            container: self.name.to_owned(),
            host: self.host.to_owned(),
            why: why.sentence.clone(),
        })
    }

    /// Whether it has failed in an update, so that only a command gives it another try.
    pub fn has_failed_update(&self) -> bool {
        self.instance.rollout.check.is_some_and(|check| check.is_update) && self.failure().is_some()
    }
}
