//! Finds out whether an anonymous volume has content, and keeps content that its replica has left behind.
//!
//! Any file is content, also an empty one, and one that the Engine has copied from the image: nothing tells it from a file
//! that the program has written. Folders are none, and neither is the empty file that the Engine creates as a mount point.
//!
//! That a volume has had content is noted in a file beside its data. So the note outlives the agent and the container,
//! and the Engine deletes it with the volume.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use base::time;
use engines::volumes::Result;
use fleet_types::labels;
use fleet_types::volumes::left_behind_name;

use super::parking::Parking;
use super::shelf::{Shelf, Volume};
use crate::files::present;

/// Maximum number of folders and mount points in an empty volume. It bounds the cost of one look.
const ENTRIES_MAX: usize = 64;
/// The name of the note.
const NOTE: &str = "portolan-had-content";
/// The label with which a move brings the note to the new host.
const HAD_CONTENT: &str = "portolan.had-content";
/// The label of the volumes that `docker volume prune` deletes without `--all`.
const PRUNABLE: &str = "com.docker.volume.anonymous";

/// What a look into a volume has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// It has no file, and never had one.
    Empty,
    /// It has a file, or had one. That is noted for good.
    Noted,
    /// It may have content. Another look may show more.
    Unknown,
}

/// Looks into a volume of the Engine with the folder `root`. `mount_points` are relative to the volume.
pub fn look_into(root: &Path, name: &str, mount_points: &BTreeSet<PathBuf>) -> Content {
    let folder = root.join("volumes").join(name);
    look(&folder, mount_points).unwrap_or(Content::Unknown)
}

fn look(folder: &Path, mount_points: &BTreeSet<PathBuf>) -> io::Result<Content> {
    if folder.join(NOTE).try_exists()? {
        return Ok(Content::Noted);
    }

    // With a device, the data is elsewhere, and may not be mounted now. Another driver has no folder here at all.
    if present(fs::read(folder.join("opts.json")))?.is_some_and(|options| has_device(&options)) {
        return Ok(Content::Unknown);
    }

    if has_files(&folder.join("_data"), mount_points)? {
        File::create(folder.join(NOTE))?;
        return Ok(Content::Noted);
    }
    Ok(Content::Empty)
}

/// Reads the options as the Engine has stored them. In doubt, they name a device.
fn has_device(options: &[u8]) -> bool {
    let options = serde_json::from_slice::<serde_json::Value>(options);
    !options.is_ok_and(|options| options["MountDevice"] == "")
}

fn has_files(data: &Path, mount_points: &BTreeSet<PathBuf>) -> io::Result<bool> {
    let (mut folders, mut count) = (vec![PathBuf::new()], 0);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(data.join(&folder))? {
            let entry = entry?;
            let path = folder.join(entry.file_name());
            let kind = entry.file_type()?;
            count += 1;
            if count > ENTRIES_MAX {
                return Ok(true);
            }

            if kind.is_dir() {
                folders.push(path);
            } else if !(kind.is_file()
                && mount_points.contains(&path)
                && entry.metadata()?.len() == 0)
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

impl Volume {
    fn note(&self) -> PathBuf {
        self.path.with_file_name(NOTE)
    }

    /// The labels of its copy on another host, or in [`Parking`]. A prune must not find that before its container does.
    pub(super) fn labels_for_copy(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.remove(PRUNABLE);
        if self.note().exists() {
            labels.insert(HAD_CONTENT.to_owned(), "true".to_owned());
        }
        labels
    }

    /// Writes the note if its original had one.
    pub(super) fn inherit_note(&self) -> io::Result<()> {
        if self.labels.contains_key(HAD_CONTENT) {
            File::create(self.note())?;
        }
        Ok(())
    }
}

/// Gives what is in the anonymous volume `name` a name of its own, under which `status` shows it and no prune deletes it.
/// Returns that name, or `None` if the volume has nothing.
///
/// # Errors
///
/// If a container has the volume, or it is no plain folder. It then stays as it is.
pub async fn keep_left_behind(
    project: &str,
    container: &str,
    target: &str,
    name: &str,
) -> Result<Option<String>> {
    let shelf = Shelf::connect()?;
    let parking = Parking::enter().await?;
    parking.bring_back(name).await?;
    let Some(volume) = shelf.find(name).await? else { return Ok(None) };
    if !volume.has_data()? {
        return Ok(None);
    }
    volume.check_movable(name)?;
    shelf.check_unused(name, |_| true).await?;

    let kept = left_behind_name(container, target, time::wall_seconds());
    let labels = [(labels::COMPOSE_PROJECT.to_owned(), project.to_owned())].into();
    shelf.create_unprunable(&kept, labels).await?;
    shelf.set_aside_as(name, &kept).await?;
    Ok(Some(kept))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Runs a script in the data of the volume `v`, and looks into that.
    fn after(root: &Path, script: &str) -> Content {
        let data = root.join("volumes/v/_data");
        fs::create_dir_all(&data).unwrap();
        let status = Command::new("sh").args(["-ec", script]).current_dir(data).status().unwrap();
        assert!(status.success(), "{script}");
        look_into(root, "v", &["conf/app.ini".into()].into())
    }

    #[test]
    fn only_folders_and_mount_points_are_no_content() {
        for (script, expected) in [
            ("true", Content::Empty),
            ("mkdir -p a/b c", Content::Empty),
            ("mkdir conf; touch conf/app.ini", Content::Empty),
            ("mkdir conf; echo a >conf/app.ini", Content::Noted),
            ("mkdir -p a/b; touch a/b/.flag", Content::Noted),
            ("ln -s /etc link", Content::Noted),
            ("mkdir $(seq 65)", Content::Noted),
            ("touch ../opts.json", Content::Unknown),
            (r#"echo '{"MountDevice":":/nfs"}' >../opts.json"#, Content::Unknown),
            (r#"echo '{"MountDevice":""}' >../opts.json"#, Content::Empty),
            ("rmdir ../_data", Content::Unknown),
        ] {
            assert_eq!(after(tempfile::tempdir().unwrap().path(), script), expected, "{script}");
        }
    }

    #[test]
    fn a_volume_that_has_had_content_is_never_empty_again() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(after(root.path(), "touch row"), Content::Noted);
        assert_eq!(after(root.path(), "rm row"), Content::Noted);
    }
}
