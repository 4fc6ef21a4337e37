//! Authentication: the identity of the caller, and the methods that manage users and roles.
//!
//! This module checks passwords and tokens, which is slow or needs this server's keys. The keyspace decides
//! what the resulting identity may do. Start reading in `identity.rs`.
//!
//! A token takes precedence over the common name of a client certificate. The JSON gateway never uses the common name.
//!
//! Differences from etcd, besides those in `tests/etcd/differential/intended.txt`:
//!
//! - A simple token survives a restart, and using it on one server renews it on all servers. A restore ends all tokens.
//! - A change of users or roles doesn't fail running requests with simple tokens. They are checked against the new permissions.
//! - A new password ends a JSON Web Token for all requests. etcd still accepts the token for managing users.
//!
//! As in etcd up to 3.5.27, granting and renewing a lease need no user. A compaction needs a user, but no permission.
//!
//! One user or role may have 1 MiB, and all together 64 MiB. On each server, up to 1024 passwords may wait for their check.

mod identity;
mod jwt;
mod jwt_keys;
mod login;
mod management;
mod passwords;
mod settings;

pub(crate) use identity::{ANONYMOUS_REFUSED, Renewals, admit, identify, require_admin};
pub use jwt::Jwt;
pub(crate) use login::check_password;
pub(crate) use management::methods;
pub(crate) use passwords::Passwords;
pub use settings::{AuthSettings, TokenKind, TokenOptionError};
