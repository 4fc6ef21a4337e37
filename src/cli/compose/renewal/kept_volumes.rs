//! Leaves the containers of a volume running when that volume keeps its former definition.
//!
//! A template includes the definitions of its volumes, so a new label would replace a database for no effect.

use std::collections::BTreeMap;

use deploy::FleetSnapshot;
use fleet_types::api::{Change, Deployment, Manner};
use fleet_types::template::NamedVolume;

use crate::removal::Steps;

/// Gives the `kept` volumes their present definitions in each service that has no other change.
pub(super) async fn spare_users(
    steps: &Steps<'_>,
    snapshot: &FleetSnapshot,
    deployment: &mut Deployment,
    kept: &BTreeMap<String, NamedVolume>,
) {
    let Some(view) = &snapshot.stored else { return };
    if kept.is_empty() {
        return;
    }

    let mut former = deployment.clone();
    for (name, present) in kept {
        // A service that may now fail over would get an empty local volume from the former definition.
        let [old, new] = [&view.project.volumes, &deployment.volumes]
            .map(|volumes| volumes.get(name).map(|volume| volume.is_remote));
        if old != new {
            continue;
        }

        let definitions = former.services.values_mut();
        for volume in definitions.filter_map(|definition| definition.template.volumes.get_mut(name))
        {
            volume.clone_from(present);
        }
    }

    // Only a server can compare templates. The deployed one may already have the new definition, and must stay too.
    // If the server refuses, the deployment itself reports why.
    let change = Change::Up(Box::new(former.clone()));
    let manner = Manner { is_dry_run: true, timeout: None };
    let Ok(Some(accepted)) = steps.fleet.change(steps.project, &change, manner).await else {
        return;
    };
    for (name, definition) in former.services {
        let deployed = view.project.services.get(&name).map(|service| &service.template);
        if deployed == accepted.templates.get(&name) && !deployment.removed_first.contains(&name) {
            deployment.services.insert(name, definition);
        }
    }
}
