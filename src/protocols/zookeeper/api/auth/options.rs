//! The users and the rules that an administrator sets.

use std::collections::BTreeMap;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::digest::{SHA1_OUTPUT_LEN, SHA256, digest};

/// How clients authenticate. The default has no users and admits everybody.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AuthOptions {
    /// The id of the scheme `digest` that passes all ACLs.
    pub super_digest: Option<String>,
    /// The subject of the certificate that passes all ACLs.
    pub x509_super_user: Option<String>,
    /// The users of SASL.
    pub sasl_users: SaslUsers,
    /// The users of SASL that pass all ACLs.
    pub sasl_super_users: Vec<String>,
    /// If this has entries, a client needs an id of one of these schemes.
    pub required_schemes: Vec<String>,
    /// Whether a connection stays open after SASL has failed, unless SASL is required.
    pub allow_failed_sasl: bool,
    /// Whether every client passes all ACLs.
    pub skip_acl: bool,
}

/// Names and passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SaslUsers(pub(super) BTreeMap<String, String>);

#[derive(Debug, thiserror::Error)]
enum InvalidOption {
    #[error(
        "the super digest must be USER:HASH, where HASH is the SHA-1 of USER:PASSWORD in Base64"
    )]
    SuperDigest,
    #[error("the scheme {0:?} can't be required: use sasl, x509, digest or ip")]
    UnknownScheme(String),
    #[error("SASL is required, but it has no users")]
    NoUsers,
}

impl AuthOptions {
    /// Checks the options before a server starts.
    ///
    /// # Errors
    ///
    /// If no client could ever match one of them.
    pub fn validate(&self) -> Result<(), impl std::error::Error + Send + Sync + use<>> {
        if let Some(id) = &self.super_digest {
            let hash = id.split_once(':').and_then(|(_, hash)| BASE64_STANDARD.decode(hash).ok());
            if hash.is_none_or(|hash| hash.len() != SHA1_OUTPUT_LEN) {
                return Err(InvalidOption::SuperDigest);
            }
        }
        for scheme in &self.required_schemes {
            if !matches!(scheme.as_str(), "sasl" | "x509" | "digest" | "ip") {
                return Err(InvalidOption::UnknownScheme(scheme.clone()));
            }
        }
        if self.required_schemes == ["sasl"] && self.sasl_users.is_empty() {
            return Err(InvalidOption::NoUsers);
        }
        Ok(())
    }
}

impl fmt::Debug for AuthOptions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("AuthOptions")
            .field("sasl_users", &self.sasl_users)
            .field("required_schemes", &self.required_schemes)
            .finish_non_exhaustive()
    }
}

impl SaslUsers {
    /// Whether there is no user.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a user, or replaces its password.
    pub fn insert(&mut self, name: String, password: String) {
        self.0.insert(name, password);
    }
}

impl FromIterator<(String, String)> for SaslUsers {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(users: I) -> Self {
        Self(users.into_iter().collect())
    }
}

impl fmt::Debug for SaslUsers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

/// Compares hashes, so that the time doesn't reveal how much of a secret was right.
pub(super) fn is_same_secret(left: impl AsRef<[u8]>, right: impl AsRef<[u8]>) -> bool {
    digest(&SHA256, left.as_ref()).as_ref() == digest(&SHA256, right.as_ref()).as_ref()
}
