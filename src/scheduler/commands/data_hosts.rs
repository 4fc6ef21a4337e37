//! Remembers where replicas have written to a path of their host, so that they return there after `rm`, `down` or `scale` (pure).

use fleet_types::{Project, State};

/// Maximum number of remembered services that the project doesn't have at the moment.
const ABSENT_MAX: usize = 200;

/// Notes the hosts of the present replicas. Call it before the command removes any.
pub(super) fn note(state: &State, name: &str, project: &mut Project) {
    let Project { services, data_hosts, .. } = project;
    for (host, assignment) in state.assignments.get(name).into_iter().flatten() {
        let started = assignment.instances.values().filter(|it| it.history.has_run);
        for instance in started.filter(|it| !it.wanted.is_leaving()) {
            if services.get(&instance.service).is_some_and(fleet_types::Service::writes_to_own_host)
            {
                let hosts = data_hosts.entry(instance.service.clone()).or_default();
                hosts.insert(instance.number, host.clone());
            }
        }
    }

    let mut absent = 0;
    data_hosts.retain(|service, _| {
        absent += usize::from(!services.contains_key(service));
        services.contains_key(service) || absent <= ABSENT_MAX
    });
}
