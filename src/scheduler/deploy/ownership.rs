//! Compares the files of a command with those of the last `up`. That keeps the command away from another application with the same
//! name, for which [`fleet_types::origin`] has the rule, and from outdated secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::Result;
use compose::Project;
use engines::files::Hasher;
use fleet_types::origin::{Origin, image_stem};

use crate::author::{machine, repository};
use crate::error::DeployError;
use crate::fleet::Fleet;

/// The length of [`Origin::digest`]. The files may have passwords, and so few digits say nothing about them.
const DIGEST_DIGITS: usize = 8;

/// Fails if the cluster's project with the name of these files belongs to another application. This is for a project
/// that is only named after its folder.
///
/// # Errors
///
/// [`DeployError::OtherApplication`], and if the server can't be reached.
pub async fn check_ownership(fleet: &Fleet, files: &Project) -> Result<()> {
    let deployed = match fleet.image_memory(&files.name).await?.and_then(|memory| memory.origin) {
        Some(origin) => Some(origin),
        None => fleet.project(&files.name).await?.and_then(|view| Origin::of_record(&view.project)),
    };
    let Some(deployed) = deployed else { return Ok(()) };

    // The usual case needs no git.
    let folder = folder_of(files);
    if deployed.has_folder_of(&folder) {
        return Ok(());
    }

    let hosts = fleet.hosts().await?.hosts;
    if !deployed.is_installed_apart(&folder, |machine| hosts.contains_key(machine))
        && deployed.is_application_of(&origin_of(files).await)
    {
        return Ok(());
    }
    Err(DeployError::OtherApplication { project: files.name.clone(), place: deployed.place() }
        .into())
}

/// Fails if Docker Compose has containers of a project of this name on this host, and the cluster's one has come from elsewhere. Whatever its
/// name and its folder are, these files then belong to a second installation.
///
/// # Errors
///
/// [`DeployError::SecondInstallation`], and if the server can't be reached.
pub async fn check_installation(fleet: &Fleet, project: &str) -> Result<()> {
    let deployed = fleet.image_memory(project).await?.and_then(|memory| memory.origin);
    let Some(deployed) = deployed.filter(|origin| origin.machine != machine()) else {
        return Ok(());
    };

    let hosts = fleet.hosts().await?.hosts;
    if let Some(foreign) =
        hosts.get(&machine()).and_then(|own| own.host.foreign_projects.get(project))
        && let Some(view) = fleet.project(project).await?
        && view.project.taken_over != Some(machine())
    {
        let (project, place) = (project.to_owned(), deployed.place());
        let containers = Vec::from_iter(foreign.keys().cloned()).join(" ");
        return Err(DeployError::SecondInstallation { project, place, containers }.into());
    }
    Ok(())
}

/// Fails if these services, or all if none is named, would start with an outdated file of a secret.
///
/// # Errors
///
/// [`DeployError::ChangedSecret`], and if the server can't be reached.
pub async fn check_secret_files(
    fleet: &Fleet,
    files: &Project,
    services: &BTreeSet<String>,
) -> Result<()> {
    if files.secrets.is_empty() {
        return Ok(());
    }
    let senders = fleet.image_memory(&files.name).await?.map_or_default(|memory| memory.senders);
    match changed_secret(&senders, files, services) {
        Some(secret) => Err(DeployError::ChangedSecret(secret).into()),
        None => Ok(()),
    }
}

pub(crate) fn changed_secret(
    senders: &BTreeMap<String, Origin>,
    files: &Project,
    services: &BTreeSet<String>,
) -> Option<String> {
    let present = folder_of(files);
    let mut chosen =
        files.services.iter().filter(|(name, _)| services.is_empty() || services.contains(*name));
    chosen.find_map(|(name, service)| {
        let deployed = senders.get(name).filter(|sender| sender.has_folder_of(&present))?;
        let changed = service.secrets.iter().find(|secret| {
            let name = format!("secrets.{}", secret.source);
            let times = deployed.secret_files.get(&name).zip(present.secret_files.get(&name));
            times.is_some_and(|(then, now)| then != now)
        });
        Some(changed?.source.clone())
    })
}

fn changed_at(file: &str) -> Option<u64> {
    let time = std::fs::metadata(file).ok()?.modified().ok()?;
    time.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}

/// An origin with only what needs no git.
pub(crate) fn folder_of(files: &Project) -> Origin {
    let secrets = files.secrets.iter();
    Origin {
        secret_files: secrets
            .filter_map(|(key, secret)| Some((format!("secrets.{key}"), changed_at(&secret.file)?)))
            .collect(),
        machine: machine(),
        folder: files.working_dir.display().to_string(),
        ..Origin::default()
    }
}

/// Describes where a project's files are, with the services of all profiles.
pub(crate) async fn origin_of(files: &Project) -> Origin {
    let mut hasher = Hasher::default();
    for file in files.config_files.iter().filter(|file| *file != Path::new("-")) {
        hasher.add(&std::fs::read(file).unwrap_or_default());
    }
    let mut digest = hasher.finish();
    digest.truncate(DIGEST_DIGITS);

    let all = files.services.iter().chain(&files.disabled_services);
    // The container of `run` has a key of its own, and the name of its service.
    let services = all.filter(|(key, service)| **key == service.name);
    Origin {
        repository: repository(&files.working_dir).await,
        digest: Some(digest),
        services: services
            .map(|(name, service)| (name.clone(), image_stem(&service.image)))
            .collect(),
        ..folder_of(files)
    }
}
