//! Completes an elliptic-curve key that lacks its public part.
//!
//! That part is optional (RFC 5915), and Java's `keytool` leaves it out, but ring requires it. It is taken from the
//! certificate, and ring verifies that it belongs to the key.

use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{Any, FromDer as _};

use super::files::parse;

const INTEGER: u8 = 2;
const BIT_STRING: u8 = 3;
const OCTET_STRING: u8 = 4;
const SEQUENCE: u8 = 0x30;
const PUBLIC_KEY: u8 = 0xa1;

pub(crate) fn with_public_part(
    key: &PrivateKeyDer<'_>,
    certificate: &[u8],
) -> Option<PrivateKeyDer<'static>> {
    let certificate = parse(certificate)?;
    let bits = [&[0][..], &certificate.public_key().subject_public_key.data[..]].concat();
    let fields = [
        encode(INTEGER, &[1])?,
        encode(OCTET_STRING, secret(key)?)?,
        encode(PUBLIC_KEY, &encode(BIT_STRING, &bits)?)?,
    ];
    Some(PrivateKeyDer::Sec1(encode(SEQUENCE, &fields.concat())?.into()))
}

/// The secret number of a key.
pub(crate) fn secret<'a>(key: &'a PrivateKeyDer<'_>) -> Option<&'a [u8]> {
    let sec1 = match key {
        PrivateKeyDer::Sec1(_) => key.secret_der(),
        PrivateKeyDer::Pkcs8(_) => field(key.secret_der(), 2)?,
        _ => return None,
    };
    field(sec1, 1)
}

/// The content of one field of a sequence in DER.
pub(crate) fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    for _ in 0..index {
        rest = Any::from_der(rest).ok()?.0;
    }
    Some(Any::from_der(rest).ok()?.1.data)
}

/// A value in DER. The keys of all supported curves are shorter than 256 bytes.
fn encode(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let length = u8::try_from(content.len()).ok()?;
    let header: &[u8] = if length < 0x80 { &[tag, length] } else { &[tag, 0x81, length] };
    Some([header, content].concat())
}
