//! The names in a snapshot of restic, and its tags. They are a stored format.
//!
//! | snapshot | tags | content |
//! |---|---|---|
//! | a service | `PROJECT/SERVICE`, `origin=HASH`, `FOLDER=BYTES` for each part, `identity=HASH` for each path, `doubt=NAME`, `holes` | a folder for each part, `user-range.json`, and with the last tag `holes.json` |
//! | data that may not be of one moment | `unfinished` | the same |
//! | where a history comes from | `lineage` | `content`, a `Lineage` |
//! | the cluster | `cluster` | `content`, as from `snapshot save` |
//! | an image that no registry has | `image=ID` | `content`, as from `docker save` |
//! | a large read-only path as it was deployed | `tree=PROJECT/ID` | `content` |
//! | a read-only path as it is | `original=PROJECT/KEY` | `content` |
//!
//! All but the unfinished ones also have `number=N`, unless they have the first format.

use fleet_types::SLOT;
use fleet_types::backups::{Part, Place, Saved};
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

/// The tag of the cluster's own backups.
pub const CLUSTER_TAG: &str = "cluster";
/// The one name in each snapshot of the cluster's repository.
pub const ONLY_NAME: &str = "content";
/// The tag of a snapshot that is no backup yet.
pub const UNFINISHED_TAG: &str = "unfinished";
/// The file in a backup with the range of users that its host had.
pub const RANGE_FILE: &str = "user-range.json";
/// The file in a backup that lists its sparse files.
pub const HOLES_FILE: &str = "holes.json";
pub(super) const LINEAGE_TAG: &str = "lineage";
const HOLES_TAG: &str = "holes";
/// Stands for the number of a copy in the name of a volume. Any other `@` is encoded.
const ANY_COPY: &str = "@";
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
        Part::Volume(name) => {
            let pieces: Vec<_> = name
                .split(SLOT)
                .map(|piece| utf8_percent_encode(piece, ENCODED).to_string())
                .collect();
            return format!("volumes/{}", pieces.join(ANY_COPY));
        }
        Part::Path(path) => ("paths", path),
        Part::Anonymous(target) => ("anonymous", target),
        Part::Output => return "output".to_owned(),
    };
    format!("{kind}/{}", utf8_percent_encode(name, ENCODED))
}

/// The tag for the number of a backup.
pub fn number_tag(number: u64) -> String {
    format!("number={number}")
}

/// The tags for the backup of a service.
pub fn tags_of(saved: &Saved) -> Vec<String> {
    let mut tags =
        vec![saved.service.clone(), number_tag(saved.number), format!("origin={}", saved.origin)];
    tags.extend(saved.parts.iter().map(|(part, bytes)| part_tag(part, *bytes)));
    tags.extend(saved.identities.iter().map(|identity| format!("identity={identity}")));
    tags.extend(
        saved
            .doubts
            .iter()
            .map(|doubt| format!("doubt={}", json!(doubt).as_str().unwrap_or_default())),
    );
    tags.extend(saved.has_holes.then(|| HOLES_TAG.to_owned()));
    tags
}

fn part_tag(part: &Part, bytes: u64) -> String {
    format!("{}={bytes}", folder_of(part))
}

fn part_of(tag: &str) -> Option<(Part, u64)> {
    let (folder, bytes) = tag.split_once('=')?;
    let (kind, name) = folder.split_once('/').unwrap_or((folder, ""));
    let name = percent_decode_str(&name.replace(ANY_COPY, SLOT)).decode_utf8().ok()?.into_owned();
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
    /// The id that it had before its tags were changed.
    pub original: String,
    time: String,
}

impl Snapshot {
    /// When it was made, in seconds since 1970.
    pub fn time(&self) -> u64 {
        let time = self.time.parse::<Timestamp>();
        time.map_or(0, |time| time.as_second().max(0).unsigned_abs())
    }

    /// Whether it has this tag.
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own == tag)
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    fn number(&self) -> Option<u64> {
        self.values("number").find_map(|text| text.parse().ok()).filter(|number| *number > 0)
    }

    /// As [`Saved::rank`].
    pub fn rank(&self) -> u64 {
        self.number().unwrap_or_else(|| self.time())
    }

    fn service(&self) -> Option<&String> {
        self.tags.iter().find(|tag| tag.contains('/') && !tag.contains('='))
    }

    pub(super) fn is_backup(&self) -> bool {
        self.has_tag(CLUSTER_TAG) || self.service().is_some()
    }

    /// What it is as the backup of a service, if it is one.
    pub fn saved(&self, place: &Place) -> Option<Saved> {
        Some(Saved {
            id: self.id.clone(),
            service: self.service()?.clone(),
            number: self.number().unwrap_or(0),
            time: self.time(),
            place: place.clone(),
            parts: self.tags.iter().filter_map(|tag| part_of(tag)).collect(),
            doubts: self
                .values("doubt")
                .filter_map(|name| serde_json::from_value(name.into()).ok())
                .collect(),
            origin: self.values("origin").collect(),
            identities: self.values("identity").map(str::to_owned).collect(),
            has_holes: self.has_tag(HOLES_TAG),
            ..Saved::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use fleet_types::backups::Doubt;

    use super::*;

    #[test]
    fn the_tags_of_both_formats_are_read() {
        let read = |tags: &str| {
            let tags = tags.split(',').map(str::to_owned).collect();
            let snapshot =
                Snapshot { tags, time: "1970-01-01T00:01:00Z".into(), ..Snapshot::default() };
            snapshot.saved(&Place::default()).unwrap()
        };
        let first = read("shop/db,origin=ab,volumes/data=7");
        assert_eq!((first.service.as_str(), first.rank(), first.bytes()), ("shop/db", 60, 7));
        let tags = "shop/db,number=3,origin=ab,volumes/data=7,identity=cd,doubt=sqlite_log,holes";
        assert_eq!((read(tags).rank(), read(tags).doubts), (3, [Doubt::SqliteLog].into()));
        assert_eq!(tags_of(&read(tags)).join(","), tags);
    }

    #[test]
    fn a_tag_names_its_part_without_a_sign_that_restic_reads() {
        for (part, tag) in [
            (Part::Volume("shop_data".into()), "volumes/shop_data=7"),
            (Part::Path("/srv/a,b=*".into()), "paths/%2Fsrv%2Fa%2Cb%3D%2A=7"),
            (Part::Anonymous("/data".into()), "anonymous/%2Fdata=7"),
            (Part::Volume(format!("data-{SLOT}")), "volumes/data-@=7"),
            (Part::Path("/a@b".into()), "paths/%2Fa%40b=7"),
            (Part::Output, "output=7"),
        ] {
            assert_eq!(part_tag(&part, 7), tag);
            assert_eq!(part_of(tag), Some((part, 7)));
        }
        assert_eq!(part_of("volumes/db"), None);
    }
}
