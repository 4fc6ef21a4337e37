//! Warns that a proxy keeps sending requests to a stopping replica, over the connections that it already has.
//!
//! The host can't end these connections safely. It sees no requests, only TCP, so a connection that looks idle may get one in
//! the next moment, and a proxy doesn't repeat a POST. `x-ingress` avoids this with a new connection for each request.
//!
//! Nothing shows whether an application closes its connections gracefully, and many do. So the warning appears only when a
//! service gets behind a proxy, and at its first update.

use fleet_types::Project;
use fleet_types::peers::listed;

/// Whether the project's history has no update of the service. A version names only its first few changes, so one that
/// leaves some out counts for each service.
pub(super) fn is_first_update(before: &Project, service: &str) -> bool {
    let versions = before.history.iter().filter(|version| {
        version.changes.contains_key(service) || version.change_count > version.changes.len()
    });
    // One of them has created the service.
    versions.count() <= 1
}

/// One line for all these services.
pub(super) fn warning(services: &[&str]) -> Option<String> {
    if services.is_empty() {
        return None;
    }

    Some(format!(
        "a proxy that reads docker.sock reuses its connections to a replica that stops, so an update or restart of {} \
         can lose requests, unless the application finishes them and closes its connections at its stop signal; if it \
         doesn't, start Traefik with --serversTransport.maxIdleConnsPerHost=-1",
        listed(services)
    ))
}
