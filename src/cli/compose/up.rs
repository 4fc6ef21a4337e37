//! `compose up`, and `create`, which is `up --no-start`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE, FAILED};
use compose::Project;
use deploy::{ChangeRequest, Fleet, FleetSnapshot, UpOptions};
use fleet_types::api::ProjectView;
use fleet_types::ingress::NameView;
use fleet_types::outcome::Expectation;
use tokio::time::{Instant, sleep};

use super::conversion::Conversions;
use super::deployment::{Accept, confirm_take_over, parse_count, parse_timeout, wait_seconds};
use super::foreground::Attached;
use super::home::print_strays;
use super::images::ImageFlags;
use super::invocation::{Invocation, ProgressStyle};
use super::linked_folder::load_for_deployment;
use super::peers;
use super::progress::{Ending, carry_out_in_style, print_dry_run};
use super::removal::Steps;
use super::renewal::Renewal;
use super::subnets;

/// How long `up` waits for the DNS records, and the pause between its reads.
const DNS_MAX: Duration = Duration::from_secs(10);
const DNS_PAUSE: Duration = Duration::from_millis(250);

/// Deploys or updates the project.
///
/// Without --detach, it then attaches to the containers, and prints their output and their exits. If its reader is slow,
/// up to 256 MiB wait in a temporary file in TMPDIR or /var/tmp. The containers block beyond that, and while this command is
/// suspended or cut off.
///
/// Ctrl-C ends this command when the waiting output is printed, and a second one at once. The deployment keeps running.
///
/// After a restart by Docker, the output comes from the container's log. With the log driver "none", its first lines are
/// missing then.
#[derive(Debug, Default, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Up {
    /// End when the containers have started, and show no logs.
    #[arg(short, long)]
    detach: bool,
    /// Like --detach, but end with 0 only when all containers run and are healthy.
    #[arg(long)]
    wait: bool,
    /// Fail if the containers are not ready in this time.
    #[arg(long, value_name = "seconds")]
    wait_timeout: Option<u64>,
    /// Leave out the services that the named ones depend on.
    #[arg(long)]
    no_deps: bool,
    /// Replace the containers of the named services even if nothing has changed.
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Do the same for the services that they depend on.
    #[arg(long, conflicts_with = "no_recreate")]
    always_recreate_deps: bool,
    /// Leave the services as they are that the fleet has already.
    #[arg(long)]
    no_recreate: bool,
    /// Replace the containers of the named services, and give them new anonymous volumes.
    #[arg(short = 'V', long, conflicts_with = "no_recreate")]
    renew_anon_volumes: bool,
    /// Take the data along where the project gains or loses x-standby, or a volume x-per-replica. Its services stop for that.
    #[arg(long, conflicts_with = "no_recreate")]
    convert: bool,
    /// Create the containers, but don't start them.
    #[arg(long)]
    no_start: bool,
    /// Remove the services that the files no longer have; also `COMPOSE_REMOVE_ORPHANS`.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    remove_orphans: Option<bool>,
    /// Number of containers of a service, in place of that in the file.
    #[arg(long, value_name = "service=number", value_parser = parse_count)]
    scale: Vec<(String, u32)>,
    /// How long a container that is replaced may take to stop.
    #[arg(short, long, value_name = "seconds", value_parser = parse_timeout)]
    timeout: Option<u32>,
    /// Ask nothing: take the project over from Docker Compose, and create a volume anew whose definition has changed. Its data stays as old data.
    #[arg(short, long, alias = "y")]
    yes: bool,
    /// Whether the command is `scale`, which neither begins nor ends a standby.
    #[arg(skip)]
    keeps_standby: bool,
    #[command(flatten)]
    pub(super) accept: Accept,
    #[command(flatten)]
    images: ImageFlags,
    #[command(flatten)]
    attached: Attached,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Creates containers without starting them.
