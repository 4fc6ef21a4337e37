//! `compose stats`: what the containers of a project use, from the samples of their hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use base::time;
use cli_base::amounts::{binary, decimal, percent};
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use fleet_types::api::{ContainerView, FleetView, UseView};
use fleet_types::{ContainerUse, Phase, Traffic};
use serde_json::Value;
use tokio::time::sleep;

use super::containers::{Selection, view_or_empty};
use super::format::Format;
use super::invocation::Invocation;

/// The time between two outputs, which is that between two samples.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long `--no-stream` waits for the first sample of a container that has just started.
const FIRST_SAMPLE_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(500);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
/// What stands for a figure that is unknown.
const MISSING: &str = "--";

/// The fields. Those of Docker come first.
const FIELDS: [&str; 11] = [
    "Container",
    "ID",
    "Name",
    "CPUPerc",
    "MemUsage",
    "MemPerc",
    "NetIO",
    "BlockIO",
    "PIDs",
    "Host",
    "Service",
];
const TABLE: &str = r"table {{.ID}}\t{{.Name}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t{{.PIDs}}\t{{.Host}}";

/// Shows the resource usage of containers.
///
/// It shows CPU, memory, network and disks every two seconds.
///
/// A figure that is unknown is shown as --, and standard error says why.
#[derive(Debug, clap::Args)]
pub(super) struct Stats {
    /// Also list the containers that don't run.
    #[arg(short, long)]
    all: bool,
    /// table, json, or a template such as {{.CPUPerc}}, which may begin with "table". A template has Docker's fields, plus
    /// {{.Host}} and {{.Service}}. By default `statsFormat` from Docker's config.json, or else table.
    #[arg(long, value_name = "format", value_parser = parse_format)]
    format: Option<Format>,
    /// Print the figures once, and end.
    #[arg(long)]
    no_stream: bool,
    /// Print the whole ids.
    #[arg(long)]
    no_trunc: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Stats {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let format = match self.format.clone() {
            Some(format) => format,
            None => Format::configured("statsFormat", parse_format, invocation, console).await?,
        };

        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let mut view = view_or_empty(invocation, &self.services).await?;
        let selection =
            Selection { services: self.services.clone(), index: None, has_one_offs: true };
        let is_table = matches!(format, Format::Template { is_table: true, .. });
        let sample = FIELDS.into_iter().map(|name| (name, "")).collect();
        let clears = !self.no_stream && is_table && invocation.has_colours();
        let (until, mut said) = (time::now() + FIRST_SAMPLE_MAX, BTreeSet::new());
        loop {
            let (hosts, usage) = tokio::try_join!(fleet.hosts(), fleet.usage(Some(&name)))?;
            let (mut rows, mut notes, mut is_early) = (Vec::new(), BTreeSet::new(), false);
            for container in
                selection.of(&view).into_iter().filter(|container| self.all || runs(container))
            {
                let sample = usage.samples.get(&container.host).filter(|_| runs(container));
                let used =
                    sample.and_then(|sample| sample.containers.get(&name)?.get(&container.name));
                if used.is_none() && runs(container) {
                    is_early |=
                        container.is_host_up && !usage.problems.contains_key(&container.host);
                    notes.insert(why_missing(container, &usage));
                }
                rows.push(self.row(container, used, &hosts));
            }
            if self.no_stream && is_early && time::now() < until {
                sleep(PAUSE).await;
            } else {
                write!(console.out, "{}", if clears { CLEAR_SCREEN } else { "" })?;
                format.lines(&rows, &sample)?.iter().try_for_each(|line| console.print(line))?;
                for note in notes.iter().filter(|note| clears || !said.contains(*note)) {
                    console.print_error(shown(note))?;
                }
                console.flush()?;
                if self.no_stream {
                    return Ok(DONE);
                }
                said = notes;
                sleep(INTERVAL).await;
            }
            let Some(newer) = fleet.project(&name).await? else { return Ok(DONE) };
            view = newer;
        }
    }

    fn row(
        &self,
        container: &ContainerView,
        used: Option<&ContainerUse>,
        fleet: &FleetView,
    ) -> Value {
        let id = container.report.id.chars().take(if self.no_trunc { usize::MAX } else { 12 });
        let of_host = fleet.hosts.get(&container.host).map(|view| view.host.capacity.memory);
        let limit = used.and_then(|usage| usage.memory_limit).into_iter().chain(of_host).min();
        let memory = used.map(|usage| usage.memory).zip(limit);
        let traffic =
            |bytes: Traffic| format!("{} / {}", decimal(bytes.input), decimal(bytes.output));
        let cells = [
            Some(container.report.id.clone()),
            Some(id.collect()),
            Some(container.name.clone()),
            used.map(|usage| format!("{:.2}%", percent(usage.millicpus, 1000))),
            memory.map(|(used, limit)| format!("{} / {}", binary(used), binary(limit))),
            memory.map(|(used, limit)| format!("{:.2}%", percent(used, limit))),
            used.and_then(|usage| usage.network).map(traffic),
            used.and_then(|usage| usage.disk).map(traffic),
            used.and_then(|usage| usage.pids).map(|count| count.to_string()),
            Some(container.host.clone()),
            Some(container.instance.service.clone()),
        ];
        FIELDS
            .into_iter()
            .zip(cells.map(|cell| shown(cell.as_deref().unwrap_or(MISSING))))
            .collect()
    }
}

fn runs(container: &ContainerView) -> bool {
    matches!(container.report.phase, Phase::Running | Phase::Paused)
}

fn why_missing(container: &ContainerView, usage: &UseView) -> String {
    let host = &container.host;
    let why = match usage.problems.get(host) {
        _ if !container.is_host_up => "it is down",
        Some(problem) => problem,
        None if usage.samples.contains_key(host) => "a container has just started or ended",
        None => "its samples don't arrive; its agent's log may say why",
    };
    format!("Figures of {host} are missing: {why}.")
}

fn parse_format(text: &str) -> Result<Format, String> {
    match Format::parse(text)? {
        Format::Table => Format::parse(TABLE),
        format => Ok(format),
    }
}
