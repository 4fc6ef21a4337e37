//! What the gate for data needs to know of the Engine's volumes: their stamps, and the foreign containers that write to them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use base::atomic_file::AtomicFile;
use bollard::models::{ContainerSummary, ContainerSummaryStateEnum as State, Volume};
use fleet_types::labels;
use fleet_types::volumes::STAMP_FILE;
use tokio::task::spawn_blocking;

use super::engine::{Engine, Result};
use super::pre_start;
use super::runtime::Docker;
use crate::runtime::{FoundVolume, RuntimeError, Volumes};

/// The folder that has a folder for each volume. `None` if the Engine is on another machine.
fn folder_of_volumes(engine: &Engine) -> Option<PathBuf> {
    let root = engine.folders.first()?;
    engine.is_local.then(|| root.join("volumes"))
}

fn failed(error: impl std::fmt::Display) -> RuntimeError {
    RuntimeError::Failed(format!("can't use the stamps of volumes: {error}"))
}

/// Reads the stamps of these volumes.
pub(super) async fn describe(engine: &Engine, listed: &[Volume]) -> Result<Volumes> {
    let root = folder_of_volumes(engine);
    let all = listed.iter().map(|volume| {
        // With options, the data is elsewhere, and the volume may be created anew at any time.
        let is_plain = volume.driver == "local" && !volume.options.contains_key("device");
        let folder =
            if is_plain { root.as_ref().map(|root| root.join(&volume.name)) } else { None };
        (volume.name.clone(), folder, bound_to(volume))
    });
    let all: Vec<_> = all.collect();

    let reading = spawn_blocking(move || {
        let found = all.into_iter().map(|(name, folder, bound_to)| {
            let stamp = folder.and_then(|folder| read_stamp(&folder));
            (name, FoundVolume { stamp, bound_to, ..FoundVolume::default() })
        });
        found.collect()
    });
    reading.await.map_err(failed)
}

fn bound_to(volume: &Volume) -> Option<String> {
    let is_bound = volume.driver == "local" && volume.options.get("o")?.contains("bind");
    volume.options.get("device").filter(|_| is_bound).cloned()
}

fn read_stamp(folder: &Path) -> Option<u64> {
    match fs::read_to_string(folder.join(STAMP_FILE)) {
        Ok(text) => Some(text.trim().parse().unwrap_or(0)),
        Err(error) if error.kind() == io::ErrorKind::NotFound && folder.exists() => Some(0),
        Err(_) => None,
    }
}

/// Notes the volumes that a container of another program may write to now.
pub(super) fn add_writer(volumes: &mut Volumes, container: &ContainerSummary) {
    let name = labels::own_name(container.names.as_deref().unwrap_or_default());
    let runs = matches!(container.state, Some(State::RUNNING | State::PAUSED | State::RESTARTING));
    if !runs || pre_start::is_step(name) {
        return;
    }

    let project = container.labels.as_ref().and_then(|all| all.get(labels::COMPOSE_PROJECT));
    for mount in container.mounts.iter().flatten().filter(|mount| mount.rw == Some(true)) {
        if let Some(volume) = mount.name.as_ref().and_then(|volume| volumes.get_mut(volume)) {
            volume.foreign_writers.insert(name.to_owned(), project.cloned());
        }
    }
}

impl Docker {
    /// See [`Runtime::stamp`](crate::Runtime::stamp).
    pub(super) async fn write_stamps(&self, volumes: BTreeSet<String>, stamp: u64) -> Result {
        let Some(root) = folder_of_volumes(&*self.engine().await?) else { return Ok(()) };
        let writing = spawn_blocking(move || {
            let mut result = Ok(());
            for name in volumes {
                let path = root.join(name).join(STAMP_FILE);
                result = result.and(AtomicFile::new(&path).write(stamp.to_string().as_bytes()));
            }
            result
        });
        let written = writing.await.map_err(failed)?;
        self.touch(None);
        written.map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_without_a_stamp_is_older_than_any_and_one_without_a_folder_is_unknown() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(read_stamp(folder.path()), Some(0));
        assert_eq!(read_stamp(&folder.path().join("elsewhere")), None);

        fs::write(folder.path().join(STAMP_FILE), "17").unwrap();
        assert_eq!(read_stamp(folder.path()), Some(17));
    }

    #[test]
    fn only_a_running_container_with_a_writable_mount_is_a_writer() {
        for (name, state, is_writable, expected) in [
            ("/db", "running", true, true),
            ("/db", "paused", true, true),
            ("/db", "exited", true, false),
            ("/backup", "running", false, false),
            ("/0123456789ab-pre-start", "running", true, false),
        ] {
            let mounts = json!([{"Name": "data", "RW": is_writable}]);
            let container = json!({"Names": [name], "State": state, "Mounts": mounts});
            let mut volumes = Volumes::from([("data".to_owned(), FoundVolume::default())]);
            add_writer(&mut volumes, &serde_json::from_value(container).unwrap());
            assert_eq!(!volumes["data"].foreign_writers.is_empty(), expected, "{name} {state}");
        }
    }
}
