//! `compose ls`.

use std::collections::BTreeMap;

use anyhow::Result;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use regex::Regex;
use serde_json::{Value, json};

use super::format::Format;
use super::invocation::Invocation;
use super::ps::{is_wanted, status};

/// Lists the projects.
#[derive(Debug, clap::Args)]
pub(super) struct Ls {
    /// Also list the projects that are stopped.
    #[arg(short, long)]
    all: bool,
    /// table, json for a list of objects, or a template such as {{.Name}}.
    #[arg(long, value_name = "format", default_value = "table", value_parser = Format::parse)]
    format: Format,
    /// List only the projects whose names match a regular expression, written as name=PATTERN.
    #[arg(long, value_name = "filter", value_parser = parse_name_filter)]
    filter: Vec<Regex>,
    /// Print only the names.
    #[arg(short, long)]
    quiet: bool,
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
                *counts.entry(status(container).to_owned()).or_default() += 1;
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
            console.print(cells.map(object).collect::<Value>())?;
        } else if self.format != Format::Table {
            let rows: Vec<_> = cells.map(object).collect();
            self.format
                .lines(&rows, &object(Default::default()))?
                .iter()
                .try_for_each(|line| console.print(line))?;
        } else {
            let head = row(["NAME", "STATUS", "HOME", "CONFIG FILES"]);
            console.print(table(
                &[head].into_iter().chain(cells.map(Vec::from)).collect::<Vec<_>>(),
            ))?;
        }
        Ok(DONE)
    }
}

fn object([name, status, home, files]: [String; 4]) -> Value {
    json!({"Name": name, "Status": status, "Home": home, "ConfigFiles": files})
}

fn parse_name_filter(text: &str) -> Result<Regex, String> {
    let pattern = text.strip_prefix("name=").ok_or("the only filter is name=PATTERN")?;
    Regex::new(pattern).map_err(|error| error.to_string())
}
