//! The operations on users, roles and tokens. They are stored in the log, so new variants go to the end.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Permission, TokenDigest};

/// The sender of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    /// The request has no credentials.
    #[default]
    Anonymous,
    /// The common name of a client certificate.
    Certificate(String),
    /// The holder of a stored token. A change of the password ends this identity.
    Token {
        /// The user.
        name: String,
        /// The auth revision at which the token was valid.
        revision: u64,
    },
    /// The holder of a JSON Web Token. Any change of users or roles ends its access to keys.
    Jwt {
        /// The user.
        name: String,
        /// The auth revision in the token.
        revision: u64,
    },
}

impl Identity {
    /// The name of the user, which is empty without credentials.
    pub fn name(&self) -> &str {
        match self {
            Self::Anonymous => "",
            Self::Certificate(name) | Self::Token { name, .. } | Self::Jwt { name, .. } => name,
        }
    }
}

/// An operation of [`super::Auth`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthOperation {
    /// A change that needs the role `root`.
    Change(Identity, Change),
    /// Stores a token. The reply is the number of this login.
    Login {
        /// The user.
        name: String,
        /// The auth revision at which the password was checked.
        revision: u64,
        /// The token.
        digest: TokenDigest,
        /// How long the token is valid.
        lifetime: Duration,
    },
    /// Keeps a token valid for the given time from now.
    RenewToken(TokenDigest, Duration),
    /// Removes some expired tokens.
    ExpireTokens,
}

/// A change of users or roles. The first field names the user or the role that changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Turns the checks on.
    Enable,
    /// Turns the checks off, and ends all tokens.
    Disable,
    /// Adds a user with the hash of a password, or one that can only use a certificate.
    AddUser(String, Option<Bytes>),
    /// Deletes a user.
    DeleteUser(String),
    /// Replaces the hash of a user's password.
    ChangePassword(String, Bytes),
    /// Gives a user a role.
    GrantRole(String, String),
    /// Takes a role from a user.
    RevokeRole(String, String),
    /// Adds a role without permissions.
    AddRole(String),
    /// Deletes a role, and takes it from all users.
    DeleteRole(String),
    /// Sets a role's permission for a range. It is refused without a permission.
    GrantPermission(String, Option<Permission>),
    /// Removes a role's permission for exactly this key and end of a range.
    RevokePermission(String, Bytes, Bytes),
}
