//! Finds the image that a name stands for now, before anything is pulled or built.
//!
//! On one host, that is the image with this tag. On a fleet it is the stored image, until a user
//! moves the tag on an Engine where users work: the worker, the image's source, the server that the
//! command talks to, or this machine. An unchanged `up` asks each of them once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bollard::Docker;
use bollard::models::ImageInspect;
use engines::images::{
    ImageError, created_at, inspect, is_same, locate, platform_of, registry_platforms,
};
use fleet_types::Image;
use fleet_types::images::Reference;
use futures::future::join_all;

use super::context::{Context, Worker};
use super::job::{Job, any_service};
use super::policy::{changed_at, has_moved};

/// How many further hosts are asked for an image.
pub(super) const HOSTS_MAX: usize = 16;
/// How long an Engine other than the worker's may take to answer.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(super) enum Location<'a> {
    Host(&'a str),
    /// The Engine of this machine.
    Local(&'a Docker),
}

/// The image at which the name points on one Engine.
#[derive(Clone, Debug)]
pub(super) struct Sighting<'a> {
    pub(super) location: Location<'a>,
    /// The Engine's key in [`Image::tags_seen`].
    engine: String,
    pub(super) image: ImageInspect,
}

#[derive(Debug)]
pub(super) enum Current<'a> {
    Stored(Image),
    Tagged(Box<Sighting<'a>>),
}

/// What the Engines where users work have under a name.
#[derive(Debug)]
pub(super) struct Search<'a> {
    job: &'a Job<'a>,
    context: &'a Context<'a>,
    worker: &'a Worker<'a>,
    /// What the stored project has for this name and platform.
    pub(super) stored: Option<Image>,
    /// The keys of the Engines that have answered.
    answered: BTreeSet<String>,
    /// The worker's comes first, and this machine's last.
    sightings: Vec<Sighting<'a>>,
}

impl<'a> Search<'a> {
    pub(super) async fn take(
        job: &'a Job<'a>,
        context: &'a Context<'a>,
        worker: &'a Worker<'a>,
    ) -> Result<Self, ImageError> {
        let stored = stored_image(job, context.stored);
        let source = stored.as_ref().map(|image| image.source.as_str());
        let mut hosts = context.hosts(&job.host_platforms());
        hosts.retain(|&h| h != worker.host && (h == context.fleet.server || Some(h) == source));
        let others =
            hosts.into_iter().map(Location::Host).chain(context.local.map(Location::Local));
        let (own, others) = futures::join!(
            inspect(&worker.docker, &job.name),
            join_all(others.map(|location| look(context, location, &job.name)))
        );
        let own = own.map_err(|error| error.on(worker.host))?;
        let own = (Location::Host(worker.host), worker.host.to_owned(), own);
        let mut search =
            Self { job, context, worker, stored, answered: BTreeSet::new(), sightings: Vec::new() };
        for (location, engine, image) in std::iter::once(own).chain(others.into_iter().flatten()) {
            search.answered.insert(engine.clone());
            search.sightings.extend(image.map(|image| Sighting { location, engine, image }));
        }
        Ok(search)
    }

