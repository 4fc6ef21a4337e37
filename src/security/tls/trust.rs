//! Decides whether the certificate of a peer counts.
//!
//! webpki decides, with two additions, because Go accepts them and people have such files: a certificate
//! that is itself among the trusted ones (`openssl req -x509`), and one that a trusted authority has signed
//! directly, with X.509 version 1 (`openssl x509 -req`), marked as an authority (`openssl req -x509 -CA`), or
//! with `anyExtendedKeyUsage`. Likewise, a name may match a wildcard below a single label, such as `*.etcd`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::x509::X509Version;

use super::admission::Admission;
use super::client::Expect;
use super::ecdsa::{ALGORITHMS, is_signed_by};
use super::files::parse;
use super::settings::Settings;

type Signed = Result<HandshakeSignatureValid, Error>;

/// Maximum size of the names of authorities in a handshake. Java refuses a message above 32 KiB.
const HINT_BYTES_MAX: usize = 30_000;

/// The trusted authorities.
#[derive(Debug)]
pub(crate) struct Trust {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    admission: Admission,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Whether a certificate has this name. Its signature is not checked.
pub fn is_valid_for(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    check_name(certificate, name).is_ok()
}

/// Whether the time of a certificate is over. A resumed session does not check that again.
pub fn has_expired(certificate: &[u8]) -> bool {
    parse(certificate).is_none_or(|parsed| validity(&parsed).1 < time::wall_seconds())
}

/// The first and the last second of a certificate, since 1970.
pub(crate) fn validity(certificate: &X509Certificate<'_>) -> (u64, u64) {
    let validity = certificate.validity();
    let seconds = |timestamp: i64| u64::try_from(timestamp).unwrap_or_default();
    (seconds(validity.not_before.timestamp()), seconds(validity.not_after.timestamp()))
}

fn check_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let parsed = ParsedCertificate::try_from(certificate).ok();
    let strict = verify_server_name(&parsed.ok_or(CertificateError::NotValidForName)?, name);
    strict.or_else(|error| if has_wildcard_for(certificate, name) { Ok(()) } else { Err(error) })
}

/// As in Go, a star stands for exactly the first label. webpki requires two more labels after it.
fn has_wildcard_for(certificate: &[u8], name: &ServerName<'_>) -> bool {
    let ServerName::DnsName(name) = name else { return false };
    let Some((_, parent)) = name.as_ref().trim_end_matches('.').split_once('.') else {
        return false;
    };
    let Some(parsed) = parse(certificate) else { return false };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return false };
    let wildcard = format!("*.{parent}");
    names.value.general_names.iter().any(
        |name| matches!(name, GeneralName::DNSName(name) if name.eq_ignore_ascii_case(&wildcard)),
    )
}

fn version_1(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    parse(certificate).filter(|parsed| parsed.version() == X509Version::V1)
}

fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    certificate.is_ca() || certificate.version() == X509Version::V1
}

fn has_any_purpose(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.extended_key_usage();
    usage.is_ok_and(|usage| usage.is_none_or(|it| it.value.client_auth && it.value.server_auth))
}

fn names_any_purpose(certificate: &X509Certificate<'_>) -> bool {
    matches!(certificate.extended_key_usage(), Ok(Some(usage)) if usage.value.any)
}

impl Trust {
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        admission: Admission,
    ) -> Arc<Self> {
        let mut roots = RootCertStore::empty();
        // webpki would let any trusted certificate sign others.
        let signers = certificates.iter().filter(|it| parse(it).is_some_and(|it| may_sign(&it)));
        roots.add_parsable_certificates(signers.cloned());
        let algorithms = *ALGORITHMS;
        Arc::new(Self { certificates, roots: Arc::new(roots), admission, algorithms })
    }

    /// Decides about a certificate that webpki has refused with `error`.
    fn excuse(&self, own: &CertificateDer<'_>, now: UnixTime, error: Error) -> Result<(), Error> {
        let Some(parsed) = parse(own) else { return Err(error) };
        if !self.certificates.iter().any(|trusted| trusted.as_ref() == own.as_ref()) {
            let algorithm = &parsed.signature_algorithm.algorithm;
            let is_weak = [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(algorithm);
            let is_excused = (may_sign(&parsed) && has_any_purpose(&parsed))
                || (names_any_purpose(&parsed) && ParsedCertificate::try_from(own).is_ok());
            if !is_excused || is_weak {
                let is_self_signed = parsed.subject().as_raw() == parsed.issuer().as_raw();
                return Err(if is_self_signed {
                    CertificateError::UnknownIssuer.into()
                } else {
                    error
                });
            }
            let has_signed = |issuer: X509Certificate<'_>| {
                may_sign(&issuer)
                    && (parsed.version() == X509Version::V1
                        || issuer.name_constraints().is_ok_and(|it| it.is_none()))
                    && issuer.subject().as_raw() == parsed.issuer().as_raw()
                    && is_signed_by(own, &issuer)
            };
            if !self.certificates.iter().filter_map(|it| parse(it)).any(has_signed) {
                return Err(if may_sign(&parsed) {
                    CertificateError::UnknownIssuer.into()
                } else {
                    error
                });
            }
        }
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        match validity(&parsed) {
            (first, _) if now.as_secs() < first => {
                Err(CertificateError::NotValidYetContext { time: now, not_before: at(first) }
                    .into())
            }
            (_, last) if now.as_secs() > last => {
                Err(CertificateError::ExpiredContext { time: now, not_after: at(last) }.into())
            }
            _ => Ok(()),
        }
    }

    fn tls12(&self, text: &[u8], own: &CertificateDer<'_>, dss: &DigitallySignedStruct) -> Signed {
        let Some(old) = version_1(own) else {
            return crypto::verify_tls12_signature(text, own, dss, &self.algorithms);
        };
        let key = &old.public_key().subject_public_key.data;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == dss.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter());
        if algorithms.any(|it| it.verify_signature(key, text, dss.signature()).is_ok()) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn tls13(&self, text: &[u8], own: &CertificateDer<'_>, dss: &DigitallySignedStruct) -> Signed {
        let Some(old) = version_1(own) else {
            return crypto::verify_tls13_signature(text, own, dss, &self.algorithms);
        };
        let key = old.public_key().raw.into();
        crypto::verify_tls13_signature_with_raw_key(text, &key, dss, &self.algorithms)
    }
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub(crate) struct Clients {
    trust: Arc<Trust>,
    /// `None` if no trusted certificate is an authority.
    strict: Option<Arc<dyn ClientCertVerifier>>,
    is_mandatory: bool,
    hints: Vec<DistinguishedName>,
}

