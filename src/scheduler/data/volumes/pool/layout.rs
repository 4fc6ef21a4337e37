//! The paths of the pool. Each name from a record is validated here, before it becomes part of a path.
//!
//! | path | what |
//! |---|---|
//! | `POOL/PROJECT.ID/live-EPOCH` | the writable subvolume, with `volumes`, `paths` and `anonymous` |
//! | `POOL/PROJECT.ID/snapshots/EPOCH-TIME/data` | a complete snapshot |
//! | `POOL/PROJECT.ID/staging/` | what is not complete |
//! | `POOL/PROJECT.ID/old/TIME` | a former writable subvolume, to which volumes of old data are bound |
//! | `FILES/delivered-standby/PROJECT` | the lasting link to `RUN/open/PROJECT` |
//! | `FILES/standby/` | where the pool is, the fenced containers, and the notes of each dataset |
//! | `RUN/open/PROJECT` | the link to the writable subvolume, while that is open |
//! | `RUN/parts/PROJECT` | what is open |

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use engines::standby::Dataset;
use fleet_types::standby::{Part, SnapshotId};
use fleet_types::volumes::is_volume_name;

use crate::files::present;

/// The folder that a reboot empties.
pub(super) const RUN: &str = "/run/portolan-standby";
pub(super) const VOLUMES: &str = "volumes";
pub(super) const PATHS: &str = "paths";
pub(super) const ANONYMOUS: &str = "anonymous";
pub(super) const LIVE: &str = "live-";
/// The name of a snapshot in its folder. Btrfs can move that folder, but not a read-only subvolume itself.
pub(super) const DATA: &str = "data";
/// The folder in the writable subvolume with the copies of conversions.
pub(super) const INCOMING: &str = "incoming";
/// The extension of the file beside an anonymous volume that has its path in the container.
pub(super) const TARGET: &str = "target";

/// The folders outside of the pool.
pub(super) struct Folders {
    /// The folder with the files of projects.
    pub files: PathBuf,
    pub run: PathBuf,
}

impl Folders {
    pub(super) fn gate(&self, project: &str) -> PathBuf {
        self.files.join("delivered-standby").join(project)
    }

    pub(super) fn open_link(&self, project: &str) -> PathBuf {
        self.run.join("open").join(project)
    }

    pub(super) fn open_parts(&self, project: &str) -> PathBuf {
        self.run.join("parts").join(project)
    }

    pub(super) fn state(&self) -> PathBuf {
        self.files.join("standby")
    }

    /// The folder with the notes of a dataset. They are outside of the pool, so that a full pool can't block them.
    pub(super) fn notes(&self, dataset: &Dataset) -> io::Result<PathBuf> {
        Ok(self.state().join("notes").join(dataset_name(dataset)?))
    }
}

/// The folder of a dataset in the pool.
#[derive(Clone)]
pub(super) struct Home(pub PathBuf);

impl Home {
    pub(super) fn live(&self, epoch: u64) -> PathBuf {
        self.0.join(format!("{LIVE}{epoch}"))
    }

    pub(super) fn live_epoch(&self) -> io::Result<Option<u64>> {
        Ok(names(&self.0)?.iter().filter_map(|name| name.strip_prefix(LIVE)?.parse().ok()).max())
    }

    pub(super) fn snapshot(&self, id: SnapshotId) -> PathBuf {
        self.0.join("snapshots").join(snapshot_name(id))
    }

    /// The complete snapshots. `btrfs subvolume delete` leaves the folder of a snapshot behind, which must not count.
    pub(super) fn snapshots(&self) -> io::Result<BTreeSet<SnapshotId>> {
        let mut complete = BTreeSet::new();
        for id in names(&self.0.join("snapshots"))?.iter().filter_map(|name| parse_snapshot(name)) {
            if self.snapshot(id).join(DATA).try_exists()? {
                complete.insert(id);
            }
        }
        Ok(complete)
    }

    pub(super) fn staging(&self) -> PathBuf {
        self.0.join("staging")
    }

    pub(super) fn new_staging(&self) -> PathBuf {
        self.staging().join(format!("{:016x}", base::time::random()))
    }

    pub(super) fn old(&self) -> PathBuf {
        self.0.join("old")
    }
}

