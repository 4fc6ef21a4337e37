//! Turns the name of each service's image into fixed bytes, before `up` and `run`.

use std::collections::{BTreeMap, BTreeSet};

use base::time::wall_seconds;
use bollard::models::ImageInspect;
use compose::Project;
use engines::images::{
    ImageError, ServiceError, add_name, copy, deliver, hold, inspect, is_same, locate, platform_of,
    pull_pinned, registry_platforms, tag, tagged_at,
};
use fleet_types::Image;
use fleet_types::template::Credentials;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::build::build;
use super::commands::pull_name;
use super::context::{Context, Worker};
use super::holds::keep_holding;
use super::job::{Job, image_name, jobs_at_once, rounds};
use super::notice::Milestone;
use super::options::{BuildOptions, Options, PullPolicy, Rebuild};
use super::policy::{Rules, Step};
use super::search::{Current, Location, Search, Sighting, stored_image};

/// How many further hosts get an image that no registry has, before it is deployed. The leader keeps
/// the spare copies of all images from then on.
const SPARE_COPIES: usize = 2;

/// The image of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The bytes. If a dry run would pull or build them, it has only the name, the source and the
    /// platforms that follow from the file.
    pub image: Image,
    /// What the hosts need to pull it.
    pub credentials: Option<Credentials>,
    /// Where it came from, or would come from in a dry run.
    pub origin: Origin,
}

/// Where an image came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The stored project has it.
    Stored,
    /// `compose build` or `compose pull` has left it.
    Ordered,
    /// A host had it.
    Found,
    /// The Engine of this machine had it.
    Copied,
    /// It was pulled.
    Pulled,
    /// It was built.
    Built,
}

impl Resolved {
    /// Where the image comes from, in a few words. `None` if the service keeps its own.
    pub fn origin_in_words(&self) -> Option<String> {
        let host = &self.image.source;
        Some(match self.origin {
            Origin::Stored => return None,
            Origin::Ordered if self.image.pulled_at > 0 => {
                format!("from \"compose pull\" on {host}")
            }
            Origin::Ordered => format!("from \"compose build\" on {host}"),
            Origin::Found => format!("found on {host}"),
            Origin::Copied => "sent from this machine".to_owned(),
            Origin::Pulled => format!("pulled on {host}"),
            Origin::Built => format!("built on {host} from this folder"),
        })
    }
}

/// Returns the image of each service, and pulls, builds and copies what is needed for that.
///
/// # Errors
///
/// The first image that can't be had. The work on the others ends then.
pub async fn resolve(
    project: &Project,
    context: &Context<'_>,
    options: &Options,
) -> Result<BTreeMap<String, Resolved>, ServiceError> {
    let (mut images, done) = (BTreeMap::new(), &Mutex::new(Vec::new()));
    let mut holding = Box::pin(keep_holding(context, done));
    for round in rounds(project)? {
        let tasks = stream::iter(round).map(|job| async move {
            match Box::pin(resolve_one(&job, context, options)).await {
                Ok(resolved) => {
                    done.lock().extend((!options.is_dry_run).then(|| resolved.image.clone()));
                    Ok((job, resolved))
                }
                Err(error) => Err(job.error(error)),
            }
        });
        let results: Vec<_> = tokio::select! {
            results = tasks.buffer_unordered(jobs_at_once(project)).try_collect() => results?,
            never = &mut holding => match never {},
        };
        for (job, resolved) in results {
            for service in job.services.iter().filter(|s| project.services.contains_key(&s.name)) {
                let mut resolved = resolved.clone();
                resolved.image.name = image_name(project, service);
                images.insert(service.name.clone(), resolved);
            }
        }
    }
    Ok(images)
}

