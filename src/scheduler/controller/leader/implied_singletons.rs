//! Gives the projects that an earlier release has stored their implied singletons.

use std::collections::BTreeMap;

use base::model::Index;
use fleet_commands::with_implied_singletons;
use fleet_types::keys;
use planner::Plan;

use super::mirror::Mirror;

/// Remembers the records that need no change, because a check decodes their templates.
#[derive(Default)]
pub(super) struct ImpliedSingletons {
    /// The version of each such record, by project.
    checked: BTreeMap<String, Index>,
}

impl ImpliedSingletons {
    /// Replaces a plan with the corrected record, if the project needs one. The next plan follows from that record.
    pub(super) fn review(&mut self, mirror: &Mirror, plan: &mut Plan) {
        let project = plan.project.clone();
        if plan.has_ended {
            self.checked.remove(&project);
            return;
        }
        let version = mirror.version(&format!("{}{project}", keys::PROJECT));
        if self.checked.get(&project) == Some(&version) {
            return;
        }

        let record = with_implied_singletons(&mirror.state, &project, |id| {
            Some(mirror.stored(&format!("{}{project}/{id}", keys::BLOB))?.value.clone())
        });
        let Some(record) = record else {
            self.checked.insert(project, version);
            return;
        };

        // No command may count as finished before the next plan has seen the new record.
        let mut progress = plan.progress.clone();
        progress.is_busy = true;
        progress.busy_services.extend(record.services.keys().cloned());
        *plan = Plan { project, record: Some(record), progress, ..Plan::default() };
    }
}
