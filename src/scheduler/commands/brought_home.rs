//! Lets a dry run plan as if `up` had brought the changed travelling files home (pure).
//!
//! A real `up` does that before it sends its deployment. In a dry run the containers still report these files, and
//! the planner would say that they can't move.

use fleet_types::api::Change;
use fleet_types::template::{Delivery, Template};
use fleet_types::{Instance, Report, State};
use record::{Raw, Record as _};

use crate::mounts::source_of;

/// Removes from the reports each changed file that the change mounts from the home host. `blob` returns a blob of
/// the project.
pub fn assume_brought_home(
    state: &mut State,
    project: &str,
    change: &Change,
    blob: impl Fn(&str) -> Option<Raw>,
) {
    let Change::Up(deployment) = change else { return };
    let comes_home = |instance: &Instance, report: &Report| -> Option<bool> {
        let (why, new) = (report.keeps_data.as_ref()?, deployment.services.get(&instance.service)?);
        let old = Template::decode(&blob(&instance.spec.template)?.0).ok()?;
        // Released agents report the file only as a sentence.
        let is_changed = |file: &Delivery| *why == format!("has changed {}", file.name);
        let file = old.deliveries.into_iter().find(is_changed)?;
        Some(new.service.needs_home() && source_of(&new.template, &file.target).is_some())
    };
    let Some(assignments) = state.assignments.get(project) else { return };
    for (host, status) in state.statuses.get_mut(project).into_iter().flatten() {
        for (name, report) in &mut status.reports {
            let instance = assignments.get(host).and_then(|own| own.instances.get(name));
            let Some(instance) = instance else { continue };
            if comes_home(instance, report) == Some(true) {
                report.keeps_data = None;
            }
        }
    }
}
