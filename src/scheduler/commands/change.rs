//! Applies a command to a project (pure).

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::{Change, Definition, Deployment};
use fleet_types::deployed_secrets::BLOB_ID_PREFIX;
use fleet_types::ingress::{Route, Tls, check_claims, check_heirs, inspect};
use fleet_types::limits::{
    CONTAINERS_A_PROJECT_MAX, COPIES_WITH_VOLUMES_MAX, NAME_BYTES_MAX, TEMPLATE_BYTES_MAX,
};
use fleet_types::outcome::Expectation;
use fleet_types::template::Template;
use fleet_types::{Autoscale, Goal, Health, Phase, Project, Service, State};
use record::{Raw, Record};
use sha2::{Digest as _, Sha256};

use super::checkouts::{self, Deployed, KeptModes};
use super::refusal::{Refusal, refuse};
use super::release::fallback;
use super::{history, home, shared_volumes};

/// A project after a command.
pub struct Changed {
    /// Its new record.
    pub project: Project,
    /// The templates and credentials that the command brings, by id.
    pub blobs: BTreeMap<String, Raw>,
    /// The paths that keep their deployed owner and mode.
    pub kept_modes: KeptModes,
}

/// What a command needs besides the state.
pub struct Given<'a> {
    /// The record of a new project before its first command.
    pub first: Project,
    /// The time, in seconds since 1970.
    pub now: u64,
    /// Returns a blob of the project.
    pub blob: &'a dyn Fn(&str) -> Option<Raw>,
}

impl Given<'_> {
    /// Returns a blob that the command brings, or else a stored one.
    fn blob_among(&self, brought: &BTreeMap<String, Raw>, id: &str) -> Option<Raw> {
        brought.get(id).cloned().or_else(|| (self.blob)(id))
    }
}

/// Applies a command to the project `name`.
///
/// # Errors
///
/// If there is no such project, or the result would be invalid.
pub fn apply(
    state: &State,
    name: &str,
    change: &Change,
    given: &Given<'_>,
) -> Result<Changed, Refusal> {
    let owned = || {
        state.volumes.iter().filter(|(_, record)| record.project == name).map(|(volume, _)| volume)
    };
    let mut project = subject(state, name, change, given)?;
    super::data_hosts::note(state, name, &mut project);
    project.revision += 1;
    project.expectation = None;
    // Services that are stopped or gone would meet the expectation of a failed deployment without working.
    if matches!(change, Change::Stop(_) | Change::Remove { .. } | Change::Down { .. }) {
        project.unmet = None;
    }
    let (mut blobs, mut restores) = (BTreeMap::new(), None);
    let mut kept_modes = KeptModes::new();
    match change {
        Change::Up(deployment) => {
            let working = working(state, name);
            let templates;
            (templates, kept_modes) = with_deployed_modes(&project, deployment, &working, given);
            blobs = up((name, &mut project), deployment, &templates, &working)?;
        }
        Change::Rollback(number) => {
            restores = Some(history::restore(&mut project, *number, given)?);
        }
        Change::Start(_) | Change::Stop(_) | Change::Restart(_) | Change::Scale(_) => {
            command(&mut project, change)?;
        }
        // With a standby, the leader changes the home host when the data is there.
        Change::Home(host) if state.standby(name).is_some() => {
            home::set(state, &mut project.clone(), host)?;
        }
        Change::Home(host) => {
            home::set(state, &mut project, host)?;
            blobs = home::move_originals(&mut project, &home::lasting(state, name), given);
        }
        Change::Failover { .. } => {}
        Change::Remove { services, volumes } => {
            project.services.retain(|name, _| !services.contains(name));
            project.purged.extend(services.iter().filter(|_| *volumes).cloned());
        }
        Change::Down { volumes, only } => {
            (project.is_ending, project.deletes_volumes) = (true, *volumes);
            for volume in owned() {
                project.volumes.entry(volume.clone()).or_default();
            }
            if let Some(only) = only {
                project.volumes.retain(|volume, _| only.contains(volume));
            }
        }
    }
    shared_volumes::review(state, name, &mut project, |id| given.blob_among(&blobs, id));
    super::release::begin(state.projects.get(name), &mut project, change);
    super::held_files::hold((state.projects.get(name), &mut project), change, &mut blobs, given);
    if !project.is_ending {
        super::copy_volumes::inherit(state, name, &mut project, |id| given.blob_among(&blobs, id));
        tidy(state, name, &mut project);
    }
    if matches!(change, Change::Up(_) | Change::Scale(_) | Change::Rollback(_)) {
        validate(state, name, &project)?;
        super::copy_volumes::validate(state, name, &project)?;
    }
    if matches!(change, Change::Remove { .. } | Change::Down { .. }) {
        check_heirs(state, name, &project).or_else(|error| refuse(error.to_string()))?;
    }
    if makes_version(change) {
        blobs.extend(history::record(&mut project, restores, given));
        project.begin_deployment(Expectation::of(change));
    }
    Ok(Changed { project, blobs, kept_modes })
}

