//! Encodes values that are stored on disk or sent between our own processes: a version byte, then
//! bincode. The version is 1, unless the value has a field that is [`Added`] and set.
//!
//! Only this file uses bincode, so a change of the format would change only this file. The
//! application uses this codec too, because two copies of one format would drift apart.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

use std::cell::Cell;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use crate::added::Added;
use crate::added::{FIRST_VERSION, in_version};

/// Maximum memory for decoding one value, in bytes.
const CODEC_BYTES_MAX: usize = 16 << 20;

/// Maximum memory for decoding one answer to an agent, in bytes. The decoder counts eight bytes even
/// for a small number, so this is four times the maximum length of an answer.
const ANSWER_DECODED_MAX: usize = 1 << 30;

/// The length above which an entry of the log gets the memory of an answer, in bytes. Earlier releases have no
/// longer entries, and all releases must agree on whether a shorter one can be decoded.
const SHORT_ENTRY_BYTES_MAX: usize = 8 << 20;

/// Initial capacity of an encoding, in bytes; enough for most values.
const INITIAL_CAPACITY: usize = 256;

/// Maximum size of the buffer that a thread keeps for its next encoding, in bytes.
const KEPT_BUFFER_MAX: usize = 4 * 1024;

thread_local! {
    /// The buffer in which [`to_bytes`] encodes.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Why bytes could not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// There are no bytes.
    #[error("empty value")]
    Empty,
    /// Another version of this program wrote the bytes.
    #[error("encoding version {0} is not {FIRST_VERSION}")]
    Version(u8),
    /// The bytes are damaged, cut short, or longer than the limit.
    #[error("malformed value: {0}")]
    Malformed(String),
    /// There are more bytes after the end of the value.
    #[error("{0} bytes left over after the value")]
    Trailing(usize),
}

/// Encodes `value` with the version byte in front.
///
/// # Panics
///
/// If the type can't be encoded, such as a sequence of unknown length. That is a bug in this
/// program.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut out = Vec::with_capacity(INITIAL_CAPACITY);
    encode_into(value, &mut out);
    out
}

/// Like [`encode`], but appends to `out`.
///
/// # Panics
///
/// Like [`encode`].
pub fn encode_into<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    let start = out.len();
    let mut version = FIRST_VERSION;

    // Only the encoding shows which added fields are set. Most values have none, and need one round.
    loop {
        out.push(version);
        let needed = write_body(value, version, out);
        if needed <= version {
            return;
        }
        out.truncate(start);
        version = needed;
    }
}

/// Appends the fields that `version` has. Returns the version that the value needs.
pub(crate) fn write_body<T: Serialize>(value: &T, version: u8, out: &mut Vec<u8>) -> u8 {
    let config = bincode::config::standard();
    let (written, needed) =
        in_version(version, || bincode::serde::encode_into_std_write(value, out, config));
    assert!(written.is_ok(), "a plain value encodes into memory");
    needed
}

/// The version that a reader of these bytes needs, if an [`Added`] field is set in them.
#[inline]
pub fn added_version(encoded: &[u8]) -> Option<u32> {
    encoded.first().filter(|version| **version > FIRST_VERSION).map(|version| u32::from(*version))
}

/// Like [`encode`], but returns shareable bytes that take no more memory than they need.
///
/// # Panics
///
/// Like [`encode`].
pub fn to_bytes<T: Serialize>(value: &T) -> Bytes {
    let mut out = BUFFER.take();
    out.clear();
    encode_into(value, &mut out);
    let bytes = Bytes::copy_from_slice(&out);
    if out.capacity() <= KEPT_BUFFER_MAX {
        BUFFER.set(out);
    }
    bytes
}

/// Decodes what [`encode`] made. Allocates at most 16 MiB, even if the bytes announce a longer
/// value. A `&str` or `&[u8]` in the value borrows from `bytes`.
///
/// # Errors
///
/// [`CodecError`] if the bytes are of another version, damaged, or too long.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    decode_within::<T, CODEC_BYTES_MAX>(bytes)
}

/// Like [`decode`], for the answer of a server to an agent, which may be longer: allocates at
/// most 1 GiB.
///
/// # Errors
///
/// Like [`decode`].
pub fn decode_answer<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    decode_within::<T, ANSWER_DECODED_MAX>(bytes)
}

/// Like [`decode`], for an entry of the log or a part of one, which may be longer than 16 MiB.
///
/// # Errors
///
/// Like [`decode`].
pub fn decode_entry<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, CodecError> {
    if bytes.len() > SHORT_ENTRY_BYTES_MAX { decode_answer(bytes) } else { decode(bytes) }
}

/// Decodes with a memory limit of `LIMIT` bytes.
fn decode_within<'a, T: Deserialize<'a>, const LIMIT: usize>(
    bytes: &'a [u8],
) -> Result<T, CodecError> {
    let (&version, body) = bytes.split_first().ok_or(CodecError::Empty)?;
    let config = bincode::config::standard().with_limit::<LIMIT>();
    let (decoded, known) =
        in_version(version, || bincode::serde::borrow_decode_from_slice(body, config));

    // The bytes have a field of their version. If the type has none that is as new, it has misread them.
    if !(FIRST_VERSION..=known).contains(&version) {
        return Err(CodecError::Version(version));
    }

    let (value, read) = decoded.map_err(|e| CodecError::Malformed(e.to_string()))?;
    match body.len().saturating_sub(read) {
        0 => Ok(value),
        left => Err(CodecError::Trailing(left)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_a_round_trip_and_bad_bytes_are_rejected() {
        let value = (7u64, "seven".to_owned(), vec![1u8, 2, 3]);
        let bytes = encode(&value);
        assert_eq!(decode::<(u64, String, Vec<u8>)>(&bytes).unwrap(), value);
        assert_eq!(to_bytes(&value), bytes);
        let long = vec![7u8; KEPT_BUFFER_MAX];
        assert_eq!(to_bytes(&long), encode(&long));
        assert_eq!(to_bytes(&value), bytes, "the buffer keeps nothing of the value before");
        assert!(matches!(decode::<u64>(&[]), Err(CodecError::Empty)));
        assert!(matches!(decode::<u64>(&[9, 1]), Err(CodecError::Version(9))));
        assert!(matches!(decode::<u64>(&[1, 1, 1]), Err(CodecError::Trailing(1))));
        assert!(decode::<String>(&[1, 253, 255, 255, 255, 255, 0, 0, 0, 0]).is_err());
    }
}
