//! The names in a snapshot of restic, and its tags. They are a stored format.
//!
//! | snapshot | tags | content |
//! |---|---|---|
//! | a service | `PROJECT/SERVICE`, `origin=HASH`, and `FOLDER=BYTES` for each part | a folder for each part, and `user-range.json` |
//! | the cluster | `cluster` | `content`, as from `snapshot save` |
//! | an image that no registry has | `image=ID` | `content`, as from `docker save` |
//! | a large read-only path as it was deployed | `tree=PROJECT/ID` | `content` |
//! | a read-only path as it is | `original=PROJECT/KEY` | `content` |

use fleet_types::backups::{Part, Place, Saved};
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;

/// The tag of the cluster's own backups.
pub const CLUSTER_TAG: &str = "cluster";
/// The one name in each snapshot of the cluster's repository.
pub const ONLY_NAME: &str = "content";
/// The beginning of a tag that is the same for all backups of the same folders.
pub const ORIGIN: &str = "origin=";
/// For how long the last backup of folders that were replaced stays, in seconds.
const REPLACED_SECONDS: u64 = 30 * 24 * 3600;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The tag for an image.
pub fn image_tag(id: &str) -> String {
    format!("image={id}")
}

/// The tag for a tree of files.
pub fn tree_tag(project: &str, id: &str) -> String {
    format!("tree={project}/{id}")
}

/// The tag for the original of a read-only path.
pub fn original_tag(project: &str, key: &str) -> String {
    format!("original={project}/{key}")
}

/// Where a part is in a snapshot.
pub fn folder_of(part: &Part) -> String {
    let (kind, name) = match part {
        Part::Volume(name) => ("volumes", name),
        Part::Path(path) => ("paths", path),
        Part::Anonymous(target) => ("anonymous", target),
        Part::Output => return "output".to_owned(),
    };
    format!("{kind}/{}", utf8_percent_encode(name, ENCODED))
}

/// The tag for a part with this size.
pub fn part_tag(part: &Part, bytes: u64) -> String {
    format!("{}={bytes}", folder_of(part))
}

fn part_of(tag: &str) -> Option<(Part, u64)> {
    let (folder, bytes) = tag.split_once('=')?;
    let (kind, name) = folder.split_once('/').unwrap_or((folder, ""));
    let name = percent_decode_str(name).decode_utf8().ok()?.into_owned();
    let part = match kind {
        "volumes" => Part::Volume(name),
        "paths" => Part::Path(name),
        "anonymous" if name.starts_with('/') => Part::Anonymous(name),
        "output" => Part::Output,
        _ => return None,
    };
    Some((part, bytes.parse().ok()?))
}

/// A snapshot as restic lists it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    /// Its id.
    pub id: String,
    /// Its tags.
    pub tags: Vec<String>,
    time: String,
}

impl Snapshot {
    /// When it was made, in seconds since 1970.
    pub fn time(&self) -> u64 {
        let time = self.time.parse::<Timestamp>();
        time.map_or(0, |time| time.as_second().max(0).unsigned_abs())
    }

    /// What it is as the backup of a service.
    pub fn saved(&self, place: &Place) -> Saved {
        let parts = self.tags.iter().filter_map(|tag| part_of(tag)).collect();
        Saved {
            id: self.id.clone(),
            time: self.time(),
            place: place.clone(),
            parts,
            ..Saved::default()
        }
    }
}

/// What restic would do with the snapshots of one service.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Selection {
    keep: Option<Vec<Snapshot>>,
    remove: Option<Vec<Snapshot>>,
}

impl Selection {
    /// The ids to remove. After `down -v` and `up`, the backups of the empty volume must not push out the last one with data.
    pub(super) fn removable(&self, now: u64) -> impl Iterator<Item = &str> {
        let origin =
            |snapshot: &Snapshot| snapshot.tags.iter().find(|tag| tag.starts_with(ORIGIN)).cloned();
        let all = self.keep.iter().chain(&self.remove).flatten();
        let has_successor = move |old: &Snapshot| {
            all.clone().any(|other| origin(other) == origin(old) && other.time() > old.time())
        };
        let old = self
            .remove
            .iter()
            .flatten()
            .filter(move |old| has_successor(old) || old.time() + REPLACED_SECONDS < now);
        old.map(|snapshot| snapshot.id.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_backup_of_a_deleted_volume_stays_for_a_month() {
        let of = |origin, id: &str| Snapshot {
            id: id.into(),
            tags: vec![format!("{ORIGIN}{origin}")],
            time: format!("1970-01-01T00:00:0{id}Z"),
        };
        let selection = Selection {
            keep: Some(vec![of("new", "4")]),
            remove: Some(vec![of("new", "3"), of("old", "2"), of("old", "1")]),
        };
        assert_eq!(selection.removable(100).collect::<Vec<_>>(), ["3", "1"]);
        assert_eq!(selection.removable(100 + REPLACED_SECONDS).count(), 3);
    }

    #[test]
    fn a_tag_names_its_part_without_a_sign_that_restic_reads() {
        for (part, tag) in [
            (Part::Volume("shop_data".into()), "volumes/shop_data=7"),
            (Part::Path("/srv/a,b=*".into()), "paths/%2Fsrv%2Fa%2Cb%3D%2A=7"),
            (Part::Anonymous("/data".into()), "anonymous/%2Fdata=7"),
            (Part::Output, "output=7"),
        ] {
            assert_eq!(part_tag(&part, 7), tag);
            assert_eq!(part_of(tag), Some((part, 7)));
        }
        assert_eq!(part_of("volumes/db"), None);
    }
}
