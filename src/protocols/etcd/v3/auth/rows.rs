//! The rows of users, roles and tokens. A name is [`ROW_PREFIX`], a letter for the kind, and the item's name.

use std::collections::BTreeMap;

use base::model::SpaceRow;
use base::space::{DamagedRow, RowChange};
use bytes::Bytes;
use etcd_proto::Error;
use serde::de::DeserializeOwned;
use support::codec;

use super::{Auth, Permission, Role, Token, TokenDigest, User};

/// The first byte of the names of all rows of [`Auth`].
pub const ROW_PREFIX: u8 = b'a';
const HEADER: u8 = b'h';
pub(super) const ROLE: u8 = b'r';
const TOKEN: u8 = b't';
pub(super) const USER: u8 = b'u';

/// The size of one user or role, in bytes. A restore must fit each row into a command.
const ROW_BYTES_MAX: usize = 1 << 20;
/// The size of all rows, in bytes. They are in memory, and the quota of the keys doesn't count them.
const TOTAL_BYTES_MAX: usize = 64 << 20;

/// A copy of the rows, so that a snapshot needs no encoding while the store is locked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EncodedRows {
    rows: BTreeMap<Bytes, Bytes>,
    bytes: usize,
}

fn row_name(kind: u8, name: &[u8]) -> Bytes {
    [&[ROW_PREFIX, kind], name].concat().into()
}

impl EncodedRows {
    fn set(&mut self, kind: u8, name: &[u8], value: Option<Bytes>) -> RowChange {
        let name = row_name(kind, name);
        self.bytes -= self.rows.remove(&name).map_or(0, |old| name.len() + old.len());
        if let Some(value) = &value {
            self.bytes += name.len() + value.len();
            self.rows.insert(name.clone(), value.clone());
        }
        (name, value)
    }

    /// Checks that a row may grow by `added` bytes.
    pub(super) fn check_room(&self, kind: u8, name: &str, added: usize) -> Result<(), Error> {
        let present = self.rows.get(&row_name(kind, name.as_bytes())).map_or(0, Bytes::len);
        if name.len() + present + added > ROW_BYTES_MAX {
            return Err(Error::RequestTooLarge);
        }
        (self.bytes + added <= TOTAL_BYTES_MAX).then_some(()).ok_or(Error::NoSpace)
    }
}

fn damaged(reason: impl std::fmt::Display) -> DamagedRow {
    DamagedRow(format!("a row of etcd's users is invalid: {reason}"))
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, DamagedRow> {
    codec::decode(value).map_err(damaged)
}

impl Auth {
    /// Adds a row.
    ///
    /// # Errors
    ///
    /// If the row can't be decoded.
    pub fn load(&mut self, name: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
        let text = |name| str::from_utf8(name).map_err(damaged);
        match name {
            [ROW_PREFIX, HEADER] => {
                self.header = decode(value)?;
                self.save_header()
            }
            [ROW_PREFIX, ROLE, name @ ..] => self.set_role(text(name)?, Some(decode(value)?)),
            [ROW_PREFIX, USER, name @ ..] => self.set_user(text(name)?, Some(decode(value)?)),
            [ROW_PREFIX, TOKEN, digest @ ..] => {
                self.set_token(digest.try_into().map_err(damaged)?, Some(decode(value)?))
            }
            _ => return Err(damaged("unknown kind")),
        };
        Ok(())
    }

    /// All rows in the order of their names.
    pub fn rows(&self) -> Vec<SpaceRow> {
        self.encoded.rows.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// Prepares the users of a backup to take the place of `replaced`. All clients must log in again.
    pub fn restore(&mut self, replaced: &Self, changes: &mut Vec<RowChange>) {
        self.remove_tokens(|_| true, changes);
        if replaced.revision() == 1 {
            return;
        }
        self.header.logins = self.header.logins.max(replaced.header.logins);
        self.header.revision = self.revision().max(replaced.revision()).saturating_add(1);
        changes.push(self.save_header());
        for (name, user) in self.users.clone() {
            changes.push(
                self.set_user(&name, Some(User { password_revision: self.revision(), ..user })),
            );
        }
    }

    pub(super) fn save_header(&mut self) -> RowChange {
        self.encoded.set(HEADER, &[], Some(codec::to_bytes(&self.header)))
    }

    pub(super) fn set_user(&mut self, name: &str, user: Option<User>) -> RowChange {
        let change = self.encoded.set(USER, name.as_bytes(), user.as_ref().map(codec::to_bytes));
        match user {
            Some(user) => self.users.insert(name.to_owned(), user),
            None => self.users.remove(name),
        };
        change
    }

    pub(super) fn set_role(
        &mut self,
        name: &str,
        permissions: Option<Vec<Permission>>,
    ) -> RowChange {
        let change =
            self.encoded.set(ROLE, name.as_bytes(), permissions.as_ref().map(codec::to_bytes));
        match permissions {
            Some(permissions) => self.roles.insert(name.to_owned(), Role::new(permissions)),
            None => self.roles.remove(name),
        };
        change
    }

    pub(super) fn set_token(&mut self, digest: TokenDigest, token: Option<Token>) -> RowChange {
        let change = self.encoded.set(TOKEN, &digest, token.as_ref().map(codec::to_bytes));
        if let Some(old) = self.tokens.remove(&digest) {
            self.deadlines.remove(&(old.deadline, digest));
        }
        if let Some(token) = token {
            self.deadlines.insert((token.deadline, digest));
            self.tokens.insert(digest, token);
        }
        change
    }
}
