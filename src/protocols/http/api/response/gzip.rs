//! Compression with gzip: whether a client accepts it, which bodies are compressed, and the
//! compression itself.

use std::io::Write as _;

use axum::http::HeaderMap;
use axum::http::header::ACCEPT_ENCODING;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::call::ContentType;
use crate::load::offload;

/// Minimum length of a body that is compressed, in bytes. For a shorter body, the additional
/// headers cost more than compression saves.
pub(super) const GZIP_BYTES_MIN: usize = 1024;
/// How many bytes are compressed between two calls of [`offload::check`], which ends the work if
/// the client has hung up.
const PIECE: usize = 64 * 1024;

/// Whether the client accepts gzip. A weight of 0 means that the client refuses gzip.
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let all = headers.get_all(ACCEPT_ENCODING).into_iter();
    let mut parts = all.filter_map(|value| value.to_str().ok()).flat_map(|text| text.split(','));
    parts.any(|part| {
        let (name, weight) = part.split_once(';').unwrap_or((part, ""));
        let refused = matches!(weight.trim(), "q=0" | "q=0.0" | "q=0.00" | "q=0.000");
        matches!(name.trim(), "gzip" | "*") && !refused
    })
}

/// Whether a body of this type is not compressed yet.
pub(super) fn is_compressible(kind: ContentType) -> bool {
    !matches!(kind, ContentType::Other("application/x-gzip"))
}

/// Compresses bytes at the fastest level.
pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = GzEncoder::new(Vec::with_capacity(bytes.len() / 4), Compression::fast());
    for piece in bytes.chunks(PIECE) {
        offload::check();
        packer.write_all(piece).expect("a vector takes all");
    }
    packer.finish().expect("a vector takes all")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_accepted_unless_its_weight_is_zero() {
        for (text, want) in [
            ("gzip", true),
            ("deflate, gzip;q=0.5", true),
            ("gzip;q=0", false),
            ("identity", false),
            ("*", true),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, text.parse().unwrap())]);
            assert_eq!(accepts_gzip(&headers), want, "{text}");
        }
    }
}