/// The record that a change begins with, unless the project can't take that change now.
fn subject(
    state: &State,
    name: &str,
    change: &Change,
    given: &Given<'_>,
) -> Result<Project, Refusal> {
    let owns_volumes = state.volumes.values().any(|record| record.project == name);
    let project = match (state.projects.get(name), change) {
        (Some(project), _) => project.clone(),
        (None, Change::Up(_)) => given.first.clone(),
        // The volumes outlive a project, and `down -v` still deletes them.
        (None, Change::Down { volumes: true, .. })
            if owns_volumes || state.standby(name).is_some() =>
        {
            given.first.clone()
        }
        (None, _) => return Err(Refusal::NotFound(format!("there is no project {name}"))),
    };
    // `down -v` may wait for a failover, because it needs a host with the data.
    if project.is_ending && !matches!(change, Change::Down { .. } | Change::Failover { .. }) {
        return refuse(format!(
            "project {name} is being removed; \"compose down\" shows what that waits for"
        ));
    }
    Ok(project)
}

/// Whether the history gets a version. `run` sends its dependencies too, and may come after `scale`.
fn makes_version(change: &Change) -> bool {
    match change {
        Change::Up(deployment) => {
            deployment.services.values().all(|definition| definition.service.one_off_of.is_none())
        }
        Change::Rollback(_) => true,
        _ => false,
    }
}

/// Applies a command that changes no definition.
fn command(project: &mut Project, change: &Change) -> Result<(), Refusal> {
    let revision = project.revision;
    // These commands wait for all conditions, so that none overtakes a migration.
    let start = |service: &mut Service| {
        (service.goal, service.started) = (Goal::Running, revision);
        service.skipped.clear();
    };
    match change {
        Change::Start(names) => for_each(project, &with_dependencies(project, names), start),
        Change::Stop(names) => for_each(project, names, |service| service.goal = Goal::Stopped),
        Change::Restart(names) => for_each(project, names, |service| {
            start(service);
            service.restarted = revision;
        }),
        Change::Scale(counts) => counts.iter().try_for_each(|(name, count)| {
            project
                .services
                .get(name)
                .map_or(Ok(()), |service| check_scale(name, service, *count))?;
            for_each(project, &BTreeSet::from([name.clone()]), |service| {
                start(service);
                service.scale(*count);
            })
        }),
        Change::Up(_)
        | Change::Rollback(_)
        | Change::Home(_)
        | Change::Failover { .. }
        | Change::Remove { .. }
        | Change::Down { .. } => Ok(()),
    }
}

