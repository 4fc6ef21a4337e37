//! `compose ps` and `compose ls`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::{Phase, Trouble, Wanted};
use regex::Regex;
use serde_json::{Value, json};

use super::containers::{Selection, check_known, service_of};
use super::invocation::Invocation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    Table,
    Json,
}

/// Docker's states of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Status {
    Created,
    Running,
    Paused,
    Restarting,
    Removing,
    Exited,
    Dead,
}

/// Lists the containers of the project: where each is and why, or why it has no place.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Ps {
    /// Also list the containers that have ended or were stopped, and those of "run".
    #[arg(short, long)]
    all: bool,
    /// With json, each line is an object.
    #[arg(long, value_name = "format", default_value = "table")]
    format: Format,
    /// Print only the ids of the containers.
    #[arg(short, long, conflicts_with_all = ["format", "only_services"])]
    quiet: bool,
    /// Print only the names of the services.
    #[arg(long = "services", conflicts_with = "format")]
    only_services: bool,
    /// List only the containers in this state.
    #[arg(long, value_name = "state")]
    status: Vec<Status>,
    /// The same as --status, written as status=STATE.
    #[arg(long, value_name = "filter", value_parser = parse_filter)]
    filter: Vec<Status>,
    /// Also list the containers of services that the files don't have, or whose profiles are not active.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true")]
    orphans: Option<bool>,
    /// Cut no cell short. This command never does.
    #[arg(long)]
    no_trunc: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// Lists the projects of the fleet.
#[derive(Debug, clap::Args)]
pub(super) struct Ls {
    /// Also list the projects that are stopped.
    #[arg(short, long)]
    all: bool,
    /// With json, the output is a list of objects.
    #[arg(long, value_name = "format", default_value = "table")]
    format: Format,
    /// List only the projects whose names match a regular expression, written as name=PATTERN.
    #[arg(long, value_name = "filter", value_parser = parse_name_filter)]
    filter: Vec<Regex>,
    /// Print only the names.
    #[arg(short, long, conflicts_with = "format")]
    quiet: bool,
}

impl Ps {
    pub(super) async fn run(
        mut self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        self.status.append(&mut self.filter);
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let view = fleet.project(&name).await?;
        if let Some(view) = &view {
            check_known(invocation, view, &self.services)?;
        }
        let view = view.unwrap_or_default();
        let selection = self.selection(invocation)?;
        let mut containers = selection.of(&view);
        containers.retain(|container| !is_removed(container));
        containers.retain(|container| {
            if self.status.is_empty() {
                self.all || is_wanted(container)
            } else {
                self.status.contains(&status(container))
            }
        });
        let is_listed = self.status.is_empty()
            && view.progress.unplaced_services.iter().any(|service| selection.has_service(service));
        let unplaced = view.progress.unplaced.iter().filter(|_| is_listed);
        let lines: Vec<String> = if self.quiet {
            containers
                .iter()
                .map(|container| shown(&container.report.id))
                .filter(|id| !id.is_empty())
                .collect()
        } else if self.only_services {
            Vec::from_iter(
                containers
                    .iter()
                    .map(|container| container.instance.service.clone())
                    .collect::<BTreeSet<_>>(),
            )
        } else if self.format == Format::Json {
            let unplaced = unplaced.map(|(name, why)| json!({"Name": name, "Project": view.name, "State": "unplaced", "Reason": why}));
            containers
                .iter()
                .map(|container| as_json(&view, container))
                .chain(unplaced)
                .map(|line| line.to_string())
                .collect()
        } else {
            let mut rows =
                vec![row(["NAME", "IMAGE", "SERVICE", "HOST", "STATUS", "PORTS", "WHY"])];
            rows.extend(containers.iter().map(|container| as_row(&view, container)));
            rows.extend(
                unplaced.map(|(name, why)| {
                    [name, "", "", "-", "no place", "", why].map(shown).to_vec()
                }),
            );
            rows.extend(next_runs(&view, &selection).filter(|_| self.status.is_empty()));
            let more = view.progress.unplaced_count.saturating_sub(view.progress.unplaced.len());
            let more = (is_listed && more > 0).then(|| format!("{more} more have no place."));
            [table(&rows)].into_iter().chain(more).collect()
        };
        lines.iter().try_for_each(|line| console.print(line)).map(|()| DONE)
    }

