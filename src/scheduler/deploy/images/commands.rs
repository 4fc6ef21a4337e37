//! The work of `compose pull`, `build` and `push`, which change no container. The first two return their images,
//! which the cluster has to remember for the next `up`.

use std::collections::BTreeMap;

use compose::Project;
use engines::images::{Arrival, ImageError, Purpose, ServiceError, pull, push, registry_digest};
use fleet_types::Image;
use fleet_types::images::{DOCKER_HUB, Reference};
use futures::{StreamExt, TryStreamExt, stream};

use super::build::build;
use super::context::{Context, Worker};
use super::job::{Job, jobs_at_once, rounds};
use super::notice::Milestone;
use super::options::{BuildOptions, PullOptions, PullPolicy};
use super::resolve::{Pulled, order};
use super::search::Search;

/// On how many further hosts a pull is tried.
const OTHER_PULLERS_MAX: usize = 3;

/// The images that a command has got for the next `up`, by service.
pub type Ordered = BTreeMap<String, Image>;

/// Pulls the images of a project. Returns them, and the failures, except those of images that can be built.
///
/// # Errors
///
/// A service has a malformed name of an image, platform or policy.
pub async fn pull_all(
    project: &Project,
    context: &Context<'_>,
    options: &PullOptions,
) -> Result<(Ordered, Vec<ServiceError>), ServiceError> {
    let jobs = rounds(project)?.into_iter().flatten();
    let pulls = stream::iter(jobs).map(|job| async move {
        let pulled = Box::pin(pull_one(&job, context, options)).await;
        match pulled.map_err(|error| job.error(error)) {
            Err(error) if job.builder().is_some() => {
                context.warn(&format!("{error}. `portolan compose build` can build it"));
                Ok(Ordered::new())
            }
            result => result,
        }
    });

    let mut ordered = Ordered::new();
    let mut failures = Vec::new();
    for result in pulls.buffer_unordered(jobs_at_once(project)).collect::<Vec<_>>().await {
        match result {
            Ok(images) => ordered.extend(images),
            Err(error) => failures.push(error),
        }
    }
    Ok((ordered, failures))
}

async fn pull_one(
    job: &Job<'_>,
    context: &Context<'_>,
    options: &PullOptions,
) -> Result<Ordered, ImageError> {
    let skip = |reason: &str| {
        context.say(job, &format!("skipped, because {reason}"));
        Ok(Ordered::new())
    };
    if !job.can_pull() || (options.ignores_buildable && job.builder().is_some()) {
        return skip("it is built");
    }
    let policy = options.policy.unwrap_or(job.policy);
    if matches!(policy, PullPolicy::Never | PullPolicy::Build) {
        return skip("of its pull_policy");
    }
    let worker = context.worker(job).await?;
    // As in Compose, the default policy doesn't keep this command from pulling, nor does any policy
    // keep it from pulling `latest`.
    let is_stated =
        options.policy.is_some() || job.services.iter().all(|s| !s.pull_policy.is_empty());
    let is_latest = job.reference.tag.as_deref() == Some("latest");
    if policy == PullPolicy::Missing && is_stated && !is_latest {
        let search = Search::take(job, context, &worker).await?;
        if search.current(false).await.is_some() {
            return skip("it is present");
        }
    }
    let worker = context.puller(job, &worker).await?;
    if options.is_dry_run {
        context.reach(job, Milestone::Pulling, &format!("would be pulled on {}", worker.host));
        return Ok(Ordered::new());
    }
    let (worker, digest) = pull_name(job, context, worker).await?;
    order(job, context, &worker, Some(Pulled { digest })).await
}

/// Pulls a job's name on the worker, or on another host if it arrives incomplete there. Returns the host that has it,
/// and the registry's digest.
pub(super) async fn pull_name<'a>(
    job: &Job<'_>,
    context: &Context<'a>,
    mut worker: Worker<'a>,
) -> Result<(Worker<'a>, Option<String>), ImageError> {
    let credentials = context.credentials(job).await;
    let mut others = context.hosts(&[context.platform(worker.host)].into());
    others.retain(|host| *host != worker.host);
    let mut others = others.into_iter().take(OTHER_PULLERS_MAX);

    loop {
        context.reach(job, Milestone::Pulling, &format!("pulling on {}", worker.host));
        let pulled = async {
            let arrival = Arrival::expect(&worker.docker).await?;
            let digest =
                pull(&worker.docker, &job.name, job.platform, credentials.as_ref()).await?;
            arrival.mark(&job.name, &job.name, Purpose::Source).await.map(|()| digest)
        };
        match (Box::pin(pulled).await, others.next()) {
            (Ok(digest), _) => {
                context.reach(job, Milestone::Pulled, "pulled");
                return Ok((worker, digest));
            }
            (Err(ImageError::Incomplete(_)), Some(host)) => {
                context.say(job, &format!("{} has stored only a part of it", worker.host));
                worker = context.worker_on(host).await?;
            }
            (Err(error), _) => return Err(error.on(worker.host)),
        }
    }
}

