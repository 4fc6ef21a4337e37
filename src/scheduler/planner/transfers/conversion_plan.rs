//! Plans `up --convert` (pure).
//!
//! The command first checks the whole deployment and the disk space, which is where `--dry-run` ends. It then removes the services
//! that have the volume, and copies and verifies the data on its host: `shop_data` to `shop_data-1`, or the newest volume to
//! `shop_data`. The keys of `x-store` move below `.old-TIME/`. Finally it deploys the file, and the empty replicas start when the
//! first one leads. After an interruption, the same command continues, or goes back if it gets the former file.

use std::collections::BTreeSet;

use fleet_types::api::Deployment;
use fleet_types::volumes::{Conversion, ConversionPlan, Update};
use fleet_types::{Project, Standing, State};

use super::conversion::{begin, write_end};
use fleet_commands::{Refusal, ServiceChange, refuse};

/// Plans the conversions that a deployment needs, and makes `state` what it is after them.
///
/// # Errors
///
/// If one of them could not be carried out now.
pub fn assume_converted(
    state: &mut State,
    project: &str,
    deployment: &Deployment,
) -> Result<Vec<ConversionPlan>, Refusal> {
    let mut plans = Vec::new();
    let mut new_volume = None;
    for (name, definition) in &deployment.services {
        let stored = state.projects.get(project).into_iter().flat_map(|record| &record.services);
        let untouched = stored.filter(|(name, _)| {
            !deployment.services.contains_key(*name) && !deployment.orphans.contains(*name)
        });
        let deployed = deployment.services.values().map(|definition| &definition.service);
        let services = deployed.chain(untouched.map(|(_, service)| service)).collect();
        let change = ServiceChange { state, project, name, new: &definition.service, services };
        let Some(conversion) = change.conversion()? else {
            new_volume = new_volume.or_else(|| change.new_volume());
            continue;
        };

        let services = remove_users(state, &conversion, deployment)?;
        let transfer = begin(state, &conversion)?;
        let mut update = Update { transfers: state.transfers.clone(), ..Update::default() };
        write_end(state, &transfer, &mut update);
        update.apply_to(state);
        if let Some(host) = state.hosts.get_mut(&transfer.to) {
            host.volumes.extend(transfer.renames.values().map(|name| (name.clone(), None)));
        }
        plans.push(ConversionPlan { services, conversion, transfer });
    }

    // With a standby, the flag is meant for that, and a volume may well be new.
    let has_standby = deployment.standby.is_some() || state.standby(project).is_some();
    if plans.is_empty()
        && !has_standby
        && let Some(volume) = new_volume
    {
        return refuse(format!(
            "no data is found for {volume}, so it would start empty. A volume has to keep its name in the file \
             when it gains or loses x-per-replica; \"portolan volume ls\" lists them"
        ));
    }
    Ok(plans)
}

/// Takes the services with the volumes out of the records, and returns their names.
fn remove_users(
    state: &mut State,
    conversion: &Conversion,
    deployment: &Deployment,
) -> Result<BTreeSet<String>, Refusal> {
    let project = &conversion.project;
    let users = state.projects.get(project).map(|record| users_of(record, conversion));
    let users = users.unwrap_or_default();
    for user in &users {
        let comes_back = deployment.services.contains_key(user) && !deployment.keep.contains(user);
        if !comes_back && !deployment.orphans.contains(user) {
            return refuse(format!("{user} has the volume too, and is no part of this command"));
        }
    }

    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let mut copies =
            assignment.instances.iter().filter(|(_, own)| users.contains(&own.service));
        let is_down = matches!(state.standing(host), Standing::Down | Standing::Lost);
        if is_down && let Some((name, _)) = copies.next() {
            return refuse(format!("{name} can't be stopped, because {host} is down"));
        }
    }

    for assignment in
        state.assignments.get_mut(project).into_iter().flat_map(|all| all.values_mut())
    {
        assignment.instances.retain(|_, instance| !users.contains(&instance.service));
    }
    if let Some(record) = state.projects.get_mut(project) {
        record.services.retain(|name, _| !users.contains(name));
    }
    Ok(users)
}

fn users_of(project: &Project, conversion: &Conversion) -> BTreeSet<String> {
    let users = project.services.iter().filter(|(_, service)| conversion.concerns(service));
    users.map(|(name, _)| name.clone()).collect()
}