/// The names in a folder, which may be missing.
pub(super) fn names(folder: &Path) -> io::Result<Vec<String>> {
    let entries = present(fs::read_dir(folder))?.into_iter().flatten();
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn snapshot_name(id: SnapshotId) -> String {
    format!("{}-{}", id.epoch, id.at_ms)
}

fn parse_snapshot(name: &str) -> Option<SnapshotId> {
    let (epoch, at_ms) = name.split_once('-')?;
    Some(SnapshotId { epoch: epoch.parse().ok()?, at_ms: at_ms.parse().ok()? })
}

pub(super) fn dataset_name(dataset: &Dataset) -> io::Result<String> {
    Ok(format!("{}.{:016x}", checked_name(&dataset.project)?, dataset.id))
}

pub(super) fn parse_dataset(name: &str) -> Option<Dataset> {
    let (project, id) = name.rsplit_once('.')?;
    let dataset = Dataset { project: project.to_owned(), id: u64::from_str_radix(id, 16).ok()? };
    (dataset_name(&dataset).ok()? == name).then_some(dataset)
}

/// Accepts the name of a project or a service.
pub(super) fn checked_name(name: &str) -> io::Result<&str> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
    if !is_plain || matches!(name, "" | "." | "..") {
        return Err(io::Error::other(format!("{name:?} can't be the name of a folder")));
    }
    Ok(name)
}

/// Where a part is inside a subvolume.
pub(super) fn place_of(part: &Part) -> io::Result<PathBuf> {
    match part {
        Part::Volume(name) if is_volume_name(name) => Ok(Path::new(VOLUMES).join(name)),
        Part::Volume(name) => {
            Err(io::Error::other(format!("{name:?} can't be the name of a volume")))
        }
        Part::Path(path) => match Path::new(path).strip_prefix("/") {
            Ok(inside) if is_downward(inside) && inside.file_name().is_some() => {
                Ok(Path::new(PATHS).join(inside.components().collect::<PathBuf>()))
            }
            _ => Err(io::Error::other(format!("{path:?} is not a plain absolute path"))),
        },
        Part::Anonymous { service, id } => {
            Ok(Path::new(ANONYMOUS).join(format!("{}-{id}", checked_name(service)?)))
        }
    }
}

/// The name of the folder of an anonymous volume, from its path in the container.
pub(super) fn anonymous_name(target: &str) -> String {
    let target: PathBuf = Path::new(target).components().collect();
    format!("{:.32}", engines::files::hash(target.as_os_str().as_encoded_bytes()))
}

pub(super) fn is_downward(path: &Path) -> bool {
    path.components().all(|component| matches!(component, Component::Normal(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_from_a_record_leaves_its_folder() {
        let anonymous = Part::Anonymous { service: "../db".to_owned(), id: 1 };
        let paths = ["/", "", "srv", "/srv/../etc"].map(|path| Part::Path(path.to_owned()));
        for part in paths.into_iter().chain([Part::Volume("../a".to_owned()), anonymous]) {
            assert!(place_of(&part).is_err(), "{part:?}");
        }
        assert_eq!(place_of(&Part::Path("/srv//a/".to_owned())).unwrap(), Path::new("paths/srv/a"));
        assert!(dataset_name(&Dataset { project: "a/b".to_owned(), id: 1 }).is_err());
    }

    #[test]
    fn a_folder_without_its_subvolume_is_no_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home(folder.path().to_owned());
        let [kept, deleted] = [1, 2].map(|at_ms| SnapshotId { epoch: 1, at_ms });
        fs::create_dir_all(home.snapshot(kept).join(DATA)).unwrap();
        fs::create_dir_all(home.snapshot(deleted)).unwrap();

        assert_eq!(home.snapshots().unwrap(), [kept].into());
    }

    #[test]
    fn names_are_read_back() {
        let dataset = Dataset { project: "my.shop".to_owned(), id: 0xAB };
        assert_eq!(parse_dataset(&dataset_name(&dataset).unwrap()), Some(dataset));
        assert_eq!(parse_dataset("notes.ab"), None);

        let id = SnapshotId { epoch: 3, at_ms: 17 };
        assert_eq!(parse_snapshot(&snapshot_name(id)), Some(id));
    }
}
