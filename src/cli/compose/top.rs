//! `compose top`.

use anyhow::Result;
use bollard::Docker;
use cli_base::columns::{row, shown};
use cli_base::console::{Console, DONE};
use cli_base::listing::Listing;
use futures::StreamExt as _;

use super::containers::service_of;
use super::engine_calls::Named;
use super::invocation::Invocation;

/// Lists the processes in containers.
///
/// The process ids are those on each host. A token that only reads sees the programs without their arguments.
#[derive(Debug, clap::Args)]
pub(super) struct Top {
    #[command(flatten)]
    listing: Listing,
    /// The services; by default all.
    #[arg(value_name = "service")]
    services: Vec<String>,
}

impl Top {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let named = Named::in_project(invocation, &self.services).await?;
        let top = |engine: Docker, id: String| async move { engine.top_processes(&id, None).await };
        let containers = named.alive();
        let mut answers: Vec<_> = named.call(&containers, &top).collect().await;
        answers.sort_by_key(|(container, _)| &container.name);
        let (mut rows, mut failure) = (Vec::new(), None);
        for (container, answer) in answers {
            let Ok(answer) = answer.map_err(|error| failure = Some(error)) else { continue };
            if rows.is_empty() {
                let titles = answer.titles.iter().flatten().map(|title| shown(title));
                let number = if self.listing.is_json() { "REPLICA" } else { "#" };
                rows.push(row(["SERVICE", number]).into_iter().chain(titles).collect());
            }
            let number = container.instance.number.to_string();
            for process in answer.processes.into_iter().flatten() {
                let own = row([service_of(&named.view, container), &number]);
                rows.push(own.iter().chain(&process).map(|cell| shown(cell)).collect());
            }
        }
        if !rows.is_empty() || self.listing.is_json() {
            self.listing.print(&rows, console)?;
        }
        failure.map_or(Ok(DONE), Err)
    }
}
