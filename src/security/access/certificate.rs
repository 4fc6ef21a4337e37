//! Issues and reads the certificates of hosts.
//!
//! A certificate says all in three DNS names: `ID.id.portolan`, `gNUMBER.generation.portolan`, and
//! `server.portolan` or `agent.portolan`. A host expects the name `server.portolan` of every server that it
//! calls, so TLS itself refuses an agent that poses as a server.

use client::{Role, Secret};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose, SerialNumber,
};
use rustls::pki_types::{CertificateDer, ServerName};
use serde::{Deserialize, Serialize};

use super::keys::{PrivateKey, PublicKey, fingerprint, random_bytes};

pub(super) const SERVER_NAME: &str = "server.portolan";
const AGENT_NAME: &str = "agent.portolan";
const ID_SUFFIX: &str = ".id.portolan";
const GENERATION_SUFFIX: &str = ".generation.portolan";

/// Maximum number of further names and addresses in a certificate.
pub const NAMES_MAX: usize = 64;

/// Whether a host may have this name or address in its certificate. The names below `portolan` say what a
/// host is, so it can't choose them.
pub fn is_allowed_name(name: &str) -> bool {
    let last = name.rsplit('.').next().unwrap_or_default();
    ServerName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_ok()
        && !last.is_empty()
        && !last.eq_ignore_ascii_case("portolan")
}

/// The name that only the certificates of the host with this node id have.
pub(super) fn name_of_id(id: &str) -> String {
    format!("{id}{ID_SUFFIX}")
}

/// What a certificate says about its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The node id.
    pub id: String,
    /// The role when the certificate was issued.
    pub role: Role,
    /// The generation of the host's record at that time.
    pub generation: u64,
    /// The public key.
    pub key: String,
}

impl Claim {
    /// Reads a certificate, without checking its signature.
    pub(super) fn read(certificate: &[u8]) -> Option<Self> {
        let der = CertificateDer::from(certificate);
        let parsed = webpki::EndEntityCert::try_from(&der).ok()?;
        let before = |suffix: &str| parsed.valid_dns_names().find_map(|it| it.strip_suffix(suffix));
        let is_server = parsed.valid_dns_names().any(|name| name == SERVER_NAME);
        Some(Self {
            id: before(ID_SUFFIX)?.to_owned(),
            role: if is_server { Role::Server } else { Role::Agent },
            generation: before(GENERATION_SUFFIX)?.strip_prefix('g')?.parse().ok()?,
            key: PublicKey::text_in(&parsed.subject_public_key_info())?,
        })
    }
}

/// The authority of a cluster.
#[derive(Debug)]
pub struct Authority(PrivateKey);

impl Authority {
    /// The authority with the key that follows from this secret.
    pub fn new(secret: &Secret) -> Self {
        Self(PrivateKey::from_secret(secret))
    }

    /// Identifies the authority in a join line.
    pub fn fingerprint(&self) -> String {
        fingerprint(&self.0.public())
    }

    /// The fingerprint of the authority that has this certificate.
    pub(super) fn fingerprint_in(certificate: &[u8]) -> Option<String> {
        let der = CertificateDer::from(certificate);
        let anchor = webpki::anchor_from_trusted_cert(&der).ok()?;
        PublicKey::text_in(&anchor.subject_public_key_info).map(|key| fingerprint(&key))
    }

    /// Its own certificate, in DER.
    #[expect(clippy::missing_panics_doc, reason = "the parameters are fixed")]
    pub fn certificate(&self) -> Vec<u8> {
        Self::parameters().self_signed(&self.0).expect("the parameters are valid").der().to_vec()
    }

    /// A certificate in DER; `None` if the key or the id is invalid.
    pub fn issue(&self, claim: &Claim) -> Option<Vec<u8>> {
        self.issue_with(claim, &[])
    }

    /// The same with further names and addresses, for HTTPS. Those that are not allowed are left out.
    pub(super) fn issue_with(&self, claim: &Claim, names: &[String]) -> Option<Vec<u8>> {
        let role = if claim.role == Role::Server { SERVER_NAME } else { AGENT_NAME };
        let id = name_of_id(&claim.id);
        let generation = format!("g{}{GENERATION_SUFFIX}", claim.generation);
        let mut all = vec![role.to_owned(), id, generation];
        all.extend(names.iter().filter(|name| is_allowed_name(name)).cloned());
        let mut host = CertificateParams::new(all).ok()?;
        host.use_authority_key_identifier_extension = true;
        host.distinguished_name = named(&claim.id);
        host.serial_number = Some(SerialNumber::from_slice(&random_bytes()[..16]));
        host.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        host.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let issuer = Issuer::new(Self::parameters(), &self.0);
        Some(host.signed_by(&PublicKey::parse(&claim.key)?, &issuer).ok()?.der().to_vec())
    }

    fn parameters() -> CertificateParams {
        let mut own = CertificateParams::default();
        own.distinguished_name = named("Portolan cluster authority");
        own.serial_number = Some(1.into());
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        own
    }
}

fn named(name: &str) -> DistinguishedName {
    let mut all = DistinguishedName::new();
    all.push(DnType::CommonName, name);
    all
}
