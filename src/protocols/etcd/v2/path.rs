//! The position of a node in the tree.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A key in a form that sorts each folder directly before its content. The default is the root.
///
/// A slash is stored as 0, and the bytes below it are raised by one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Path(pub(crate) Bytes);

const SEPARATOR: u8 = 0;

impl Path {
    /// The path of a key. Repeated slashes, and those at the ends, have no meaning.
    pub fn new(key: &[u8]) -> Self {
        let mut stored = Vec::with_capacity(key.len());
        for name in key.split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            stored.push(SEPARATOR);
            stored.extend(name.iter().map(|&byte| byte + u8::from(byte < b'/')));
        }
        Self(stored.into())
    }

    /// The key as clients see it. That of the root is empty.
    pub fn key(&self) -> Vec<u8> {
        let original = |&byte| if byte == SEPARATOR { b'/' } else { byte - u8::from(byte <= b'/') };
        self.0.iter().map(original).collect()
    }

    /// Whether this is the root.
    pub fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// The folders above this path, beginning with the root.
    pub fn ancestors(&self) -> impl DoubleEndedIterator<Item = Self> {
        let ends = (0..self.0.len()).filter(|&end| self.0[end] == SEPARATOR);
        ends.map(|end| Self(self.0.slice(..end)))
    }

    /// Whether `other` is this path or below it.
    pub fn contains(&self, other: &Self) -> bool {
        matches!(other.0.strip_prefix(&*self.0), Some([] | [SEPARATOR, ..]))
    }

    /// Whether a name between `folder` and the end of this path begins with an underscore.
    pub fn is_hidden_from(&self, folder: &Self) -> bool {
        self.0.windows(2).skip(folder.0.len()).any(|pair| pair == [SEPARATOR, b'_'])
    }
}
