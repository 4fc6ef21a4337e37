//! Deployments from a folder behind a symbolic link.
//!
//! A project has the name and the paths of the link. But it may have been deployed by its real folder, as
//! from another shell or by an earlier release. Then the link must neither replace its containers, nor start
//! a second project on empty volumes.

use anyhow::{Result, bail};
use cli_base::console::Console;
use compose::{Options, Project};

use super::invocation::Invocation;

/// Loads the project for `up` or `run`.
pub(super) async fn load_for_deployment(
    invocation: &Invocation,
    services: &[String],
    console: &mut Console<'_>,
) -> Result<Project> {
    let (files, options) = (invocation.load(services, console)?, invocation.options(services)?);
    let current_dir = std::env::current_dir()?;
    if current_dir == options.current_dir {
        return Ok(files);
    }
    let Ok(real) = compose::load(&Options { current_dir, ..options }) else { return Ok(files) };
    let fleet = invocation.fleet()?;
    let paths: Vec<_> = real.config_files.iter().map(|file| file.display().to_string()).collect();
    let stored = fleet.project(&real.name).await?;
    let is_deployed = stored.is_some_and(|view| view.project.config_files == paths);
    if real.name == files.name {
        return Ok(if is_deployed { real } else { files });
    }
    let hosts = fleet.hosts().await?.hosts;
    let has_volumes = |name: &String| {
        hosts.values().flat_map(|view| view.host.volumes.values()).flatten().any(|of| of == name)
    };
    let (old, new) = (&real.name, &files.name);
    if (is_deployed || has_volumes(old)) && !has_volumes(new) && fleet.project(new).await?.is_none()
    {
        bail!(
            "This folder was deployed as the project {old}, but its link gives it the name {new}. To \
             keep that project and its data, write COMPOSE_PROJECT_NAME={old} into .env. -p {new} \
             starts a new one"
        );
    }
    Ok(files)
}
