//! The last step of each plan: it tells the hosts what they have to guard by themselves.
//!
//! These are the [data that a container needs](super::needed_volumes), and whether it is *fenced*. None of it is an order.
//!
//! The leader can't tell a dead host from one that is cut off. That does no harm if a replica serves requests, because clients
//! reach only one of the two. But an only replica without a port is a worker, a scheduler or a bot, and would do its work twice. So
//! its host stops it when the lease ends, and the planner waits for that, as with a singleton.

use std::collections::BTreeMap;

use fleet_types::{Feature, Instance, Restart, Service, Standing};

use super::draft::Draft;
use super::needed_volumes::{Needs, note_use};
use super::pins::Pin;
use super::view::PlanningView;

pub(super) fn update<'a>(
    view: &PlanningView<'a>,
    pins: &BTreeMap<&'a str, Pin<'a>>,
    draft: &mut Draft<'_>,
) {
    note_use(view, draft);

    let stored = view.state.assignments.get(view.name).into_iter().flatten();
    let unchanged = stored.filter(|(host, _)| !draft.plan.assignments.contains_key(*host));
    let mut changes = Vec::new();
    for (host, assignment) in unchanged.chain(&draft.plan.assignments) {
        for (name, instance) in &assignment.instances {
            let Some(service) = view.project.services.get(&instance.service) else { continue };
            if instance.wanted.is_leaving() {
                continue;
            }

            let needs = Needs::of(view, draft, host, (service, instance));
            let is_tied = pins.get(instance.service.as_str()).is_some_and(|pin| pin.is_fixed);
            // A host that is down would not learn of a change.
            let is_fenced = if view.state.standing(host) == Standing::Up {
                // A replica that has listened is not stopped if it restarts while there is no quorum.
                let stored = view.copy(&instance.service, instance.number);
                let listens = stored.is_some_and(|copy| copy.host == host && copy.report.listens());
                !is_tied && !listens && needs_fence(view, host, service, instance)
            } else {
                instance.is_fenced
            };
            if !needs.are_in(instance) || is_fenced != instance.is_fenced {
                changes.push((host.clone(), name.clone(), needs, is_fenced));
            }
        }
    }

    for (host, name, needs, is_fenced) in changes {
        if let Some(instance) = draft.assignment(&host).instances.get_mut(&name) {
            needs.write_into(instance);
            instance.is_fenced = is_fenced;
        }
    }
}

/// Whether a failover could start an only replica elsewhere. One that may end could be a job, and waits for its host.
fn needs_fence<'a>(
    view: &PlanningView<'a>,
    host: &str,
    service: &'a Service,
    instance: &Instance,
) -> bool {
    let hosts = &view.state.hosts;
    let may_fail_over = is_only_replica(service)
        && !service.allows_several_writers
        && !service.is_singleton
        && service.restart == Restart::Always
        && !service.has_copy_volumes()
        && instance.needed_anonymous.is_empty();
    may_fail_over
        && hosts.get(host).is_some_and(|record| record.supports(Feature::SafeDefaults))
        && hosts.keys().any(|other| other != host && view.rules(service).suits(other).is_ok())
}

/// Whether the file gives a service exactly one container, so that its program may not expect a second one.
pub(super) fn is_only_replica(service: &Service) -> bool {
    service.replicas == 1
        && !service.is_global
        && service.upkeep.autoscale.is_none()
        && service.one_off_of.is_none()
}
