//! `compose commit`.

use std::time::Duration;

use anyhow::Result;
use bollard::models::ContainerConfig;
use bollard::query_parameters::CommitContainerOptions;
use cli_base::console::{Console, DONE};
use engines::Engines as _;

use super::containers::engine_error;
use super::engine_calls::Named;
use super::invocation::Invocation;

const COMMIT_MAX: Duration = Duration::from_hours(2);

/// Creates an image from a running container.
///
/// Volumes are left out. The image is on the container's host.
#[derive(Debug, clap::Args)]
pub(super) struct Commit {
    /// Author of the image.
    #[arg(short, long, value_name = "name")]
    author: Option<String>,
    /// Instruction of a Dockerfile that is applied to the image, such as "ENV MODE=test".
    #[arg(short, long = "change", value_name = "instruction")]
    changes: Vec<String>,
    /// Number of the replica; by default the lowest one that runs.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// Comment in the image's history.
    #[arg(short, long, value_name = "text")]
    message: Option<String>,
    /// Pause the container meanwhile.
    #[arg(short, long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true")]
    pause: Option<bool>,
    pub(super) service: String,
    /// Name of the image, such as shop/web:debug.
    #[arg(value_name = "name")]
    image: Option<String>,
}

impl Commit {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Named { fleet, view, mut selection } =
            Named::in_project(invocation, &[self.service]).await?;
        selection.index = self.index.filter(|index| *index > 0);
        let container = selection.first_running(&view)?;
        let subject = format!("Container {}", container.name);
        if invocation.dry_run {
            return invocation.report(&subject, "Committed", console).map(|()| DONE);
        }

        let options = CommitContainerOptions {
            container: Some(container.report.id.clone()),
            repo: self.image,
            tag: None,
            comment: self.message,
            author: self.author,
            pause: self.pause != Some(false),
            changes: Some(self.changes.join("\n")).filter(|lines| !lines.is_empty()),
        };
        // The Engine answers only when it has copied all changed files.
        let engine = fleet.connect(&container.host).await.map_err(engine_error)?;
        let engine = engine.with_timeout(COMMIT_MAX);
        let image = engine
            .commit_container(options, ContainerConfig::default())
            .await
            .map_err(engine_error)?;
        let text = format!("Committed as {} on {}", image.id, container.host);
        invocation.report(&subject, &text, console).map(|()| DONE)
    }
}
