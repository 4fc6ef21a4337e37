//! Reads and checks certificates.

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::CertifiedKey;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

use super::records::Bundle;

/// Maximum length of a certificate with its issuers and its key, in bytes.
const BUNDLE_BYTES_MAX: usize = 64 * 1024;
/// The extension "authority key identifier".
const AUTHORITY_KEY: [u64; 4] = [2, 5, 29, 35];

/// What a certificate says of itself. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// When it begins to be valid.
    pub not_before: u64,
    /// When it ends.
    pub not_after: u64,
    /// Its serial number.
    pub serial: Vec<u8>,
    /// The id of the issuer's key.
    pub authority: Option<Vec<u8>>,
}

/// Why a certificate can't be served.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    /// The files are too long.
    #[error("the certificate and its key may have {BUNDLE_BYTES_MAX} bytes")]
    TooLarge,
    /// The certificate can't be read.
    #[error("the certificate is not in PEM, or is damaged")]
    Certificate,
    /// The key can't be read.
    #[error("the key is not in PEM, or has a password")]
    Key,
    /// The key doesn't fit the certificate.
    #[error("the key doesn't belong to the first certificate, or is of an unusual kind")]
    Mismatch,
    /// The certificate doesn't cover this host name.
    #[error("the certificate is not for {0}")]
    OtherName(String),
}

/// Checks that a certificate fits its key and a host name. Its issuer and its times are not checked.
///
/// # Errors
///
/// If the proxy could not serve the host name with this bundle.
pub fn inspect(bundle: &Bundle, host: &str) -> Result<Facts, BundleError> {
    if bundle.chain.len() + bundle.key.len() > BUNDLE_BYTES_MAX {
        return Err(BundleError::TooLarge);
    }
    let chain: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(bundle.chain.as_bytes()).collect();
    let chain = chain.or(Err(BundleError::Certificate))?;
    let leaf = chain.first().ok_or(BundleError::Certificate)?;
    let facts = yasna::parse_der(leaf, read_certificate).or(Err(BundleError::Certificate))?;
    let parsed = webpki::EndEntityCert::try_from(leaf).or(Err(BundleError::Certificate))?;
    // Only a wildcard in the certificate covers this label.
    let name = ServerName::try_from(host.replace('*', "any-name-at-all"));
    if !name.is_ok_and(|name| parsed.verify_is_valid_for_subject_name(&name).is_ok()) {
        return Err(BundleError::OtherName(host.to_owned()));
    }
    let key = PrivateKeyDer::from_pem_slice(bundle.key.as_bytes()).or(Err(BundleError::Key))?;
    #[expect(
        deprecated,
        reason = "ring lacks a post-quantum key exchange, but only reads a key here"
    )]
    let provider = rustls::crypto::ring::default_provider();
    CertifiedKey::from_der(chain.clone(), key, &provider).or(Err(BundleError::Mismatch))?;
    Ok(facts)
}

/// Source: RFC 5280, section 4.1.
fn read_certificate(reader: BERReader<'_, '_>) -> ASN1Result<Facts> {
    reader.read_sequence(|certificate| {
        let facts = certificate.next().read_sequence(|fields| {
            let _version = fields.next().read_der()?;
            let serial = fields.next().read_tagged_der()?.value().to_vec();
            let _signature_and_issuer = (fields.next().read_der()?, fields.next().read_der()?);
            let (not_before, not_after) = fields
                .next()
                .read_sequence(|both| Ok((read_time(both.next())?, read_time(both.next())?)))?;
            let _subject_and_key = (fields.next().read_der()?, fields.next().read_der()?);
            let authority = fields.next().read_tagged(Tag::context(3), read_authority)?;
            Ok(Facts { not_before, not_after, serial, authority })
        })?;
        let _signature = (certificate.next().read_der()?, certificate.next().read_der()?);
        Ok(facts)
    })
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let seconds = if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(u64::try_from(seconds).unwrap_or(0))
}

#[expect(clippy::redundant_closure_for_method_calls, reason = "the methods lack a lifetime")]
fn read_authority(reader: BERReader<'_, '_>) -> ASN1Result<Option<Vec<u8>>> {
    let extensions = reader.collect_sequence_of(|extension| {
        extension.read_sequence(|fields| {
            let id = fields.next().read_oid()?;
            fields.read_optional(|is_critical| is_critical.read_bool())?;
            Ok((id, fields.next().read_bytes()?))
        })
    })?;
    let found = extensions.iter().find(|(id, _)| id.components()[..] == AUTHORITY_KEY);
    Ok(found.and_then(|(_, value)| {
        let parts = yasna::parse_der(value, |reader| {
            reader.collect_sequence_of(|item| item.read_tagged_der())
        });
        let id = parts.ok()?.into_iter().find(|part| part.tag() == Tag::context(0))?;
        Some(id.value().to_vec())
    }))
}
