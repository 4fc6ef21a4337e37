//! Makes authorities and certificates like those of `consul tls`: with keys on the curve P-256.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use base::time;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SanType,
    SignatureAlgorithm,
};
use rustls::SignatureScheme;
use rustls::sign::Signer;

use super::files::{TlsError, labelled_pem, pair, parse};
use super::protocol::Usage;

/// A certificate begins so long ago, because the clocks of hosts differ.
const BACKDATED: Duration = Duration::from_mins(1);
/// Maximum life of a certificate, in days. The year must keep four digits.
const DAYS_MAX: i64 = 1_000_000;

/// A new certificate and its key, in PEM.
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// What a certificate says about its holder.
#[derive(Clone, Debug, Default)]
pub struct Subject {
    /// The common name.
    pub name: String,
    /// The names of the holder. For an authority, the domains to which it is limited, if any.
    pub dns_names: Vec<String>,
    /// The addresses of the holder.
    pub addresses: Vec<IpAddr>,
    /// For how many days it is valid. With a negative number, it has expired so long ago.
    pub days: i64,
}

impl Subject {
    fn parameters(&self) -> CertificateParams {
        let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(time::wall_seconds());
        let span = Duration::from_hours(24 * self.days.clamp(-10_000, DAYS_MAX).unsigned_abs());
        let mut all = CertificateParams::default();
        all.not_after = if self.days < 0 { now - span } else { now + span };
        all.not_before = now.min(all.not_after) - BACKDATED;
        all.distinguished_name = DistinguishedName::new();
        all.distinguished_name.push(DnType::CommonName, self.name.as_str());
        all.use_authority_key_identifier_extension = true;
        all
    }
}

/// Makes an authority.
///
/// # Errors
///
/// If a domain is invalid.
pub fn authority(subject: &Subject) -> Result<Issued, TlsError> {
    let mut all = subject.parameters();
    all.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    all.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
    ];
    all.name_constraints = (!subject.dns_names.is_empty()).then(|| NameConstraints {
        permitted_subtrees: subject
            .dns_names
            .iter()
            .cloned()
            .map(GeneralSubtree::DnsName)
            .collect(),
        excluded_subtrees: Vec::new(),
    });
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    Ok(Issued { certificate: all.self_signed(&key)?.pem(), key: sec1(&key)? })
}

/// Makes a certificate for clients and servers, with the authority in these two files.
///
/// # Errors
///
/// If a file can't be used, or a name is invalid.
pub fn certificate(subject: &Subject, ca_file: &Path, key_file: &Path) -> Result<Issued, TlsError> {
    let authority = pair(ca_file, key_file, &Usage::Https)?;
    let own = authority.end_entity_cert()?;
    let parsed = parse(own).ok_or_else(|| TlsError::NoCertificate(ca_file.to_owned()))?;
    let public = parsed.public_key().subject_public_key.data.to_vec();
    let kinds = [
        (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
        (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
        (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
        (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
    ];
    let usable = |(scheme, kind)| Some((authority.key.choose_scheme(&[scheme])?, kind));
    let found = kinds.into_iter().find_map(usable);
    let (signer, kind) = found.ok_or_else(|| TlsError::UnsupportedKey(key_file.to_owned()))?;
    let issuer = Issuer::from_ca_cert_der(own, AuthorityKey { signer, kind, public })?;

    let mut all = subject.parameters();
    for name in &subject.dns_names {
        all.subject_alt_names.push(SanType::DnsName(name.as_str().try_into()?));
    }
    all.subject_alt_names.extend(subject.addresses.iter().copied().map(SanType::IpAddress));
    all.is_ca = IsCa::ExplicitNoCa;
    all.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    all.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    Ok(Issued { certificate: all.signed_by(&key, &issuer)?.pem(), key: sec1(&key)? })
}

/// A key on P-256 in the form of SEC 1, because Consul 1.8 reads no other as that of an authority.
/// Source: RFC 5915, section 3.
fn sec1(key: &KeyPair) -> Result<String, rcgen::Error> {
    /// The version, and the head of the 32 secret bytes. PKCS #8 has the same inside.
    const SECRET: [u8; 5] = [2, 1, 1, 4, 32];
    /// The name of the curve, and the head of the 65 public bytes.
    const PUBLIC: [u8; 17] = [160, 10, 6, 8, 42, 134, 72, 206, 61, 3, 1, 7, 161, 68, 3, 66, 0];
    let mut parts = key.serialized_der().windows(SECRET.len() + 32);
    let secret =
        parts.find(|it| it.starts_with(&SECRET)).ok_or(rcgen::Error::CouldNotParseKeyPair)?;
    Ok(labelled_pem(
        "EC PRIVATE KEY",
        &[&[48, 119], secret, &PUBLIC, key.public_key_raw()].concat(),
    ))
}

/// Signs with a key that rustls has read. rcgen itself reads only PKCS #8, and Consul writes SEC 1.
struct AuthorityKey {
    signer: Box<dyn Signer>,
    kind: &'static SignatureAlgorithm,
    public: Vec<u8>,
}

impl rcgen::PublicKeyData for AuthorityKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.kind
    }
}

impl rcgen::SigningKey for AuthorityKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_failed| rcgen::Error::RemoteKeyError)
    }
}
