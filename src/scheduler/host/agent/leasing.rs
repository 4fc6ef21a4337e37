//! Renews the [leases](crate::leases) of the containers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::link::{Assignments, Desired};
use crate::leases::{Leases, Margins, margin};
use crate::runtime::Runtime;
use crate::standby::Supervisor;

/// The pause between two renewals. A container that has just started is without a lease for this long.
const PAUSE: Duration = Duration::from_millis(250);

/// A container that leaves keeps its lease too, because its successor waits for it. So do those of an unreadable assignment.
fn margins(assignments: Option<&Assignments>, last: &Margins) -> Arc<Margins> {
    let all = assignments.into_iter().flat_map(Assignments::values);
    let mut margins = if all.clone().any(Option::is_none) { last.clone() } else { Margins::new() };
    let instances = all.flatten().flat_map(|assignment| &assignment.instances);
    margins.extend(instances.map(|(name, instance)| (name.clone(), margin(instance))));
    Arc::new(margins)
}

pub(super) async fn keep_leases(
    runtime: &impl Runtime,
    standby: &Supervisor,
    mut desired: watch::Receiver<Desired>,
) -> Infallible {
    let mut gates = standby.gates();
    let mut known = Arc::default();
    loop {
        let margins = margins(desired.borrow_and_update().assignments.as_deref(), &known);
        known = Arc::clone(&margins);
        let has_guarded = margins.values().any(Option::is_some);
        loop {
            // A renewal counts only for the assignments that were read under its lease.
            let singletons_until = Some(desired.borrow().singletons_until);
            if desired.has_changed().unwrap_or(false) {
                break;
            }

            let leases = Leases {
                of_data: standby.leases(),
                margins: Arc::clone(&margins),
                singletons_until,
            };
            standby.note_unleased(runtime.lease_traffic(&leases).await.as_ref());
            tokio::select! {
                biased;
                Ok(()) = desired.changed() => break,
                Ok(()) = gates.changed() => {}
                () = sleep(PAUSE), if has_guarded || standby.is_active() => {}
            }
        }
    }
}

/// Lifts the leases that no other host counts on any more, when the agent stops. `is_recorded` says that the store knows of the stop.
pub(super) async fn lift_leases(runtime: &impl Runtime, standby: &Supervisor, is_recorded: bool) {
    if is_recorded {
        standby.note_recorded_stop();
    } else {
        tracing::info!(
            "the servers don't know that this agent stops, so its singletons and workers lose their network until it is back"
        );
    }
    let singletons_until = (!is_recorded).then(base::time::now);
    runtime
        .lease_traffic(&Leases { of_data: standby.leases(), singletons_until, ..Leases::default() })
        .await;
}

#[cfg(test)]
mod tests {
    use fleet_types::{Assignment, Instance, Wanted};

    use super::*;

    #[test]
    fn a_singleton_keeps_its_lease_while_it_leaves_or_its_assignment_is_unreadable() {
        let mut instance = Instance { wanted: Wanted::Retire, ..Instance::default() };
        instance.spec.is_singleton = true;
        let assignment = Assignment {
            instances: [("mailer".to_owned(), instance)].into(),
            ..Assignment::default()
        };

        let first =
            margins(Some(&[("p".to_owned(), Some(Arc::new(assignment)))].into()), &Margins::new());
        assert!(first["mailer"].is_some());
        assert_eq!(margins(Some(&[("p".to_owned(), None)].into()), &first), first);
        assert!(margins(None, &first).is_empty());
    }
}
