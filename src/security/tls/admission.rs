//! Narrows the clients that an authority vouches for: by their names, and by a list of revoked certificates.

use std::collections::BTreeSet;
use std::path::Path;

use rustls::CertificateError;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName};

use super::files::{TlsError, parse, read_bytes};
use super::settings::Settings;
use super::trust::is_valid_for;

/// The common name of a certificate's subject. As in Go, the last one counts.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let parsed = parse(certificate)?;
    Some(parsed.subject().iter_common_name().last()?.as_str().ok()?.to_owned())
}

/// The default admits every certificate.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    common_names: Vec<String>,
    hostnames: Vec<String>,
    /// Serial numbers.
    revoked: BTreeSet<Vec<u8>>,
}

impl Admission {
    pub(crate) fn read(settings: &Settings) -> Result<Self, TlsError> {
        Ok(Self {
            common_names: settings.allowed_common_names.clone(),
            hostnames: settings.allowed_hostnames.clone(),
            revoked: settings
                .crl_file
                .as_deref()
                .map(read_revoked)
                .transpose()?
                .unwrap_or_default(),
        })
    }

    pub(crate) fn names_clients(&self) -> bool {
        !self.common_names.is_empty() || !self.hostnames.is_empty()
    }

    pub(crate) fn check(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
    ) -> Result<(), CertificateError> {
        let mut all =
            std::iter::once(own).chain(chain).filter_map(|certificate| parse(certificate));
        if !self.revoked.is_empty()
            && all.any(|parsed| self.revoked.contains(&parsed.serial.to_bytes_be()))
        {
            return Err(CertificateError::Revoked);
        }
        let mut hosts = self.hostnames.iter().filter_map(|host| ServerName::try_from(&**host).ok());
        let is_allowed = !self.names_clients()
            || common_name(own).is_some_and(|name| self.common_names.contains(&name))
            || hosts.any(|host| is_valid_for(own, &host));
        if is_allowed { Ok(()) } else { Err(CertificateError::ApplicationVerificationFailure) }
    }
}

/// As in etcd, neither the signature nor the dates of a list count: the administrator has chosen the file.
fn read_revoked(path: &Path) -> Result<BTreeSet<Vec<u8>>, TlsError> {
    let (bytes, damaged) = (read_bytes(path)?, || TlsError::NoRevocationList(path.to_owned()));
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&bytes).collect();
    let mut lists = lists.ok().ok_or_else(damaged)?;
    if lists.is_empty() {
        lists.push(bytes.into());
    }
    let mut serials = BTreeSet::new();
    for list in &lists {
        let (_, list) = x509_parser::parse_x509_crl(list).ok().ok_or_else(damaged)?;
        serials.extend(list.iter_revoked_certificates().map(|entry| entry.serial().to_bytes_be()));
    }
    Ok(serials)
}
