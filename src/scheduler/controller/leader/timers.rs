//! Makes the leader plan when time or load asks for it, and no record has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use fleet_types::Occasion;
use planner::Plan;
use planner::usage_history::{Demands, Moment, Occasions};
use tokio::time::Instant;

use super::mirror::Mirror;

/// The time between two looks.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Timers {
    demands: Demands,
    occasions: Occasions,
    /// [`Plan::due`] of each project.
    due: BTreeMap<String, u64>,
    began: Instant,
    pub next_look: Instant,
}

impl Timers {
    pub(super) fn new() -> Self {
        let (demands, occasions, due) = Default::default();
        let began = time::now();
        Self { demands, occasions, due, began, next_look: began }
    }

    /// The time since this leader began.
    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Prepares the state for a round of plans.
    pub(super) fn look(&mut self, Mirror { state, dirty, .. }: &mut Mirror) {
        let now = time::now();
        (state.now, state.occasion) = (time::wall_seconds(), Occasion::default());
        if now < self.next_look {
            return;
        }
        self.next_look = now + INTERVAL;
        dirty.append(&mut self.demands.look(state, Moment(now - self.began)));
        state.occasion = self.occasions.look(state, Moment(now - self.began));
        dirty.extend(state.occasion.projects.iter().cloned());
        dirty.extend(
            self.due.extract_if(.., |_, due| *due <= state.now).map(|(project, _)| project),
        );
    }

    pub(super) fn note(&mut self, plan: &Plan) {
        match plan.due {
            Some(due) => self.due.insert(plan.project.clone(), due),
            None => self.due.remove(&plan.project),
        };
    }
}
