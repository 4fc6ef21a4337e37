//! `compose ps`.

use std::collections::BTreeSet;

use anyhow::Result;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::{Phase, Wanted};

use super::container_fields::{Fields, needs_engines, summaries};
use super::containers::{Selection, service_of, view_or_empty};
use super::format::Format;
use super::invocation::Invocation;
use super::peers;

/// What `--format raw` stands for.
const RAW: &str = "container_id: {{.ID}}\nimage: {{.Image}}\ncommand: {{.Command}}\ncreated_at: {{.CreatedAt}}\n\
    state:{{pad .State 1 0}}\nstatus:{{pad .Status 1 0}}\nnames: {{.Names}}\nlabels:{{pad .Labels 1 0}}\n\
    ports:{{pad .Ports 1 0}}\n";

/// Lists the project's containers on all hosts.
///
/// It shows where each container runs and why, or why it can't be placed.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Ps {
    /// Also list the containers that have ended or were stopped, and those of "run".
    #[arg(short, long)]
    all: bool,
    /// table, json for an object on each line, or a template such as {{.Name}}, which may begin with "table". By default
    /// `psFormat` from Docker's config.json, or else table.
    #[arg(long, value_name = "format", value_parser = parse_format)]
    format: Option<Format>,
    /// Print only the ids of the containers.
    #[arg(short, long)]
    quiet: bool,
    /// Print only the names of the services.
    #[arg(long = "services")]
    only_services: bool,
    /// List only the containers in this state: created, running, paused, restarting, removing, exited or dead.
    #[arg(long, value_name = "state")]
    status: Vec<String>,
    /// The same as --status, written as status=STATE.
    #[arg(long, value_name = "filter", value_parser = parse_filter)]
    filter: Vec<String>,
    /// Also list the containers of services that the files don't have, or whose profiles are not active.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true")]
    orphans: Option<bool>,
    /// Cut no id, command or mount short, in JSON and in templates.
    #[arg(long)]
    no_trunc: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Ps {
    pub(super) async fn run(
        mut self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        self.status.append(&mut self.filter);
        let format = match self.format.take() {
            Some(format) => format,
            None if self.quiet || self.only_services => Format::Table,
            None => Format::configured("psFormat", parse_format, invocation, console).await?,
        };

        let view = view_or_empty(invocation, &self.services).await?;
        let selection = self.selection(invocation)?;
        let mut containers = selection.of(&view);
        containers.retain(|container| !is_removed(container) && self.lists(container, &format));
        let is_listed = self.status.is_empty()
            && view.progress.unplaced_services.iter().any(|service| selection.has_service(service));
        let unplaced = view.progress.unplaced.iter().filter(|_| is_listed);
        if self.quiet || format != Format::Table {
            containers.sort_by_key(|container| &container.name);
        }

        let lines: Vec<String> = if self.quiet {
            peers::warn_of_distant_ids(invocation, &view, &containers, console)?;
            let ids = containers.iter().map(|container| shown(&container.report.id));
            ids.filter(|id| !id.is_empty()).collect()
        } else if self.only_services {
            let services =
                containers.iter().map(|container| service_of(&view, container).to_owned());
            services.collect::<BTreeSet<_>>().into_iter().collect()
        } else if format == Format::Table {
            let mut rows =
                vec![row(["NAME", "IMAGE", "SERVICE", "HOST", "STATUS", "PORTS", "WHY"])];
            rows.extend(containers.iter().map(|container| as_row(&view, container)));
            rows.extend(unplaced.map(|(name, why)| {
                [name, "", "", "-", "no place", "", why.as_str()].map(shown).to_vec()
            }));
            rows.extend(next_runs(&view, &selection).filter(|_| self.status.is_empty()));
            let more = view.progress.unplaced_count.saturating_sub(view.progress.unplaced.len());
            let more = (is_listed && more > 0).then(|| format!("{more} more have no place."));
            [table(&rows)].into_iter().chain(more).collect()
        } else {
            let asked = if needs_engines(&format) { containers.as_slice() } else { &[] };
            let summaries = Box::pin(summaries(invocation, &view.name, asked, console)).await?;
            let fields = Fields { view: &view, summaries, cuts: !self.no_trunc };
            let mut rows: Vec<_> =
                containers.iter().map(|container| fields.of(container)).collect();
            if self.all || format == Format::Json {
                rows.extend(unplaced.map(|(name, why)| fields.of_unplaced(name, why)));
            }
            format.lines(&rows, &fields.of_unplaced("", ""))?
        };
        lines.iter().try_for_each(|line| console.print(line)).map(|()| DONE)
    }

    fn lists(&self, container: &ContainerView, format: &Format) -> bool {
        if self.status.is_empty() {
            // Where no state is shown, scripts take a line for a sign that the container runs.
            let shows_state = !self.quiet
                && !self.only_services
                && matches!(format, Format::Table | Format::Json);
            return self.all
                || if shows_state {
                    is_wanted(container)
                } else {
                    container.report.phase.is_alive()
                };
        }
        self.status.iter().any(|wanted| wanted.eq_ignore_ascii_case(status(container)))
    }

    fn selection(&self, invocation: &Invocation) -> Result<Selection> {
        let mut selection = Selection {
            services: self.services.clone(),
            index: None,
            has_one_offs: self.all || !self.status.is_empty(),
        };
        if self.orphans == Some(false)
            && self.services.is_empty()
            && let (_, Some(files)) = invocation.load_unless_named()?
        {
            selection.limit_to(&files);
        }
        Ok(selection)
    }
}

