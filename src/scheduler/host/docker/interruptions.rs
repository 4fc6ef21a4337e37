//! Notes on the disk who has stopped a container, for the next agent.
//!
//! If the agent stops a container without an order, as for lack of a lease, that is `docker stop` to the Engine. The next agent would
//! leave it stopped. And if a user stops a singleton, the next agent would take that for a crash, and start it again.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::ContainerInspectResponse;

use super::engine::Engine;
use super::observe::{Observed, Outage};
use super::runtime::Docker;

/// The folder of the notes. Each has the id of its container as its name, and the start of the run as its content.
const FOLDER: &str = "interrupted";
/// The extension of the notes of singletons that a user has stopped.
const BY_HAND: &str = "by-hand";
/// The same once the Engine has outlasted the stop by [`SHUTDOWN_MAX`].
const FOR_GOOD: &str = "for-good";
/// An Engine that ends sends the same signals as a user, but it doesn't answer for this long afterwards.
const SHUTDOWN_MAX: Duration = Duration::from_secs(30);

fn started_at(container: &ContainerInspectResponse) -> Option<&str> {
    container.state.as_ref()?.started_at.as_deref()
}

fn write_note(path: &Path, run: &str) -> std::io::Result<()> {
    std::fs::create_dir_all(path.with_file_name(""))?;
    std::fs::write(path, run)
}

async fn write_stop(path: PathBuf, run: String) {
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write_note(&path, &run)).await {
        tracing::warn!(%error, "a singleton will start again if this agent restarts");
    }
}

/// The first note counts only while the same Engine runs.
fn is_stopped_by_hand(notes: &Path, observed: &Observed, outage: Outage) -> bool {
    let is_noted = |extension| {
        std::fs::read_to_string(notes.with_extension(extension))
            .is_ok_and(|run| run == observed.container.report.started_at)
    };
    let is_recent =
        outage.engine_start.is_some_and(|start| start.max(outage.boot) < observed.finished);
    observed.container.is_singleton && (is_noted(FOR_GOOD) || is_recent && is_noted(BY_HAND))
}

impl Docker {
    fn interruption_note(&self, id: &str) -> PathBuf {
        self.options.files.root().join(FOLDER).join(id)
    }

    /// Notes that a user has stopped a singleton, if that is new. It doesn't wait for the disk.
    pub(super) fn note_stop_by_hand(
        &self,
        engine: &Engine,
        observed: &Observed,
        before: Option<&Observed>,
    ) {
        let is_stopped =
            |own: &Observed| own.container.is_singleton && own.container.report.is_stopped;
        if !is_stopped(observed) || before.is_some_and(is_stopped) {
            return;
        }

        let report = &observed.container.report;
        let (path, run, client) =
            (self.interruption_note(&report.id), report.started_at.clone(), engine.client.clone());
        let engine_runs = self.options.engine_runs;
        let ran = engine_runs.is_some_and(|runs| runs());
        let mut noting = self.noting_stops.lock();
        while noting.try_join_next().is_some() {}
        noting.spawn(async move {
            write_stop(path.with_extension(BY_HAND), run.clone()).await;
            tokio::time::sleep(SHUTDOWN_MAX).await;
            // systemd starts a stopped Engine as soon as somebody connects to its socket.
            if engine_runs.is_none_or(|runs| runs() == ran) && client.ping().await.is_ok() {
                write_stop(path.with_extension(FOR_GOOD), run).await;
            }
        });
    }

    /// When a user has stopped a singleton, by its notes.
    pub(super) fn stop_by_hand(&self, observed: &Observed, outage: Outage) -> Option<u64> {
        let path = self.interruption_note(&observed.container.report.id);
        is_stopped_by_hand(&path, observed, outage).then_some(observed.finished)
    }

    /// Call it after the stop, which must not wait for a disk.
    pub(super) async fn note_interruption(&self, id: &str, container: &ContainerInspectResponse) {
        let path = self.interruption_note(id);
        let run = started_at(container).unwrap_or_default().to_owned();
        let written = self.on_disk("note the stop of a container", move || write_note(&path, &run));
        if let Err(error) = written.await {
            tracing::warn!(%error, "a container will stay stopped if this agent restarts");
        }
        self.touch(Some(id));
    }

    /// Returns whether the agent has ended the last run of a container. `container` is `None` if it is gone, and so is its note then.
    pub(super) fn follow_interruption(
        &self,
        id: &str,
        container: Option<&ContainerInspectResponse>,
    ) -> bool {
        let Some(container) = container else {
            // Most containers have none.
            for extension in ["", BY_HAND, FOR_GOOD] {
                drop(std::fs::remove_file(self.interruption_note(id).with_extension(extension)));
            }
            return false;
        };
        let has_ended = container.state.as_ref().is_some_and(|state| state.running == Some(false));
        has_ended
            && std::fs::read_to_string(self.interruption_note(id))
                .is_ok_and(|run| started_at(container) == Some(&run))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_outlasts_a_reboot_if_the_engine_has_outlasted_the_stop() {
        let mut observed = Observed::default();
        (observed.finished, observed.container.is_singleton) = (100, true);
        observed.container.report.started_at = "this run".to_owned();
        for (extension, run, boot, expected) in [
            (BY_HAND, "this run", 50, true),
            (BY_HAND, "this run", 150, false),
            (FOR_GOOD, "this run", 150, true),
            (FOR_GOOD, "an earlier run", 150, false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let notes = folder.path().join("id");
            write_note(&notes.with_extension(extension), run).unwrap();
            let outage = Outage { boot, engine_start: Some(boot) };
            assert_eq!(
                is_stopped_by_hand(&notes, &observed, outage),
                expected,
                "{extension}, {run}, {boot}"
            );
        }
    }
}