///
/// Unchanged services keep running.
#[derive(Debug, clap::Args)]
pub(super) struct Create {
    /// Replace the containers of the named services even if nothing has changed.
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Leave the services as they are that the fleet has already.
    #[arg(long)]
    no_recreate: bool,
    /// Remove the services that the files no longer have; also `COMPOSE_REMOVE_ORPHANS`.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    remove_orphans: Option<bool>,
    /// Number of containers of a service, in place of that in the file.
    #[arg(long, value_name = "service=number", value_parser = parse_count)]
    scale: Vec<(String, u32)>,
    /// Ask nothing, as with "up".
    #[arg(short, long, alias = "y")]
    yes: bool,
    #[command(flatten)]
    pub(super) accept: Accept,
    #[command(flatten)]
    images: ImageFlags,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Create {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Self {
            force_recreate,
            no_recreate,
            remove_orphans,
            scale,
            yes,
            accept,
            images,
            services,
        } = self;
        let up = Up {
            force_recreate,
            no_recreate,
            remove_orphans,
            scale,
            yes,
            accept,
            images,
            services,
            ..Up::default()
        };
        Up { no_start: true, ..up }.run(invocation, console).await
    }
}

impl Up {
    /// What `scale` does with a service that is not deployed yet.
    pub(super) fn of_scale(scale: Vec<(String, u32)>, no_deps: bool) -> Self {
        let services = scale.iter().map(|(name, _)| name.clone()).collect();
        Self {
            detach: true,
            keeps_standby: true,
            no_recreate: true,
            remove_orphans: Some(false),
            no_deps,
            scale,
            services,
            ..Self::default()
        }
    }

    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let mut files = load_for_deployment(invocation, &self.services, console).await?;
        if self.remove_orphans.is_some() {
            files.environment.remove("COMPOSE_REMOVE_ORPHANS");
        }
        let up = deploy::Up::new(&files, self.options(invocation))?;
        let project = up.project();
        self.attached.check_services(project)?;
        let fleet = invocation.fleet()?;
        let snapshot = up.read(&fleet).await?;
        if let Some(take_over) = snapshot.take_over(project)? {
            confirm_take_over(&project.name, &take_over, self.yes || invocation.dry_run, console)?;
        }
        let mut request =
            up.prepare(&snapshot, &self.images.quiet(invocation).printer(console)).await?;
        let steps =
            Steps { invocation, fleet: &fleet, project: &project.name, timeout: self.timeout };
        let anonymous = self.renew_anon_volumes.then_some(self.services.as_slice());
        let conversions = if self.convert {
            Box::pin(Conversions::plan(&steps, &snapshot, &mut request.change, console)).await?
        } else {
            Conversions::default()
        };
        let converted = conversions.services();
        let renewal =
            Renewal { steps, snapshot: &snapshot, anonymous, is_agreed: self.yes, converted };
        let preview = Box::pin(renewal.run(&mut request.change, console)).await?;
        Box::pin(conversions.run(&renewal.steps, &request.change, console)).await?;
        if invocation.dry_run {
            let printed = print_dry_run(
                request,
                invocation,
                &fleet,
                |planned| preview.merge(planned),
                console,
            );
            return Box::pin(printed).await;
        }

        // The renewal may have added services that it has stopped.
        request.expectation = Expectation::of(&request.change);
        let launch = Launch { invocation, fleet: &fleet, project, snapshot: &snapshot };
        if self.detach || self.wait || self.no_start {
            return Ok(Box::pin(launch.run(request, invocation.progress(), console)).await?.code);
        }
        Box::pin(self.attached.run(&launch, request, &self.services, console)).await
    }

    fn options(&self, invocation: &Invocation) -> UpOptions {
        let images = self.images.options(invocation);
        UpOptions {
            services: self.services.clone(),
            no_deps: self.no_deps,
            force_recreate: self.force_recreate || self.renew_anon_volumes,
            always_recreate_deps: self.always_recreate_deps,
            no_recreate: self.no_recreate,
            no_start: self.no_start,
            remove_orphans: self.remove_orphans == Some(true),
            scale: self.scale.clone(),
            converts: self.convert,
            keeps_standby: self.keeps_standby,
            build: images.build,
            pull: images.pull,
            needs_health: self.wait,
            wait_seconds: wait_seconds(self.wait_timeout),
            manner: invocation.manner(self.timeout),
        }
    }
}

/// Sends the change, prints its progress, and after a success the addresses.
pub(super) struct Launch<'a> {
    pub(super) invocation: &'a Invocation,
    pub(super) fleet: &'a Fleet,
    pub(super) project: &'a Project,
    pub(super) snapshot: &'a FleetSnapshot,
}

