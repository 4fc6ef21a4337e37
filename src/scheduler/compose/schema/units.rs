//! The simple values of the schema: sizes, durations, file modes and mappings.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};

/// Names with texts, such as labels.
pub type Mapping = BTreeMap<String, String>;

/// Variables. `None` is a name that has no value, neither in the file nor in the shell.
pub type Variables = BTreeMap<String, Option<String>>;

/// The keys that begin with `x-`, with that prefix, and their interpolated values.
pub type Extensions = BTreeMap<String, serde_json::Value>;

/// A size in bytes. Some keys take -1 for "unlimited".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bytes(pub i64);

/// A duration in nanoseconds, as the engine takes it. It is displayed like `1m30s`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration(pub i64);

/// The permission bits of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileMode(pub u32);

impl Bytes {
    /// Reads a size such as `512m`.
    pub fn parse(text: &str) -> Option<Self> {
        crate::syntax::quantity::size(text)
    }
}

impl Duration {
    /// Converts to the standard type. A negative duration becomes zero.
    pub fn to_std(self) -> std::time::Duration {
        std::time::Duration::from_nanos(u64::try_from(self.0).unwrap_or(0))
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        let length = std::time::Duration::from_nanos(self.0.unsigned_abs());
        write!(f, "{sign}{}", units::duration::format(length))
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl Serialize for Duration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Serialize for FileMode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("0{:o}", self.0))
    }
}
