//! Notes on the disk who has stopped a container, for the next agent.
//!
//! If the agent stops a container without an order, as for lack of a lease, that is `docker stop` to the Engine. The next agent would
//! leave it stopped. And if a user stops a singleton, the next agent would take that for a crash, and start it again.

use std::path::{Path, PathBuf};

use bollard::models::ContainerInspectResponse;

use super::observe::{Observed, Outage};
use super::runtime::Docker;

/// The folder of the notes. Each has the id of its container as its name, and the start of the run as its content.
const FOLDER: &str = "interrupted";
/// The extension of the notes of singletons that a user has stopped.
const BY_HAND: &str = "by-hand";

fn started_at(container: &ContainerInspectResponse) -> Option<&str> {
    container.state.as_ref()?.started_at.as_deref()
}

fn write_note(path: &Path, run: &str) -> std::io::Result<()> {
    std::fs::create_dir_all(path.with_file_name(""))?;
    std::fs::write(path, run)
}

impl Docker {
    fn interruption_note(&self, id: &str) -> PathBuf {
        self.options.files.root().join(FOLDER).join(id)
    }

    fn note_by_hand(&self, id: &str) -> PathBuf {
        self.interruption_note(id).with_extension(BY_HAND)
    }

    /// Notes that a user has stopped a singleton, if that is new. It doesn't wait for the disk.
    pub(super) fn note_stop_by_hand(&self, observed: &Observed, before: Option<&Observed>) {
        let is_stopped =
            |it: &Observed| it.container.is_singleton && it.container.report.is_stopped;
        if !is_stopped(observed) || before.is_some_and(is_stopped) {
            return;
        }

        let report = &observed.container.report;
        let (path, run) = (self.note_by_hand(&report.id), report.started_at.clone());
        tokio::task::spawn_blocking(move || {
            if let Err(error) = write_note(&path, &run) {
                tracing::warn!(%error, "a singleton will start again if this agent restarts");
            }
        });
    }

    /// When a user has stopped a singleton, by its note. An Engine that ends sends the same signals as a user, so a note from before
    /// the Engine's start doesn't count.
    pub(super) fn stop_by_hand(&self, observed: &Observed, outage: Outage) -> Option<u64> {
        let report = &observed.container.report;
        let is_recent = outage.engine_start?.max(outage.boot) < observed.finished;
        let is_noted = observed.container.is_singleton
            && is_recent
            && std::fs::read_to_string(self.note_by_hand(&report.id)).ok()? == report.started_at;
        is_noted.then_some(observed.finished)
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
            drop(std::fs::remove_file(self.interruption_note(id)));
            drop(std::fs::remove_file(self.note_by_hand(id)));
            return false;
        };
        let has_ended = container.state.as_ref().is_some_and(|state| state.running == Some(false));
        has_ended
            && std::fs::read_to_string(self.interruption_note(id))
                .is_ok_and(|run| started_at(container) == Some(&run))
    }
}
