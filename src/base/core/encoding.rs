//! Decodes text files in the encodings in which people's tools save them.
//!
//! Notepad writes a byte-order mark before UTF-8, and `>` in Windows PowerShell writes UTF-16. Both
//! say so in the first bytes. UTF-16 without a mark is recognized by its first character: files
//! for this program begin with an ASCII character, which has one zero byte in UTF-16.
//!
//! Text in another encoding, such as Latin-1, is refused. A guess could change values without
//! notice.

use std::char::DecodeUtf16Error;

/// Why a file is not text. The sentence says how to save it instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the sentences explain the variants")]
pub enum EncodingError {
    #[error(
        "line {line} has a null character, maybe because UTF-16 was appended to the file; save it as UTF-8"
    )]
    NullCharacter { line: usize },
    #[error("line {line} is not UTF-8 (byte 0x{byte:02x}); save the file as UTF-8")]
    NotUtf8 { line: usize, byte: u8 },
    #[error("the file is UTF-16 with an odd number of bytes; save it as UTF-8")]
    OddLength,
    #[error("the file is invalid UTF-16 ({0}); save it as UTF-8")]
    InvalidUtf16(DecodeUtf16Error),
}

/// Decodes a text file. The result has no byte-order mark.
///
/// # Errors
///
/// The text is neither UTF-8 nor UTF-16, or has null characters. The error names the line.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, EncodingError> {
    let mut text = match bytes.as_slice() {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => decode_utf16(&bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => decode_utf16(&bytes, u16::from_be_bytes)?,
        _ => decode_utf8(bytes)?,
    };
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    match text.split_once('\0') {
        Some((before, _)) => Err(EncodingError::NullCharacter { line: before.split('\n').count() }),
        None => Ok(text),
    }
}

/// Decodes a file in PEM, which may have been joined from files in different encodings.
///
/// All that counts in PEM is ASCII, so this needs no guess. It drops all other bytes, and with them byte-order
/// marks, the zero bytes of UTF-16, and the Ctrl-Z that `copy a+b` appends.
pub fn decode_pem(bytes: &[u8]) -> String {
    let kept = bytes.iter().filter(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    let text: String = kept.copied().map(char::from).collect();
    // The first of two joined files may lack the end of its last line.
    let text = text.replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn decode_utf8(bytes: Vec<u8>) -> Result<String, EncodingError> {
    String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let (before, after) = error.as_bytes().split_at(valid);
        let line = before.split(|byte| *byte == b'\n').count();
        let byte = after.first().copied().unwrap_or_default();
        EncodingError::NotUtf8 { line, byte }
    })
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(EncodingError::OddLength);
    }
    char::decode_utf16(pairs.iter().map(|pair| unit(*pair)))
        .collect::<Result<_, _>>()
        .map_err(EncodingError::InvalidUtf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn marked_and_unmarked_encodings_are_decoded() {
        let text = "# Gr\u{fc}\u{df}e \u{1f600}\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode_text(bytes.clone()).as_deref(), Ok(text), "{bytes:x?}");
        }
        for empty in [&b""[..], b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"] {
            assert_eq!(decode_text(empty.to_vec()).as_deref(), Ok(""), "{empty:x?}");
        }
    }

    #[test]
    fn pem_is_read_as_windows_saves_and_joins_it() {
        let block = "-----BEGIN A B-----\nAA+/\n-----END A B-----\n";
        let saved = format!("\u{feff}{}", block.replace('\n', "\r\n"));
        let forms = [
            utf16(&saved, u16::to_le_bytes),
            utf16(&saved, u16::to_be_bytes),
            format!("{saved}\x1a").into_bytes(),
            block.trim_end().into(),
            block.replace('\n', " \r\t").into_bytes(),
        ];
        for (first, second) in
            forms.iter().flat_map(|first| forms.iter().map(move |second| (first, second)))
        {
            assert_eq!(decode_pem(&[first.as_slice(), second].concat()), block.repeat(2));
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_line() {
        for (bytes, why) in [
            (&b"a\nb\nGr\xfc\xdfe"[..], "line 3 is not UTF-8 (byte 0xfc)"),
            (b"a = 1\nb\0 \0=\0", "line 2 has a null character"),
            (b"\xff\xfe\0\0{\0\0\0", "line 1 has a null character"),
            (b"{\0}", "the file is UTF-16 with an odd number of bytes"),
            (b"\xff\xfe\x00\xd8", "the file is invalid UTF-16"),
        ] {
            let error = decode_text(bytes.to_vec()).unwrap_err().to_string();
            assert!(error.starts_with(why), "{error}");
            assert!(
                error.ends_with("save the file as UTF-8") || error.ends_with("save it as UTF-8")
            );
        }
    }
}
