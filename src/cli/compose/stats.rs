//! `compose stats`: what the containers of a project use, from the samples of their hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use base::time;
use cli_base::amounts::{binary, decimal, percent};
use cli_base::columns::{shown, table};
use cli_base::console::{Console, DONE};
use fleet_types::api::{ContainerView, FleetView, UseView};
use fleet_types::{ContainerUse, Phase, Traffic};
use serde_json::Value;
use tokio::time::sleep;

use super::containers::{Selection, check_known};
use super::invocation::Invocation;

/// The time between two outputs, which is that between two samples.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long `--no-stream` waits for the first sample of a container that has just started.
const FIRST_SAMPLE_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(500);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
/// What stands for a figure that is unknown.
const MISSING: &str = "--";

/// The fields with their headings. Those of Docker come first.
const FIELDS: [(&str, &str); 11] = [
    ("Container", "CONTAINER"),
    ("ID", "CONTAINER ID"),
    ("Name", "NAME"),
    ("CPUPerc", "CPU %"),
    ("MemUsage", "MEM USAGE / LIMIT"),
    ("MemPerc", "MEM %"),
    ("NetIO", "NET I/O"),
    ("BlockIO", "BLOCK I/O"),
    ("PIDs", "PIDS"),
    ("Host", "HOST"),
    ("Service", "SERVICE"),
];
const TABLE: &str = r"table {{.ID}}\t{{.Name}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t{{.PIDs}}\t{{.Host}}";

/// The value of each of the [`FIELDS`].
type Row = [String; FIELDS.len()];

/// Shows what the containers use of processors, memory, network and disks, every two seconds.
///
/// A figure that is unknown is shown as --, and standard error says why.
#[derive(Debug, clap::Args)]
pub(super) struct Stats {
    /// Also list the containers that don't run.
    #[arg(short, long)]
    all: bool,
    /// table, json, or a text with fields such as {{.Name}} and {{.CPUPerc}}, which may begin with "table".
    #[arg(long, value_name = "format", default_value = "table", value_parser = Format::parse)]
    format: Format,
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
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let mut view = fleet.deployed(&name).await?;
        check_known(invocation, &view, &self.services)?;
        let selection =
            Selection { services: self.services.clone(), index: None, has_one_offs: true };
        let clears = !self.no_stream && self.format.is_table && invocation.has_colours();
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
                self.format.lines(&rows).iter().try_for_each(|line| console.print(line))?;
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
    ) -> Row {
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
        cells.map(|cell| shown(cell.as_deref().unwrap_or(MISSING)))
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

/// The value of `--format`. Of Go's templates, it has the fields and `{{json .}}`.
#[derive(Clone, Debug)]
struct Format {
    is_table: bool,
    parts: Vec<Part>,
}

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    /// The place of a field in [`FIELDS`].
    Field(usize),
    Json,
}

impl Format {
    fn parse(text: &str) -> Result<Self, String> {
        let text = match text {
            "table" => TABLE,
            "json" => "{{json .}}",
            _ => text,
        };
        let rest = text.strip_prefix("table");
        let template = rest.map_or(text, str::trim_start).replace(r"\t", "\t").replace(r"\n", "\n");
        let mut pieces = template.split("{{");
        let mut parts = vec![Part::Text(pieces.next().unwrap_or_default().to_owned())];
        for piece in pieces {
            let (action, after) = piece.split_once("}}").ok_or("a {{ has no }}")?;
            let at =
                FIELDS.iter().position(|(name, _)| action.trim().strip_prefix('.') == Some(name));
            let part = at.map(Part::Field).or((action.trim() == "json .").then_some(Part::Json));
            let known = || FIELDS.map(|(name, _)| format!(".{name}")).join(", ");
            parts.push(
                part.ok_or_else(|| format!("{action:?} is none of {} and \"json .\"", known()))?,
            );
            parts.push(Part::Text(after.to_owned()));
        }
        if parts.len() == 1 {
            return Err("write table, json, or a text with a field such as {{.Name}}".to_owned());
        }
        Ok(Self { is_table: rest.is_some(), parts })
    }

    fn line(&self, row: &Row) -> String {
        let object = || FIELDS.iter().map(|(name, _)| *name).zip(row.clone()).collect::<Value>();
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(text) => text.clone(),
            Part::Field(at) => row[*at].clone(),
            Part::Json => object().to_string(),
        });
        parts.collect()
    }

    fn lines(&self, rows: &[Row]) -> Vec<String> {
        let lines = rows.iter().map(|row| self.line(row));
        if !self.is_table {
            return lines.collect();
        }
        let head = self.line(&FIELDS.map(|(_, heading)| heading.to_owned()));
        let cells = |line: String| line.split('\t').map(str::to_owned).collect();
        vec![table(&[head].into_iter().chain(lines).map(cells).collect::<Vec<_>>())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_is_filled_in_or_refused() {
        let rows = [FIELDS.map(|(name, _)| name.to_lowercase())];
        let print = |format| Format::parse(format).map(|parsed| parsed.lines(&rows).concat());
        assert_eq!(print("{{.Name}}: {{ .CPUPerc }}").unwrap(), "name: cpuperc");
        assert_eq!(
            print(r"table {{.ID}}\t{{.Host}}").unwrap(),
            "CONTAINER ID  HOST\nid            host"
        );
        assert!(print("json").unwrap().starts_with(r#"{"Container":"container","ID":"id","#));
        assert!(print("{{upper .Name}}").unwrap_err().contains("upper .Name"));
        assert!(print("{{.Name").is_err() && print("yaml").is_err());
    }
}
