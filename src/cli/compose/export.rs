//! `compose export`.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use bollard::Docker;
use cli_base::console::{Console, DONE};
use engines::Engines as _;
use futures::StreamExt as _;

use super::containers::engine_error;
use super::engine_calls::Named;
use super::invocation::Invocation;

/// Exports a container's files as a tar archive.
///
/// The container must be running. Its volumes are left out.
#[derive(Debug, clap::Args)]
pub(super) struct Export {
    /// Number of the replica; by default the lowest one that runs.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// Write to this file instead of standard output.
    #[arg(short, long, value_name = "path")]
    output: Option<PathBuf>,
    pub(super) service: String,
}

impl Export {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Named { fleet, view, mut selection } =
            Named::in_project(invocation, &[self.service]).await?;
        selection.index = self.index.filter(|index| *index > 0);
        let container = selection.first_running(&view)?;
        if self.output.is_none() && console.is_terminal {
            bail!("An archive can't be shown in a terminal; name a file with --output");
        }

        if !invocation.dry_run {
            let engine = fleet.connect(&container.host).await.map_err(engine_error)?;
            let id = &container.report.id;
            match &self.output {
                Some(path) => save(&engine, id, path)
                    .await
                    .with_context(|| format!("Error writing {}", path.display()))?,
                None => copy(&engine, id, console.out).await?,
            }
        }
        invocation
            .report(&format!("Container {}", container.name), "Exported", console)
            .map(|()| DONE)
    }
}

/// Replaces the file only with a complete archive.
async fn save(engine: &Docker, id: &str, path: &Path) -> Result<()> {
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        bail!("it is no regular file");
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    // The error itself would name the temporary file.
    let file = tempfile::NamedTempFile::new_in(folder.unwrap_or(Path::new(".")));
    let mut file = file.map_err(|error| std::io::Error::from(error.kind()))?;
    copy(engine, id, &mut file).await?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

async fn copy(engine: &Docker, id: &str, out: &mut dyn Write) -> Result<()> {
    let mut archive = engine.export_container(id);
    while let Some(bytes) = archive.next().await {
        out.write_all(&bytes.map_err(engine_error)?)?;
    }
    Ok(out.flush()?)
}
