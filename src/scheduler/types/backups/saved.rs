//! One backup of a service, and the reasons to doubt it (pure).
//!
//! A backup has a doubt, and pushes no better one out, in these cases:
//!
//! - It is empty, usually because the image writes to another directory.
//! - A volume or path has less than a third of its earlier size.
//! - It is smaller than the container's own layer, which has over 4 MB.
//! - A mounted SQLite file has a `-wal` file beside it that is not mounted.
//! - It is the output of a `command`, and the service has data in several volumes or paths.
//!
//! `backup now --accept` ends such a warning for good, but a later loss of size warns again.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::records::Place;
use crate::records::SLOT;

/// A part is much smaller if it had at least this size in bytes, and so many times its present one.
const COMPARED_BYTES_MIN: u64 = 1000;
const SHRINKING_FACTOR: u64 = 3;

/// One piece of a service's data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// The named volume with this name. If each copy has its own, this is the pattern of their names.
    Volume(String),
    /// A writable path of the host.
    Path(String),
    /// The anonymous volume at this path of the container.
    Anonymous(String),
    /// The output of the command.
    Output,
}

impl Part {
    /// Its name, if it is a named volume.
    pub fn volume(&self) -> Option<&str> {
        if let Self::Volume(name) = self { Some(name) } else { None }
    }

    /// Whether it is a volume of which each copy has its own.
    pub fn is_per_copy(&self) -> bool {
        self.volume().is_some_and(|name| name.contains(SLOT))
    }

    /// The name that the volume has in the Engine, for this copy.
    pub fn volume_of(&self, copy: Option<u32>) -> Option<String> {
        let name = self.volume()?;
        Some(copy.map_or_else(|| name.to_owned(), |number| name.replace(SLOT, &number.to_string())))
    }

    /// Its path, if it is one of the host.
    pub fn path(&self) -> Option<&str> {
        if let Self::Path(path) = self { Some(path) } else { None }
    }

    /// Whether it is the other one, or a folder around it.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Path(outer), Self::Path(inner)) => Path::new(inner).starts_with(outer),
            _ => self == other,
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => f.write_str(&name.replace(SLOT, "N")),
            Self::Path(path) => f.write_str(path),
            Self::Anonymous(target) => write!(f, "the volume at {target}"),
            Self::Output => f.write_str("the output of its command"),
        }
    }
}

/// Why a backup may lack data. Its stored name is also a tag of the snapshot.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error,
)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the messages say it")]
pub enum Doubt {
    #[error("it is empty")]
    Empty,
    #[error("it is much smaller than earlier ones")]
    Shrunk,
    #[error("it lacks the log (-wal) beside a mounted SQLite file; mount the file's folder")]
    SqliteLog,
    #[error("the container has more data in its own layer than in its volumes")]
    Layer,
    #[error(
        "the service has data in several volumes or paths, and the backup has only the output of its command"
    )]
    OtherVolumes,
    #[error("a later release has found a reason to doubt it")]
    #[serde(other)]
    Unknown,
}

impl Doubt {
    /// The doubts that follow from the sizes of the parts.
    pub fn of_sizes(parts: &[(Part, u64)], usual: &[(Part, u64)]) -> BTreeSet<Self> {
        let has_shrunk = parts.iter().any(|(part, bytes)| {
            usual.iter().filter(|(other, _)| other == part).any(|(_, before)| {
                (*before >= COMPARED_BYTES_MIN || *bytes == 0)
                    && bytes.saturating_mul(SHRINKING_FACTOR) < *before
            })
        });
        let is_empty = parts.iter().all(|(_, bytes)| *bytes == 0);
        [is_empty.then_some(Self::Empty), has_shrunk.then_some(Self::Shrunk)]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// One backup of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// The id of restic's snapshot.
    pub id: String,
    /// `PROJECT/SERVICE`.
    pub service: String,
    /// Its number in the history, which the backups of one moment share. It is 0 if an earlier release has made it.
    pub number: u64,
    /// When it was made.
    pub time: u64,
    /// Its repository.
    pub place: Place,
    /// What it has, each with its size in bytes.
    pub parts: Vec<(Part, u64)>,
    /// Why it may lack data.
    pub doubts: BTreeSet<Doubt>,
    /// A text that changes when a volume or a folder is created anew.
    pub origin: String,
    /// For each path, a text that is the same on hosts which share their kernel and that very folder.
    pub identities: BTreeSet<String>,
    /// Whether it has a list of sparse files.
    pub has_holes: bool,
    /// How many bytes were new. Only the last backup has this field and the following ones.
    pub added: u64,
    /// For how long the service was paused, in milliseconds.
    pub paused_millis: u64,
    /// Whether the disk had no room for a working copy.
    pub lacked_room: bool,
    /// Whether the repository is on the disk of the data.
    pub shares_disk: bool,
}

impl Saved {
    /// The size of all parts.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }

    /// A later backup has a higher rank. Numbers continue after the time of a backup that has none.
    pub fn rank(&self) -> u64 {
        if self.number == 0 { self.time } else { self.number }
    }

    /// The id as users see it. Some versions of restic report no more of a new snapshot.
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    /// Whether it has this part.
    pub fn has(&self, part: &Part) -> bool {
        self.parts.iter().any(|(own, _)| own == part)
    }

    /// Whether it is empty or much smaller than earlier ones.
    pub fn is_thin(&self) -> bool {
        self.doubts.contains(&Doubt::Empty) || self.doubts.contains(&Doubt::Shrunk)
    }

    /// Its doubts in words, if it has any.
    pub fn warning(&self) -> Option<String> {
        let all: Vec<_> = self.doubts.iter().map(Doubt::to_string).collect();
        (!all.is_empty()).then(|| all.join(", and "))
    }
}