fn check_scale(name: &str, service: &Service, count: u32) -> Result<(), Refusal> {
    match service.upkeep.autoscale {
        _ if service.is_global => {
            refuse(format!("{name} is global, and has one container on each host"))
        }
        _ if service.cron.is_some() => {
            refuse(format!("{name} has x-cron, and runs one container at a time"))
        }
        Some(it @ Autoscale { min, max, .. }) if it.bound(count) != count => refuse(format!(
            "x-autoscale keeps {name} between {min} and {max} replicas; change that, or use \"compose stop\""
        )),
        _ => Ok(()),
    }
}

/// The services of which a copy does its work, or as a job has done it. Only these are worth a rollback.
fn working<'a>(state: &'a State, name: &str) -> BTreeSet<&'a str> {
    let mut services = BTreeSet::new();
    let jobs = state.projects.get(name).map_or_default(Project::jobs);
    for (host, assignment) in state.assignments.get(name).into_iter().flatten() {
        let status = state.statuses.get(name).and_then(|all| all.get(host));
        for (container, instance) in &assignment.instances {
            let Some(report) = status.and_then(|status| status.reports.get(container)) else {
                continue;
            };
            // One restart a moment ago says nothing against it.
            let runs = report.phase == Phase::Running
                && report.health.is_none_or(|health| health == Health::Healthy);
            let is_job = || jobs.contains(instance.service.as_str());
            if runs || instance.history.ended == Some(0) && (instance.run.is_some() || is_job()) {
                services.insert(instance.service.as_str());
            }
        }
    }
    services
}

/// Returns the templates that take the place of the deployment's, because their files come from another clone.
fn with_deployed_modes(
    project: &Project,
    deployment: &Deployment,
    working: &BTreeSet<&str>,
    given: &Given<'_>,
) -> (BTreeMap<String, Template>, KeptModes) {
    let mut templates = BTreeMap::new();
    let mut kept_modes = KeptModes::new();
    for (name, definition) in &deployment.services {
        let Some(targets) = checkouts::open_targets(deployment, name) else { continue };
        let Some(service) = project.services.get(name) else { continue };
        let stored = (given.blob)(&service.template);
        let Some(old) = stored.and_then(|raw| Template::decode(&raw.0).ok()) else { continue };

        let mut template = definition.template.clone();
        let deployed = Deployed {
            service,
            template: &old,
            home: &project.home,
            is_working: working.contains(name.as_str()),
        };
        let paths = checkouts::keep_deployed(&mut template, &definition.service, deployed, targets);
        if !paths.is_empty() {
            kept_modes.insert(name.clone(), paths);
        }
        templates.insert(name.clone(), template);
    }
    (templates, kept_modes)
}

/// Gives the new record of a service what the fleet has noted in the old one.
fn keep_state(new: &mut Service, old: &Service, is_recreated: bool, works: bool) {
    new.keep_count(old);
    // The copy for restored data may not exist yet.
    let has_data = new.placement.stays.is_some() || !new.placement.volumes.is_empty();
    let keeps_data = has_data && !is_recreated;
    new.restored_on = old.restored_on.clone().filter(|_| keeps_data && !works);
    new.restored_copy = old.restored_copy.filter(|_| new.has_copy_volumes() && !is_recreated);
}

