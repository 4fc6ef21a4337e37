//! What `up`, `run`, `pull` and `build` share to get the images of a project.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anyhow::Result;
use base::environment::{all_variables, environment};
use bollard::Docker;
use compose::Project;
use deploy::images::{Context, Keychain, Notice, Options, PullPolicy, Rebuild, Resolved, resolve};
use model::api::{FleetView, ProjectView};

use super::fleet::Fleet;
use super::invocation::{Invocation, ProgressStyle};
use crate::cli::console::Console;

/// How long this machine's Engine may take to answer, in seconds.
const LOCAL_SECONDS_MAX: u64 = 120;

/// The values of `--pull`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum PullFlag {
    Always,
    Missing,
    Never,
    Policy,
}

/// The flags of `up` and `run` that concern images.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct ImageFlags {
    /// Build the images before starting containers.
    #[arg(long)]
    build: bool,
    /// Don't build an image, even if it is missing.
    #[arg(long, conflicts_with = "build")]
    no_build: bool,
    /// When to pull images. By default, each service's `pull_policy` decides.
    #[arg(long, value_name = "when", default_value = "policy")]
    pull: PullFlag,
    /// Don't report pulls and copies of images.
    #[arg(long)]
    quiet_pull: bool,
    /// Don't show the output of builds.
    #[arg(long)]
    quiet_build: bool,
}

/// The fleet, and what it has of a project.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) hosts: &'a FleetView,
    /// The stored project, if it is deployed.
    pub(super) stored: Option<&'a ProjectView>,
}

/// Which progress is left out. Warnings are always shown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quiet {
    /// The lines that say what happens to an image.
    pub(super) steps: bool,
    /// The output of builds.
    pub(super) builds: bool,
}

impl Quiet {
    /// Follows a command's `--quiet` and the shared `--progress`.
    pub(super) fn of(invocation: &Invocation, is_quiet: bool) -> Self {
        let is_quiet = is_quiet || invocation.progress() == ProgressStyle::Quiet;
        Self { steps: is_quiet, builds: is_quiet }
    }
}

/// Returns the image of each service of `project`, and pulls, builds and copies what is needed for that.
/// With `--dry-run`, it only says what it would do.
pub(super) async fn for_up(
    invocation: &Invocation,
    flags: &ImageFlags,
    project: &Project,
    destination: Destination<'_>,
    console: &mut Console<'_>,
) -> Result<BTreeMap<String, Resolved>> {
    let options = Options {
        build: match (flags.build, flags.no_build) {
            (true, _) => Rebuild::Always,
            (_, true) => Rebuild::Never,
            _ => Rebuild::IfNeeded,
        },
        pull: match flags.pull {
            PullFlag::Always => Some(PullPolicy::Always),
            PullFlag::Missing => Some(PullPolicy::Missing),
            PullFlag::Never => Some(PullPolicy::Never),
            PullFlag::Policy => None,
        },
        is_dry_run: invocation.dry_run,
    };
    let quiet = Quiet {
        steps: Quiet::of(invocation, flags.quiet_pull).steps,
        builds: Quiet::of(invocation, flags.quiet_build).builds,
    };
    let work = async |context: &Context<'_>| resolve(project, context, &options).await;
    Ok(with_context(destination, quiet, console, work).await?)
}

/// Reads what the fleet has of a project, and does some work on its images.
pub(super) async fn on_fleet<T>(
    invocation: &Invocation,
    project: &Project,
    quiet: Quiet,
    console: &mut Console<'_>,
    work: impl AsyncFnOnce(&Context<'_>) -> T,
) -> Result<T> {
    let fleet = invocation.fleet()?;
    let (hosts, stored) = tokio::try_join!(fleet.hosts(), fleet.project(&project.name))?;
    let destination = Destination { fleet: &fleet, hosts: &hosts, stored: stored.as_ref() };
    Ok(with_context(destination, quiet, console, work).await)
}

async fn with_context<T>(
    Destination { fleet, hosts, stored }: Destination<'_>,
    quiet: Quiet,
    console: &mut Console<'_>,
    work: impl AsyncFnOnce(&Context<'_>) -> T,
) -> T {
    let stored = stored.map(|view| &view.project);
    let services = stored.iter().flat_map(|project| &project.services);
    let images = services.map(|(name, service)| (name.clone(), service.image.clone())).collect();
    let local = fleet.is_remote().then(local_engine).flatten();
    let console = RefCell::new(console);
    let progress = |notice: Notice<'_>| {
        let is_hidden = match notice {
            Notice::Step { .. } => quiet.steps,
            Notice::Output { .. } => quiet.builds,
            Notice::Warning(_) => false,
        };
        if !is_hidden {
            // A closed standard error is no reason to abandon a pull or a build.
            drop(console.borrow_mut().print_error(notice));
        }
    };
    let context = Context {
        engines: fleet,
        fleet: hosts,
        home: stored.map_or(&hosts.server, |project| &project.home),
        stored: &images,
        local: local.as_ref(),
        keychain: &Keychain::new(all_variables().collect()),
        progress: &progress,
    };
    Box::pin(work(&context)).await
}

/// Returns a client of this machine's Engine, if it has a Unix socket.
fn local_engine() -> Option<Docker> {
    let address = environment().docker_host.unwrap_or_else(|| "unix:///var/run/docker.sock".into());
    let socket = address.strip_prefix("unix://")?;
    Docker::connect_with_unix(socket, LOCAL_SECONDS_MAX, bollard::API_DEFAULT_VERSION).ok()
}
