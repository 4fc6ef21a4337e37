//! Applies a command to a project (pure).

use std::collections::{BTreeMap, BTreeSet};

use base::model::Unavailable;
use client::{Raw, Record};
use overlay::DirectoryError;
use sha2::{Digest as _, Sha256};

use crate::api::{Change, Definition, Deployment};
use crate::limits::{CONTAINERS_A_PROJECT_MAX, NAME_BYTES_MAX, TEMPLATE_BYTES_MAX};
use crate::records::{Goal, Project, Service};
use crate::state::State;

/// Why a command was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// There is no such project or host.
    #[error("{0}")]
    NotFound(String),
    /// The caller has to change something. The text says what.
    #[error("{0}")]
    Refused(String),
    /// The store did not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl From<DirectoryError> for AdminError {
    fn from(error: DirectoryError) -> Self {
        match error {
            DirectoryError::Refused(why) => Self::Refused(why),
            DirectoryError::Unavailable(error) => error.into(),
        }
    }
}

pub(super) fn refuse<T>(why: String) -> Result<T, AdminError> {
    Err(AdminError::Refused(why))
}

/// A project after a command.
pub(crate) struct Changed {
    pub project: Project,
    /// The templates and credentials that the command brings, by id.
    pub blobs: BTreeMap<String, Raw>,
}

/// `first` is the record of a new project before its first command.
pub(crate) fn apply(
    state: &State,
    name: &str,
    change: &Change,
    first: Project,
) -> Result<Changed, AdminError> {
    let owned = || state.volumes.iter().filter(|(_, it)| it.project == name).map(|(it, _)| it);
    let mut project = match (state.projects.get(name), change) {
        (Some(project), _) => project.clone(),
        (None, Change::Up(_)) => first,
        // The volumes outlive a project, and `down -v` still deletes them.
        (None, Change::Down { volumes: true, .. }) if owned().next().is_some() => first,
        (None, _) => return Err(AdminError::NotFound(format!("there is no project {name}"))),
    };
    if project.is_ending && !matches!(change, Change::Down { .. }) {
        return refuse(format!(
            "project {name} is being removed; \"compose down\" shows what that waits for"
        ));
    }
    project.revision += 1;
    let (revision, mut blobs) = (project.revision, BTreeMap::new());
    // These commands wait for all conditions, so that none overtakes a migration.
    let start = |service: &mut Service| {
        (service.goal, service.started) = (Goal::Running, revision);
        service.skipped.clear();
    };
    match change {
        Change::Up(deployment) => blobs = up(&mut project, deployment)?,
        Change::Start(names) => {
            let names = with_dependencies(&project, names);
            for_each(&mut project, &names, start)?;
        }
        Change::Stop(names) => for_each(&mut project, names, |it| it.goal = Goal::Stopped)?,
        Change::Restart(names) => for_each(&mut project, names, |service| {
            start(service);
            service.restarted = revision;
        })?,
        Change::Scale(counts) => {
            for (name, count) in counts {
                if project.services.get(name).is_some_and(|service| service.is_global) {
                    return refuse(format!("{name} is global, and has one container on each host"));
                }
                for_each(&mut project, &BTreeSet::from([name.clone()]), |service| {
                    start(service);
                    service.replicas = *count;
                })?;
            }
        }
        Change::Remove { services, volumes } => {
            project.services.retain(|name, _| !services.contains(name));
            project.purged.extend(services.iter().filter(|_| *volumes).cloned());
        }
        Change::Down { volumes, only } => {
            (project.is_ending, project.deletes_volumes) = (true, *volumes);
            for volume in owned() {
                project.volumes.entry(volume.clone()).or_default();
            }
            project
                .volumes
                .retain(|volume, _| only.as_ref().is_none_or(|only| only.contains(volume)));
        }
    }
    if !project.is_ending {
        tidy(state, name, &mut project);
    }
    if matches!(change, Change::Up(_) | Change::Scale(_)) {
        validate(state, name, &project)?;
    }
    Ok(Changed { project, blobs })
}

fn up(project: &mut Project, deployment: &Deployment) -> Result<BTreeMap<String, Raw>, AdminError> {
    let (revision, mut blobs) = (project.revision, BTreeMap::new());
    project.services.retain(|name, _| !deployment.orphans.contains(name));
    for (name, Definition { service, template, credentials }) in &deployment.services {
        let old = project.services.remove(name);
        let mut new = match &old {
            Some(old) if deployment.keep.contains(name) => old.clone(),
            _ => {
                let mut store = |raw: Raw| {
                    let id = blob_id(&project.salt, &raw);
                    blobs.insert(id.clone(), raw);
                    id
                };
                let raw = Raw::of(template);
                if raw.0.len() > TEMPLATE_BYTES_MAX {
                    return refuse(format!(
                        "{name} may have {TEMPLATE_BYTES_MAX} bytes with its files and secrets"
                    ));
                }
                let (template, credentials) =
                    (store(raw), credentials.as_ref().map(Raw::of).map(store));
                let (restarted, recreated) =
                    old.as_ref().map_or((0, 0), |it| (it.restarted, it.recreated));
                Service { template, credentials, restarted, recreated, ..service.clone() }
            }
        };
        if deployment.recreate.contains(name) {
            new.recreated = revision;
        }
        (new.goal, new.started) = match (deployment.create_only.contains(name), &old) {
            (true, old) => (Goal::Created, old.as_ref().map_or(0, |old| old.started)),
            (false, _) => (Goal::Running, revision),
        };
        let others = new.depends_on.keys().filter(|it| !deployment.services.contains_key(*it));
        new.skipped = others.cloned().collect();
        project.purged.remove(name);
        project.services.insert(name.clone(), new);
    }
    project.config_files.clone_from(&deployment.config_files);
    project.networks.extend(deployment.networks.clone());
    project.volumes.extend(deployment.volumes.clone());
    if let Some(host) = &deployment.take_over {
        project.taken_over = Some(host.clone());
    }
    Ok(blobs)
}