/// `templates` take the place of those in the deployment.
fn up(
    (project_name, project): (&str, &mut Project),
    deployment: &Deployment,
    templates: &BTreeMap<String, Template>,
    working: &BTreeSet<&str>,
) -> Result<BTreeMap<String, Raw>, Refusal> {
    let (revision, mut blobs) = (project.revision, BTreeMap::new());
    project.services.retain(|name, _| !deployment.orphans.contains(name));
    project.volumes.extend(deployment.volumes.clone());
    let all = deployment.services.iter().map(|(name, own)| (name, &own.service, &own.template));
    let writers = shared_volumes::writers(project_name, &all, &project.volumes);
    for (name, Definition { service, template, credentials }) in &deployment.services {
        let old = project.services.remove(name);
        let mut new = match &old {
            Some(old) if deployment.keep.contains(name) => {
                let mut kept = old.clone();
                if deployment.rescale.contains(name) {
                    kept.scale(service.replicas);
                }
                kept
            }
            _ => {
                let mut store = |raw: Raw| {
                    let id = blob_id(&project.salt, &raw);
                    blobs.insert(id.clone(), raw);
                    id
                };
                // The comparison with the old version needs this now.
                let mut service = service.clone();
                shared_volumes::imply_singleton(&mut service, template, &project.volumes, &writers);
                service.names_database |= super::variables::names_database(template);
                let raw = Raw::of(templates.get(name).unwrap_or(template));
                if raw.0.len() > TEMPLATE_BYTES_MAX {
                    return refuse(format!(
                        "{name} may have {TEMPLATE_BYTES_MAX} bytes with its files and secrets"
                    ));
                }
                let (template, credentials) =
                    (store(raw), credentials.as_ref().map(Raw::of).map(store));
                let (restarted, recreated) =
                    old.as_ref().map_or((0, 0), |service| (service.restarted, service.recreated));
                let routes = with_blobs(&service.routes, deployment, &project.salt, &mut blobs)?;
                let secrets = with_secrets(name, deployment, &project.salt, &mut blobs)?;
                Service { routes, template, credentials, secrets, restarted, recreated, ..service }
            }
        };
        if let Some(old) = &old {
            keep_state(
                &mut new,
                old,
                deployment.recreate.contains(name),
                working.contains(name.as_str()),
            );
        }
        if deployment.recreate.contains(name) {
            new.recreated = revision;
        }
        new.previous =
            old.as_ref().and_then(|old| fallback(old, &new, working.contains(name.as_str())));
        (new.setback, new.is_restoring, new.is_restored) = (None, false, false);
        (new.goal, new.started) = match (deployment.create_only.contains(name), &old) {
            // `create` leaves a service running if it needs no new container, so that it still fails over.
            (true, Some(old)) if runs_as(old, &new) => (Goal::Running, old.started),
            (true, old) => (Goal::Created, old.as_ref().map_or(0, |old| old.started)),
            (false, _) => (Goal::Running, revision),
        };
        let others =
            new.depends_on.keys().filter(|other| !deployment.services.contains_key(*other));
        new.skipped = others.cloned().collect();
        project.purged.remove(name);
        project.services.insert(name.clone(), new);
    }
    project.config_files.clone_from(&deployment.config_files);
    project.networks.extend(deployment.networks.clone());
    if let Some(host) = &deployment.take_over {
        project.taken_over = Some(host.clone());
    }
    Ok(blobs)
}

/// Whether a service runs, and has all the containers that `new` asks for.
fn runs_as(old: &Service, new: &Service) -> bool {
    old.goal == Goal::Running
        && (&old.template, old.recreated) == (&new.template, new.recreated)
        && old.replicas >= new.replicas
}

/// Adds the secrets that a service has used to the blobs, and returns their id.
fn with_secrets(
    service: &str,
    deployment: &Deployment,
    salt: &str,
    blobs: &mut BTreeMap<String, Raw>,
) -> Result<Option<String>, Refusal> {
    let Some(raw) = deployment.secrets.get(service).map(Raw::of) else { return Ok(None) };
    if raw.0.len() > TEMPLATE_BYTES_MAX {
        return refuse(format!("the secrets of {service} may have {TEMPLATE_BYTES_MAX} bytes"));
    }

    let id = format!("{BLOB_ID_PREFIX}{}", blob_id(salt, &raw));
    blobs.insert(id.clone(), raw);
    Ok(Some(id))
}