async fn resolve_one(
    job: &Job<'_>,
    context: &Context<'_>,
    options: &Options,
) -> Result<Resolved, ImageError> {
    let can_build = job.builder().is_some() && options.build != Rebuild::Never;
    let policy = match options.build {
        Rebuild::Always if can_build => PullPolicy::Build,
        _ if options.pull == Some(PullPolicy::Build) && !can_build => job.policy,
        _ => options.pull.unwrap_or(job.policy),
    };
    let rules = Rules { policy, can_pull: job.can_pull(), can_build };
    let worker = context.worker(job).await?;
    let search = Search::take(job, context, &worker).await?;
    let resolver =
        Resolver { job, context, worker: &worker, rules, is_dry_run: options.is_dry_run };
    let (mut image, origin) = resolver.obtain(&search).await?;
    if let Some(warning) =
        search.passed_over(&image, matches!(origin, Origin::Pulled | Origin::Built))
    {
        context.warn(&warning);
    }

    if !options.is_dry_run {
        let is_new = search.stored.as_ref().is_none_or(|stored| stored.id != image.id);
        if is_new && image.digest.is_none() && !context.fleet.is_confined {
            resolver.spread(&image).await;
        }
        image.tags_seen = search.tags_seen(is_new);
        if !matches!(origin, Origin::Stored | Origin::Ordered | Origin::Found) {
            let source = context.engines.connect(&image.source).await?;
            let tagged = inspect(&source, &job.name).await?.and_then(|found| found.id);
            image.tags_seen.extend(tagged.map(|id| (image.source.clone(), id)));
        }
    }
    Box::pin(context.add_platforms(job, &worker, &mut image)).await;
    let credentials = if image.digest.is_some() { context.credentials(job).await } else { None };
    Ok(Resolved { image, credentials, origin })
}

/// Describes what `compose build` or `compose pull` has just put on the worker, for each selected service of the job.
pub(super) async fn order(
    job: &Job<'_>,
    context: &Context<'_>,
    worker: &Worker<'_>,
    pulled: Option<Pulled>,
) -> Result<BTreeMap<String, Image>, ImageError> {
    let rules = Rules { policy: job.policy, can_pull: job.can_pull(), can_build: false };
    let resolver = Resolver { job, context, worker, rules, is_dry_run: false };
    let stored = stored_image(job, context.stored);
    let pulled_at = if pulled.is_some() { wall_seconds() } else { 0 };
    let image = resolver.fresh(stored.as_ref(), pulled.and_then(|pulled| pulled.digest)).await?;
    let image = Image { pulled_at, resolved_at: wall_seconds(), ..image };

    let selected = job.services.iter().filter(|own| job.project.services.contains_key(&own.name));
    Ok(selected.map(|service| (service.name.clone(), image.clone())).collect())
}

/// The result of a pull.
pub(super) struct Pulled {
    pub(super) digest: Option<String>,
}

/// The work on one image.
struct Resolver<'a> {
    job: &'a Job<'a>,
    context: &'a Context<'a>,
    worker: &'a Worker<'a>,
    rules: Rules,
    is_dry_run: bool,
}

