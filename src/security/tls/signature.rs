//! Signatures with a configured certificate, for a protocol that proves it after the handshake of TLS.

use std::time::Duration;

use base::time;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, Error};

use super::ecdsa::ALGORITHMS;
use super::files::parse;
use super::trust::Servers;

/// A signature, and the certificate of its key.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The certificate, followed by the intermediate ones.
    pub chain: Vec<CertificateDer<'static>>,
    /// The number of the signature scheme in TLS.
    pub scheme: u16,
    /// The signature itself.
    pub bytes: Vec<u8>,
}

impl Signature {
    pub(crate) fn new(pair: &CertifiedKey, text: &[u8]) -> Option<Self> {
        let signer = pair.key.choose_scheme(&ALGORITHMS.supported_schemes())?;
        let bytes = signer.sign(text).ok()?;
        Some(Self { chain: pair.cert.clone(), scheme: signer.scheme().into(), bytes })
    }

    pub(crate) fn verify(&self, text: &[u8], servers: &Servers) -> Result<(), Error> {
        let (own, chain) = self.chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(time::wall_seconds()));
        let dialled = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        servers.verify_server_cert(own, chain, &dialled, &[], now)?;
        let parsed = parse(own).ok_or(CertificateError::BadEncoding)?;
        let key = &parsed.public_key().subject_public_key.data;
        let known = ALGORITHMS.mapping;
        let of_scheme = known.iter().filter(|(scheme, _)| u16::from(*scheme) == self.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        if algorithms.any(|algorithm| algorithm.verify_signature(key, text, &self.bytes).is_ok()) {
            return Ok(());
        }
        Err(CertificateError::BadSignature.into())
    }
}