impl Clients {
    /// `None` if no certificate is trusted.
    pub(crate) fn new(trust: &Arc<Trust>, is_mandatory: bool) -> Option<Self> {
        let provider = Settings::default().provider();
        let strict =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&trust.roots), provider);
        let clients = Self {
            trust: Arc::clone(trust),
            strict: strict.build().ok(),
            is_mandatory,
            hints: Vec::new(),
        };
        (!trust.certificates.is_empty()).then_some(clients)
    }

    /// Names the trusted authorities to clients, unless they are too many.
    pub(crate) fn name_authorities(&mut self) {
        let trusted = self.trust.certificates.iter().filter_map(|certificate| parse(certificate));
        let names = trusted.map(|parsed| {
            let name = if parsed.is_ca() { parsed.subject() } else { parsed.issuer() };
            name.as_raw().to_vec()
        });
        let names: BTreeSet<_> = names.collect();
        if names.iter().map(|name| 2 + name.len()).sum::<usize>() <= HINT_BYTES_MAX {
            self.hints = names.into_iter().map(DistinguishedName::from).collect();
        }
    }
}

impl ClientCertVerifier for Clients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    /// There are none by default: Go's clients would withhold a foreign certificate, and no log could name the cause.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.admission.check(own, chain)?;
        let strict = self.strict.as_ref().ok_or(CertificateError::UnknownIssuer.into());
        strict.and_then(|it| it.verify_client_cert(own, chain, now)).or_else(|error| {
            self.trust.excuse(own, now, error).map(|()| ClientCertVerified::assertion())
        })
    }

    fn verify_tls12_signature(
        &self,
        text: &[u8],
        own: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Signed {
        self.trust.tls12(text, own, dss)
    }

    fn verify_tls13_signature(
        &self,
        text: &[u8],
        own: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Signed {
        self.trust.tls13(text, own, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) trust: Arc<Trust>,
    pub(crate) expect: Expect,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        dialled: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let name = match &self.expect {
            Expect::Anything => return Ok(ServerCertVerified::assertion()),
            Expect::AnyName => None,
            Expect::DialledName => Some(dialled),
            Expect::Name(name) => Some(name),
        };
        let Trust { roots, algorithms, .. } = &*self.trust;
        let strict = ParsedCertificate::try_from(own).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, chain, now, algorithms.all)
        });
        strict.or_else(|error| self.trust.excuse(own, now, error))?;
        name.map_or(Ok(()), |name| check_name(own, name))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        text: &[u8],
        own: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Signed {
        self.trust.tls12(text, own, dss)
    }

    fn verify_tls13_signature(
        &self,
        text: &[u8],
        own: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Signed {
        self.trust.tls13(text, own, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_one_label() {
        for (pattern, host, expected) in [
            ("*.etcd", "etcd-1.etcd", true),
            ("*.Etcd", "a.etcD.", true),
            ("*.etcd", "etcd", false),
            ("*.etcd", "a.b.etcd", false),
            ("*.etcd", "a.etcd.test", false),
            ("a*.etcd", "ab.etcd", false),
            ("*.0.0.1", "127.0.0.1", false),
            ("*", "etcd", false),
        ] {
            let made = rcgen::generate_simple_self_signed([pattern.to_owned()]).unwrap();
            let found = is_valid_for(made.cert.der(), &host.try_into().unwrap());
            assert_eq!(found, expected, "{pattern} for {host}");
        }
    }
}
