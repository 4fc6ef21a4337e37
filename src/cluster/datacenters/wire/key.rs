//! The key of a datacenter, and the proofs that tie a key or a secret to one connection.

use std::sync::Arc;

use access::PrivateKey;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use client::Secret;
use rcgen::SigningKey as _;
use ring::hmac;
use ring::signature::{ED25519, UnparsedPublicKey};

/// The key by which other datacenters recognize this one. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct LinkKey(Arc<PrivateKey>);

impl LinkKey {
    pub(crate) fn from_secret(secret: &Secret) -> Self {
        Self(Arc::new(PrivateKey::from_secret(secret)))
    }

    pub(crate) fn public(&self) -> String {
        self.0.public()
    }
}

/// What one side signs. It names the session and the side, so a proof can't be replayed or sent back.
#[derive(Debug)]
pub(super) struct Binding(Vec<u8>);

impl Binding {
    pub(super) fn new(exported: &[u8; 32], is_dialer: bool) -> Self {
        Self([b"portolan link 1\0".as_slice(), &[u8::from(is_dialer)], exported].concat())
    }

    pub(super) fn text(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn sign(&self, key: &LinkKey) -> String {
        BASE64.encode(key.0.sign(&self.0).expect("Ed25519 signs any text"))
    }

    pub(super) fn is_signed(&self, key: &str, signature: &str) -> bool {
        let (Ok(key), Ok(signature)) = (BASE64.decode(key), BASE64.decode(signature)) else {
            return false;
        };
        UnparsedPublicKey::new(&ED25519, key).verify(&self.0, &signature).is_ok()
    }

    pub(super) fn prove(&self, secret: &str) -> String {
        BASE64.encode(hmac::sign(&hmac_key(secret), &self.0))
    }

    pub(super) fn is_proved(&self, secret: &str, proof: &str) -> bool {
        BASE64.decode(proof).is_ok_and(|tag| hmac::verify(&hmac_key(secret), &self.0, &tag).is_ok())
    }
}

fn hmac_key(secret: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())
}
