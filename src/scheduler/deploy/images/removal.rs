//! The work of `down --rmi`: removes the images of a project from all hosts.

use std::collections::BTreeSet;

use bollard::Docker;
use bollard::models::ImageInspect;
use bollard::query_parameters::{ListContainersOptions, RemoveImageOptions};
use engines::found;
use engines::images::{COPIES, ImageError, Mark, inspect, remove};
use fleet_types::images::name_hash;
use fleet_types::labels::COMPOSE_PROJECT;

use super::context::Context;
use super::notice::{Milestone, Notice};

/// The images that `down --rmi` removes.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// The project's name.
    pub project: String,
    /// The names of its images.
    pub names: BTreeSet<String>,
    /// Whether only those go that were built for the project (`--rmi local`).
    pub is_only_built: bool,
    /// Whether nothing is removed.
    pub is_dry_run: bool,
}

impl Removal {
    /// Removes the images from the hosts that are up. One that a container uses stays.
    ///
    /// # Errors
    ///
    /// If an Engine doesn't answer, or refuses.
    pub async fn run(&self, context: &Context<'_>) -> Result<(), ImageError> {
        for host in context.hosts(&BTreeSet::new()) {
            Box::pin(self.on_host(host, context)).await.map_err(|error| error.on(host))?;
        }
        Ok(())
    }

    async fn on_host(&self, host: &str, context: &Context<'_>) -> Result<(), ImageError> {
        let docker = context.engines.connect(host).await?;
        let options = ListContainersOptions { all: true, ..Default::default() };
        let containers = docker.list_containers(Some(options)).await?.into_iter();
        let used: Vec<_> = containers.map(|container| container.image_id).collect();
        for name in &self.names {
            let image = inspect(&docker, name).await?;
            let Some(image) = image.filter(|image| self.concerns(image, host == context.home))
            else {
                continue;
            };
            let (milestone, text) = if self.is_dry_run {
                (Some(Milestone::Removing), format!("would be removed from {host}"))
            } else if used.contains(&image.id) {
                (None, format!("stays on {host}, because a container uses it"))
            } else {
                remove_name(&docker, name, &image).await?;
                (Some(Milestone::Removing), format!("removed from {host}"))
            };
            (context.progress)(Notice::Step { image: name, milestone, text: &text });
        }
        Ok(())
    }

    /// The home host plays the part of Docker Compose's only host. Any other host keeps an image that it
    /// had before Portolan needed it.
    fn concerns(&self, image: &ImageInspect, is_home: bool) -> bool {
        let labels = image.config.as_ref().and_then(|config| config.labels.as_ref());
        let is_built = labels.and_then(|all| all.get(COMPOSE_PROJECT)) == Some(&self.project);
        let is_brought = image.repo_tags.iter().flatten().any(|tag| Mark::parse(tag).is_some());
        is_built || !self.is_only_built && (is_home || is_brought)
    }
}

/// Removes a name. If the image has no other one, Portolan's own tags go too, and so does the image.
async fn remove_name(docker: &Docker, name: &str, image: &ImageInspect) -> Result<(), ImageError> {
    let tags = image.repo_tags.iter().flatten().filter(|tag| name_hash(tag) != name_hash(name));
    // containerd's store lists digests among the tags.
    let (own, others): (Vec<_>, Vec<_>) = tags.partition(|tag| {
        tag.contains('@') || tag.starts_with(COPIES) || Mark::parse(tag).is_some()
    });
    for tag in own.into_iter().filter(|_| others.is_empty()) {
        remove(docker, tag).await?;
    }
    found(docker.remove_image(name, None::<RemoveImageOptions>, None).await)?;
    Ok(())
}
