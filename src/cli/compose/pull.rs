//! `compose pull`.

use anyhow::Result;
use cli_base::console::{Console, DONE, FAILED};
use deploy::images::{Context, PullOptions, PullPolicy, pull_all};

use super::images::{Quiet, on_fleet, remember};
use super::invocation::Invocation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Policy {
    #[value(alias = "if_not_present")]
    Missing,
    Always,
}

/// Pulls the images of services.
///
/// The project's home host pulls them.
///
/// No container changes. The next "up" replaces those whose image has changed, on all hosts.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Pull {
    /// Leave out the images that can be built.
    #[arg(long)]
    ignore_buildable: bool,
    /// End with 0 even if some images can't be pulled.
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Also pull the images of the services that these depend on.
    #[arg(long)]
    include_deps: bool,
    /// Take this in place of each service's `pull_policy`.
    #[arg(long, value_name = "when")]
    policy: Option<Policy>,
    /// Show no progress.
    #[arg(short, long)]
    quiet: bool,
    /// Docker Compose still takes this and the next switch, without an effect.
    #[arg(long, hide = true)]
    parallel: bool,
    #[arg(long, hide = true)]
    no_parallel: bool,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Pull {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let project = invocation.load_for_images(&self.services, console)?;
        let project = project.select(&self.services, self.include_deps)?;
        let options = PullOptions {
            policy: self.policy.map(|policy| match policy {
                Policy::Missing => PullPolicy::Missing,
                Policy::Always => PullPolicy::Always,
            }),
            ignores_buildable: self.ignore_buildable,
            is_dry_run: invocation.dry_run,
        };
        let work = async |context: &Context<'_>| pull_all(&project, context, &options).await;
        let quiet = Quiet::of(invocation, self.quiet);
        let (pulled, failures) = on_fleet(invocation, &project, quiet, console, work).await??;
        remember(invocation, &project, pulled).await?;
        for failure in &failures {
            if self.ignore_pull_failures {
                invocation.warn(failure, console)?;
            } else {
                invocation.complain(failure, console)?;
            }
        }
        Ok(if failures.is_empty() || self.ignore_pull_failures { DONE } else { FAILED })
    }
}
