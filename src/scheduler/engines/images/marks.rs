//! Marks the images that Portolan brings to an Engine, so that its host can tell them from all others.
//!
//! The command line, the leader and the host itself all bring images. So the mark is where all of them can
//! put it, and where it lasts exactly as long as the image: it is a tag in [`REPOSITORY`]. A mark that is
//! lost, as by Ctrl-C, only leaves an image on the disk.
//!
//! A command that relies on a marked image gives it a new mark. That restarts the time until its removal.
//! It also beats a removal that has begun, which takes away only the tags that it has seen.
//!
//! Besides the images in a project's history, a host keeps the last result of `compose pull` or `compose build` for a deployed
//! service, any image that a container uses, and any image on which the classic builder has built another. It removes none
//! without a quorum, or under `agent --dev`. To delete a marked image by hand, use `docker rmi -f ID`.

use std::collections::{BTreeMap, BTreeSet};

use base::time;
use bollard::Docker;
use bollard::errors::Error as EngineError;
use bollard::models::{ImageInspect, ImageSummary};
use bollard::query_parameters::{ListImagesOptions, RemoveImageOptions};
use fleet_types::Image;
use fleet_types::images::{Reference, name_hash};

use super::error::ImageError;
use super::find::{inspect_any, locate, tag};
use crate::found::found;

/// No registry can have this host name.
const REPOSITORY: &str = "portolan.invalid/brought";
/// An image has at most 127 layers, and some more steps without one.
const STEPS_MAX: usize = 1_000;

/// Why an image has come to an Engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A command has pointed the name at it. The next `up` deploys what has this name there.
    Source,
    /// The host needs its bytes.
    Copy,
}

/// What a mark says. An image has one for each name that Portolan has given it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The result of [`name_hash`]. Any tag that no mark names is a user's.
    pub name: String,
    /// Why the image has come.
    pub purpose: Purpose,
    /// How many of its ancestors are steps of its build. Only the classic builder leaves them.
    pub steps: usize,
}

impl Mark {
    /// Reads a tag; `None` if it is no mark.
    pub fn parse(tag: &str) -> Option<Self> {
        let mut parts = tag.strip_prefix(REPOSITORY)?.strip_prefix(':')?.split('.');
        let purpose = match parts.next()? {
            "source" => Purpose::Source,
            "copy" => Purpose::Copy,
            _ => return None,
        };
        Some(Self { purpose, name: parts.next()?.to_owned(), steps: parts.next()?.parse().ok()? })
    }

    /// A tag that no image has yet.
    pub fn new_tag(&self) -> String {
        let purpose = if self.purpose == Purpose::Source { "source" } else { "copy" };
        format!("{REPOSITORY}:{purpose}.{}.{}.{:012x}", self.name, self.steps, time::random() >> 16)
    }

    async fn put(&self, docker: &Docker, id: &str) -> Result<(), ImageError> {
        tag(docker, id, &Reference::parse(&self.new_tag())?).await.map(drop)
    }

    /// Puts this mark in the place of the image's marks for the same name.
    async fn renew(&self, docker: &Docker, image: &ImageInspect) -> Result<(), ImageError> {
        self.put(docker, image.id.as_deref().unwrap_or_default()).await?;
        for (old, _) in marks_of(image).filter(|(_, mark)| mark.name == self.name) {
            drop(remove(docker, old).await); // one more mark does no harm
        }
        Ok(())
    }
}

fn marks_of(image: &ImageInspect) -> impl Iterator<Item = (&String, Mark)> {
    image.repo_tags.iter().flatten().filter_map(|tag| Some((tag, Mark::parse(tag)?)))
}

/// All images of an Engine by their ids, also the steps of builds.
///
/// # Errors
///
/// If the Engine doesn't answer, or refuses.
pub async fn list(docker: &Docker) -> Result<BTreeMap<String, ImageSummary>, EngineError> {
    let options = ListImagesOptions { all: true, digests: true, ..Default::default() };
    let all = docker.list_images(Some(options)).await?.into_iter().map(|mut image| {
        // Older Engines write this in place of an empty list.
        image.repo_tags.retain(|tag| !tag.starts_with("<none>"));
        image.repo_digests.retain(|digest| !digest.starts_with("<none>"));
        // containerd's store lists the name of a pull by digest among the tags.
        image.repo_digests.extend(image.repo_tags.extract_if(.., |tag| tag.contains('@')));
        (image.id.clone(), image)
    });
    Ok(all.collect())
}