/// The id is also the permission to read the blob, so it has 128 bits that no host can guess.
fn blob_id(salt: &str, blob: &Raw) -> String {
    let hash = Sha256::new().chain_update(salt).chain_update(blob.encode(None)).finalize();
    format!("{:032x}", hash.iter().take(16).fold(0_u128, |id, byte| id << 8 | u128::from(*byte)))
}

/// Forgets what no service and no container refers to. `down -v` must not delete a volume that the
/// project has given up.
fn tidy(state: &State, name: &str, project: &mut Project) {
    let Project { services, volumes, purged, .. } = project;
    volumes.retain(|volume, _| services.values().any(|it| it.placement.volumes.contains(volume)));
    let assignments = state.assignments.get(name).into_iter().flat_map(BTreeMap::values);
    let instances = assignments.flat_map(|assignment| assignment.instances.values());
    let with_containers: BTreeSet<_> = instances.map(|instance| &instance.service).collect();
    purged.retain(|service| with_containers.contains(service));
}

/// Changes the named services, or all but those of `run`.
fn for_each(
    project: &mut Project,
    names: &BTreeSet<String>,
    change: impl Fn(&mut Service),
) -> Result<(), AdminError> {
    if let Some(unknown) = names.iter().find(|name| !project.services.contains_key(*name)) {
        return refuse(format!("the project has no service {unknown}; \"compose up\" adds it"));
    }
    for (name, service) in &mut project.services {
        if names.contains(name) || names.is_empty() && service.one_off_of.is_none() {
            change(service);
        }
    }
    Ok(())
}

fn with_dependencies(project: &Project, names: &BTreeSet<String>) -> BTreeSet<String> {
    let (mut all, mut next) = (names.clone(), Vec::from_iter(names));
    while let Some(name) = next.pop() {
        let others = project.services.get(name).into_iter().flat_map(|it| it.depends_on.keys());
        next.extend(
            others.filter(|it| project.services.contains_key(*it) && all.insert((*it).clone())),
        );
    }
    all
}

/// Whether a text may be a part of a key and of a container's name.
pub(super) fn is_name(text: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_valid)
}

fn validate(state: &State, name: &str, project: &Project) -> Result<(), AdminError> {
    let own_names = project.services.values().filter_map(|it| it.container_name.as_deref());
    let names = project
        .services
        .keys()
        .chain(project.volumes.keys())
        .chain(project.networks.keys())
        .map(String::as_str);
    if let Some(bad) = names.chain(own_names).chain([name]).find(|name| !is_name(name)) {
        return refuse(format!(
            "{bad:?} is no valid name; use up to {NAME_BYTES_MAX} letters, digits and _.-"
        ));
    }
    if project.services.values().map(|it| u64::from(it.replicas)).sum::<u64>()
        > CONTAINERS_A_PROJECT_MAX
    {
        return refuse(format!("a project may have {CONTAINERS_A_PROJECT_MAX} containers"));
    }
    let others = state.projects.iter().filter(|(other, _)| *other != name);
    let mut owners = BTreeMap::new();
    for (of, record) in others.map(|(other, it)| (other.as_str(), it)).chain([(name, project)]) {
        for (service_name, service) in &record.services {
            let container = service.container(of, service_name, 1);
            let has_several = service.is_global || service.replicas > 1;
            if of == name && service.container_name.is_some() && has_several {
                return refuse(format!(
                    "{service_name} has a container_name, so it can have only one container"
                ));
            }
            if let Some((other, its)) = owners.insert(container.clone(), (of, service_name))
                && of == name
            {
                return refuse(format!(
                    "service {its} of project {other} has a container {container} already; rename one, or \
                     remove that service, for example with --remove-orphans"
                ));
            }
        }
    }
    let mut done = BTreeSet::new();
    while let Some((next, _)) = project.services.iter().find(|(name, service)| {
        let is_met = |other| done.contains(other) || !project.services.contains_key(other);
        !done.contains(name) && service.depends_on.keys().all(is_met)
    }) {
        done.insert(next);
    }
    match project.services.keys().find(|name| !done.contains(name)) {
        Some(name) => refuse(format!(
            "the dependencies of {name} are a cycle; run \"compose up\" for all services"
        )),
        None => Ok(()),
    }
}
