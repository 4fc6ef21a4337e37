//! Lists what a deployment changes at the ingress (pure). No container shows that, so a dry run would miss it.

use std::collections::BTreeMap;

use fleet_types::Project;
use fleet_types::api::{Action, Decision};
use fleet_types::ingress::Route;

/// A decision for each route that comes, changes or goes.
pub fn route_changes(before: Option<&Project>, after: &Project) -> Vec<Decision> {
    let (old, new) = (before.map_or_default(by_url), by_url(after));
    let gone =
        old.iter().filter(|(url, _)| !new.contains_key(*url)).map(|entry| (Action::Remove, entry));
    let changed = new.iter().filter_map(|entry| match old.get(entry.0) {
        None => Some((Action::Create, entry)),
        Some(earlier) => (earlier != entry.1).then_some((Action::Replace, entry)),
    });
    let decisions = gone.chain(changed).map(|(action, (url, (service, _)))| Decision {
        action,
        name: url.clone(),
        host: String::new(),
        reason: format!("x-ingress of {service}").into(),
    });
    decisions.collect()
}

fn by_url(project: &Project) -> BTreeMap<String, (&str, &Route)> {
    project.routes().map(|(service, route)| (route.url(), (service, route))).collect()
}
