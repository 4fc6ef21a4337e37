//! `compose push`.

use anyhow::Result;
use cli_base::console::{Console, DONE};
use deploy::images::{Context, push_all};

use super::images::{Quiet, on_fleet};
use super::invocation::Invocation;

/// Pushes built images to their registry.
///
/// It pushes the images that "build" has made on the project's home host, for services with the key "image".
#[derive(Debug, clap::Args)]
pub(super) struct Push {
    /// End with 0 even if some images can't be pushed.
    #[arg(long)]
    ignore_push_failures: bool,
    /// Also push the images of the services that these depend on.
    #[arg(long)]
    include_deps: bool,
    /// Show no progress.
    #[arg(short, long)]
    quiet: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Push {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let project = invocation.load_for_images(&self.services, console)?;
        let project = project.select(&self.services, self.include_deps)?;
        let work =
            async |context: &Context<'_>| push_all(&project, context, invocation.dry_run).await;
        let quiet = Quiet::of(invocation, self.quiet);
        let mut failures = on_fleet(invocation, &project, quiet, console, work).await??;
        let fatal = failures.pop_if(|_| !self.ignore_push_failures);
        failures.iter().try_for_each(|failure| invocation.warn(failure, console))?;
        fatal.map_or(Ok(DONE), |failure| Err(failure.into()))
    }
}
