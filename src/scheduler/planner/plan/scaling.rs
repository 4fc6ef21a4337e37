//! Gives services the numbers of copies that their load asks for. The next plan adds or removes them.

use fleet_types::api::Action;
use fleet_types::{Demand, Goal};

use super::draft::Draft;
use super::view::PlanningView;
use crate::reasons::{Cause, Unmeasured};

pub(super) fn follow_demands(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    for (name, demand) in view.state.demands.get(view.name).into_iter().flatten() {
        // A command may have come since the leader has looked at the load.
        let service =
            view.project.services.get(name).filter(|service| service.goal == Goal::Running);
        let Some((rule, replicas)) =
            service.and_then(|service| Some((service.upkeep.autoscale?, service.replicas)))
        else {
            continue;
        };
        match demand {
            Demand::Copies { from, to, reason } if *from == replicas && rule.bound(*to) == *to => {
                let record = draft.plan.record.get_or_insert_with(|| view.project.clone());
                record.services.entry(name.clone()).and_modify(|service| service.scale(*to));
                let action = if to > from { Action::ScaleUp } else { Action::ScaleDown };
                let cause =
                    Cause::Scaled { from: *from, to: *to, is_most: *to == rule.max, why: *reason };
                draft.log(action, name, (name, ""), &cause);
            }
            Demand::Copies { .. } => {}
            Demand::Unknown { host } => {
                draft
                    .plan
                    .progress
                    .unmeasured
                    .insert(name.clone(), Unmeasured { host }.to_string());
            }
        }
    }
}
