//! `compose build`.

use anyhow::Result;
use base::environment::all_variables;
use cli_base::console::{Console, DONE};
use deploy::images::{BuildOptions, Context, bake_file, build_all};

use super::images::{Quiet, on_fleet, remember};
use super::invocation::Invocation;

/// Builds the images of services.
///
/// The build runs on the project's home host, with the files from this machine.
///
/// This needs the docker client here, and its buildx plugin for BuildKit. No container changes. The next
/// "up" replaces those whose image has changed, on all hosts.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Build {
    /// Build argument. Without a value, it takes that of the variable with this name.
    #[arg(long = "build-arg", value_name = "name[=value]")]
    arguments: Vec<String>,
    /// Builder of buildx, in place of the Engine of the home host; also `BUILDX_BUILDER`.
    #[arg(long, value_name = "name")]
    builder: Option<String>,
    /// Only check the Dockerfiles.
    #[arg(long)]
    check: bool,
    /// Only print the builds, as a file for "docker buildx bake".
    #[arg(long)]
    pub(super) print: bool,
    /// Attestation of provenance, in place of the key "provenance".
    #[arg(long, value_name = "settings")]
    provenance: Option<String>,
    /// Attestation with a list of the software, in place of the key "sbom".
    #[arg(long, value_name = "settings")]
    sbom: Option<String>,
    /// Limit for the memory of the classic builder, such as 2g.
    #[arg(short, long, value_name = "size")]
    memory: Option<String>,
    /// Don't use the cache.
    #[arg(long)]
    no_cache: bool,
    /// Always pull the base images.
    #[arg(long)]
    pull: bool,
    /// Push the images of services with the key "image" to their registries.
    #[arg(long)]
    push: bool,
    /// Show no progress.
    #[arg(short, long)]
    quiet: bool,
    /// SSH key that the build may use, or "default" for your SSH agent.
    #[arg(long, value_name = "name[=path]")]
    ssh: Vec<String>,
    /// Also build the images of the services that these depend on.
    #[arg(long)]
    with_dependencies: bool,
    #[command(flatten)]
    old: OldFlags,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

/// The switches that Docker Compose still takes, without an effect.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct OldFlags {
    #[arg(long, hide = true)]
    parallel: bool,
    #[arg(long, hide = true)]
    compress: bool,
    #[arg(long, hide = true)]
    force_rm: bool,
    #[arg(long, hide = true)]
    no_rm: bool,
}

impl Build {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let project = invocation.load_for_images(&self.services, console)?;
        let project = project.select(&self.services, self.with_dependencies)?;
        let arguments = self.arguments.iter().filter_map(|text| match text.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => Some((text.clone(), project.environment.get(text)?.clone())),
        });
        let chosen_builder =
            all_variables().find(|(name, value)| name == "BUILDX_BUILDER" && !value.is_empty());
        let options = BuildOptions {
            arguments: arguments.collect(),
            ssh: self
                .ssh
                .into_iter()
                .map(|key| if key.is_empty() { "default".to_owned() } else { key })
                .collect(),
            builder: self.builder.or_else(|| chosen_builder.map(|(_, name)| name)),
            provenance: self.provenance,
            sbom: self.sbom,
            only_checks: self.check,
            memory: self.memory,
            no_cache: self.no_cache,
            pulls: self.pull,
            pushes: self.push,
            is_dry_run: invocation.dry_run,
        };
        if self.print {
            return console
                .print(format_args!("{:#}", bake_file(&project, &options)?))
                .map(|()| DONE);
        }

        let work = async |context: &Context<'_>| build_all(&project, context, &options).await;
        let quiet = Quiet::of(invocation, self.quiet);
        let built = on_fleet(invocation, &project, quiet, console, work).await??;
        remember(invocation, &project, built).await?;
        if project.services.values().all(|service| service.build.is_none()) {
            invocation.warn("none of these services has the key `build`", console)?;
        }
        Ok(DONE)
    }
}
