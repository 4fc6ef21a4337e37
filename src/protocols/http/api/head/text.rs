//! Decodes text from clients, which may be invalid UTF-8.

/// Decodes UTF-8 as Go does: each invalid byte becomes U+FFFD. The standard library may replace
/// several invalid bytes by a single U+FFFD.
pub(crate) fn text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_invalid_byte_is_replaced() {
        for (bytes, want) in [
            (&b"plain"[..], "plain"),
            (b"a\xffb", "a\u{fffd}b"),
            (b"a\xe2\x82b\xf0\x9f\x98", "a\u{fffd}\u{fffd}b\u{fffd}\u{fffd}\u{fffd}"),
            (b"\xed\xa0\x80", "\u{fffd}\u{fffd}\u{fffd}"),
            (b"\xe2\x82\xac", "\u{20ac}"),
        ] {
            assert_eq!(text(bytes), want);
        }
    }
}
