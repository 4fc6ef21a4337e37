//! The work of `compose pull` and `compose build`. They move tags on a host and change no project. The
//! next `up` sees the moved tags.

use compose::Project;
use engines::images::{Arrival, ImageError, Purpose, ServiceError, pull, push};
use futures::{StreamExt, TryStreamExt, stream};
use model::images::Reference;

use super::build::build;
use super::context::{Context, Worker};
use super::job::{JOBS_AT_ONCE, Job, rounds};
use super::options::{BuildOptions, PullOptions, PullPolicy};
use super::search::Search;

/// Pulls the images of a project. Returns the failures, except those of images that can be built.
///
/// # Errors
///
/// A service has a malformed name of an image, platform or policy.
pub async fn pull_all(
    project: &Project,
    context: &Context<'_>,
    options: &PullOptions,
) -> Result<Vec<ServiceError>, ServiceError> {
    let jobs = rounds(project)?.into_iter().flatten();
    let pulls = stream::iter(jobs).map(|job| async move {
        let error = job.error(Box::pin(pull_one(&job, context, options)).await.err()?);
        if job.builder().is_none() {
            return Some(error);
        }
        context.warn(&format!("{error}. `portolan compose build` can build it"));
        None
    });
    let failures: Vec<_> = pulls.buffer_unordered(JOBS_AT_ONCE).collect().await;
    Ok(failures.into_iter().flatten().collect())
}

async fn pull_one(
    job: &Job<'_>,
    context: &Context<'_>,
    options: &PullOptions,
) -> Result<(), ImageError> {
    let skip = |reason: &str| {
        context.say(job, &format!("skipped, because {reason}"));
        Ok(())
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
        if search.current().await.is_some() {
            return skip("it is present");
        }
    }
    if options.is_dry_run {
        context.say(job, &format!("would be pulled on {}", worker.host));
        return Ok(());
    }
    pull_name(job, context, &worker).await.map(drop)
}

/// Pulls a job's name on the worker, and returns the registry's digest.
pub(super) async fn pull_name(
    job: &Job<'_>,
    context: &Context<'_>,
    worker: &Worker<'_>,
) -> Result<Option<String>, ImageError> {
    let credentials = context.credentials(job).await;
    context.say(job, &format!("pulling on {}", worker.host));
    let pulled = async {
        let arrival = Arrival::expect(&worker.docker).await?;
        let digest = pull(&worker.docker, &job.name, job.platform, credentials.as_ref()).await?;
        arrival.mark(&job.name, &job.name, Purpose::Source).await.map(|()| digest)
    };
    let digest = pulled.await.map_err(|error| error.on(worker.host))?;
    context.say(job, "pulled");
    Ok(digest)
}

/// Builds the images of all services with `build`, and returns how many there are.
///
/// # Errors
///
/// The first build or push that fails. The others end then.
pub async fn build_all(
    project: &Project,
    context: &Context<'_>,
    options: &BuildOptions,
) -> Result<usize, ServiceError> {
    let mut count = 0;
    for mut round in rounds(project)? {
        round.retain(|job| job.builder().is_some());
        count += round.len();
        let builds = stream::iter(round).map(|job| async move {
            Box::pin(build_one(&job, context, options)).await.map_err(|error| job.error(error))
        });
        builds.buffer_unordered(JOBS_AT_ONCE).try_collect::<()>().await?;
    }
    Ok(count)
}

async fn build_one(
    job: &Job<'_>,
    context: &Context<'_>,
    options: &BuildOptions,
) -> Result<(), ImageError> {
    let worker = context.worker(job).await?;
    if options.is_dry_run {
        context.say(job, &format!("would be built on {}", worker.host));
        return Ok(());
    }
    build(job, context, &worker, options).await?;
    if options.pushes && job.can_pull() {
        let tags = job.builder().into_iter().flat_map(|(_, build)| &build.tags);
        for name in std::iter::once(&job.name).chain(tags) {
            let reference = Reference::parse(name)?;
            let credentials = context.keychain.get(&reference, &|text| context.warn(text)).await;
            push(&worker.docker, &reference, credentials.as_ref()).await?;
            context.say(job, &format!("pushed as {name}"));
        }
    }
    Ok(())
}
