//! Notes on the disk which runs the agent has stopped without an order, as for lack of a lease.
//!
//! To the Engine, that is `docker stop`. Without the note, the next agent would leave such a container stopped.

use std::path::PathBuf;

use bollard::models::ContainerInspectResponse;

use super::runtime::Docker;

/// The folder of the notes. Each has the id of its container as its name, and the start of the run as its content.
const FOLDER: &str = "interrupted";

fn started_at(container: &ContainerInspectResponse) -> Option<&str> {
    container.state.as_ref()?.started_at.as_deref()
}

impl Docker {
    fn interruption_note(&self, id: &str) -> PathBuf {
        self.options.files.root().join(FOLDER).join(id)
    }

    /// Call it after the stop, which must not wait for a disk.
    pub(super) async fn note_interruption(&self, id: &str, container: &ContainerInspectResponse) {
        let path = self.interruption_note(id);
        let run = started_at(container).unwrap_or_default().to_owned();
        let written = self.on_disk("note the stop of a container", move || {
            std::fs::create_dir_all(path.with_file_name(""))?;
            std::fs::write(path, run)
        });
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
            drop(std::fs::remove_file(self.interruption_note(id))); // most containers have none
            return false;
        };
        let has_ended = container.state.as_ref().is_some_and(|state| state.running == Some(false));
        has_ended
            && std::fs::read_to_string(self.interruption_note(id))
                .is_ok_and(|run| started_at(container) == Some(&run))
    }
}