impl Resolver<'_> {
    /// Takes the steps of the policy until one of them gives an image.
    async fn obtain(&self, search: &Search<'_>) -> Result<(Image, Origin), ImageError> {
        let mut current = search.current(self.rules.can_build).await;
        if let Some(Current::Tagged(seen)) = &current
            && self.context.is_wrong_variant(self.job, self.worker, seen).await
        {
            current = search.stored.clone().map(Current::Stored);
        }
        let pulled_at = match &current {
            None => None,
            Some(Current::Stored(image) | Current::Ordered(image)) => Some(image.pulled_at),
            Some(Current::Tagged(sighting)) => Some(tagged_at(&sighting.image)),
            Some(Current::Outdated | Current::OutOfReach) => Some(wall_seconds()),
        };
        let steps = self.rules.steps(pulled_at.map(|time| wall_seconds().saturating_sub(time)));
        let Self { job, context, .. } = *self;
        for (index, step) in steps.iter().enumerate() {
            match (step, &current) {
                (Step::Use, Some(Current::Stored(image))) => {
                    return Box::pin(self.reuse(image)).await;
                }
                (Step::Use, Some(Current::Tagged(sighting))) => return self.adopt(sighting).await,
                (Step::Use, Some(Current::Ordered(image))) => {
                    return Ok((self.take_order(image).await, Origin::Ordered));
                }
                (Step::Use, Some(Current::OutOfReach)) => {
                    let cure = "its last build is on a host that is down, so build it again with `up --build`";
                    return Err(ImageError::Missing { name: job.name.clone(), cure });
                }
                (Step::Use, None) => {}
                (Step::Pull, _) if self.is_dry_run => return Ok(self.foresee(Origin::Pulled)),
                (Step::Pull, _) => match Box::pin(self.pull(search.stored.as_ref())).await {
                    Ok(image) => return Ok((image, Origin::Pulled)),
                    Err(error) if index + 1 == steps.len() => return Err(error),
                    Err(error) => context.say(job, &format!("going on without a pull: {error}")),
                },
                (Step::Build, _) | (Step::Use, Some(Current::Outdated)) => {
                    return self.build(search.stored.as_ref()).await;
                }
            }
        }
        let cure = if job.builder().is_some() {
            "run `portolan compose build`, or leave out `--no-build`"
        } else if self.rules.can_pull {
            "the pull policy forbids a pull, so pass `--pull missing` or load it on a host"
        } else {
            "build or load it on a host"
        };
        Err(ImageError::Missing { name: job.name.clone(), cure })
    }

    /// Takes the stored image. If its build for a platform is lost, it is built again, or else loses that platform.
    async fn reuse(&self, stored: &Image) -> Result<(Image, Origin), ImageError> {
        let lost = self.context.lost_builds(stored).await;
        for platform in &lost {
            self.context.say(self.job, &format!("no working host has the build for {platform}"));
        }
        if self.rules.can_build && !lost.is_disjoint(&self.job.host_platforms()) {
            return self.build(Some(stored)).await;
        }
        let mut image = stored.clone();
        // An empty set would stand for all platforms.
        if lost != stored.platforms {
            image.platforms = &stored.platforms - &lost;
        }
        Ok((image, Origin::Stored))
    }

    /// Keeps an ordered image on its host, which may have been about to remove it. One from a registry can come again.
    async fn take_order(&self, image: &Image) -> Image {
        if !self.is_dry_run {
            let held =
                async { hold(&self.context.engines.connect(&image.source).await?, image).await };
            if let Err(error) = held.await {
                tracing::debug!(image.name, %error, "cannot hold an image");
            }
        }
        image.clone()
    }

    async fn build(&self, stored: Option<&Image>) -> Result<(Image, Origin), ImageError> {
        if self.is_dry_run {
            return Ok(self.foresee(Origin::Built));
        }
        build(self.job, self.context, self.worker, &BuildOptions::default()).await?;
        Ok((self.fresh(stored, None).await?, Origin::Built))
    }

    async fn pull(&self, stored: Option<&Image>) -> Result<Image, ImageError> {
        let worker = self.context.puller(self.job, self.worker).await?;
        let (worker, digest) = pull_name(self.job, self.context, worker).await?;
        let image = Resolver { worker: &worker, ..*self }.fresh(stored, digest).await?;
        Ok(Image { pulled_at: wall_seconds(), ..image })
    }

    /// Returns what a dry run knows of an image that would be pulled or built.
    fn foresee(&self, origin: Origin) -> (Image, Origin) {
        let (milestone, verb) = if origin == Origin::Built {
            (Milestone::Building, "built")
        } else {
            (Milestone::Pulling, "pulled")
        };
        self.context.reach(
            self.job,
            milestone,
            &format!("would be {verb} on {}", self.worker.host),
        );
        let platforms = if origin == Origin::Built {
            let further = self.context.further_builders(self.job, self.worker).into_iter();
            further.chain([self.worker.host]).map(|host| self.context.platform(host)).collect()
        } else {
            self.job.demanded().into_iter().collect()
        };
        let image = Image {
            name: self.job.name.clone(),
            platforms,
            source: self.worker.host.to_owned(),
            ..Image::default()
        };
        (image, origin)
    }

    /// Describes what the worker has just pulled or built. If these are the stored bytes, the stored
    /// description stays, so that no container is replaced.
    async fn fresh(
        &self,
        stored: Option<&Image>,
        digest: Option<String>,
    ) -> Result<Image, ImageError> {
        let found = inspect(&self.worker.docker, &self.job.name).await?;
        let found = found.ok_or_else(|| ImageError::Absent.on(self.worker.host))?;
        if let Some(stored) = stored.filter(|stored| is_same(&found, stored)) {
            return Ok(Image { source: self.worker.host.to_owned(), ..stored.clone() });
        }
        let mut image = self.describe(&found);
        if let Some(digest) = digest {
            let digest = format!("{}@{digest}", self.job.reference.repository());
            self.confirm(&mut image, &digest).await;
            // The pull has proved it, even if only a mirror answers.
            image.digest = Some(digest);
        }
        Ok(image)
    }

    /// Takes the image at which the name points on some Engine.
    async fn adopt(&self, sighting: &Sighting<'_>) -> Result<(Image, Origin), ImageError> {
        let mut image = self.describe(&sighting.image);
        image.pulled_at = tagged_at(&sighting.image);
        if let Some(digest) = self.job.claimed_digest(&sighting.image) {
            self.confirm(&mut image, &digest).await;
        }
        match sighting.location {
            Location::Host(host) => {
                if !self.is_dry_run {
                    let held =
                        async { hold(&self.context.engines.connect(host).await?, &image).await };
                    held.await.map_err(|error| error.on(host))?;
                }
                Ok((Image { source: host.to_owned(), ..image }, Origin::Found))
            }
            Location::Local(docker) => Ok((self.upload(docker, image).await?, Origin::Copied)),
        }
    }

    /// Brings an image of this machine to a host, and moves the tag there as a pull would.
    async fn upload(&self, local: &bollard::Docker, image: Image) -> Result<Image, ImageError> {
        let (job, context) = (self.job, self.context);
        let Some(&host) = context.hosts(&image.platforms).first() else {
            return Err(ImageError::NoHost { name: image.name, platforms: image.platforms });
        };
        let image = Image { source: host.to_owned(), ..image };
        if self.is_dry_run {
            context.say(job, &format!("would be copied from this machine to {host}"));
            return Ok(image);
        }
        let transfer = async {
            let docker = context.engines.connect(host).await?;
            context.say(job, &format!("copying from this machine to {host}"));
            let may_pull = image.digest.is_some() && self.rules.policy != PullPolicy::Never;
            let credentials = if may_pull { context.credentials(job).await } else { None };
            if !may_pull || pull_pinned(&docker, &image, credentials.as_ref()).await.is_err() {
                let bytes = copy(local, &docker, &image).await?;
                context
                    .say(job, &format!("copied to {host} ({})", units::size::in_sentence(bytes)));
            }
            let found = locate(&docker, &image).await?.ok_or(ImageError::Altered)?;
            tag(&docker, found.id.as_deref().unwrap_or_default(), &job.reference).await?;
            add_name(&docker, &found, &job.name).await?;
            hold(&docker, &image).await
        };
        match transfer.await {
            Ok(()) => Ok(image),
            Err(error) => Err(error.on(host)),
        }
    }

    /// Describes an image as if only the worker had it.
    fn describe(&self, found: &ImageInspect) -> Image {
        let volumes = found.config.iter().flat_map(|config| config.volumes.iter().flatten());
        let ports = found.config.iter().flat_map(|config| config.exposed_ports.iter().flatten());
        let own = Some(platform_of(found)).filter(|platform| !platform.os.is_empty());
        Image {
            name: self.job.name.clone(),
            id: found.id.clone().unwrap_or_default(),
            platforms: own.into_iter().collect(),
            volumes: volumes.cloned().collect(),
            ports: ports.filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).collect(),
            source: self.worker.host.to_owned(),
            resolved_at: wall_seconds(),
            ..Image::default()
        }
    }

    /// Adds the digest and its platforms to the image, if the registry has this digest.
    async fn confirm(&self, image: &mut Image, digest: &str) {
        let credentials = self.context.credentials(self.job).await;
        let listed = registry_platforms(&self.worker.docker, digest, credentials.as_ref()).await;
        if let Some(listed) = listed {
            image.digest = Some(digest.to_owned());
            if self.job.demanded().is_none() {
                image.platforms.extend(listed);
            }
        }
    }

    /// Copies an image to further hosts. A failure only costs that reserve.
    async fn spread(&self, image: &Image) {
        let mut hosts = self.context.hosts(&image.platforms);
        hosts.retain(|host| *host != image.source);
        let hosts: BTreeSet<&str> = hosts.into_iter().take(SPARE_COPIES).collect();
        let copies = hosts.into_iter().map(|host| async move {
            match deliver(self.context.engines, image, host, &[]).await {
                Ok(0) => {}
                Ok(n) => self
                    .context
                    .say(self.job, &format!("copied to {host} ({})", units::size::in_sentence(n))),
                Err(error) => self.context.warn(&format!("{host} got no spare copy: {error}")),
            }
        });
        futures::future::join_all(copies).await;
    }
}
