//! The patterns of keys that a role may use.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::AccountRefusal;

/// The right that a request needs.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// The key as the URL has it.
    pub key: &'a [u8],
    /// Whether the request changes the key.
    pub writes: bool,
    /// Whether it also reaches all keys below.
    pub recursive: bool,
}

/// The permissions of a role. A pattern is a key, or a prefix and a star.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The patterns for reading.
    pub read: BTreeSet<String>,
    /// The patterns for writing.
    pub write: BTreeSet<String>,
}

impl Role {
    /// A role that may read and write all keys.
    pub fn unrestricted() -> Self {
        Self { read: ["/*".to_owned()].into(), write: ["/*".to_owned()].into() }
    }

    /// Whether the role allows nothing.
    pub fn is_empty(&self) -> bool {
        self.read.is_empty() && self.write.is_empty()
    }

    pub(crate) fn allows(&self, access: Access<'_>) -> bool {
        let patterns = if access.writes { &self.write } else { &self.read };
        patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => access.key.starts_with(prefix.as_bytes()),
            None => !access.recursive && access.key == pattern.as_bytes(),
        })
    }

    pub(crate) fn changed(&self, grant: &Self, revoke: &Self) -> Result<Self, AccountRefusal> {
        if let Some(pattern) = self.read.intersection(&grant.read).next() {
            return Err(AccountRefusal::ReadGranted(pattern.clone()));
        }
        if let Some(pattern) = self.write.intersection(&grant.write).next() {
            return Err(AccountRefusal::WriteGranted(pattern.clone()));
        }
        let new = Self {
            read: &(&self.read | &grant.read) - &revoke.read,
            write: &(&self.write | &grant.write) - &revoke.write,
        };
        if new == *self { Err(AccountRefusal::RoleUnchanged) } else { Ok(new) }
    }
}
