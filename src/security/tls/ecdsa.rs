//! The signatures that Go has and ring lacks: those of the curve P-521, and those of any curve with SHA-512.
//!
//! All others stay with ring, which is faster.

use std::sync::{Arc, LazyLock};

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::signature::{self, Signer as _};
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};
use x509_parser::certificate::X509Certificate;

use super::ec_key::{field, secret};
use super::files::parse;

const P521_SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// TLS 1.3 uses only the first algorithm of a scheme. In TLS 1.2, a scheme names only the hash.
static ADDED: [Ecdsa; 5] = [
    Ecdsa(Curve::P521, &HASH_512),
    Ecdsa(Curve::P384, &HASH_512),
    Ecdsa(Curve::P256, &HASH_512),
    Ecdsa(Curve::P521, &HASH_384),
    Ecdsa(Curve::P521, &HASH_256),
];
static HASH_256: Hash = Hash {
    function: &SHA256,
    id: alg_id::ECDSA_SHA256,
    scheme: SignatureScheme::ECDSA_NISTP256_SHA256,
};
static HASH_384: Hash = Hash {
    function: &SHA384,
    id: alg_id::ECDSA_SHA384,
    scheme: SignatureScheme::ECDSA_NISTP384_SHA384,
};
static HASH_512: Hash = Hash { function: &SHA512, id: alg_id::ECDSA_SHA512, scheme: P521_SCHEME };

/// The algorithms of ring, followed by the added ones.
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = base::crypto::provider().signature_verification_algorithms;
    let mut all = of_ring.all.to_vec();
    let mut mapping = of_ring.mapping.to_vec();
    mapping.push((P521_SCHEME, &[]));
    for (scheme, algorithms) in &mut mapping {
        let mut extended = algorithms.to_vec();
        for added in ADDED.iter().filter(|Ecdsa(_, hash)| hash.scheme == *scheme) {
            extended.push(added);
            all.push(added);
        }
        *algorithms = extended.leak();
    }
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

#[derive(Debug)]
struct Ecdsa(Curve, &'static Hash);

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
struct Hash {
    function: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
    scheme: SignatureScheme,
}

impl Curve {
    fn verify(&self, key: &[u8], hash: &[u8], der: &[u8]) -> signature::Result<()> {
        match self {
            Self::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p256::ecdsa::Signature::from_der(der)?),
            Self::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p384::ecdsa::Signature::from_der(der)?),
            Self::P521 => p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p521::ecdsa::Signature::from_der(der)?),
        }
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        text: &[u8],
        der: &[u8],
    ) -> Result<(), InvalidSignature> {
        let Self(curve, hash) = self;
        curve
            .verify(key, digest::digest(hash.function, text).as_ref(), der)
            .or(Err(InvalidSignature))
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1.id
    }
}

fn has_key_of(certificate: &X509Certificate<'_>, kind: AlgorithmIdentifier) -> bool {
    field(certificate.public_key().raw, 0) == Some(&*kind)
}

/// Whether the key of `issuer` has signed a certificate. Nothing else is checked.
pub(crate) fn is_signed_by(certificate: &[u8], issuer: &X509Certificate<'_>) -> bool {
    let Some(parsed) = parse(certificate) else { return false };
    let added = ADDED.iter().find(|added| {
        has_key_of(issuer, added.public_key_alg_id())
            && field(certificate, 1) == Some(&*added.signature_alg_id())
    });
    let Some(added) = added else {
        return parsed.verify_signature(Some(issuer.public_key())).is_ok();
    };
    let key = &issuer.public_key().subject_public_key.data;
    added
        .verify_signature(key, parsed.tbs_certificate.as_ref(), &parsed.signature_value.data)
        .is_ok()
}

/// Reads the key of a certificate of P-521. The caller checks that the two belong together.
pub(crate) fn p521_key(key: &PrivateKeyDer<'_>, certificate: &[u8]) -> Option<Arc<dyn SigningKey>> {
    if !has_key_of(&parse(certificate)?, alg_id::ECDSA_P521) {
        return None;
    }
    Some(Arc::new(P521Key(p521::ecdsa::SigningKey::from_slice(secret(key)?).ok()?)))
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if offered.contains(&P521_SCHEME) { Some(Box::new(self.clone())) } else { None }
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, text: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signed: p521::ecdsa::DerSignature =
            self.0.try_sign(text).map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signed.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        P521_SCHEME
    }
}
