//! Keeps a command away from another application whose folder has the same name. [`fleet_types::origin`] has the rule.

use std::path::Path;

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

/// An origin with only the machine and the folder.
pub(crate) fn folder_of(files: &Project) -> Origin {
    Origin {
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