/// Builds the images of all services with `build`, and returns them.
///
/// # Errors
///
/// The first build or push that fails. The others end then.
pub async fn build_all(
    project: &Project,
    context: &Context<'_>,
    options: &BuildOptions,
) -> Result<Ordered, ServiceError> {
    let mut ordered = Ordered::new();
    for mut round in rounds(project)? {
        round.retain(|job| job.builder().is_some());
        let builds = stream::iter(round).map(|job| async move {
            Box::pin(build_one(&job, context, options)).await.map_err(|error| job.error(error))
        });
        let built: Vec<_> = builds.buffer_unordered(jobs_at_once(project)).try_collect().await?;
        ordered.extend(built.into_iter().flatten());
    }
    Ok(ordered)
}

async fn build_one(
    job: &Job<'_>,
    context: &Context<'_>,
    options: &BuildOptions,
) -> Result<Ordered, ImageError> {
    let worker = context.worker(job).await?;
    if options.is_dry_run {
        for host in context.further_builders(job, &worker).into_iter().chain([worker.host]) {
            context.reach(job, Milestone::Building, &format!("would be built on {host}"));
        }
        return Ok(Ordered::new());
    }

    build(job, context, &worker, options).await?;
    if options.only_checks {
        return Ok(Ordered::new());
    }
    if options.pushes && job.can_pull() {
        push_tags(job, context, &worker).await?;
    }
    order(job, context, &worker, None).await
}

/// Pushes the images of the services that have both `build` and `image`. Returns the failures.
///
/// # Errors
///
/// A service has a malformed name of an image, platform or policy.
pub async fn push_all(
    project: &Project,
    context: &Context<'_>,
    is_dry_run: bool,
) -> Result<Vec<ServiceError>, ServiceError> {
    let pushes = stream::iter(own_jobs(project)?).map(|job| async move {
        if job.builder().is_none() || !job.can_pull() {
            context.say(&job, "skipped, because only a service with `build` and `image` is pushed");
            return None;
        } else if is_dry_run {
            context.say(&job, "would be pushed");
            return None;
        }
        let pushed = async { push_tags(&job, context, &context.worker(&job).await?).await };
        Some(job.error(Box::pin(pushed).await.err()?))
    });
    let failures: Vec<_> = pushes.buffer_unordered(jobs_at_once(project)).collect().await;
    Ok(failures.into_iter().flatten().collect())
}

async fn push_tags(
    job: &Job<'_>,
    context: &Context<'_>,
    worker: &Worker<'_>,
) -> Result<(), ImageError> {
    if job.host_platforms().len() > 1 {
        let platform = context.platform(worker.host);
        context
            .warn(&format!("of its `build.platforms`, {} is pushed only for {platform}", job.name));
    }
    let tags = job.builder().into_iter().flat_map(|(_, build)| &build.tags);
    for name in std::iter::once(&job.name).chain(tags) {
        let reference = Reference::parse(name)?;
        let credentials = context.keychain.get(&reference, &|text| context.warn(text)).await;
        push(&worker.docker, &reference, credentials.as_ref()).await?;
        context.reach(job, Milestone::Pushed, &format!("pushed as {name}"));
    }
    Ok(())
}

/// Returns the full name of each service's `image` with the digest that its registry has for it, by service.
///
/// # Errors
///
/// The first image that its registry doesn't describe.
pub async fn with_digests(
    project: &Project,
    context: &Context<'_>,
) -> Result<BTreeMap<String, String>, ServiceError> {
    let mut names = BTreeMap::new();
    for job in own_jobs(project)?.filter(Job::can_pull) {
        let name = Box::pin(with_digest(&job, context)).await.map_err(|error| job.error(error))?;
        names.extend(job.services.iter().map(|service| (service.name.clone(), name.clone())));
    }
    Ok(names)
}

async fn with_digest(job: &Job<'_>, context: &Context<'_>) -> Result<String, ImageError> {
    let mut name = job.reference.repository();
    if job.reference.registry == DOCKER_HUB {
        name = format!("{DOCKER_HUB}/{}{name}", if name.contains('/') { "" } else { "library/" });
    }
    if let Some(digest) = &job.reference.digest {
        return Ok(format!("{name}@{digest}"));
    }
    let (worker, credentials) = (context.worker(job).await?, context.credentials(job).await);
    let digest = registry_digest(&worker.docker, &job.name, credentials.as_ref()).await?;
    Ok(format!("{name}:{}@{digest}", job.reference.tag.as_deref().unwrap_or("latest")))
}

/// The jobs of the selected services, without those that only their builds need.
fn own_jobs(project: &Project) -> Result<impl Iterator<Item = Job<'_>>, ServiceError> {
    let jobs = rounds(project)?.into_iter().flatten();
    Ok(jobs.filter(|job| job.services.iter().any(|own| project.services.contains_key(&own.name))))
}
