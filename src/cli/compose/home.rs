//! What the commands say of a project's home host.

use anyhow::Result;
use model::api::{ContainerView, ProjectView};

use crate::cli::columns::shown;
use crate::cli::console::Console;

/// Maximum number of lines in a list.
const LINES_MAX: usize = 20;

/// Names the new containers that users would look for on the home host, and that have got another one.
pub(super) fn print_strays(
    before: Option<&ProjectView>,
    view: &ProjectView,
    console: &mut Console<'_>,
) -> Result<()> {
    let home = &view.project.home;
    let is_stray = |container: &&ContainerView| {
        let Some(service) = view.project.services.get(&container.instance.service) else {
            return false;
        };
        let placement = &service.placement;
        let mut earlier = before.iter().flat_map(|view| &view.containers);
        container.host != *home
            && (service.replicas == 1 || !placement.volumes.is_empty())
            && container.instance.number == 1
            && !service.is_global
            && placement.gathers()
            && placement.constraints.is_empty()
            && !earlier.any(|old| old.name == container.name && old.host == container.host)
    };
    for container in view.containers.iter().filter(is_stray).take(LINES_MAX) {
        let ContainerView { name, host, instance, .. } = container;
        let why = &instance.history.reason;
        console.print_error(shown(&format!("{name} runs on {host}, not on {home}: {why}")))?;
    }
    Ok(())
}
