//! The ids of one connection.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use zookeeper_proto::Id;

use super::digest_md5::Challenge;
use super::error::{AuthError, SaslError};
use super::options::{AuthOptions, is_same_secret};
use super::subject::subject;

/// Maximum number of a connection's ids, and their length together. They go into the log with each write.
const IDS_MAX: usize = 64;
const IDS_BYTES_MAX: usize = 8 << 10;

pub(crate) struct Identity {
    ids: Vec<Id>,
    /// Whether the client has shown a certificate, or a password that this server knows.
    is_proven: bool,
    /// The challenge of SASL that the client has yet to answer.
    challenge: Option<Challenge>,
    has_failed_sasl: bool,
}

impl Identity {
    /// The handshake of TLS must have verified `certificate`.
    pub(crate) fn new(options: &AuthOptions, address: IpAddr, certificate: Option<&[u8]>) -> Self {
        let subject = certificate.and_then(subject).filter(|name| name.len() <= IDS_BYTES_MAX / 2);
        let is_proven = subject.is_some();
        let mut ids = vec![Id::new("ip", java_address(address))];
        if options.skip_acl || (is_proven && subject == options.x509_super_user) {
            ids.push(super_id());
        }
        ids.extend(subject.map(|subject| Id::new("x509", subject)));
        Self { ids, is_proven, challenge: None, has_failed_sasl: false }
    }

    pub(crate) fn ids(&self) -> &[Id] {
        &self.ids
    }

    /// The scheme and the user of each id, without the hashes of passwords.
    pub(crate) fn who_am_i(&self) -> Vec<(String, String)> {
        let describe = |Id { scheme, id }: &Id| match id.split_once(':') {
            Some((user, _)) if scheme == "digest" => (scheme.clone(), user.to_owned()),
            _ => (scheme.clone(), id.clone()),
        };
        self.ids.iter().map(describe).collect()
    }

    /// Decides whether the client may use the tree.
    pub(crate) fn admit(
        &self,
        options: &AuthOptions,
        refuses_anonymous: bool,
    ) -> Result<(), AuthError> {
        let required = &options.required_schemes;
        if !required.is_empty() && !self.ids.iter().any(|id| required.contains(&id.scheme)) {
            return Err(AuthError::SchemeRequired);
        }
        if refuses_anonymous && !self.is_proven { Err(AuthError::Anonymous) } else { Ok(()) }
    }

    pub(crate) fn add_auth(
        &mut self,
        options: &AuthOptions,
        scheme: &str,
        secret: &[u8],
    ) -> Result<(), AuthError> {
        match scheme {
            "digest" => self.add_digest(options, &String::from_utf8_lossy(secret)),
            "x509" if self.ids.iter().all(|id| id.scheme != scheme) => {
                Err(AuthError::NoCertificate)
            }
            // The connection has these ids from its start.
            "ip" | "x509" => Ok(()),
            _ => Err(AuthError::UnknownScheme),
        }
    }

    fn add_digest(&mut self, options: &AuthOptions, secret: &str) -> Result<(), AuthError> {
        let (user, password) = secret.split_once(':').unwrap_or((secret, ""));
        let hash = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes()));
        let id = format!("{user}:{hash}");
        let is_super =
            options.super_digest.as_ref().is_some_and(|known| is_same_secret(known, &id));
        self.add(Id::new("digest", id), is_super)?;
        let known = options.sasl_users.0.get(user);
        self.is_proven |= is_super || known.is_some_and(|known| is_same_secret(known, password));
        Ok(())
    }

    /// Takes one message of SASL, and returns the answer.
    pub(crate) fn sasl(
        &mut self,
        options: &AuthOptions,
        token: &[u8],
    ) -> Result<Vec<u8>, AuthError> {
        let cause = match self.challenge.take() {
            None => match Challenge::new(&options.sasl_users, token) {
                Ok(challenge) => return Ok(self.challenge.insert(challenge).message()),
                Err(cause) => cause,
            },
            Some(challenge) => match challenge.verify(&options.sasl_users, token) {
                Ok((user, proof)) => {
                    let is_super = options.sasl_super_users.contains(&user);
                    self.add(Id::new("sasl", user), is_super)?;
                    self.is_proven = true;
                    return Ok(proof);
                }
                Err(cause) => cause,
            },
        };
        self.fail_sasl(options, cause).map(|()| Vec::new())
    }

    /// Only one failure is tolerated, because kazoo would repeat its attempt without end.
    fn fail_sasl(&mut self, options: &AuthOptions, cause: SaslError) -> Result<(), AuthError> {
        let is_required = options.required_schemes.iter().any(|scheme| scheme == "sasl");
        if is_required || !options.allow_failed_sasl || self.has_failed_sasl {
            return Err(AuthError::Sasl { cause, is_required });
        }
        tracing::debug!("a client of ZooKeeper continues after SASL has failed: {cause}");
        self.has_failed_sasl = true;
        Ok(())
    }

    fn add(&mut self, id: Id, is_super: bool) -> Result<(), AuthError> {
        for id in std::iter::once(id).chain(is_super.then(super_id)) {
            if self.ids.contains(&id) {
                continue;
            }
            let bytes: usize = self.ids.iter().chain([&id]).map(|id| id.id.len()).sum();
            if self.ids.len() >= IDS_MAX || bytes > IDS_BYTES_MAX {
                return Err(AuthError::TooManyIds);
            }
            self.ids.push(id);
        }
        Ok(())
    }
}

fn super_id() -> Id {
    Id::new("super", "")
}

/// An address as Java prints it, which never leaves out the zeros of IPv6.
pub(crate) fn java_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use zookeeper_proto::ErrorCode;

    use super::*;

    fn connect(options: &AuthOptions) -> Identity {
        Identity::new(options, [127, 0, 0, 1].into(), None)
    }

    #[test]
    fn ids_are_bounded_and_not_repeated() {
        let options = AuthOptions::default();
        let mut identity = connect(&options);
        let mut add = |secret: &str| identity.add_auth(&options, "digest", secret.as_bytes());
        assert_eq!(add(&"a".repeat(IDS_BYTES_MAX)), Err(AuthError::TooManyIds));
        for number in (1..IDS_MAX).chain(1..IDS_MAX) {
            assert_eq!(add(&format!("user:{number}")), Ok(()));
        }
        assert_eq!(add("one:more"), Err(AuthError::TooManyIds));
    }

    #[test]
    fn skipping_acls_admits_nobody() {
        let mut options = AuthOptions { skip_acl: true, ..AuthOptions::default() };
        let mut identity = connect(&options);
        assert_eq!(identity.admit(&options, true), Err(AuthError::Anonymous));
        options.required_schemes = vec!["sasl".to_owned(), "digest".to_owned()];
        assert_eq!(identity.admit(&options, false), Err(AuthError::SchemeRequired));
        identity.add_auth(&options, "digest", b"any:thing").unwrap();
        assert_eq!(identity.admit(&options, false), Ok(()));
    }

    #[test]
    fn one_failure_of_sasl_is_tolerated_unless_it_is_required() {
        let mut options = AuthOptions { allow_failed_sasl: true, ..AuthOptions::default() };
        let mut identity = connect(&options);
        assert_eq!(identity.sasl(&options, b"x"), Ok(Vec::new()));
        assert_eq!(identity.sasl(&options, b"x").unwrap_err().code(), ErrorCode::AuthFailed);
        options.required_schemes = vec!["sasl".to_owned()];
        let error = connect(&options).sasl(&options, b"x").unwrap_err();
        assert_eq!(error.code(), ErrorCode::SessionClosedRequireAuth);
    }
}
