//! The operations of the tree, and their replies.

use std::sync::Arc;
use std::time::Duration;

use base::model::ClusterTime;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Access, AccountChange, AccountRefusal, AccountReply, Action, Event, Expiry, Failure};

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Changes a key.
    Write {
        /// The user whose password or certificate was checked, or none for a guest.
        user: Option<String>,
        /// The size to which the nodes may grow, in bytes.
        quota: u64,
        /// The request.
        write: Write,
    },
    /// Removes some expired nodes.
    Expire,
    /// Changes users or roles for the given user.
    Accounts(Option<String>, AccountChange),
}

/// The reply to the [`Operation`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The event of the write. An operation that can't be decoded also gets a failure.
    Write(Result<Arc<Event>, Failure>),
    /// An expiry has no result.
    Expire,
    /// The changed user or role.
    Accounts(Result<AccountReply, AccountRefusal>),
}

/// The HTTP method of a [`Write`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    /// Creates or changes the key.
    #[default]
    Put,
    /// Creates a node below the key, with the next index as its name.
    Post,
    /// Deletes the key.
    Delete,
}

/// A time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ttl {
    /// Its length.
    pub seconds: u64,
    /// Its end in milliseconds since 1970, on the clock of the server that received it. It is only shown.
    pub expiration: u64,
}

impl Ttl {
    pub(crate) fn start(self, now: ClusterTime) -> Expiry {
        Expiry { ttl: self, deadline: now.after(Duration::from_secs(self.seconds)) }
    }
}

/// A request that changes a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// What to do.
    pub method: Method,
    /// The key as the URL has it. A slash at its end matters for permissions.
    pub key: Bytes,
    /// The new value.
    pub value: Bytes,
    /// Whether the request is about a folder.
    pub folder: bool,
    /// Whether a folder is deleted with its content.
    pub recursive: bool,
    /// The new time to live. Without one, the node stays for ever.
    pub ttl: Option<Ttl>,
    /// Whether the value stays, and no waiting client is notified.
    pub refresh: bool,
    /// Whether the key must exist, or must not.
    pub previous_exists: Option<bool>,
    /// The value that the key must have, unless this is empty.
    pub previous_value: Bytes,
    /// The index that the key must have, unless this is 0.
    pub previous_index: u64,
}

impl Write {
    /// The right that this request needs.
    pub fn access(&self) -> Access<'_> {
        Access { key: &self.key, writes: true, recursive: self.recursive }
    }

    /// The action that the fields select.
    pub fn action(&self) -> Action {
        let compares = self.previous_index > 0 || !self.previous_value.is_empty();
        match (self.method, self.previous_exists) {
            (Method::Delete, _) if compares => Action::CompareAndDelete,
            (Method::Delete, _) => Action::Delete,
            (Method::Post, _) | (Method::Put, Some(false)) => Action::Create,
            (Method::Put, _) if compares => Action::CompareAndSwap,
            (Method::Put, Some(true)) => Action::Update,
            (Method::Put, None) => Action::Set,
        }
    }
}
