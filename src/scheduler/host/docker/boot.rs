//! Keeps the Engine from starting the [guarded](Guarded) containers after a boot, so that they pass the agent's gate.
//!
//! The Engine starts containers with a restart policy before it answers any request. Only the driver of their networks can refuse
//! that, and it isn't told which container it connects. So on a host with guarded containers, the driver refuses all until the
//! Engine answers. The others are then started at once, and the reconciler starts the guarded ones. Containers outside
//! of these networks wait at the [`Gate`] instead.

use std::path::Path;
use std::{fs, io};

use base::atomic_file::AtomicFile;
use bollard::models::ContainerInspectResponse;
use fleet_types::labels;
use host_data::volumes::Gate;

use super::observe::label;
use crate::runtime::Guarded;

/// The file with the [`Guarded`] instances, as JSON.
const GUARDED_FILE: &str = "guarded.json";
/// This file is in memory. It exists once the Engine has nothing more to start for this boot.
const PASSED_FILE: &str = "/run/portolan/boot-passed";

pub(super) fn read_guarded(files: &Path) -> Guarded {
    let stored = fs::read(files.join(GUARDED_FILE));
    stored.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

pub(super) fn guard(files: &Path, guarded: &Guarded) -> io::Result<()> {
    write_guarded(files, guarded)?;
    if *guarded == Guarded::default() { Ok(()) } else { Gate::of(files).arm() }
}

fn write_guarded(files: &Path, guarded: &Guarded) -> io::Result<()> {
    fs::create_dir_all(files)?;
    AtomicFile::new(&files.join(GUARDED_FILE)).write(serde_json::to_vec(guarded)?)
}

/// What the last agent has noted for this one.
#[derive(Clone, Debug)]
pub struct Boot {
    guarded: Guarded,
}

impl Boot {
    /// `files` is the folder with the files of projects.
    pub fn read(files: &Path) -> Self {
        Self { guarded: read_guarded(files) }
    }

    /// Whether the Engine may be about to start a guarded container.
    pub fn is_under_way(&self) -> bool {
        self.guarded != Guarded::default() && !Path::new(PASSED_FILE).exists()
    }

    /// Notes that the Engine has answered, or has no guarded container. Without the note, the next agent only asks it again.
    pub fn pass() {
        let file = Path::new(PASSED_FILE);
        drop(fs::create_dir_all(file.with_file_name("")).and_then(|()| fs::write(file, "")));
    }

    /// Whether some container needs a lease.
    pub fn has_workers(&self) -> bool {
        !self.guarded.fenced.is_empty()
    }

    /// Guards only the workers.
    #[must_use]
    pub fn only_workers(mut self) -> Self {
        self.guarded.with_data.clear();
        self
    }

    /// Whether only the reconciler may start a container.
    pub fn guards(&self, container: &ContainerInspectResponse) -> bool {
        label(container, labels::INSTANCE).is_some_and(|name| {
            self.guarded.is_fenced(name) || self.guarded.with_data.contains(name)
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_note_of_the_last_agent_says_which_containers_are_guarded() {
        let folder = tempfile::tempdir().unwrap();
        let fenced = [("p".to_owned(), ["p-worker-1".to_owned()].into())].into();
        let with_data = ["p-db-1".to_owned()].into();
        write_guarded(folder.path(), &Guarded { fenced, with_data, ..Guarded::default() }).unwrap();

        let boot = Boot::read(folder.path());
        for (name, expected) in
            [("p-worker-1", [true, true]), ("p-db-1", [true, false]), ("p-web-1", [false, false])]
        {
            let container =
                serde_json::from_value(json!({"Config": {"Labels": {labels::INSTANCE: name}}}))
                    .unwrap();
            assert_eq!(
                [boot.guards(&container), boot.clone().only_workers().guards(&container)],
                expected,
                "{name}"
            );
        }
    }
}
