//! `compose config`, which prints the project as it was understood. It needs an agent only for digests.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use compose::{Project, Uninterpolated};
use deploy::images::{Context, with_digests};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use super::images::{Quiet, on_fleet};
use super::invocation::Invocation;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    Yaml,
    Json,
}

/// Checks the Compose files, and prints the project with its variables and defaults filled in.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of Docker Compose")]
pub(super) struct Config {
    /// Format of the project; by default yaml.
    #[arg(long, value_name = "format", conflicts_with = "List")]
    format: Option<Format>,
    /// Leave the variables as they are written. The result is not checked, and has the services of all profiles.
    #[arg(long, conflicts_with_all = ["volumes", "networks", "models", "profiles", "images", "environment", "hash", "names"])]
    no_interpolate: bool,
    /// Print the variables that the files use, with their defaults.
    #[arg(long, conflicts_with_all = ["List", "names"])]
    variables: bool,
    /// Add to each image the digest that its registry has now. The home host asks for it.
    #[arg(long, conflicts_with_all = ["no_interpolate", "variables"])]
    resolve_image_digests: bool,
    /// Print only the images with their digests, as a file that overrides the others.
    #[arg(long, conflicts_with_all = ["no_interpolate", "variables", "List"])]
    lock_image_digests: bool,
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
    /// Print the names of the AI models.
    #[arg(long)]
    models: bool,
    /// Print Docker Compose's hash of each of these services, which are separated by commas; * means all.
    #[arg(long, value_name = "services")]
    hash: Option<String>,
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
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let text = if self.no_interpolate || self.variables {
            self.as_written(&Uninterpolated::load(&invocation.options(&[])?)?)?
        } else if let Some(services) = &self.list.hash {
            hashes(invocation, services, console)?
        } else {
            self.as_understood(invocation, console).await?
        };
        if let Some(path) = &self.output {
            std::fs::write(path, text)
                .with_context(|| format!("Error writing {}", path.display()))?;
        } else if let Some(text) = text.strip_suffix('\n').filter(|_| !self.quiet) {
            console.print(text)?;
        }
        Ok(DONE)
    }

    async fn as_understood(
        &self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<String> {
        let mut project = invocation.load(&self.names, console)?.select(&self.names, true)?;
        if self.resolve_image_digests || self.lock_image_digests {
            let work = async |context: &Context<'_>| with_digests(&project, context).await;
            let quiet = Quiet::of(invocation, true);
            let images = on_fleet(invocation, &project, quiet, console, work).await??;
            if self.lock_image_digests {
                let services =
                    images.into_iter().map(|(name, image)| (name, json!({"image": image})));
                return self.print(&json!({"services": services.collect::<Map<_, _>>()}));
            }
            for (name, image) in images {
                project.services.entry(name).and_modify(|service| service.image = image);
            }
        }
        Ok(match (self.list.lines(&project), self.format) {
            (Some(lines), _) => lines.into_iter().map(|line| line + "\n").collect(),
            (None, Some(Format::Json)) => project.to_json()?,
            (None, _) => project.to_yaml()?,
        })
    }

    fn as_written(&self, files: &Uninterpolated) -> Result<String> {
        if self.list.services {
            return Ok(files.services().map(|name| name.clone() + "\n").collect());
        }
        let variables = files.variables().into_iter();
        let keys = match (self.variables, self.format) {
            (false, Some(Format::Json)) => return Ok(files.to_json()),
            (false, _) => return Ok(files.to_yaml()?),
            (true, Some(Format::Json)) => ["Name", "DefaultValue", "PresenceValue", "Required"],
            (true, Some(Format::Yaml)) => ["name", "defaultvalue", "presencevalue", "required"],
            (true, None) => {
                let mut rows = vec![row(["NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE"])];
                rows.extend(variables.map(|(name, used)| {
                    vec![
                        name,
                        used.is_required.to_string(),
                        shown(&used.default),
                        shown(&used.alternate),
                    ]
                }));
                return Ok(table(&rows) + "\n");
            }
        };
        let entries = variables.map(|(name, used)| {
            let values =
                [json!(name), json!(used.default), json!(used.alternate), json!(used.is_required)];
            (name, keys.into_iter().zip(values).collect::<Value>())
        });
        self.print(&entries.collect())
    }

    fn print(&self, value: &Value) -> Result<String> {
        Ok(match self.format {
            Some(Format::Json) => format!("{value:#}\n"),
            _ => compose::to_yaml(value)?,
        })
    }
}

/// A line with the name and the hash of each of these services.
fn hashes(invocation: &Invocation, services: &str, console: &mut Console<'_>) -> Result<String> {
    let names: Vec<_> =
        services.split(',').filter(|name| *name != "*").map(str::to_owned).collect();
    let project = invocation.load(&names, console)?.select(&names, false)?;
    let line = |(name, service): (&String, &compose::Service)| {
        let hash = Sha256::digest(service.to_hashed_text()?);
        let digits: Vec<_> = hash.iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(format!("{name} {}\n", digits.concat()))
    };
    project.services.iter().map(line).collect()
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
        } else if self.models {
            project.models.values().map(|model| model.model.clone()).collect()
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