impl Launch<'_> {
    pub(super) async fn run(
        &self,
        request: ChangeRequest,
        style: ProgressStyle,
        console: &mut Console<'_>,
    ) -> Result<Ending> {
        let Self { invocation, fleet, project, snapshot } = *self;
        let ending = carry_out_in_style(request, invocation, fleet, style, console).await?;
        let ending = ending.unwrap_or(Ending::without_view(FAILED));
        let Some(view) = &ending.view else { return Ok(ending) };

        invocation.remember_cluster(console)?;
        subnets::warn_of_new(invocation, snapshot, view, console).await?;
        peers::warn_of_shared_hosts(invocation, view, console)?;
        if ending.code == DONE && !matches!(style, ProgressStyle::Quiet | ProgressStyle::Json) {
            peers::print_spread(snapshot.stored.as_ref(), view, console)?;
            print_strays(snapshot.stored.as_ref(), view, console)?;
            let names = await_dns(fleet, view).await;
            print_addresses(view, &names, project, console)?;
            // Without the flags of this command, the folder's files may name another cluster.
            if names.values().any(|name| name.conflict.is_some())
                && let Some(context) = invocation.bound_target()?.context_name()?
            {
                console.print_error(shown(&format!(
                    "Add --context {context} to \"portolan ingress dns take\"."
                )))?;
            }
            print_new_risks(snapshot, &project.name, console).await?;
        }
        Ok(ending)
    }
}

/// Prints one line if the loss of a single host would stop a service, unless an earlier `up` has said so.
async fn print_new_risks(
    snapshot: &FleetSnapshot,
    project: &str,
    console: &mut Console<'_>,
) -> Result<()> {
    if snapshot.hosts.hosts.len() < 2 {
        return Ok(());
    }

    // The deployment has succeeded, and missing advice must not make it look failed. The next `up` asks again.
    let risks = snapshot.fleet.new_risks(project).await.unwrap_or_default();
    match risks.line() {
        Some(line) => console.print_error(shown(&line)),
        None => Ok(()),
    }
}

/// Gives the leader some time to compare the names with their zones, and to make the first records of new ones.
async fn await_dns(fleet: &Fleet, view: &ProjectView) -> BTreeMap<String, NameView> {
    let until = Instant::now() + DNS_MAX;
    let mut names = view.names.clone();
    while names.values().any(|name| name.awaits_records() || name.is_unchecked)
        && Instant::now() < until
    {
        sleep(DNS_PAUSE).await;
        // The deployment has succeeded, and a failed read must not make it look failed.
        let Ok(Some(view)) = fleet.project(&view.name).await else { break };
        names = view.names;
    }
    names
}

/// Prints the URLs and what DNS needs for them, the next runs of jobs, and where the published ports are, because that may be any host.
fn print_addresses(
    view: &ProjectView,
    names: &BTreeMap<String, NameView>,
    project: &Project,
    console: &mut Console<'_>,
) -> Result<()> {
    const LINES_MAX: usize = 20;
    let own = view
        .containers
        .iter()
        .filter(|container| project.services.contains_key(&container.instance.service));
    let routes = view.project.routes().filter(|(name, _)| project.services.contains_key(*name));
    for (service, route) in routes.take(LINES_MAX) {
        console.print_error(shown(&match &route.options.redirect {
            Some(target) => format!("{} redirects to {target}", route.url()),
            None => format!("{service} is at {}", route.url()),
        }))?;
    }
    let is_own = |name: &&String| {
        let mut routes = view.project.routes();
        routes
            .any(|(service, route)| route.host == **name && project.services.contains_key(service))
    };
    for name in names.keys().filter(is_own).take(LINES_MAX) {
        console.print_error(shown(&names[name].advice(name)))?;
    }
    for container in own
        .filter(|container| container.is_host_up && !container.report.ports.is_empty())
        .take(LINES_MAX)
    {
        let (name, host, ports) = (&container.name, &container.host, view.ports(container));
        console.print_error(shown(&format!("{name} on {host} is at {ports}")))?;
    }
    let jobs =
        view.progress.scheduled.iter().filter(|(name, _)| project.services.contains_key(*name));
    for (service, time) in jobs.take(LINES_MAX) {
        console.print_error(shown(&format!("{service} runs next at {time}")))?;
    }
    for problem in view.closed_ports.iter().take(LINES_MAX) {
        console.print_error(shown(problem))?;
    }
    Ok(())
}
