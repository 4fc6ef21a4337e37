//! Collects the warnings for one deployment.

use fleet_types::Project;
use fleet_types::State;
use record::Raw;

use super::marks::is_behind_proxy;
use super::updates::{Update, is_replaced};
use super::view::View;
use super::{host_network, keep_alive};

/// The warnings for a deployment that leaves `project` as `after`. `state` has the project before it.
///
/// `blob` finds a template by its project and its id. A project whose templates it withholds appears in no warning.
pub fn proxy_warnings<'a>(
    state: &State,
    (project, after): (&str, &Project),
    blob: &dyn Fn(&str, &str) -> Option<&'a Raw>,
) -> Vec<String> {
    let view = View { state, project, after, blob: &|project, id| blob(project, id) };
    let before = state.projects.get(project);
    let mut warnings = host_network::warnings(&view);

    let mut newcomers = Vec::new();
    for (name, service) in &after.services {
        let old = before.and_then(|before| before.services.get(name));
        if service.one_off_of.is_some() || old.is_some_and(|old| !is_replaced(old, service)) {
            continue;
        }
        let Some(new) = view.template(project, service).filter(is_behind_proxy) else { continue };

        let old = old.and_then(|old| view.template(project, old)).filter(is_behind_proxy);
        let Some((before, old)) = before.zip(old) else {
            newcomers.push(name.as_str());
            continue;
        };

        let update = Update { view: &view, name, before, service, old, new };
        if let Some(warning) = update.warning() {
            warnings.push(warning);
        } else if keep_alive::is_first_update(before, name) {
            newcomers.push(name.as_str());
        }
    }

    warnings.extend(keep_alive::warning(&newcomers));
    warnings
}
