//! The server's side of the SASL mechanism DIGEST-MD5. Source: RFC 2831.
//!
//! The client sends an empty message, and gets a random nonce. It answers with a hash of the nonce and its password.
//! The server confirms with another hash, which proves that it knows the password too.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::error::SaslError;
use super::options::{SaslUsers, is_same_secret};

/// All clients of ZooKeeper use these names, whatever the host is called.
const REALM: &str = "zk-sasl-md5";
const URI: &str = "zookeeper/zk-sasl-md5";
/// Source: RFC 2831, section 2.1.2.
const RESPONSE_BYTES_MAX: usize = 4096;
/// The first byte of a token of GSSAPI. Source: RFC 2743, section 3.1.
const GSSAPI_TAG: u8 = 0x60;

pub(super) struct Challenge {
    nonce: String,
}

impl Challenge {
    pub(super) fn new(users: &SaslUsers, first_message: &[u8]) -> Result<Self, SaslError> {
        match first_message {
            [GSSAPI_TAG, ..] => Err(SaslError::Kerberos),
            [_, ..] => Err(SaslError::Malformed),
            [] if users.is_empty() => Err(SaslError::NoUsers),
            [] => {
                let mut nonce = [0; 30];
                getrandom::fill(&mut nonce).or(Err(SaslError::NoRandomness))?;
                Ok(Self { nonce: BASE64_STANDARD.encode(nonce) })
            }
        }
    }

    pub(super) fn message(&self) -> Vec<u8> {
        format!(r#"realm="{REALM}",nonce="{}",charset=utf-8,algorithm=md5-sess"#, self.nonce)
            .into_bytes()
    }

    /// Returns the user and the server's last message. As in ZooKeeper, `authzid` doesn't change the user.
    pub(super) fn verify(
        self,
        users: &SaslUsers,
        message: &[u8],
    ) -> Result<(String, Vec<u8>), SaslError> {
        let response = Response::parse(message).ok_or(SaslError::Malformed)?;
        for (name, is_right) in [
            ("nonce", response.get("nonce") == self.nonce.as_bytes()),
            ("cnonce", !response.get("cnonce").is_empty()),
            ("nc", response.get("nc") == b"00000001"),
            ("qop", matches!(response.get("qop"), b"" | b"auth")),
            ("realm", response.get("realm") == REALM.as_bytes()),
            ("digest-uri", response.get("digest-uri").eq_ignore_ascii_case(URI.as_bytes())),
        ] {
            if !is_right {
                return Err(SaslError::Directive(name));
            }
        }
        let user = str::from_utf8(response.get("username")).or(Err(SaslError::UnknownUser))?;
        let password = users.0.get(user).ok_or(SaslError::UnknownUser)?;
        // Java hashes Latin-1 where it can, as the RFC demands. pure-sasl always hashes UTF-8.
        let parts = [user, REALM, password];
        let secrets = [parts.map(latin1_if_possible).join(&b':'), parts.join(":").into_bytes()];
        let secret = secrets
            .iter()
            .find(|secret| {
                is_same_secret(response.hash(secret, "AUTHENTICATE"), response.get("response"))
            })
            .ok_or_else(|| SaslError::WrongPassword(user.to_owned()))?;
        Ok((user.to_owned(), format!("rspauth={}", response.hash(secret, "")).into_bytes()))
    }
}

fn latin1_if_possible(text: &str) -> Vec<u8> {
    let latin1: Result<_, _> = text.chars().map(u8::try_from).collect();
    latin1.unwrap_or_else(|_| text.into())
}

/// The directives of the client's answer, by their names in lower case.
struct Response(BTreeMap<Vec<u8>, Vec<u8>>);

impl Response {
    fn parse(message: &[u8]) -> Option<Self> {
        if message.len() > RESPONSE_BYTES_MAX {
            return None;
        }
        let (mut directives, mut directive, mut is_quoted) = (BTreeMap::new(), Vec::new(), false);
        let mut bytes = message.iter().chain(b",").copied();
        while let Some(byte) = bytes.next() {
            match byte {
                b'"' => is_quoted = !is_quoted,
                b'\\' if is_quoted => directive.push(bytes.next()?),
                _ if is_quoted => directive.push(byte),
                b',' if !directive.is_empty() => {
                    let mut parts = directive.splitn(2, |byte| *byte == b'=');
                    let (name, value) =
                        (parts.next()?.to_ascii_lowercase(), parts.next()?.to_vec());
                    if directives.insert(name, value).is_some() {
                        return None;
                    }
                    directive.clear();
                }
                b',' | b' ' | b'\t' | b'\r' | b'\n' => {}
                _ => directive.push(byte),
            }
        }
        (!is_quoted).then_some(Self(directives))
    }

    fn get(&self, name: &str) -> &[u8] {
        self.0.get(name.as_bytes()).map_or(&[], Vec::as_slice)
    }

    /// `secret` is `USER:REALM:PASSWORD`. Source: RFC 2831, section 2.1.2.1.
    fn hash(&self, secret: &[u8], method: &str) -> String {
        let hex = |parts: &[&[u8]]| format!("{:x}", md5::compute(parts.join(&b':')));
        let (key, nonce, cnonce) = (md5::compute(secret).0, self.get("nonce"), self.get("cnonce"));
        let session = match self.get("authzid") {
            [] => hex(&[&key, nonce, cnonce]),
            authzid => hex(&[&key, nonce, cnonce, authzid]),
        };
        let target = hex(&[method.as_bytes(), self.get("digest-uri")]);
        hex(&[session.as_bytes(), nonce, self.get("nc"), cnonce, b"auth", target.as_bytes()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_the_example_of_the_rfc() {
        let text = br#"nonce="OA6MG9tEQGm2hh", nc=00000001,cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com""#;
        let (response, secret) =
            (Response::parse(text).unwrap(), b"chris:elwood.innosoft.com:secret");
        assert_eq!(response.hash(secret, "AUTHENTICATE"), "d388dad90d4bbd760a152321f2143af7");
        assert_eq!(response.hash(secret, ""), "ea40f60335c427b5527b84dbabcdfffd");
    }

    #[test]
    fn a_response_counts_only_for_its_own_challenge_and_user() {
        let users = SaslUsers::from_iter([("bob".to_owned(), "pw".to_owned())]);
        let text = format!(
            "username=bob,authzid=super,realm={REALM},nonce=n,cnonce=c,nc=00000001,digest-uri={URI}"
        );
        let hash =
            Response::parse(text.as_bytes()).unwrap().hash(b"bob:zk-sasl-md5:pw", "AUTHENTICATE");
        let verify = |nonce: &str, end: &str| {
            let message = format!("{text},response={hash}{end}");
            Challenge { nonce: nonce.to_owned() }
                .verify(&users, message.as_bytes())
                .map(|(user, _)| user)
        };
        assert_eq!(verify("n", "").unwrap(), "bob");
        assert_eq!(verify("other", ""), Err(SaslError::Directive("nonce")));
        assert_eq!(verify("n", "0"), Err(SaslError::WrongPassword("bob".to_owned())));
        assert_eq!(verify("n", ",qop=auth-conf"), Err(SaslError::Directive("qop")));
        for end in [",username=super", ",a=\"b", ",a=\"b\\", ",a"] {
            assert_eq!(verify("n", end), Err(SaslError::Malformed), "{end}");
        }
    }
}
