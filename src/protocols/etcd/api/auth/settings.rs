//! The options of authentication.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::go_format::parse_duration_nanos;

use super::Jwt;
use super::jwt_keys::Keys;

const DEFAULT_TTL: Duration = Duration::from_mins(5);

/// The options of authentication. The defaults are etcd's.
#[derive(Clone, Debug, PartialEq)]
pub struct AuthSettings {
    /// What a login returns.
    pub tokens: TokenKind,
    /// How long a simple token is valid after its last use. Zero means the default.
    pub token_ttl: Duration,
    /// The cost of hashing a new password, from 4 to 31. Each step doubles the time.
    pub bcrypt_cost: u32,
}

impl Default for AuthSettings {
    fn default() -> Self {
        Self { tokens: TokenKind::Simple, token_ttl: DEFAULT_TTL, bcrypt_cost: 10 }
    }
}

impl AuthSettings {
    fn ttl(&self) -> Duration {
        if self.token_ttl.is_zero() { DEFAULT_TTL } else { self.token_ttl }
    }

    /// What a token gets beyond its TTL, so that only few of its uses need a write.
    fn margin(&self) -> Duration {
        (self.ttl() / 10).max(Duration::from_secs(1))
    }

    pub(super) fn lifetime(&self) -> Duration {
        self.ttl().saturating_add(self.margin())
    }

    /// A use renews a token that has less time left than this.
    pub(super) fn renewal_threshold(&self) -> Duration {
        self.ttl().saturating_add(self.margin() / 2)
    }
}

/// The kind of tokens.
#[derive(Clone, Debug, PartialEq)]
pub enum TokenKind {
    /// Random tokens that the keyspace stores.
    Simple,
    /// Signed tokens that nobody stores.
    Jwt(Arc<Jwt>),
}

/// Why the value of `--auth-token` is refused.
#[derive(Debug, thiserror::Error)]
pub enum TokenOptionError {
    /// The first word is unknown.
    #[error("the kind of tokens must be simple or jwt")]
    Kind,
    /// An option is unknown, repeated or has an invalid value.
    #[error("the option {0:?} is unknown, repeated or invalid")]
    Option(String),
    /// The method is missing or not supported.
    #[error("sign-method must be ES256, ES384, or HS, PS or RS with 256, 384 or 512")]
    Method,
    /// A file can't be read.
    #[error("can't read {0}: {1}")]
    File(String, std::io::Error),
    /// The named key is missing or unusable.
    #[error("{0} must name a file with a key for this sign-method; RSA needs 2048 to 4096 bits")]
    Key(&'static str),
    /// The keys are not a pair.
    #[error("pub-key doesn't belong to priv-key")]
    Mismatch,
}

impl TokenKind {
    /// Parses the value of `--auth-token`, and reads the keys that it names.
    ///
    /// # Errors
    ///
    /// If an option or a key can't be used.
    pub fn parse(text: &str) -> Result<Self, TokenOptionError> {
        let mut parts = text.split(',');
        let kind = parts
            .next()
            .filter(|kind| ["simple", "jwt"].contains(kind))
            .ok_or(TokenOptionError::Kind)?;
        let mut options = BTreeMap::new();
        for part in parts {
            let (name, value) = part.split_once('=').unwrap_or_default();
            let is_known =
                kind == "jwt" && ["sign-method", "pub-key", "priv-key", "ttl"].contains(&name);
            if !is_known || options.insert(name, value).is_some() {
                return Err(TokenOptionError::Option(part.to_owned()));
            }
        }
        if kind == "simple" {
            return Ok(Self::Simple);
        }
        options.retain(|_, value| !value.is_empty());
        let parse_ttl =
            |ttl: &&str| parse_duration_nanos(ttl).ok()?.try_into().ok().map(Duration::from_nanos);
        let ttl = options.get("ttl").map_or(Some(DEFAULT_TTL), parse_ttl);
        let ttl = ttl.ok_or_else(|| TokenOptionError::Option("ttl".to_owned()))?;
        let read = |name| match options.get(name) {
            Some(&path) => {
                std::fs::read(path).map_err(|error| TokenOptionError::File(path.to_owned(), error))
            }
            None => Ok(Vec::new()),
        };
        let method = *options.get("sign-method").ok_or(TokenOptionError::Method)?;
        let keys = Keys::new(method, &read("priv-key")?, &read("pub-key")?)?;
        Ok(Self::Jwt(Arc::new(Jwt {
            option: text.to_owned(),
            method: method.to_owned(),
            ttl,
            keys,
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_token_options_are_refused_by_name() {
        for (text, reason) in [
            ("other", "simple or jwt"),
            ("simple,ttl=1s", "ttl=1s"),
            ("jwt,ttl=1s,ttl=2s", "ttl=2s"),
            ("jwt,ttl=-1s", "ttl"),
            ("jwt,sign-method=none", "sign-method must"),
            ("jwt,sign-method=HS256", "priv-key must"),
            ("jwt,sign-method=RS256", "pub-key must"),
        ] {
            assert!(TokenKind::parse(text).unwrap_err().to_string().contains(reason), "{text}");
        }
    }
}
