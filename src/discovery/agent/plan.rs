//! Completes a registration as Consul does, with default ids and names, and derives what the
//! catalog shows (pure).
//!
//! The catalog gets only the interval and the timeout of a check's definition, as in later versions
//! of Consul, because headers and URLs may hold secrets.

use std::time::Duration;

use base::model::{Check, CheckDefinition, CheckKind, CheckStatus, Service};

use super::bounds;
use super::spec::CheckSpec;

/// What a registration will change. A plan is complete before anything is written to disk.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The service, if the plan registers a service.
    pub(super) service: Option<Planned<Service>>,
    /// The checks to add or replace.
    pub(super) checks: Vec<Planned<CheckSpec>>,
    /// The ids of the checks to remove.
    pub(super) dropped: Vec<String>,
}

/// A service or check of a plan.
#[derive(Debug)]
pub(super) struct Planned<T> {
    /// The service or check, with all defaults filled in.
    pub(super) item: T,
    /// Whether the item differs from the existing registration with the same id.
    pub(super) changed: bool,
}

/// Completes a service of `node`. Without an id, the name is the id.
pub(super) fn fill_service(node: &str, mut service: Service) -> Service {
    node.clone_into(&mut service.node);
    if service.id.is_empty() {
        service.id.clone_from(&service.name);
    }
    service
}

/// Completes the checks of `service` as Consul does. The default id is `service:<id>`, with a
/// number from 1 if there are several checks.
pub(super) fn fill_checks(service: &Service, specs: Vec<CheckSpec>) -> Vec<CheckSpec> {
    let several = specs.len() > 1;
    let fill = |(at, mut spec): (usize, CheckSpec)| {
        let check = &mut spec.check;
        if check.id.is_empty() {
            let number = if several { format!(":{}", at + 1) } else { String::new() };
            check.id = format!("service:{}{number}", service.id);
        }
        if check.name.is_empty() {
            check.name = format!("Service '{}' check", service.name);
        }
        check.service_id.clone_from(&service.id);
        copy_service_fields(check, service);
        spec
    };
    specs.into_iter().enumerate().map(fill).collect()
}

/// Completes a check that is registered on its own. Without an id, the name is the id.
pub(super) fn fill_check(mut spec: CheckSpec) -> CheckSpec {
    if spec.check.id.is_empty() {
        spec.check.id.clone_from(&spec.check.name);
    }
    spec
}

/// Copies the node, name and tags of a service to its check.
pub(super) fn copy_service_fields(check: &mut Check, service: &Service) {
    check.node.clone_from(&service.node);
    check.service_name.clone_from(&service.name);
    check.service_tags.clone_from(&service.tags);
}

/// The check as the catalog shows it. Only the interval and the timeout of its definition are
/// public.
pub(super) fn shown(spec: &CheckSpec) -> Check {
    let CheckDefinition { interval_ms, timeout_ms, .. } = spec.check.definition;
    let definition = CheckDefinition { interval_ms, timeout_ms, ..CheckDefinition::default() };
    Check { definition, ..spec.check.clone() }
}

/// The check that represents maintenance mode of `service`, or of the node. Source: the observed
/// behaviour of Consul.
pub(super) fn maintenance_check(service: Option<&str>, reason: String) -> CheckSpec {
    let (name, whom) = match service {
        Some(_) => ("Service Maintenance Mode", "service"),
        None => ("Node Maintenance Mode", "node"),
    };
    let unsaid = || {
        format!(
            "Maintenance mode is enabled for this {whom}, but no reason was provided. \
             This is a default message."
        )
    };
    let check = Check {
        id: maintenance_id(service),
        name: name.to_owned(),
        status: CheckStatus::Critical,
        notes: if reason.is_empty() { unsaid() } else { reason },
        service_id: service.unwrap_or_default().to_owned(),
        kind: CheckKind::Maintenance,
        ..Check::default()
    };
    CheckSpec { check, ..CheckSpec::default() }
}

/// The id of the check that represents maintenance mode.
pub(super) fn maintenance_id(service: Option<&str>) -> String {
    match service {
        Some(id) => format!("_service_maintenance:{id}"),
        None => "_node_maintenance".to_owned(),
    }
}

/// A duration of a definition, limited to the range from `least` to [`bounds::CHECK_SPAN_MAX`].
pub(super) fn span(ms: u64, least: Duration) -> Duration {
    Duration::from_millis(ms).clamp(least, bounds::CHECK_SPAN_MAX)
}

/// Maximum number of bytes of output that a check keeps. `most` is the limit of the agent.
pub(super) fn output_max(spec: &CheckSpec, most: usize) -> usize {
    match spec.output_max {
        0 => most,
        own => own.min(most),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(specs: &[CheckSpec]) -> Vec<&str> {
        specs.iter().map(|spec| spec.check.id.as_str()).collect()
    }

    #[test]
    fn checks_are_numbered_only_when_there_are_several() {
        let service = fill_service("n1", Service { name: "web".to_owned(), ..Service::default() });
        assert_eq!((service.id.as_str(), service.node.as_str()), ("web", "n1"));
        assert_eq!(ids(&fill_checks(&service, vec![CheckSpec::default()])), ["service:web"]);
        let mut own = CheckSpec::default();
        own.check.id = "own".to_owned();
        let three = fill_checks(&service, vec![CheckSpec::default(), own, CheckSpec::default()]);
        assert_eq!(ids(&three), ["service:web:1", "own", "service:web:3"]);
        assert_eq!(three[0].check.name, "Service 'web' check");
        assert_eq!(three[0].check.service_id, "web");
    }

    #[test]
    fn maintenance_without_a_reason_gets_a_default_text() {
        let node = maintenance_check(None, String::new()).check;
        assert_eq!(
            (node.id.as_str(), node.name.as_str()),
            ("_node_maintenance", "Node Maintenance Mode")
        );
        assert!(node.notes.contains("for this node, but no reason was provided"));
        let service = maintenance_check(Some("web"), "disk".to_owned()).check;
        assert_eq!(service.id, "_service_maintenance:web");
        assert_eq!((service.notes.as_str(), service.service_id.as_str()), ("disk", "web"));
        assert_eq!(service.kind, CheckKind::Maintenance);
    }
}
