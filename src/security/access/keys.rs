//! Keys and secrets, and the proofs that somebody has the join secret.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use client::Secret;
use ring::digest::{SHA256, digest};
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

/// What precedes the 32 bytes of a private key in PKCS #8. Source: RFC 8410, section 10.3.
const PKCS8_HEAD: [u8; 16] = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];
/// The length of a public key. It ends each of the key's encodings.
const PUBLIC_BYTES: usize = 32;
/// How much of a hash a fingerprint has.
const FINGERPRINT_BYTES: usize = 18;

/// 256 random bits as text, which a shell leaves alone.
///
/// # Panics
///
/// If the system has no source of randomness.
pub fn random_secret() -> Secret {
    Secret(BASE64.encode(random_bytes()))
}

pub(super) fn random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system has a source of randomness");
    bytes
}

/// A short text that identifies a public key.
pub fn fingerprint(public_key: &str) -> String {
    BASE64.encode(&digest(&SHA256, public_key.as_bytes()).as_ref()[..FINGERPRINT_BYTES])
}

/// The key of a host or of the authority.
pub struct PrivateKey {
    seed: Vec<u8>,
    pair: Ed25519KeyPair,
}

impl PrivateKey {
    /// Derives a key from a random text.
    #[expect(clippy::missing_panics_doc, reason = "any 32 bytes are a key")]
    pub fn from_secret(secret: &Secret) -> Self {
        let seed = digest(&SHA256, format!("portolan key 1 {}", secret.0).as_bytes());
        let pair = Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).expect("32 bytes are a key");
        Self { seed: seed.as_ref().to_vec(), pair }
    }

    /// The public key as text.
    pub fn public(&self) -> String {
        BASE64.encode(self.pair.public_key())
    }

    /// A key for WireGuard, which reveals nothing of this one.
    pub(super) fn for_traffic(&self) -> [u8; 32] {
        let derived =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.seed), b"portolan traffic 1");
        derived.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    pub(super) fn for_tls(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from([&PKCS8_HEAD[..], &self.seed].concat()).into()
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the key {}", fingerprint(&self.public()))
    }
}

impl rcgen::PublicKeyData for PrivateKey {
    fn der_bytes(&self) -> &[u8] {
        self.pair.public_key().as_ref()
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

impl rcgen::SigningKey for PrivateKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(self.pair.sign(message).as_ref().to_vec())
    }
}

/// The public key of a host.
pub(super) struct PublicKey([u8; PUBLIC_BYTES]);

impl PublicKey {
    pub(super) fn parse(text: &str) -> Option<Self> {
        BASE64.decode(text).ok()?.try_into().ok().map(Self)
    }

    /// The text of the key in a certificate's `SubjectPublicKeyInfo`.
    pub(super) fn text_in(info: &[u8]) -> Option<String> {
        info.last_chunk::<PUBLIC_BYTES>().map(|key| BASE64.encode(key))
    }
}

impl rcgen::PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

/// What a proof of the join secret or of the gossip key vouches for.
#[derive(Clone, Copy)]
pub(super) enum Statement<'a> {
    Host { id: &'a str, name: &'a str, key: &'a str, wants_server: bool },
    Authority { fingerprint: &'a str },
    GossipKey { binding: &'a str, is_client: bool },
}

impl Statement<'_> {
    pub(super) fn prove(self, secret: &Secret) -> String {
        BASE64.encode(hmac::sign(&hmac_key(secret), self.text().as_bytes()))
    }

    pub(super) fn is_proved(self, secret: &Secret, proof: &str) -> bool {
        let matches = |tag: Vec<u8>| hmac::verify(&hmac_key(secret), self.text().as_bytes(), &tag);
        BASE64.decode(proof).is_ok_and(|tag| matches(tag).is_ok())
    }

    fn text(self) -> String {
        match self {
            Self::Host { id, name, key, wants_server } => {
                format!("host\0{id}\0{name}\0{key}\0{wants_server}")
            }
            Self::Authority { fingerprint } => format!("authority\0{fingerprint}"),
            Self::GossipKey { binding, is_client } => format!("gossip\0{binding}\0{is_client}"),
        }
    }
}

fn hmac_key(secret: &Secret) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret.0.as_bytes())
}
