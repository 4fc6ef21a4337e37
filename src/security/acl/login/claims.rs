//! Checks the claims of a signed JWT, and picks those that binding rules see (pure).

use std::collections::BTreeMap;

use base::go_format::integer_part;
use jsonwebtoken::Algorithm;
use serde_json::Value;

use super::config::{Config, KeySource, items};
use crate::rights::Denied;

/// Why a login is refused. A text may quote signed claims, but never the JWT or the configuration.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the bearer token is no JWT with a supported signature")]
    Malformed,
    #[error("the auth method doesn't allow the algorithm {0:?}")]
    Algorithm(Algorithm),
    #[error("no known key successfully validated the token signature")]
    Signature,
    #[error("the JWT has another issuer (iss) than the auth method: {0}")]
    Issuer(String),
    #[error("the audience (aud) of the JWT is not in BoundAudiences: {0}")]
    Audience(String),
    #[error("the JWT has no end (exp)")]
    Timeless,
    #[error("the JWT is expired (exp)")]
    Expired,
    #[error("the JWT is not valid yet (nbf, iat)")]
    Early,
    #[error("the claim {0:?} has the wrong type")]
    Claim(String),
    #[error("no binding rule gives a right to the claims {0:?}")]
    Unbound(BTreeMap<String, String>),
}

impl From<Refusal> for Denied {
    fn from(refusal: Refusal) -> Self {
        Self(format!("Permission denied: {refusal}"))
    }
}

/// The mapped claims, by their names in binding rules. A claim that the JWT lacks is missing here too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) values: BTreeMap<String, String>,
    pub(super) lists: BTreeMap<String, Vec<String>>,
}

impl Config {
    /// Checks the claims at the time `now`, in milliseconds since 1970.
    pub(super) fn identify(&self, claims: &Value, now: u64) -> Result<Identity, Refusal> {
        self.check_times(claims, (now / 1000).cast_signed())?;
        if self.issuers.iter().any(|issuer| claims["iss"] != *issuer) {
            return Err(Refusal::Issuer(claims["iss"].to_string()));
        }
        let audiences = items(find(claims, "aud"));
        let is_for_us =
            audiences.iter().any(|given| self.audiences.iter().any(|bound| given == bound));
        let is_for_all = audiences.is_empty() && self.audiences.is_empty();
        if !is_for_us && !is_for_all {
            return Err(Refusal::Audience(claims["aud"].to_string()));
        }
        let mut identity = Identity::default();
        for (claim, name) in &self.values {
            if let Some(value) = find(claims, claim) {
                identity.values.insert(name.clone(), text(claim, value)?);
            }
        }
        for (claim, name) in &self.lists {
            if let Some(value) = find(claims, claim) {
                let texts = items(Some(value)).iter().map(|item| text(claim, item));
                identity.lists.insert(name.clone(), texts.collect::<Result<_, _>>()?);
            }
        }
        Ok(identity)
    }

    fn check_times(&self, claims: &Value, now: i64) -> Result<(), Refusal> {
        let time = |name: &str| match find(claims, name) {
            None => Ok(None),
            Some(Value::Number(seconds)) => Ok(Some(integer_part(seconds))),
            Some(_) => Err(Refusal::Claim(name.to_owned())),
        };
        // OpenID Connect requires an end.
        let needs_end =
            matches!(&self.source, KeySource::Published(address) if address.is_discovery);
        let (start, end) = match (time("iat")?.max(time("nbf")?), time("exp")?) {
            (Some(start), Some(end)) => (start, end),
            (Some(start), None) if !needs_end => {
                (start, start.saturating_add(self.expiration_leeway))
            }
            (None, Some(end)) => (end.saturating_sub(self.not_before_leeway), end),
            (_, None) => return Err(Refusal::Timeless),
        };
        if now - self.clock_skew >= end {
            Err(Refusal::Expired)
        } else if now + self.clock_skew < start {
            Err(Refusal::Early)
        } else {
            Ok(())
        }
    }
}

/// A name that begins with a slash is a JSON pointer.
fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let found = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
    found.filter(|value| !value.is_null())
}

fn text(claim: &str, value: &Value) -> Result<String, Refusal> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(Refusal::Claim(claim.to_owned())),
    }
}
