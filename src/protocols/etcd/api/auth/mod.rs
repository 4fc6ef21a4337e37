//! Authentication: the identity of the caller, and the methods that manage users and roles.
//!
//! This module checks passwords and tokens, which is slow or needs this server's keys. The keyspace decides
//! what the resulting identity may do. Start reading in `identity.rs`.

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
