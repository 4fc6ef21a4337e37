//! Reads PKCS #12, and encrypted keys in PEM.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use yasna::models::ObjectIdentifier;
use yasna::{Tag, construct_der};

/// Source: RFC 7292.
const DATA: &[u64] = &[1, 2, 840, 113_549, 1, 7, 1];
const SHROUDED_KEY_BAG: &[u64] = &[1, 2, 840, 113_549, 1, 12, 10, 1, 2];

#[derive(Debug, thiserror::Error)]
pub(super) enum StoreError {
    #[error("it is not in PEM, PKCS #12 or JKS")]
    UnknownFormat,
    #[error(
        "JCEKS is not supported; convert it with keytool -importkeystore -deststoretype PKCS12"
    )]
    Jceks,
    #[error("the password is wrong, or the file is damaged")]
    Password,
    #[error("the password of its key differs from that of the store")]
    KeyPassword,
    #[error("its encryption is not supported; export it again as PKCS #12 with AES")]
    Encryption,
    #[error("it has no private key with a certificate")]
    NoKey,
    #[error("it has no trusted certificate; add one with keytool -importcert")]
    NothingTrusted,
    #[error(
        "it is damaged, or not in PKCS #12 with DER ({0}); if Java reads it, copy it with keytool -importkeystore"
    )]
    Pkcs12(Box<Pkcs12Error>),
    #[error("it is damaged, or not in JKS")]
    Jks,
}

impl From<Pkcs12Error> for StoreError {
    fn from(error: Pkcs12Error) -> Self {
        match error {
            Pkcs12Error::MacError(_)
            | Pkcs12Error::UnpadError
            | Pkcs12Error::Pkcs5Error(_)
            | Pkcs12Error::InvalidPrivateKey => Self::Password,
            Pkcs12Error::UnsupportedEncryptionScheme | Pkcs12Error::UnsupportedMacAlgorithm => {
                Self::Encryption
            }
            other => Self::Pkcs12(Box::new(other)),
        }
    }
}

/// The content of a store, in DER.
#[derive(Default)]
pub(super) struct Entries {
    /// The keys by their aliases.
    pub(super) keys: BTreeMap<String, KeyEntry>,
    pub(super) trusted: Vec<Vec<u8>>,
}

pub(super) struct KeyEntry {
    /// `None` if the key has a password of its own.
    pub(super) key: Option<Vec<u8>>,
    pub(super) chain: Vec<Vec<u8>>,
}

pub(super) fn read_pkcs12(content: &[u8], password: &str) -> Result<Entries, StoreError> {
    let store = p12_keystore::KeyStore::from_pkcs12(content, password, Pkcs12ImportPolicy::Strict)?;
    let mut entries = Entries::default();
    for (alias, entry) in store.entries() {
        match entry {
            KeyStoreEntry::PrivateKeyChain(entry) => {
                let key = Some(entry.key().as_der().to_vec());
                let chain = entry.certs().iter().map(|link| link.as_der().to_vec()).collect();
                entries.keys.insert(alias.clone(), KeyEntry { key, chain });
            }
            KeyStoreEntry::Certificate(trusted) => entries.trusted.push(trusted.as_der().to_vec()),
            KeyStoreEntry::Secret(_) => {}
        }
    }
    if store.entries_len() == 0 {
        // `openssl pkcs12 -export -nokeys` doesn't mark its certificates as trusted.
        let bags = Pkcs12Archive::from_pkcs12(content, password)?.certs;
        entries.trusted.extend(bags.iter().map(|bag| bag.cert.as_der().to_vec()));
    }
    Ok(entries)
}

/// Adds the decrypted key to a text that has an encrypted one.
pub(super) fn decrypt_pem(text: String, password: &str) -> Result<String, StoreError> {
    let Some((_, rest)) = text.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----") else {
        return if text.contains("Proc-Type: 4,ENCRYPTED") {
            Err(StoreError::Encryption)
        } else {
            Ok(text)
        };
    };
    let encoded: String = rest.split('-').take(1).flat_map(str::split_whitespace).collect();
    let encrypted = BASE64_STANDARD.decode(encoded).or(Err(StoreError::Password))?;
    let keys = match Pkcs12Archive::from_pkcs12(&wrap_in_pkcs12(&encrypted), password) {
        // An unknown cipher is reported in this way, such as the Triple DES of `openssl req`.
        Err(Pkcs12Error::DerError(_)) => return Err(StoreError::Encryption),
        archive => archive?.keys,
    };
    Ok(tls::labelled_pem("PRIVATE KEY", keys.first().ok_or(StoreError::NoKey)?.key.as_der())
        + &text)
}

/// PKCS #12 holds keys in the same encrypted form as PEM, and its reader has the ciphers that Java uses.
fn wrap_in_pkcs12(encrypted_key: &[u8]) -> Vec<u8> {
    let sequence = |content: &[u8]| {
        construct_der(|out| out.write_sequence(|items| items.next().write_der(content)))
    };
    let typed = |kind: &[u64], value: &[u8]| {
        let kind = construct_der(|out| out.write_oid(&ObjectIdentifier::from_slice(kind)));
        let value =
            construct_der(|out| out.write_tagged(Tag::context(0), |inner| inner.write_der(value)));
        sequence(&[kind, value].concat())
    };
    let data = |item: &[u8]| typed(DATA, &construct_der(|out| out.write_bytes(&sequence(item))));
    let version = construct_der(|out| out.write_u8(3));
    sequence(&[version, data(&data(&typed(SHROUDED_KEY_BAG, encrypted_key)))].concat())
}