/// A row for each service with `x-cron`.
fn next_runs<'a>(
    view: &'a ProjectView,
    selection: &'a Selection,
) -> impl Iterator<Item = Vec<String>> {
    let jobs = view.progress.scheduled.iter().filter(|(name, _)| selection.has_service(name));
    jobs.map(|(name, time)| {
        let why = match view.progress.waiting.get(name) {
            Some(what) => format!("a run is due, and waits: {what}"),
            None => format!("runs next at {time}"),
        };
        let image = view.project.services.get(name).map_or("", |service| &service.image.name);
        ["-", image, name, "-", "scheduled", "", &why].map(shown).to_vec()
    })
}

fn parse_filter(text: &str) -> Result<String, &'static str> {
    text.strip_prefix("status=").map(str::to_owned).ok_or("the only filter is status=STATE")
}

fn parse_format(text: &str) -> Result<Format, String> {
    Format::parse(if text == "raw" { RAW } else { text })
}

/// Whether a user has removed a stopped container. Its record stays until the next start.
fn is_removed(ContainerView { instance, report, is_host_up, .. }: &ContainerView) -> bool {
    let is_at_rest = instance.wanted == Wanted::Stop && !instance.options.vacates;
    *is_host_up && is_at_rest && report.order == instance.order && report.id.is_empty()
}

/// Whether a container runs or should.
pub(super) fn is_wanted(container: &ContainerView) -> bool {
    let (instance, report) = (&container.instance, &container.report);
    let is_over = report.phase == Phase::Exited && report.order == instance.order;
    // It was stopped for the transfer of a volume, and starts again when its host is back.
    let is_stranded =
        instance.wanted == Wanted::Stop && instance.history.resumes && !container.is_host_up;
    instance.wanted.is_active() && !is_over
        || is_stranded
        || report.phase.is_alive()
        || instance.wanted == Wanted::Run && container.placed().diagnosis().is_failing()
}

/// Docker's state of a container.
pub(super) fn status(container: &ContainerView) -> &'static str {
    match container.report.phase {
        _ if container.instance.history.ended.is_some() && !container.report.phase.is_alive() => {
            "exited"
        }
        _ if !container.is_host_up => "dead",
        _ if matches!(container.instance.wanted, Wanted::Remove | Wanted::Purge) => "removing",
        Phase::Absent | Phase::Pulling | Phase::Created => "created",
        Phase::Running => "running",
        Phase::Paused => "paused",
        Phase::Restarting => "restarting",
        Phase::Exited => "exited",
    }
}

pub(super) fn image<'a>(view: &'a ProjectView, container: &ContainerView) -> &'a str {
    view.project.services.get(&container.instance.service).map_or("", |service| &service.image.name)
}

fn as_row(view: &ProjectView, container: &ContainerView) -> Vec<String> {
    let ContainerView { name, host, .. } = container;
    let (state, ports, why) =
        (container.state_and_role(), view.ports(container), view.reason(container));
    let (image, service) = (image(view, container), service_of(view, container));
    [name, image, service, host, &state, &ports, &why].map(shown).to_vec()
}
