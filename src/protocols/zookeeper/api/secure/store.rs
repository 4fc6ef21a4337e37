//! A key store or a trust store, and which of its entries count.

use std::fmt;
use std::path::PathBuf;

use tls::{FileRole, labelled_pem, pem};

use super::formats::{Entries, StoreError, decrypt_pem, read_pkcs12};
use super::java_store::read_jks;

/// A file with a key and its certificates, or with trusted certificates.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyStore {
    /// The file.
    pub path: PathBuf,
    /// The password of the file and of its key. It may be empty.
    pub password: String,
    /// The format of a file whose content reveals none. As in Java, the content counts first, because
    /// `keytool` writes PKCS #12 even into a file that is named `.jks`.
    pub format: Option<StoreFormat>,
}

/// The format of a [`KeyStore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFormat {
    /// Certificates and a key as text, in one file.
    Pem,
    /// PKCS #12.
    Pkcs12,
    /// Java's own, older format.
    Jks,
}

impl StoreFormat {
    /// Reads a value of `ssl.keyStore.type`.
    pub fn named(name: &str) -> Option<Self> {
        match name.to_ascii_uppercase().as_str() {
            "PEM" => Some(Self::Pem),
            "PKCS12" => Some(Self::Pkcs12),
            "JKS" => Some(Self::Jks),
            _ => None,
        }
    }
}

impl KeyStore {
    pub(super) fn to_pem(&self, role: FileRole, content: &[u8]) -> Result<String, StoreError> {
        let text = base::encoding::decode_pem(content);
        let format = match content {
            [0xfe, 0xed, 0xfe, 0xed, ..] => StoreFormat::Jks,
            [0xce, 0xce, 0xce, 0xce, ..] => return Err(StoreError::Jceks),
            _ if text.contains("-----BEGIN ") => StoreFormat::Pem,
            [0x30, ..] => StoreFormat::Pkcs12,
            _ => self.format.ok_or(StoreError::UnknownFormat)?,
        };
        let Entries { keys, trusted } = match format {
            StoreFormat::Pem if role == FileRole::Trusted => return Ok(text),
            StoreFormat::Pem => return decrypt_pem(text, &self.password),
            StoreFormat::Pkcs12 => read_pkcs12(content, &self.password)?,
            StoreFormat::Jks => read_jks(content, &self.password)?,
        };
        if role == FileRole::Trusted {
            // Java also trusts the certificate of each key, but not the authorities in its chain.
            let own = keys.values().filter_map(|entry| entry.chain.first());
            let all: String =
                trusted.iter().chain(own).map(|certificate| pem(certificate)).collect();
            return if all.is_empty() { Err(StoreError::NothingTrusted) } else { Ok(all) };
        }
        // A store may still have the key that a renewal has replaced.
        let entry = keys.values().min_by_key(|entry| {
            (entry.key.is_none(), entry.chain.first().is_none_or(|own| tls::has_expired(own)))
        });
        let entry = entry.ok_or(StoreError::NoKey)?;
        let mut all =
            labelled_pem("PRIVATE KEY", entry.key.as_ref().ok_or(StoreError::KeyPassword)?);
        all.extend(entry.chain.iter().map(|certificate| pem(certificate)));
        Ok(all)
    }
}

impl fmt::Debug for KeyStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("KeyStore").field("path", &self.path).finish_non_exhaustive()
    }
}
