//! Reads certificates and keys in PEM.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::certificate::X509Certificate;

use super::ec_key::with_public_part;
use super::ecdsa::p521_key;
use super::protocol::{FileRole, Usage};
use super::settings::Settings;

/// Maximum length of a file. A bundle of all public authorities has a quarter of a megabyte.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of files in `ca_path`, and how deep its folders may be nested.
const FOLDER_FILES_MAX: usize = 4096;
const FOLDER_DEPTH_MAX: usize = 4;

/// Why certificates can't be used. No text has any part of a key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file or a folder can't be read.
    #[error("cannot read {}: {}", .0.display(), .1)]
    Unreadable(PathBuf, io::Error),
    /// A file has no certificate, or a damaged one.
    #[error("{} has no valid certificate in PEM", .0.display())]
    NoCertificate(PathBuf),
    /// A file has no key.
    #[error("{} has no private key in PEM, or one that needs a password", .0.display())]
    NoKey(PathBuf),
    /// A key is of an unsupported kind.
    #[error(
        "the key in {} is not supported: use RSA with 2048 to 4096 bits, P-256, P-384, P-521 or Ed25519",
        .0.display()
    )]
    UnsupportedKey(PathBuf),
    /// The fields are the files of the certificate and of the key.
    #[error("the private key in {} does not match the certificate in {}", .1.display(), .0.display())]
    KeyMismatch(PathBuf, PathBuf),
    /// Only one of the two files is named.
    #[error("cert_file and key_file must be set together")]
    HalfPair,
    /// Clients need a certificate, and nothing can verify it. The text is Consul's.
    #[error("VerifyIncoming set, and no CA certificate provided!")]
    NoAuthority,
    /// A file has no list of revoked certificates, or a damaged one.
    #[error("{} has no valid list of revoked certificates", .0.display())]
    NoRevocationList(PathBuf),
    /// Only some names are allowed, and clients need no certificate.
    #[error("allowed names of clients need an authority that verifies their certificates")]
    UnverifiedNames,
    /// rustls refuses the settings.
    #[error(transparent)]
    Refused(#[from] rustls::Error),
    /// A certificate can't be made.
    #[error("cannot make the certificate: {0}")]
    Issue(#[from] rcgen::Error),
}

/// A certificate in PEM.
pub fn pem(certificate: &[u8]) -> String {
    labelled_pem("CERTIFICATE", certificate)
}

/// Any value in PEM, with a label such as `PRIVATE KEY`.
pub fn labelled_pem(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

pub(crate) fn parse(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, parsed)| parsed)
}

pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| TlsError::Unreadable(path.to_owned(), error))?;
    Ok(bytes)
}

fn read(path: &Path, usage: &Usage, role: FileRole) -> Result<Vec<u8>, TlsError> {
    let pem = usage.to_pem(role, read_bytes(path)?);
    let pem = pem.map_err(|error| TlsError::Unreadable(path.to_owned(), error))?;
    Ok(base::encoding::decode_pem(&pem).into_bytes())
}

/// At least one certificate. Other parts of the file are skipped.
fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let all = all.ok().filter(|all| !all.is_empty() && all.iter().all(|it| parse(it).is_some()));
    all.ok_or_else(|| TlsError::NoCertificate(path.to_owned()))
}

/// A certificate with its chain and its key.
pub(crate) fn pair(
    cert_file: &Path,
    key_file: &Path,
    usage: &Usage,
) -> Result<Arc<CertifiedKey>, TlsError> {
    let pem = read(cert_file, usage, FileRole::Own)?;
    let chain = certificates(cert_file, &pem)?;
    let pem = if key_file == cert_file { pem } else { read(key_file, usage, FileRole::Own)? };
    let key = PrivateKeyDer::from_pem_slice(&pem).ok();
    let key = key.ok_or_else(|| TlsError::NoKey(key_file.to_owned()))?;
    let completed = || any_supported_type(&with_public_part(&key, chain.first()?)?).ok();
    let key =
        any_supported_type(&key).ok().or_else(completed).or_else(|| p521_key(&key, chain.first()?));
    let key = key.ok_or_else(|| TlsError::UnsupportedKey(key_file.to_owned()))?;
    // The comparison of rustls would refuse a certificate of X.509 version 1.
    let both = chain.first().and_then(|own| parse(own)).zip(key.public_key());
    if both.is_none_or(|(own, public)| own.public_key().raw != public.as_ref()) {
        return Err(TlsError::KeyMismatch(cert_file.to_owned(), key_file.to_owned()));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

/// The files of `ca_path` and of its folders, sorted.
fn files_in(folder: &Path, depth: usize, all: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if all.len() >= FOLDER_FILES_MAX {
            return Err(io::Error::other("it has too many files"));
        } else if path.is_file() {
            all.push(path);
        } else if path.is_dir() && depth < FOLDER_DEPTH_MAX {
            files_in(&path, depth + 1, all)?;
        }
    }
    all.sort();
    Ok(())
}

impl Settings {
    pub(crate) fn read_pair(&self, usage: &Usage) -> Result<Option<Arc<CertifiedKey>>, TlsError> {
        match (&self.cert_file, &self.key_file) {
            (Some(cert_file), Some(key_file)) => pair(cert_file, key_file, usage).map(Some),
            (None, None) => Ok(None),
            _ => Err(TlsError::HalfPair),
        }
    }

    /// The certificates of the authorities. A folder may have other files too.
    pub(crate) fn read_authorities(
        &self,
        usage: &Usage,
    ) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let certificates = |file: &Path| certificates(file, &read(file, usage, FileRole::Trusted)?);
        let folder = match (&self.ca_file, &self.ca_path) {
            (Some(file), _) => return certificates(file),
            (None, Some(file)) if file.is_file() => return certificates(file),
            (None, Some(folder)) => folder,
            (None, None) => return Ok(Vec::new()),
        };
        let (mut files, mut all) = (Vec::new(), Vec::new());
        files_in(folder, 0, &mut files).map_err(|it| TlsError::Unreadable(folder.clone(), it))?;
        for file in files {
            match certificates(&file) {
                Err(TlsError::NoCertificate(_)) => {}
                found => all.extend(found?),
            }
        }
        if all.is_empty() { Err(TlsError::NoCertificate(folder.clone())) } else { Ok(all) }
    }

    /// Numbers that change when a file is written, replaced or gets other permissions.
    pub(crate) fn stamp(&self) -> Stamp {
        let named = [&self.ca_file, &self.ca_path, &self.cert_file, &self.key_file, &self.crl_file];
        let mut files: Vec<_> = named.into_iter().flatten().cloned().collect();
        if let Some(folder) = self.ca_path.as_ref().filter(|_| self.ca_file.is_none()) {
            drop(files_in(folder, 0, &mut files)); // reading the certificates reports the error
        }
        let of = |it: fs::Metadata| (it.ino(), it.len(), it.ctime(), it.ctime_nsec());
        files.iter().map(|file| fs::metadata(file).ok().map(of)).collect()
    }
}

pub(crate) type Stamp = Vec<Option<(u64, u64, i64, i64)>>;
