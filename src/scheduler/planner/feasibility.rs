//! Refuses an update that would stop halfway, because a copy has no host for its new version (pure).
//!
//! A dry run finds that out. Only services that work are protected, so nothing here keeps a repair from being deployed.
//! A host that is down refuses nothing either: its copies follow when it is back.

use fleet_types::api::Deployment;
use fleet_types::{Goal, Instance, OwnData, Progress, Project, Service, Standing, State, Wanted};

use crate::plan::dry_run;
use fleet_commands::{Refusal, refuse};

/// What a user can do about a copy that has no host.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Remedy<'a> {
    #[error(
        "\"portolan compose up -d --renew-anon-volumes {0}\" replaces its replicas without the data of their anonymous volumes"
    )]
    RenewVolumes(&'a str),
    #[error("Change the file, or bring the data to a host that fits with \"portolan volume move\"")]
    MoveVolume,
    #[error("Change the file, or the hosts; \"portolan node ls\" lists them")]
    ChangeRules,
}

impl<'a> Remedy<'a> {
    fn of(name: &'a str, service: &Service) -> Self {
        let mut versions = service.previous.as_deref().into_iter().chain([service]);
        if versions.any(|version| version.placement.stays_for == Some(OwnData::Anonymous)) {
            Self::RenewVolumes(name)
        } else if service.has_volumes() {
            Self::MoveVolume
        } else {
            Self::ChangeRules
        }
    }
}

/// The services whose working copies a deployment replaces. `after` is the project that it has made.
fn updated<'a>(
    after: &'a Project,
    deployment: &'a Deployment,
) -> impl Iterator<Item = (&'a String, &'a Service)> {
    after.services.iter().filter(move |(name, service)| {
        service.is_changing()
            && service.goal == Goal::Running
            && deployment.services.contains_key(*name)
            && !deployment.keep.contains(*name)
            && !deployment.removed_first.contains(*name)
    })
}

/// Whether [`check_feasible`] is worth its dry run: the deployment replaces copies, and changes which hosts fit.
pub fn may_be_infeasible(before: &Project, after: &Project, deployment: &Deployment) -> bool {
    let has_new_rules = |(name, new): (&String, &Service)| {
        let is_alike = |old: &Service| {
            old.placement == new.placement && old.image.platforms == new.image.platforms
        };
        new.one_off_of.is_none() && !before.services.get(name).is_some_and(is_alike)
    };
    updated(after, deployment).next().is_some() && after.services.iter().any(has_new_rules)
}

/// Plans a deployment to its end. `state` has the records of all projects, as they are before it.
///
/// # Errors
///
/// If a copy could not be replaced.
pub fn check_feasible(
    mut state: State,
    project: &str,
    after: &Project,
    deployment: &Deployment,
) -> Result<(), Refusal> {
    for assignment in
        state.assignments.get_mut(project).into_iter().flat_map(|all| all.values_mut())
    {
        assignment.instances.retain(|_, copy| !deployment.removed_first.contains(&copy.service));
    }
    let copies = well_placed(&state, project);
    state.projects.insert(project.to_owned(), after.clone());
    dry_run(&mut state, project, after.revision);
    let Some(progress) = state.progress.get(project) else { return Ok(()) };
    for (name, service) in updated(after, deployment) {
        let mut own = copies
            .iter()
            .filter(|(_, copy)| copy.service == *name && copy.number <= service.replicas);
        let of_copy = own.find_map(|(container, _)| why_no_host(progress, container));
        let found = of_copy.map(|why| (why, Remedy::of(name, service))).or_else(|| {
            progress.blocked.get(name)?;
            let why = service.depends_on.keys().find_map(|other| {
                why_no_host(progress, &after.services.get(other)?.container(project, other, 1))
            });
            Some((why?, Remedy::ChangeRules))
        });
        if let Some((why, remedy)) = found {
            return refuse(format!(
                "the update of {name} can't be finished, so no replica was changed. {why}. {remedy}"
            ));
        }
    }
    Ok(())
}

/// The containers that run on a host which is up and fits them, with their names.
fn well_placed(state: &State, project: &str) -> Vec<(String, Instance)> {
    let is_misplaced =
        |name: &String| state.progress.get(project).is_some_and(|own| own.held_back.contains(name));
    let assignments = state.assignments.get(project).into_iter().flatten();
    let up = assignments.filter(|(host, _)| state.standing(host) == Standing::Up);
    let all = up.flat_map(|(_, assignment)| assignment.instances.clone());
    all.filter(|(name, copy)| copy.wanted == Wanted::Run && !is_misplaced(name)).collect()
}

fn why_no_host(progress: &Progress, container: &str) -> Option<String> {
    let stuck = progress.stuck.get(container).filter(|_| progress.held_back.contains(container));
    let why = stuck
        .map(|why| &why.sentence)
        .or(progress.unplaced.get(container).map(|why| &why.sentence))?;
    Some(format!("{container} has no place: {why}"))
}
