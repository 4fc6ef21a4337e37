//! Who a client is.
//!
//! Each connection has an [`Identity`]: a list of ids, which the tree compares with the ACLs of nodes. It begins with
//! the client's address and certificate, and grows with `addauth` and SASL. Ids belong to the connection and not to
//! the session, so a client authenticates again after it has reconnected.
//!
//! `addauth digest` accepts every password, because the id is only a hash of it. Where anonymous clients are refused,
//! a client must therefore show a secret that the server knows, or a certificate.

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
