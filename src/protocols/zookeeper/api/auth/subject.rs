//! The subject of a certificate, as Java's `X500Principal.getName` writes it (RFC 2253).
//!
//! ACLs compare this text literally, so each detail counts for a tree that comes from ZooKeeper.

use x509_parser::asn1_rs::{Tag, ToDer as _};
use x509_parser::x509::AttributeTypeAndValue;

/// Other attributes, such as the mail address, appear with their numbers and in hexadecimal.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
const TEXT_TAGS: [Tag; 6] = [
    Tag::Utf8String,
    Tag::PrintableString,
    Tag::T61String,
    Tag::Ia5String,
    Tag::GeneralString,
    Tag::BmpString,
];

pub(super) fn subject(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let mut names = Vec::new();
    for name in parsed.subject().iter() {
        names.push(name.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    names.reverse();
    Some(names.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let (number, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == number).map(|(_, keyword)| *keyword);
    // Java replaces invalid UTF-8, which would give two subjects the same id.
    let text = str::from_utf8(value.data).ok().filter(|_| TEXT_TAGS.contains(&value.tag()));
    if let (Some(keyword), Some(text)) = (keyword, text) {
        return Some(format!("{keyword}={}", escape(text)));
    }
    let digits = hex::encode(value.to_der_vec().ok()?);
    Some(format!("{}=#{digits}", keyword.unwrap_or(&number)))
}

fn escape(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut escaped = String::new();
    for (index, letter) in text.char_indices() {
        if letter == '\0' {
            escaped.push_str("\\00");
        } else if !inner.contains(&index) || ",=+<>#;\"\\".contains(letter) {
            escaped.extend(['\\', letter]);
        } else {
            escaped.push(letter);
        }
    }
    escaped
}
