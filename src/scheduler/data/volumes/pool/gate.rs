//! The paths through which containers mount the data of a project.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use base::atomic_file::AtomicFile;
use fleet_types::standby::Part;
use serde::{Deserialize, Serialize};

use super::layout::{Folders, TARGET, anonymous_name, checked_name, is_downward, place_of};
use crate::files::remove_all;

/// What is open of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Opened {
    /// The id of the dataset.
    pub id: u64,
    pub parts: BTreeSet<Part>,
    /// The user and the group that root in a container is on the host.
    pub root: (u32, u32),
}

/// The open data of a project. Its paths lead nowhere once the data is closed.
#[derive(Clone, Debug)]
pub struct Gate {
    link: PathBuf,
    pub(super) opened: Opened,
}

impl Gate {
    pub(super) fn read(folders: &Folders, project: &str) -> Option<Self> {
        let link = folders.gate(checked_name(project).ok()?);
        let opened = serde_json::from_slice(&fs::read(folders.open_parts(project)).ok()?).ok()?;
        link.exists().then_some(Self { link, opened })
    }

    /// The parts on which containers can start.
    pub fn parts(&self) -> &BTreeSet<Part> {
        &self.opened.parts
    }

    /// The options of the `local` driver for a named volume; `None` if it is not a part.
    pub fn volume_options(&self, name: &str) -> Option<BTreeMap<String, String>> {
        let part = self.parts().get(&Part::Volume(name.to_owned()))?;
        Some(bind_options(&self.link.join(place_of(part).ok()?)))
    }

    /// What to mount instead of a bind mount's source; `None` unless that is a part, or inside one.
    pub fn path(&self, source: impl AsRef<Path>) -> Option<PathBuf> {
        self.parts().iter().find_map(|part| {
            let Part::Path(path) = part else { return None };
            let inside = source.as_ref().strip_prefix(path).ok()?;
            let mut found = self.link.join(place_of(part).ok()?);
            found.extend(inside);
            is_downward(inside).then_some(found)
        })
    }

    /// The options for a replica's anonymous volume at `target`, whose folder this creates. `None` if the anonymous
    /// volumes of the service are not a part.
    ///
    /// # Errors
    ///
    /// If the file system fails, or the data is closed.
    pub fn anonymous_options(
        &self,
        service: &str,
        number: u32,
        target: &str,
    ) -> io::Result<Option<BTreeMap<String, String>>> {
        let Some(replica) = self.replica(service, number)? else { return Ok(None) };
        let folder = replica.join(anonymous_name(target));
        create_folder(&replica, self.opened.root)?;
        note_target(&folder, target)?;
        create_folder(&folder, self.opened.root)?;
        Ok(Some(bind_options(&folder)))
    }

    /// Deletes the data of a replica's anonymous volumes. This blocks for as long as that takes.
    ///
    /// # Errors
    ///
    /// If the file system fails, or the data is closed.
    pub fn remove_anonymous(&self, service: &str, number: u32) -> io::Result<()> {
        self.replica(service, number)?.map_or(Ok(()), |replica| remove_all(&replica))
    }

    fn replica(&self, name: &str, number: u32) -> io::Result<Option<PathBuf>> {
        let mut parts = self.parts().iter();
        match parts.find(|part| matches!(part, Part::Anonymous { service, .. } if service == name))
        {
            Some(part) => Ok(Some(self.link.join(place_of(part)?).join(number.to_string()))),
            None => Ok(None),
        }
    }
}

/// Stores where a container has the anonymous volume in `folder`, for the time when the data moves out.
pub(super) fn note_target(folder: &Path, target: &str) -> io::Result<()> {
    let file = folder.with_extension(TARGET);
    if file.exists() { Ok(()) } else { AtomicFile::new(&file).write(target) }
}

/// The options with which the `local` driver binds a volume to a folder.
pub(super) fn bind_options(folder: &Path) -> BTreeMap<String, String> {
    let options = [("type", "none"), ("o", "bind"), ("device", &*folder.to_string_lossy())]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    options.into()
}

/// Creates a folder as Docker would, whatever the agent's umask is. One that exists stays as it is.
pub(super) fn create_folder(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
        created => created?,
    }
    fs::set_permissions(path, Permissions::from_mode(0o755))?;
    if (user, group) == (0, 0) { Ok(()) } else { chown(path, Some(user), Some(group)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_at_or_below_a_part_go_through_the_gate() {
        let parts = [Part::Path("/srv/data".to_owned())].into();
        let gate = Gate { link: "/gate".into(), opened: Opened { parts, ..Opened::default() } };
        for (source, expected) in [
            ("/srv/data", Some("/gate/paths/srv/data")),
            ("/srv/data/a/b", Some("/gate/paths/srv/data/a/b")),
            ("/srv/database", None),
            ("/srv/data/../x", None),
            ("/srv", None),
        ] {
            assert_eq!(gate.path(source).as_deref().and_then(Path::to_str), expected);
        }
    }
}
