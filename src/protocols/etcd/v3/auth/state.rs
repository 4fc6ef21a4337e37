//! The users and roles of a keyspace, and the checks of requests against them.

use std::collections::{BTreeMap, BTreeSet};

use base::model::ClusterTime;
use bytes::Bytes;
use etcd_proto::Error;
use serde::{Deserialize, Serialize};

use super::role::{Ranges, cover};
use super::rows::EncodedRows;
use super::{Identity, Role, Token, TokenDigest};

/// The name of the role that may do everything, and of the user that must have it.
pub(super) const ROOT: &str = "root";

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The bcrypt hash of the password. A user without one can only use a certificate.
    pub password: Option<Bytes>,
    /// The names of the roles.
    pub roles: BTreeSet<String>,
    /// The auth revision at which the password was set. Older tokens are invalid.
    pub(super) password_revision: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub enabled: bool,
    pub revision: u64,
    pub logins: u64,
}

impl Default for Header {
    fn default() -> Self {
        Self { enabled: false, revision: 1, logins: 0 }
    }
}

/// All users, roles and tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Auth {
    pub(super) header: Header,
    pub(super) users: BTreeMap<String, User>,
    pub(super) roles: BTreeMap<String, Role>,
    pub(super) tokens: BTreeMap<TokenDigest, Token>,
    pub(super) deadlines: BTreeSet<(ClusterTime, TokenDigest)>,
    pub(super) encoded: EncodedRows,
}

impl Auth {
    /// Whether requests are checked. Otherwise every check passes.
    pub fn is_enabled(&self) -> bool {
        self.header.enabled
    }

    /// The auth revision. It starts at 1, and grows with each change of a user or role.
    pub fn revision(&self) -> u64 {
        self.header.revision
    }

    /// The users by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// The roles by name.
    pub fn roles(&self) -> &BTreeMap<String, Role> {
        &self.roles
    }

    /// Whether there is a user or a role.
    pub fn has_data(&self) -> bool {
        !self.users.is_empty() || !self.roles.is_empty()
    }

    /// Checks the right to read a key or a range.
    ///
    /// # Errors
    ///
    /// If the identity is anonymous or outdated, or lacks the permission.
    pub fn check_read(
        &self,
        identity: &Identity,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Error> {
        self.check(identity, key, range_end, |role| &role.readable)
    }

    /// Checks the right to write a key or to delete a range.
    ///
    /// # Errors
    ///
    /// If the identity is anonymous or outdated, or lacks the permission.
    pub fn check_write(
        &self,
        identity: &Identity,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Error> {
        self.check(identity, key, range_end, |role| &role.writable)
    }

    /// Checks the right to manage the cluster and its users.
    ///
    /// # Errors
    ///
    /// If the identity is anonymous or outdated, or lacks the role `root`.
    pub fn check_admin(&self, identity: &Identity) -> Result<(), Error> {
        if !self.is_enabled() || self.user_of(identity)?.roles.contains(ROOT) {
            return Ok(());
        }
        Err(Error::PermissionDenied)
    }

    /// The user behind an identity.
    ///
    /// # Errors
    ///
    /// If there is no such user, or the password has changed since the login.
    pub fn user_of(&self, identity: &Identity) -> Result<&User, Error> {
        if identity.name().is_empty() {
            return Err(Error::UserEmpty);
        }
        let user = self.users.get(identity.name()).ok_or(Error::UserNotFound)?;
        match *identity {
            Identity::Token { revision, .. } | Identity::Jwt { revision, .. }
                if revision < user.password_revision =>
            {
                Err(Error::InvalidAuthToken)
            }
            _ => Ok(user),
        }
    }

    fn check(
        &self,
        identity: &Identity,
        key: &[u8],
        range_end: &[u8],
        ranges: fn(&Role) -> &Ranges,
    ) -> Result<(), Error> {
        match *identity {
            _ if !self.is_enabled() => return Ok(()),
            Identity::Anonymous | Identity::Jwt { revision: 0, .. } => {
                return Err(Error::UserEmpty);
            }
            Identity::Jwt { revision, .. } if revision < self.revision() => {
                return Err(Error::AuthOldRevision);
            }
            _ if !self.users.contains_key(identity.name()) => return Err(Error::PermissionDenied),
            _ => {}
        }
        let names = &self.user_of(identity)?.roles;
        if names.contains(ROOT) {
            return Ok(());
        }
        let roles: Vec<_> =
            names.iter().filter_map(|name| self.roles.get(name)).map(ranges).collect();
        cover(&roles, key, range_end).then_some(()).ok_or(Error::PermissionDenied)
    }
}
