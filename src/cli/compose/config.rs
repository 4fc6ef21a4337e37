//! `compose config`, which prints the project as it was understood. It needs an agent only for digests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use compose::{Omitted, Project, Uninterpolated};
use deploy::images::{Context, with_digests};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use super::config_lists::Listed;
use super::images::{Quiet, on_fleet};
use super::invocation::Invocation;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    Yaml,
    Json,
    /// Only for --variables.
    #[value(alias = "pretty")]
    Table,
}

/// Validates and prints the Compose files.
///
/// Variables and defaults are filled in.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of Docker Compose")]
pub(super) struct Config {
    /// Format of the project; by default yaml.
    #[arg(long, value_name = "format")]
    format: Option<Format>,
    /// Leave the variables as they are written. The result is not checked, and has the services of all profiles.
    #[arg(long, conflicts_with = "hash")]
    no_interpolate: bool,
    /// Don't check that the parts of the project fit together.
    #[arg(long)]
    no_consistency: bool,
    /// Leave each `env_file` as it is, and don't read it.
    #[arg(long)]
    no_env_resolution: bool,
    /// Add no default network, no names of resources and no implied dependencies.
    #[arg(long)]
    no_normalize: bool,
    /// Leave relative paths as they are.
    #[arg(long)]
    no_path_resolution: bool,
    /// Print the variables that the files use, with their defaults.
    #[arg(long)]
    variables: bool,
    /// Add to each image the digest that its registry has now. The home host asks for it.
    #[arg(long)]
    resolve_image_digests: bool,
    /// Print only the images with their digests, as a file that overrides the others.
    #[arg(long)]
    lock_image_digests: bool,
    /// Only check the files, and print nothing.
    #[arg(short, long)]
    quiet: bool,
    /// Write to this file instead of standard output.
    #[arg(short, long, value_name = "path")]
    output: Option<PathBuf>,
    #[command(flatten)]
    list: List,
    /// Print only these services and those that they depend on.
    #[arg(value_name = "service")]
    names: Vec<String>,
}

/// What to print in place of the project, one entry on each line. Of several lists, the first of these counts.
#[derive(Debug, clap::Args)]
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

/// What the command prints.
enum Subject<'a> {
    Project,
    List(Listed),
    Hashes(&'a str),
    Variables,
}

impl Config {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let text = match self.subject() {
            Subject::Hashes(services) => hashes(invocation, services, self.omitted(), console)?,
            Subject::Variables => self.variables(&self.load_as_written(invocation, console)?)?,
            Subject::List(list) if self.no_interpolate && list != Listed::Environment => {
                lines(list.as_written(
                    &self.load_as_written(invocation, console)?,
                    &invocation.project_name()?,
                ))
            }
            Subject::List(list) => {
                let omitted = Omitted { env_files: true, ..self.omitted() };
                let mut project = invocation
                    .load_without(&self.names, omitted, console)?
                    .select(&self.names, true)?;
                if list == Listed::Images {
                    self.add_digests(invocation, &mut project, console).await?;
                }
                lines(list.of(&project))
            }
            Subject::Project => Box::pin(self.project(invocation, console)).await?,
        };
        if self.quiet {
            return Ok(DONE);
        }

