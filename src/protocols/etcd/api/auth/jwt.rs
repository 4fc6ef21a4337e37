//! JSON Web Tokens with etcd's claims. etcd and Portolan accept each other's tokens.

use std::time::Duration;

use base::go_format::integer_part;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Number, json};

use super::jwt_keys::Keys;

/// The method, the keys and the lifetime of signed tokens.
pub struct Jwt {
    /// The text that this was made from. It has only the paths of the keys.
    pub(super) option: String,
    pub(super) method: String,
    pub(super) ttl: Duration,
    pub(super) keys: Keys,
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.option)
    }
}

impl PartialEq for Jwt {
    fn eq(&self, other: &Self) -> bool {
        self.option == other.option
    }
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

#[derive(Deserialize)]
struct Claims {
    username: String,
    revision: Number,
    exp: Option<Number>,
    nbf: Option<Number>,
    iat: Option<Number>,
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

impl Jwt {
    /// Makes a token, if this server has the private key. `now` is the time since 1970.
    pub(super) fn issue(&self, user: &str, revision: u64, now: Duration) -> Option<String> {
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let claims =
            json!({ "exp": (now + self.ttl).as_secs(), "revision": revision, "username": user });
        let signed =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.keys.sign(signed.as_bytes())?)))
    }

    /// The user and the auth revision of a token that is valid at `now`, in seconds since 1970.
    pub(super) fn verify(&self, token: &str, now: u64) -> Option<(String, u64)> {
        let (signed, signature) = token.rsplit_once('.')?;
        if !self.keys.verify(signed.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?) {
            return None;
        }
        let (header, claims) = signed.split_once('.')?;
        let (header, claims): (Header, Claims) = (decode(header)?, decode(claims)?);
        let whole = |number: Number| u64::try_from(integer_part(&number)).unwrap_or(0);
        let has_begun =
            [claims.nbf, claims.iat].into_iter().flatten().all(|start| whole(start) <= now);
        // The end is rounded down, so its second still counts. Otherwise a short token could be born expired.
        let is_valid = header.alg == self.method
            && has_begun
            && claims.exp.is_none_or(|end| now <= whole(end));
        is_valid.then(|| (claims.username, whole(claims.revision)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_secret(secret: &[u8]) -> Jwt {
        let keys = Keys::new("HS256", secret, &[]).unwrap();
        Jwt { option: String::new(), method: "HS256".into(), ttl: Duration::from_secs(5), keys }
    }

    #[test]
    fn token_needs_our_signature_and_expires() {
        let jwt = with_secret(b"one");
        let token = jwt.issue("ann", 7, Duration::from_secs(100)).unwrap();
        assert_eq!(jwt.verify(&token, 105), Some(("ann".into(), 7)));
        assert_eq!(jwt.verify(&token, 106), None);
        assert_eq!(with_secret(b"two").verify(&token, 100), None);
        assert_eq!(jwt.verify(token.trim_end_matches(|letter| letter != '.'), 100), None);
    }
}