/// Adds the own certificates and the users of routes to the blobs, and returns the routes with their ids.
fn with_blobs(
    routes: &[Route],
    deployment: &Deployment,
    salt: &str,
    blobs: &mut BTreeMap<String, Raw>,
) -> Result<Vec<Route>, Refusal> {
    let mut routes = routes.to_vec();
    for Route { host, tls, options, .. } in &mut routes {
        let users = options.new_users.take();
        if options.users.is_some() || users.as_ref().is_some_and(|users| !users.is_valid()) {
            return refuse(format!("{host}: the users of basic_auth are invalid"));
        } else if let Some(raw) = users.as_ref().map(Raw::of) {
            blobs.insert(options.users.insert(blob_id(salt, &raw)).clone(), raw);
        }
        let Tls::Own { id, not_after } = tls else { continue };
        let bundle = deployment.certificates.get(id).cloned().unwrap_or_default();
        let facts = inspect(&bundle, host).or_else(|why| refuse(format!("{host}: {why}")))?;
        let raw = Raw::of(&bundle);
        (*id, *not_after) = (blob_id(salt, &raw), facts.not_after);
        blobs.insert(id.clone(), raw);
    }
    Ok(routes)
}

/// The id is also the permission to read the blob, so it has 128 bits that no host can guess.
pub(super) fn blob_id(salt: &str, blob: &Raw) -> String {
    let hash = Sha256::new().chain_update(salt).chain_update(blob.encode(None)).finalize();
    format!("{:032x}", hash.iter().take(16).fold(0_u128, |id, byte| id << 8 | u128::from(*byte)))
}

/// Lists the volumes of single copies, and forgets what no service and no container refers to. `down -v` must not delete a volume that the
/// project has given up.
fn tidy(state: &State, name: &str, project: &mut Project) {
    let Project { services, volumes, purged, .. } = project;
    let users = || {
        services.values().flat_map(|service| [Some(service), service.previous.as_deref()]).flatten()
    };
    let used: BTreeSet<_> = users().flat_map(Service::all_volumes).collect();
    volumes.retain(|volume, _| used.contains(volume));
    for service in users() {
        for (pattern, volume) in &service.placement.copy_volumes {
            // `up` sends the first one, and a rollback keeps it external.
            let first = volumes.get(&pattern.name(1)).unwrap_or(volume).clone();
            let numbers = 1..=service.replicas.min(COPIES_WITH_VOLUMES_MAX);
            volumes.extend(numbers.map(|number| (pattern.name(number), first.clone())));
        }
    }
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
) -> Result<(), Refusal> {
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
        let others =
            project.services.get(name).into_iter().flat_map(|service| service.depends_on.keys());
        next.extend(
            others.filter(|other| {
                project.services.contains_key(*other) && all.insert((*other).clone())
            }),
        );
    }
    all
}

/// Whether a text may be a part of a key and of a container's name.
pub fn is_name(text: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_valid)
}

fn validate(state: &State, name: &str, project: &Project) -> Result<(), Refusal> {
    let own_names =
        project.services.values().filter_map(|service| service.container_name.as_deref());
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
    let most = |service: &Service| {
        service.upkeep.autoscale.map_or(service.replicas, |autoscale| autoscale.max)
    };
    if project.services.values().map(|service| u64::from(most(service))).sum::<u64>()
        > CONTAINERS_A_PROJECT_MAX
    {
        return refuse(format!("a project may have {CONTAINERS_A_PROJECT_MAX} containers"));
    }
    check_claims(state, name, project).or_else(|error| refuse(error.to_string()))?;
    let others = state.projects.iter().filter(|(other, _)| *other != name);
    let mut owners = BTreeMap::new();
    for (of, record) in
        others.map(|(other, record)| (other.as_str(), record)).chain([(name, project)])
    {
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
    let done = BTreeSet::from_iter(project.in_order());
    match project.services.keys().find(|name| !done.contains(name.as_str())) {
        Some(name) => refuse(format!(
            "the dependencies of {name} are a cycle; run \"compose up\" for all services"
        )),
        None => Ok(()),
    }
}
