//! Decodes base64 as Go's `encoding/base64` does, with Go's errors.

use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;

/// Like Go, this decoder ignores the bits of the last character that belong to no byte.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// Decodes base64, ignoring line breaks. The error is Go's text.
pub(super) fn decode(text: &str) -> Result<Bytes, String> {
    let joined: std::borrow::Cow<'_, str> = if text.contains(['\n', '\r']) {
        text.replace(['\n', '\r'], "").into()
    } else {
        text.into()
    };
    match BASE64.decode(joined.as_bytes()) {
        Ok(bytes) => Ok(bytes.into()),
        Err(_) => {
            Err(format!("illegal base64 data at input byte {}", invalid_byte(text.as_bytes())))
        }
    }
}

/// Returns the position that Go's error names for invalid base64. Source: the observed behaviour of
/// Go's package `encoding/base64`.
fn invalid_byte(text: &[u8]) -> usize {
    let is_break = |byte: u8| matches!(byte, b'\n' | b'\r');
    // Returns the position of the first byte at or after `from` that is not a line break.
    let next = |from: usize| {
        let after = text.iter().skip(from).position(|byte| !is_break(*byte));
        after.map_or(text.len(), |skipped| from + skipped)
    };
    let mut group = 0;
    for (at, byte) in text.iter().enumerate() {
        match (byte, group) {
            (b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/', _) => group = (group + 1) % 4,
            (byte, _) if is_break(*byte) => {}
            // This group needs two padding characters: the second is missing, or more text follows.
            (b'=', 2) => {
                let second = next(at + 1);
                return match text.get(second) {
                    None => text.len(),
                    Some(b'=') => next(second + 1),
                    Some(_) => second - 1,
                };
            }
            (b'=', 3) => return next(at + 1),
            _ => return at,
        }
    }
    text.len() - group
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_same_byte_as_go() {
        for (text, want) in [
            ("a", 0),
            ("abcde", 4),
            ("ab=", 3),
            ("ab=c", 2),
            ("ab==c", 4),
            ("abc=d", 4),
            ("=", 0),
            ("a===", 1),
            ("ab!d", 2),
            ("ab\nc!", 4),
            ("ab=\n", 4),
            ("YQ==YQ==", 4),
            ("abcdab=", 7),
            ("abcdefg\n!", 8),
            ("ab-_", 2),
        ] {
            let error = format!("illegal base64 data at input byte {want}");
            assert_eq!(decode(text), Err(error), "{text:?}");
        }
        for text in ["", "abcd", "YR==", "ab\nc=", "ab=\n="] {
            assert!(decode(text).is_ok(), "{text:?}");
        }
    }
}
