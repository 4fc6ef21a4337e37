//! `compose config`, which prints the project as it was understood. It needs no agent.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use compose::Project;

use super::invocation::Invocation;
use crate::cli::console::{Console, DONE};

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    Yaml,
    Json,
}

/// Checks the Compose files, and prints the project with its variables and defaults filled in.
#[derive(Debug, clap::Args)]
pub(super) struct Config {
    /// Format of the project.
    #[arg(long, value_name = "format", default_value = "yaml", conflicts_with = "List")]
    format: Format,
    /// Only check the files, and print nothing.
    #[arg(short, long)]
    quiet: bool,
    /// Write to this file instead of standard output.
    #[arg(short, long, value_name = "path", conflicts_with = "quiet")]
    output: Option<PathBuf>,
    #[command(flatten)]
    list: List,
    /// Print only these services and those that they depend on.
    #[arg(value_name = "service")]
    names: Vec<String>,
}

/// What to print in place of the project, one entry on each line.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of Docker Compose")]
struct List {
    /// Print the names of the services.
    #[arg(long)]
    services: bool,
    /// Print the keys of the volumes.
    #[arg(long)]
    volumes: bool,
    /// Print the keys of the networks.
    #[arg(long)]
    networks: bool,
    /// Print the names of all profiles, active or not.
    #[arg(long)]
    profiles: bool,
    /// Print the names of the images.
    #[arg(long)]
    images: bool,
    /// Print the variables that are used for interpolation, with their values.
    #[arg(long)]
    environment: bool,
}

impl Config {
    #[expect(clippy::unused_async, reason = "all commands in the table have one signature")]
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let project = invocation.load(&self.names, console)?.select(&self.names, true)?;
        let text = match (self.list.lines(&project), self.format) {
            (Some(lines), _) => lines.into_iter().map(|line| line + "\n").collect(),
            (None, Format::Json) => project.to_json()?,
            (None, Format::Yaml) => project.to_yaml()?,
        };
        if let Some(path) = &self.output {
            std::fs::write(path, text)
                .with_context(|| format!("Error writing {}", path.display()))?;
        } else if let Some(text) = text.strip_suffix('\n').filter(|_| !self.quiet) {
            console.print(text)?;
        }
        Ok(DONE)
    }
}

impl List {
    /// Returns the lines of the chosen list, or `None` if no list is chosen.
    fn lines(&self, project: &Project) -> Option<BTreeSet<String>> {
        Some(if self.services {
            project.services.keys().cloned().collect()
        } else if self.volumes {
            project.volumes.keys().cloned().collect()
        } else if self.networks {
            project.networks.keys().cloned().collect()
        } else if self.profiles {
            let all = project.services.values().chain(project.disabled_services.values());
            all.flat_map(|service| service.profiles.clone()).collect()
        } else if self.images {
            images(project)
        } else if self.environment {
            project.environment.iter().map(|(name, value)| format!("{name}={value}")).collect()
        } else {
            return None;
        })
    }
}

fn images(project: &Project) -> BTreeSet<String> {
    let services = || project.services.values();
    let hooks = services().flat_map(|service| &service.pre_start).map(|hook| hook.image.clone());
    let own = services().map(|service| service.image_name(&project.name));
    own.chain(hooks).filter(|image| !image.is_empty()).collect()
}
