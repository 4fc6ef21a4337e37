//! Parses request bodies as Go's JSON decoder does, and reports syntax errors with Go's texts.

use serde::Deserialize;
use serde_json::Value;

use crate::head;

/// Go replaces half of a surrogate pair by this escape.
const REPLACEMENT: &[u8] = b"\\ufffd";

/// Parses the first value of a body. Go's decoder doesn't read further, so the rest of the body is
/// ignored.
pub(crate) fn parse(body: &[u8]) -> Result<Value, String> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Err("EOF".to_owned());
    }
    let first = |body: &[u8]| Value::deserialize(&mut serde_json::Deserializer::from_slice(body));
    first(body).or_else(|_error| {
        let body = with_valid_strings(body);
        first(&body).map_err(|error| syntax_text(&body, &error))
    })
}

/// Makes all strings of a JSON body valid Unicode, as Go does: replaces invalid UTF-8 and halves of
/// surrogate pairs. Everything outside strings stays as it is.
fn with_valid_strings(body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(body.len());
    let mut inside = false;
    // Each quote that is not escaped begins or ends a string.
    let mut rest = body;
    while let Some(first) = rest.first() {
        let (piece, after) = rest.split_at(piece_bytes(rest, inside));
        let escape = piece.starts_with(b"\\");
        let half = piece.len() == 6 && matches!(utf16_unit(piece), Some(0xd800..=0xdfff));
        match (inside, escape) {
            (true, true) if half => out.extend_from_slice(REPLACEMENT),
            (true, false) => out.extend_from_slice(head::text(piece).as_bytes()),
            _ => out.extend_from_slice(piece),
        }
        inside ^= *first == b'"';
        rest = after;
    }
    out
}

/// The length of the next piece: a quote, an escape, or all text up to the next quote or escape.
fn piece_bytes(rest: &[u8], inside: bool) -> usize {
    let ends = |byte: &u8| *byte == b'"' || (inside && *byte == b'\\');
    match rest.iter().position(ends) {
        None => rest.len(),
        Some(0) if rest.starts_with(b"\\u") => {
            match (utf16_unit(rest), rest.get(6..).and_then(utf16_unit)) {
                (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 12,
                (Some(_), _) => 6,
                (None, _) => 2,
            }
        }
        Some(0) if rest.starts_with(b"\\") => rest.len().min(2),
        Some(0) => 1,
        Some(at) => at,
    }
}

/// The UTF-16 code unit of an escape such as `\u00e9`.
fn utf16_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    let digits = std::str::from_utf8(digits).ok()?;
    u16::from_str_radix(digits, 16).ok()
}

/// Go's text for a syntax error. If no text of Go corresponds to the error of `serde_json`, the
/// result contains the message of `serde_json`.
fn syntax_text(body: &[u8], error: &serde_json::Error) -> String {
    if error.is_eof() {
        return "unexpected EOF".to_owned();
    }
    let line = body.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1));
    let found = line.and_then(|line| line.get(error.column().saturating_sub(1)).copied());
    let found = char::from(found.unwrap_or(b' '));
    let message = error.to_string();
    let context = if message.starts_with("expected value") {
        "looking for beginning of value"
    } else if message.starts_with("key must be a string") || message.starts_with("trailing comma") {
        "looking for beginning of object key string"
    } else if message.starts_with("expected `:`") {
        "after object key"
    } else if message.starts_with("expected `,` or `]`") {
        "after array element"
    } else if message.starts_with("expected `,` or `}`") {
        "after object key:value pair"
    } else {
        return format!("invalid character {}: {message}", single_quoted(found));
    };
    format!("invalid character {} {context}", single_quoted(found))
}

fn single_quoted(c: char) -> String {
    if c == '\'' { "'\\''".to_owned() } else { format!("'{c}'") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn syntax_errors_have_gos_texts() {
        for (body, want) in [
            ("", "EOF"),
            (" \n", "EOF"),
            ("{\"a\":", "unexpected EOF"),
            ("xx", "invalid character 'x' looking for beginning of value"),
            ("{1:2}", "invalid character '1' looking for beginning of object key string"),
            ("{\"a\" 1}", "invalid character '1' after object key"),
            ("[1 2]", "invalid character '2' after array element"),
            ("{\"a\":1 2}", "invalid character '2' after object key:value pair"),
        ] {
            assert_eq!(parse(body.as_bytes()), Err(want.to_owned()), "{body}");
        }
        assert_eq!(parse(b"{} trailing"), Ok(json!({})));
        assert_eq!(parse(b"[\"a\xffb\", \"\\ud800\"]"), Ok(json!(["a\u{fffd}b", "\u{fffd}"])));
    }

    #[test]
    fn only_strings_are_made_valid() {
        for (body, want) in [
            (&br#"{"a":"b"} "x"#[..], &br#"{"a":"b"} "x"#[..]),
            (br#""a\ud800b""#, br#""a\ufffdb""#),
            (br#""\ud800\ud83d\ude00 \udc00 \uD83Dx""#, br#""\ufffd\ud83d\ude00 \ufffd \ufffdx""#),
            (br#""\ud83d\u0041\\ud800""#, br#""\ufffd\u0041\\ud800""#),
            (br#""\"\ud800" \ud800"#, br#""\"\ufffd" \ud800"#),
            (b"\xff\"\xff\"\xff", b"\xff\"\xef\xbf\xbd\"\xff"),
            (br#""\u12"#, br#""\u12"#),
            (br#""\"#, br#""\"#),
        ] {
            let (found, want) = (with_valid_strings(body), String::from_utf8_lossy(want));
            assert_eq!(String::from_utf8_lossy(&found), want);
        }
    }
}
