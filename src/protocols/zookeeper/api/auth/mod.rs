//! Who a client is.
//!
//! Each connection has an [`Identity`]: a list of ids, which the tree compares with the ACLs of nodes. It begins with
//! the client's address and certificate, and grows with `addauth` and SASL. Ids belong to the connection and not to
//! the session, so a client authenticates again after it has reconnected.
//!
//! `addauth digest` accepts every password, because the id is only a hash of it. Where anonymous clients are refused,
//! a client must therefore show a secret that the server knows, or a certificate.
//!
//! The known secrets are the passwords of the SASL users and that of the super digest. A refused client gets the error -124,
//! its connection is closed, and the server logs the cause. A connection may have 64 ids, with 8 KiB in all.
//! `allowSaslFailedClients` lets a connection survive one failed login, unless SASL is required.

mod digest_md5;
mod error;
mod identity;
mod jaas;
mod options;
mod subject;

pub(crate) use error::AuthError;
pub(crate) use identity::{Identity, java_address};
pub use jaas::JaasError;
pub use options::{AuthOptions, SaslUsers};
