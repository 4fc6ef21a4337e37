//! Encrypted packets: a header, the nonce, the encrypted bytes and their authentication tag.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

use ring::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::error::UnsealError;
use super::key::{KEY_ID_BYTES, Key};

/// The first bytes of an encrypted packet. No plain packet begins with them.
const MAGIC: [u8; 2] = [0xd5, 0x9e];
/// Version of the format, after the magic bytes.
const VERSION: u8 = 1;
/// Length of the header: magic bytes, version, and the id of the key.
const HEADER_BYTES: usize = MAGIC.len().saturating_add(1).saturating_add(KEY_ID_BYTES);

/// Encrypts a packet. `label` names the purpose of the packet, and decryption needs the same label.
///
/// # Panics
///
/// If the operating system has no random bytes, which happens on Linux only early at boot.
pub(super) fn seal(key: &Key, plain: &[u8], label: &[u8]) -> Vec<u8> {
    let mut nonce = [0; NONCE_LEN];
    SystemRandom::new().fill(&mut nonce).expect("the operating system has random bytes");
    let mut header = Vec::with_capacity(HEADER_BYTES);
    header.extend_from_slice(&MAGIC);
    header.push(VERSION);
    header.extend_from_slice(&key.id);
    let tail = NONCE_LEN.saturating_add(AES_256_GCM.tag_len());
    let mut out = Vec::with_capacity(HEADER_BYTES.saturating_add(tail).saturating_add(plain.len()));
    out.extend_from_slice(&header);
    out.extend_from_slice(&nonce);
    let mut sealed = plain.to_vec();
    header.extend_from_slice(label);
    let nonce = Nonce::assume_unique_for_key(nonce);
    let done = key.cipher.seal_in_place_append_tag(nonce, Aad::from(header), &mut sealed);
    done.expect("a packet is shorter than 64 GiB");
    out.append(&mut sealed);
    out
}

/// Whether the bytes look like an encrypted packet.
pub(super) fn is_sealed(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// Decrypts a packet. Fails if the key that encrypted it is not in `keys`.
pub(super) fn open(keys: &[Key], bytes: &[u8], label: &[u8]) -> Result<Vec<u8>, UnsealError> {
    let rest = bytes.strip_prefix(&MAGIC).ok_or(UnsealError::Plain)?;
    let (version, rest) = rest.split_first().ok_or(UnsealError::Damaged)?;
    if *version != VERSION {
        return Err(UnsealError::Version(*version));
    }
    let (id, rest) = rest.split_first_chunk::<KEY_ID_BYTES>().ok_or(UnsealError::Damaged)?;
    let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>().ok_or(UnsealError::Damaged)?;
    let mut header = bytes.get(..HEADER_BYTES).ok_or(UnsealError::Damaged)?.to_vec();
    header.extend_from_slice(label);
    let mut failed = UnsealError::WrongKey;
    for key in keys.iter().filter(|key| key.id == *id) {
        let mut plain = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        match key.cipher.open_in_place(nonce, Aad::from(&header), &mut plain) {
            Ok(opened) => {
                let length = opened.len();
                plain.truncate(length);
                return Ok(plain);
            }
            Err(ring::error::Unspecified) => failed = UnsealError::Damaged,
        }
    }
    Err(failed)
}