    fn selection(&self, invocation: &Invocation) -> Result<Selection> {
        let mut selection =
            Selection { services: self.services.clone(), index: None, has_one_offs: self.all };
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

fn parse_filter(text: &str) -> Result<Status, String> {
    let state = text.strip_prefix("status=").ok_or("the only filter is status=STATE")?;
    clap::ValueEnum::from_str(state, true)
}

fn parse_name_filter(text: &str) -> Result<Regex, String> {
    let pattern = text.strip_prefix("name=").ok_or("the only filter is name=PATTERN")?;
    Regex::new(pattern).map_err(|error| error.to_string())
}

/// Whether a user has removed a stopped container. Its record stays until the next start.
fn is_removed(ContainerView { instance, report, is_host_up, .. }: &ContainerView) -> bool {
    let is_at_rest = instance.wanted == Wanted::Stop && !instance.options.vacates;
    *is_host_up && is_at_rest && report.order == instance.order && report.id.is_empty()
}

/// Whether a container runs or should.
fn is_wanted(container: &ContainerView) -> bool {
    let (instance, report) = (&container.instance, &container.report);
    let is_over = report.phase == Phase::Exited && report.order == instance.order;
    instance.wanted.is_active() && !is_over
        || report.phase.is_alive()
        || instance.wanted == Wanted::Run && Trouble::of(instance, report).is_some()
}

fn status(container: &ContainerView) -> Status {
    match container.report.phase {
        _ if container.instance.history.ended.is_some() && !container.report.phase.is_alive() => {
            Status::Exited
        }
        _ if !container.is_host_up => Status::Dead,
        _ if matches!(container.instance.wanted, Wanted::Remove | Wanted::Purge) => {
            Status::Removing
        }
        Phase::Absent | Phase::Pulling | Phase::Created => Status::Created,
        Phase::Running => Status::Running,
        Phase::Paused => Status::Paused,
        Phase::Restarting => Status::Restarting,
        Phase::Exited => Status::Exited,
    }
}

fn status_name(container: &ContainerView) -> String {
    format!("{:?}", status(container)).to_lowercase()
}

fn image<'a>(view: &'a ProjectView, container: &ContainerView) -> &'a str {
    view.project.services.get(&container.instance.service).map_or("", |service| &service.image.name)
}

fn as_row(view: &ProjectView, container: &ContainerView) -> Vec<String> {
    let ContainerView { name, host, .. } = container;
    let (state, ports, why) =
        (container.state_and_role(), view.ports(container), view.reason(container));
    let (image, service) = (image(view, container), service_of(view, container));
    [name, image, service, host, &state, &ports, &why].map(shown).to_vec()
}

/// Docker's fields, and those of the fleet.
fn as_json(view: &ProjectView, container: &ContainerView) -> Value {
    let report = &container.report;
    let publisher = |port: &String| {
        let (outside, inside) = port.split_once("->")?;
        let ((address, published), (target, protocol)) =
            (outside.rsplit_once(':')?, inside.split_once('/')?);
        let (published, target) = (published.parse::<u16>().ok()?, target.parse::<u16>().ok()?);
        Some(
            json!({"URL": address.trim_matches(['[', ']']), "TargetPort": target, "PublishedPort": published, "Protocol": protocol}),
        )
    };
    json!({
        "ID": report.id,
        "Name": container.name,
        "Image": image(view, container),
        "Project": view.name,
        "Service": service_of(view, container),
        "State": status_name(container),
        "Status": container.state(),
        "Health": report.health.map_or_else(|| json!(""), |health| json!(health)),
        "ExitCode": container.instance.history.ended.unwrap_or(report.exit_code),
        "Ports": view.ports(container),
        "Publishers": report.ports.iter().filter_map(publisher).collect::<Vec<_>>(),
        "StartedAt": report.started_at,
        "Role": container.role().unwrap_or_default(),
        "Host": container.host,
        "Address": container.address,
        "Reason": view.reason(container),
    })
}

impl Ls {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let mut projects = invocation.fleet()?.projects().await?;
        projects.retain(|project| {
            self.all
                || project.progress.unplaced_count > 0
                || project.containers.iter().any(is_wanted)
        });
        projects.retain(|project| {
            self.filter.is_empty() || self.filter.iter().any(|name| name.is_match(&project.name))
        });
        let cells = projects.iter().map(|view| {
            let mut counts = BTreeMap::<_, usize>::new();
            for container in &view.containers {
                *counts.entry(status_name(container)).or_default() += 1;
            }
            counts.extend(
                Some(("unplaced".to_owned(), view.progress.unplaced_count))
                    .filter(|(_, count)| *count > 0),
            );
            let counts: Vec<_> =
                counts.iter().map(|(state, count)| format!("{state}({count})")).collect();
            [
                &view.name,
                &counts.join(", "),
                &view.project.home,
                &view.project.config_files.join(","),
            ]
            .map(|cell| shown(cell))
        });
        if self.quiet {
            projects.iter().try_for_each(|view| console.print(&view.name))?;
        } else if self.format == Format::Json {
            let object = |[name, status, home, files]: [String; 4]| json!({"Name": name, "Status": status, "Home": home, "ConfigFiles": files});
            console.print(cells.map(object).collect::<Value>())?;
        } else {
            let head = row(["NAME", "STATUS", "HOME", "CONFIG FILES"]);
            console.print(table(
                &[head].into_iter().chain(cells.map(Vec::from)).collect::<Vec<_>>(),
            ))?;
        }
        Ok(DONE)
    }
}
