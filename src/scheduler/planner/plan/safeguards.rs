//! The last step of each plan: it tells the hosts what they have to guard by themselves.
//!
//! These are the [data that a container needs](super::needed_volumes), whether it is *fenced*, and whether it may be a job.
//! None of it is an order.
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
            let stored = view.copy(&instance.service, instance.number);
            let listens = stored.is_some_and(|copy| copy.host == host && copy.report.listens());

            // A host that is down would not learn of a change.
            let mut guards = Guards::of(instance);
            if view.state.standing(host) == Standing::Up {
                // A replica that has listened is not stopped if it restarts while there is no quorum.
                guards.is_fenced =
                    !is_tied && !listens && needs_fence(view, host, service, instance);
                let is_in_doubt = !instance.spec.is_job && looks_like_job(view, service);
                guards.has_listened |= is_in_doubt && listens;
                guards.may_be_job = is_in_doubt && !guards.has_listened;
            }
            if !needs.are_in(instance) || guards != Guards::of(instance) {
                changes.push((host.clone(), name.clone(), needs, guards));
            }
        }
    }

    for (host, name, needs, guards) in changes {
        if let Some(instance) = draft.assignment(&host).instances.get_mut(&name) {
            needs.write_into(instance);
            instance.is_fenced = guards.is_fenced;
            instance.may_be_job = guards.may_be_job;
            instance.history.has_listened = guards.has_listened;
        }
    }
}

/// The fields of an [`Instance`] that keep it from running twice.
#[derive(PartialEq, Eq)]
struct Guards {
    is_fenced: bool,
    may_be_job: bool,
    has_listened: bool,
}

impl Guards {
    fn of(instance: &Instance) -> Self {
        let Instance { is_fenced, may_be_job, ref history, .. } = *instance;
        Self { is_fenced, may_be_job, has_listened: history.has_listened }
    }
}

/// Whether nothing in the file says that a service is meant to run for ever. Singletons and the projects with a standby are
/// stopped without an order, and have to start again afterwards.
fn looks_like_job(view: &PlanningView<'_>, service: &Service) -> bool {
    is_only_replica(service)
        && service.restart == Restart::Never
        && service.cron.is_none()
        && service.placement.ports.is_empty()
        && service.routes.is_empty()
        && !service.allows_several_writers
        && !service.is_singleton
        && view.state.standby(view.name).is_none()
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