    /// Returns the image that the name stands for, or `None` if it is missing.
    pub(super) async fn current(&self) -> Option<Current<'a>> {
        if let Some(stored) = &self.stored {
            let moved = self.usable().filter(|seen| has_moved(stored, &seen.engine, &seen.image));
            if let Some(latest) = moved.max_by_key(|seen| changed_at(&seen.image)) {
                return Some(Current::Tagged(Box::new(latest.clone())));
            }
            // If the stored image was deleted everywhere, the tags that remain are stale.
            let source = self.source_of(stored).await?;
            return Some(Current::Stored(Image { source, ..stored.clone() }));
        }
        let is_local = |seen: &&Sighting<'_>| matches!(seen.location, Location::Local(_));
        let on_host = match self.usable().find(|seen| !is_local(seen)) {
            Some(seen) => Some(seen.clone()),
            None => self.search().await,
        };
        let local = self.sightings.iter().find(is_local);
        if let Some(local) = local.filter(|local| on_host.is_none() && !self.fits(local)) {
            let platform = platform_of(&local.image);
            self.context.say(self.job, &format!("this machine has it only for {platform}"));
        }
        let chosen = match (local.filter(|local| self.fits(local)), on_host) {
            (Some(local), Some(on_host)) if !self.supersedes(local, &on_host).await => on_host,
            (Some(local), _) => local.clone(),
            (None, on_host) => on_host?,
        };
        Some(Current::Tagged(Box::new(chosen)))
    }

    /// Whether this machine has built the image after the one that a host has kept, as it does after
    /// `down`. A newer image that was merely pulled here must not upgrade a database there.
    async fn supersedes(&self, local: &Sighting<'_>, on_host: &Sighting<'_>) -> bool {
        if created_at(&local.image) <= created_at(&on_host.image) {
            return false;
        }
        let Some(digest) = self.job.claimed_digest(&local.image) else { return true };
        let credentials = self.context.credentials(self.job).await;
        registry_platforms(&self.worker.docker, &digest, credentials.as_ref()).await.is_none()
    }

    /// Returns the value of [`Image::tags_seen`] for the result. `is_new` says whether that result
    /// replaces the stored image.
    pub(super) fn tags_seen(&self, is_new: bool) -> BTreeMap<String, String> {
        let seen = |engine: &String| {
            let sighting = self.sightings.iter().find(|seen| seen.engine == *engine);
            let tagged = sighting.and_then(|seen| seen.image.id.clone());
            // A host that is still fetching the replaced image will give the free tag to that one.
            let expected = self.stored.as_ref().and_then(|stored| {
                if is_new { Some(&stored.id) } else { stored.tags_seen.get(engine) }.cloned()
            });
            (engine.clone(), tagged.or(expected).unwrap_or_default())
        };
        self.answered.iter().map(seen).collect()
    }

    fn usable(&self) -> impl Iterator<Item = &Sighting<'a>> {
        self.sightings.iter().filter(|seen| self.fits(seen))
    }

    /// Whether the service could run this variant of the image.
    fn fits(&self, sighting: &Sighting<'_>) -> bool {
        let platform = platform_of(&sighting.image);
        // The worker's build stands for those of all platforms.
        let is_further_build = self.job.host_platforms().len() > 1
            && platform != self.context.platform(self.worker.host);
        !is_further_build
            && self.job.demanded().is_none_or(|demanded| demanded == platform)
            && (matches!(sighting.location, Location::Host(_))
                || !self.context.hosts(&[platform].into()).is_empty())
    }

    /// Returns the newest image with the name on the other hosts.
    async fn search(&self) -> Option<Sighting<'a>> {
        let mut hosts = self.context.hosts(&self.job.host_platforms());
        hosts.retain(|host| !self.answered.contains(*host));
        hosts.truncate(HOSTS_MAX);
        let looks =
            hosts.into_iter().map(|h| look(self.context, Location::Host(h), &self.job.name));
        let answers = join_all(looks).await.into_iter().flatten();
        let sightings = answers.filter_map(|(location, engine, image)| {
            Some(Sighting { location, engine, image: image? })
        });
        let usable = sightings.filter(|seen| self.fits(seen));
        usable.min_by_key(|seen| std::cmp::Reverse(created_at(&seen.image)))
    }

    /// Returns a host that can give the stored image, or `None` if the image was deleted everywhere.
    async fn source_of(&self, stored: &Image) -> Option<String> {
        let is_on_source =
            |s: &Sighting<'_>| s.engine == stored.source && is_same(&s.image, stored);
        if stored.digest.is_some() || self.sightings.iter().any(is_on_source) {
            return Some(stored.source.clone());
        }
        let mut hosts = self.context.hosts(&stored.platforms);
        hosts.sort_by_key(|host| *host != stored.source);
        let is_complete =
            hosts.len() <= HOSTS_MAX && hosts.first() == Some(&stored.source.as_str());
        hosts.truncate(HOSTS_MAX);
        let asks = hosts.iter().map(|&host| async move {
            let ask = async { locate(&self.context.engines.connect(host).await?, stored).await };
            Some(tokio::time::timeout(ANSWER_TIME_MAX, ask).await.ok()?.ok()?.is_some())
        });
        let answers = join_all(asks).await;
        if let Some((host, _)) = hosts.iter().zip(&answers).find(|(_, has)| **has == Some(true)) {
            return Some((*host).to_owned());
        }
        // A host that was not asked may still run it, and a new image would replace its containers.
        let is_gone = !self.context.fleet.hosts.contains_key(&stored.source)
            || (is_complete && answers.iter().all(Option::is_some));
        (!is_gone).then(|| stored.source.clone())
    }
}

/// Returns the latest image that a service has stored under the job's name, for the job's platform.
fn stored_image(job: &Job<'_>, stored: &BTreeMap<String, Image>) -> Option<Image> {
    let demanded = job.demanded();
    let is_own = |name: &String| job.services.iter().any(|service| service.name == *name);
    let fitting = stored.iter().filter(|(service, image)| {
        // The image of a service with another `platform` is narrowed to that platform.
        let is_alike = any_service(job.project, service)
            .is_some_and(|other| other.platform == job.services[0].platform);
        (is_own(service) || is_alike)
            && Reference::parse(&image.name).is_ok_and(|name| name == job.reference)
            && demanded.as_ref().is_none_or(|platform| image.platforms.contains(platform))
    });
    let (_, image) = fitting.max_by_key(|(service, image)| (image.resolved_at, is_own(service)))?;
    let platforms = demanded.map_or_else(|| image.platforms.clone(), |platform| [platform].into());
    Some(Image { platforms, ..image.clone() })
}

/// Asks an Engine for a name. Returns the Engine's key and the image, or `None` without an answer.
async fn look<'a>(
    context: &Context<'_>,
    location: Location<'a>,
    name: &str,
) -> Option<(Location<'a>, String, Option<ImageInspect>)> {
    let ask = async {
        let (engine, docker) = match location {
            Location::Host(host) => (host.to_owned(), context.engines.connect(host).await.ok()?),
            Location::Local(docker) => {
                (format!("engine:{}", docker.info().await.ok()?.id?), docker.clone())
            }
        };
        Some((location, engine, inspect(&docker, name).await.ok()?))
    };
    tokio::time::timeout(ANSWER_TIME_MAX, ask).await.ok()?
}