/// Removes a name of an image, and with the last one the image. It uses no force, and leaves its ancestors.
///
/// # Errors
///
/// If the Engine doesn't answer, or refuses.
pub async fn remove(docker: &Docker, name: &str) -> Result<(), EngineError> {
    let options = RemoveImageOptions { noprune: true, ..Default::default() };
    found(docker.remove_image(name, Some(options), None).await).map(drop)
}

/// The ancestors of an image that have no name, the nearest first.
pub fn steps_of<'a>(
    all: &'a BTreeMap<String, ImageSummary>,
    id: &str,
) -> impl Iterator<Item = &'a ImageSummary> + use<'a> {
    let ancestors = std::iter::successors(all.get(id), |child| all.get(&child.parent_id)).skip(1);
    ancestors
        .take_while(|ancestor| ancestor.repo_tags.is_empty() && ancestor.repo_digests.is_empty())
        .take(STEPS_MAX)
}

/// An image that is about to be pulled, built or loaded.
pub struct Arrival<'a> {
    docker: &'a Docker,
    /// The ids of the images that the Engine has had before.
    before: BTreeSet<String>,
}

impl<'a> Arrival<'a> {
    /// Notes which images the Engine has before the new one arrives.
    ///
    /// # Errors
    ///
    /// If the Engine doesn't answer, or refuses.
    pub async fn expect(docker: &'a Docker) -> Result<Self, ImageError> {
        Ok(Self { docker, before: list(docker).await?.into_keys().collect() })
    }

    /// Marks the image that `reference` stands for now, unless it was there before without a mark. `name`
    /// is its name in the Compose file.
    ///
    /// # Errors
    ///
    /// If the image has not arrived as a whole, or the Engine doesn't answer.
    pub async fn mark(
        self,
        reference: &str,
        name: &str,
        purpose: Purpose,
    ) -> Result<(), ImageError> {
        let image = inspect_any(self.docker, reference).await;
        if matches!(image, Err(ImageError::Incomplete(_))) {
            drop(remove(self.docker, reference).await); // nothing can use it, and it would only take room
        }
        let image = image?.ok_or(ImageError::Absent)?;
        let id = image.id.as_deref().unwrap_or_default();
        let steps = match marks_of(&image).map(|(_, mark)| mark.steps).max() {
            Some(steps) => steps,
            None if self.before.contains(id) => return Ok(()),
            None if purpose == Purpose::Copy => 0,
            None => steps_of(&list(self.docker).await?, id).count(),
        };
        Mark { name: name_hash(name), purpose, steps }.renew(self.docker, &image).await
    }
}

/// Notes that Portolan has given an image one more name, if it has brought this image.
///
/// # Errors
///
/// If the Engine doesn't answer, or refuses.
pub async fn add_name(docker: &Docker, image: &ImageInspect, name: &str) -> Result<(), ImageError> {
    let name = name_hash(name);
    let marks: Vec<_> = marks_of(image).map(|(_, mark)| mark).collect();
    if marks.is_empty() || marks.iter().any(|mark| mark.name == name) {
        return Ok(());
    }
    Mark { name, purpose: Purpose::Copy, steps: 0 }.renew(docker, image).await
}

/// Keeps an image from being removed for a while, although no project may need it yet.
///
/// # Errors
///
/// If the Engine doesn't have the image any more.
pub async fn hold(docker: &Docker, image: &Image) -> Result<(), ImageError> {
    let found = locate(docker, image).await?.ok_or(ImageError::Absent)?;
    let first = marks_of(&found).next();
    match first {
        Some((_, mark)) => mark.renew(docker, &found).await,
        None => Ok(()),
    }
}
