//! `compose wait`.

use anyhow::{Result, bail};
use bollard::Docker;
use bollard::errors::Error;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE, FAILED};
use fleet_types::api::Change;
use futures::StreamExt as _;

use super::engine_calls::Named;
use super::invocation::Invocation;
use super::removal::Steps;

/// Waits until containers have exited.
///
/// The exit code is that of the last container.
#[derive(Debug, clap::Args)]
pub(super) struct Wait {
    /// Remove the whole project afterwards.
    #[arg(long)]
    down_project: bool,
    /// The services.
    #[arg(required = true, value_name = "service")]
    services: Vec<String>,
}

impl Wait {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let named = Named::in_project(invocation, &self.services).await?;
        let (containers, project) = (named.alive(), &named.view.name);
        if containers.is_empty() {
            bail!("no containers for project \"{project}\"");
        }
        let wait = |engine: Docker, id: String| async move {
            match engine.wait_container(&id, None).next().await {
                Some(Ok(exit)) => Ok(exit.status_code),
                Some(Err(Error::DockerContainerWaitError { code, .. })) => Ok(code),
                Some(Err(error)) => Err(error),
                None => Err(std::io::Error::other("the answer has ended early").into()),
            }
        };
        let (mut exits, mut code) = (Box::pin(named.call(&containers, &wait)), DONE);
        while let Some((container, exit)) = exits.next().await {
            let (id, exit) = (shown(&container.report.id), exit?);
            console.print(format_args!("container \"{id}\" exited with status code {exit}"))?;
            code = u8::try_from(exit).unwrap_or(FAILED);
        }
        if self.down_project {
            let steps = Steps { invocation, fleet: &named.fleet, project, timeout: None };
            steps.take(Change::Down { volumes: false, only: None }, console).await?;
        } else {
            named.wait_for_reports(&containers, |before, now| now.report != before.report).await?;
        }
        Ok(code)
    }
}