        if let Some(path) = &self.output {
            std::fs::write(path, text)
                .with_context(|| format!("Error writing {}", path.display()))?;
        } else if let Some(text) = text.strip_suffix('\n') {
            console.print(text)?;
        }
        Ok(DONE)
    }

    fn subject(&self) -> Subject<'_> {
        let List { services, volumes, networks, models, ref hash, profiles, images, environment } =
            self.list;
        let all = [
            services.then_some(Subject::List(Listed::Services)),
            volumes.then_some(Subject::List(Listed::Volumes)),
            networks.then_some(Subject::List(Listed::Networks)),
            models.then_some(Subject::List(Listed::Models)),
            hash.as_deref().map(Subject::Hashes),
            profiles.then_some(Subject::List(Listed::Profiles)),
            images.then_some(Subject::List(Listed::Images)),
            self.variables.then_some(Subject::Variables),
            environment.then_some(Subject::List(Listed::Environment)),
        ];
        all.into_iter().flatten().next().unwrap_or(Subject::Project)
    }

    fn omitted(&self) -> Omitted {
        Omitted {
            consistency: self.no_consistency,
            normalization: self.no_normalize,
            paths: self.no_path_resolution,
            env_files: self.no_env_resolution,
        }
    }

    fn load_as_written(
        &self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<Uninterpolated> {
        if !self.names.is_empty() {
            invocation.warn("the files are not interpolated, so all services count, and not only the named ones", console)?;
        }
        Ok(Uninterpolated::load(&invocation.options(&[])?, self.omitted())?)
    }

    async fn project(&self, invocation: &Invocation, console: &mut Console<'_>) -> Result<String> {
        if matches!(self.format, Some(Format::Table)) {
            bail!("A project is printed as yaml or json");
        }
        let is_json = matches!(self.format, Some(Format::Json));
        let mut understood = None;
        let mut images = BTreeMap::new();
        if !self.no_interpolate || self.resolve_image_digests || self.lock_image_digests {
            let mut project = invocation
                .load_without(&self.names, self.omitted(), console)?
                .select(&self.names, true)?;
            images = self.add_digests(invocation, &mut project, console).await?;
            understood = (!self.no_interpolate).then_some(project);
        }

        if self.lock_image_digests {
            let services = images.into_iter().map(|(name, image)| (name, json!({"image": image})));
            return self.print(&json!({"services": services.collect::<Map<_, _>>()}));
        }
        if let Some(project) = understood {
            return Ok(if is_json { project.to_json()? } else { project.to_yaml()? });
        }
        let mut files = self.load_as_written(invocation, console)?;
        for (service, image) in &images {
            files.set_image(service, image);
        }
        Ok(if is_json { files.to_json() } else { files.to_yaml()? })
    }

    /// If a flag asks for that, gives each image its digest. Returns these images by their services.
    async fn add_digests(
        &self,
        invocation: &Invocation,
        project: &mut Project,
        console: &mut Console<'_>,
    ) -> Result<BTreeMap<String, String>> {
        if !self.resolve_image_digests && !self.lock_image_digests {
            return Ok(BTreeMap::new());
        }
        let work = async |context: &Context<'_>| with_digests(project, context).await;
        let images =
            Box::pin(on_fleet(invocation, project, Quiet::of(invocation, true), console, work))
                .await??;
        for (name, image) in &images {
            project
                .services
                .entry(name.clone())
                .and_modify(|service| service.image.clone_from(image));
        }
        Ok(images)
    }

    fn variables(&self, files: &Uninterpolated) -> Result<String> {
        let variables = files.variables().into_iter();
        let keys = match self.format {
            Some(Format::Json) => ["Name", "DefaultValue", "PresenceValue", "Required"],
            Some(Format::Yaml) => ["name", "defaultvalue", "presencevalue", "required"],
            Some(Format::Table) | None => {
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
fn hashes(
    invocation: &Invocation,
    services: &str,
    omitted: Omitted,
    console: &mut Console<'_>,
) -> Result<String> {
    let names: Vec<_> =
        services.split(',').filter(|name| *name != "*").map(str::to_owned).collect();
    let project = invocation.load_without(&names, omitted, console)?.select(&names, false)?;
    let line = |(name, service): (&String, &compose::Service)| {
        let hash = Sha256::digest(service.to_hashed_text()?);
        Ok(format!("{name} {}\n", hex::encode(hash)))
    };
    project.services.iter().map(line).collect()
}

fn lines(entries: BTreeSet<String>) -> String {
    entries.into_iter().map(|line| line + "\n").collect()
}
