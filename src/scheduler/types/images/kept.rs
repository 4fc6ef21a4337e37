//! The images that a project needs, in the form that every host may read.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::reference::Reference;
use crate::records::Image;

/// How many digits of an id or a digest are kept. A wrong match only leaves an image on the disk.
const DIGITS: usize = 16;

/// The images that no host may remove. It has hashes only, so a host learns no name from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptImages {
    /// The beginnings of their ids and digests.
    bytes: BTreeSet<String>,
    /// The hashes of the names that the services have now.
    names: BTreeSet<String>,
    /// Whether a version could not be read, so that any image may be needed.
    pub is_incomplete: bool,
    /// The project's [`log_id`](crate::Project::log_id). It is here because a host needs it even when it has no
    /// assignment of the project any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_id: Option<String>,
}

/// The beginning of the hash with which an id, a digest or the tag of a copy ends.
fn beginning(text: &str) -> String {
    text.rsplit(':').next().unwrap_or_default().chars().take(DIGITS).collect()
}

impl KeptImages {
    /// Keeps the bytes of an image.
    pub fn add(&mut self, image: &Image) {
        self.bytes.extend([&image.id].into_iter().chain(&image.digest).map(|id| beginning(id)));
    }

    /// Keeps what `compose pull` or `compose build` has put under this name for the next `up`.
    pub fn add_name(&mut self, name: &str) {
        self.names.insert(name_hash(name));
    }

    /// Adds the images of another project.
    pub fn merge(&mut self, other: Self) {
        self.bytes.extend(other.bytes);
        self.names.extend(other.names);
        self.is_incomplete |= other.is_incomplete;
    }

    /// Whether an id, a digest or the tag of a copy is that of a kept image.
    pub fn has_bytes(&self, text: &str) -> bool {
        self.is_incomplete || self.bytes.contains(&beginning(text))
    }

    /// Whether a service has the name with this [`name_hash`].
    pub fn has_name(&self, hash: &str) -> bool {
        self.names.contains(hash)
    }
}

/// The same short text for all spellings of a name.
pub fn name_hash(name: &str) -> String {
    let full = |reference: Reference| {
        format!("{}:{}", reference.repository(), reference.tag.unwrap_or_default())
    };
    let hash = Sha256::digest(Reference::parse(name).map_or_else(|_| name.to_owned(), full));
    format!("{:012x}", hash.iter().take(6).fold(0_u64, |all, byte| all << 8 | u64::from(*byte)))
}
