//! The keys that sign and verify JSON Web Tokens.
//!
//! The signing methods are ES256, ES384, and HS, PS or RS with 256, 384 or 512. ES512 is refused. A private RSA key has 2048,
//! 3072 or 4096 bits. A member that has only the public key verifies tokens, but issues none.

use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair as _, RsaEncoding, RsaKeyPair,
    UnparsedPublicKey, VerificationAlgorithm,
};
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};
use yasna::Tag;

use super::TokenOptionError;

pub(super) enum Keys {
    Shared(hmac::Key),
    /// Without the private key, another program issues the tokens.
    Pair(UnparsedPublicKey<Vec<u8>>, Option<Box<PrivateKey>>),
}

pub(super) enum PrivateKey {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
}

impl Keys {
    /// Reads the content of the two files. That of a missing file is empty.
    pub(super) fn new(
        method: &str,
        private: &[u8],
        public: &[u8],
    ) -> Result<Self, TokenOptionError> {
        let shared = |algorithm| match private {
            [] => Err(TokenOptionError::Key("priv-key")),
            secret => Ok(Self::Shared(hmac::Key::new(algorithm, secret))),
        };
        let (signer, algorithm): (_, &'static dyn VerificationAlgorithm) = match method {
            "HS256" => return shared(hmac::HMAC_SHA256),
            "HS384" => return shared(hmac::HMAC_SHA384),
            "HS512" => return shared(hmac::HMAC_SHA512),
            "RS256" => {
                (rsa(private, &signature::RSA_PKCS1_SHA256), &signature::RSA_PKCS1_2048_8192_SHA256)
            }
            "RS384" => {
                (rsa(private, &signature::RSA_PKCS1_SHA384), &signature::RSA_PKCS1_2048_8192_SHA384)
            }
            "RS512" => {
                (rsa(private, &signature::RSA_PKCS1_SHA512), &signature::RSA_PKCS1_2048_8192_SHA512)
            }
            "PS256" => {
                (rsa(private, &signature::RSA_PSS_SHA256), &signature::RSA_PSS_2048_8192_SHA256)
            }
            "PS384" => {
                (rsa(private, &signature::RSA_PSS_SHA384), &signature::RSA_PSS_2048_8192_SHA384)
            }
            "PS512" => {
                (rsa(private, &signature::RSA_PSS_SHA512), &signature::RSA_PSS_2048_8192_SHA512)
            }
            "ES256" => (
                ecdsa(private, &signature::ECDSA_P256_SHA256_FIXED_SIGNING),
                &signature::ECDSA_P256_SHA256_FIXED,
            ),
            "ES384" => (
                ecdsa(private, &signature::ECDSA_P384_SHA384_FIXED_SIGNING),
                &signature::ECDSA_P384_SHA384_FIXED,
            ),
            _ => return Err(TokenOptionError::Method),
        };
        let derived = match &signer {
            Some(PrivateKey::Rsa(pair, _)) => Some(pair.public_key().as_ref().to_vec()),
            Some(PrivateKey::Ecdsa(pair)) => Some(pair.public_key().as_ref().to_vec()),
            None if private.is_empty() => None,
            None => return Err(TokenOptionError::Key("priv-key")),
        };
        let public = if public.is_empty() { derived.clone() } else { public_key(public) };
        let public =
            public.filter(|key| fits(method, key)).ok_or(TokenOptionError::Key("pub-key"))?;
        if derived.is_some_and(|derived| derived != public) {
            return Err(TokenOptionError::Mismatch);
        }
        Ok(Self::Pair(UnparsedPublicKey::new(algorithm, public), signer.map(Box::new)))
    }

    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let private = match self {
            Self::Shared(key) => return Some(hmac::sign(key, message).as_ref().to_vec()),
            Self::Pair(_, private) => private.as_deref()?,
        };
        match private {
            PrivateKey::Ecdsa(pair) => {
                Some(pair.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec())
            }
            PrivateKey::Rsa(pair, padding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*padding, &SystemRandom::new(), message, &mut signature).ok()?;
                Some(signature)
            }
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Shared(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Pair(public, _) => public.verify(message, signature).is_ok(),
        }
    }
}

/// Whether a public key has the length that `method` needs. A point is one byte and two coordinates.
fn fits(method: &str, public: &[u8]) -> bool {
    match method {
        "ES256" => public.len() == 1 + 2 * 32,
        "ES384" => public.len() == 1 + 2 * 48,
        _ => public.len() > 2048 / 8,
    }
}

fn blocks(file: &[u8]) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(file).map_while(Result::ok)
}

fn public_key(file: &[u8]) -> Option<Vec<u8>> {
    let bits = |info: &SubjectPublicKeyInfo<'_>| info.subject_public_key.data.to_vec();
    blocks(file).find_map(|block| match block.label.as_str() {
        "CERTIFICATE" => Some(bits(block.parse_x509().ok()?.public_key())),
        "RSA PUBLIC KEY" => Some(block.contents),
        _ => Some(bits(&SubjectPublicKeyInfo::from_der(&block.contents).ok()?.1)),
    })
}

fn rsa(file: &[u8], padding: &'static dyn RsaEncoding) -> Option<PrivateKey> {
    let parse =
        |der: &[u8]| RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok();
    Some(PrivateKey::Rsa(blocks(file).find_map(|block| parse(&block.contents))?, padding))
}

fn ecdsa(file: &[u8], algorithm: &'static EcdsaSigningAlgorithm) -> Option<PrivateKey> {
    let random = SystemRandom::new();
    let parse = |der: &[u8]| match split_sec1(der) {
        Ok((private, public)) => {
            EcdsaKeyPair::from_private_key_and_public_key(algorithm, &private, &public, &random)
        }
        Err(_) => EcdsaKeyPair::from_pkcs8(algorithm, der, &random),
    };
    blocks(file).find_map(|block| parse(&block.contents).ok()).map(PrivateKey::Ecdsa)
}

/// The private and the public part of an `EC PRIVATE KEY` (RFC 5915).
fn split_sec1(der: &[u8]) -> yasna::ASN1Result<(Vec<u8>, Vec<u8>)> {
    yasna::parse_der(der, |key| {
        key.read_sequence(|fields| {
            let _version = fields.next().read_u8()?;
            let private = fields.next().read_bytes()?;
            let _curve = fields.next().read_der()?;
            #[expect(
                clippy::redundant_closure_for_method_calls,
                reason = "the method isn't general in its lifetimes"
            )]
            let (public, _) =
                fields.next().read_tagged(Tag::context(1), |field| field.read_bitvec_bytes())?;
            Ok((private, public))
        })
    })
}
