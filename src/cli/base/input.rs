//! Reads the data that a user gives as an argument, in a file or on standard input.

use std::io::Read as _;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use config::os_error_text;

/// Maximum number of bytes that are read from a file or from standard input.
const INPUT_BYTES_MAX: u64 = 512 << 20;

/// Go ignores the bits of the last character that belong to no byte.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));

/// Reads the data of an argument: the argument itself, the file named after `@`, or standard input
/// for `-`.
pub fn read_input(data: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match (data, data.strip_prefix('@')) {
        ("-", _) => {
            let stdin = std::io::stdin().lock();
            stdin
                .take(INPUT_BYTES_MAX + 1)
                .read_to_end(&mut bytes)
                .context("Failed to read stdin")?;
        }
        (_, Some(path)) => {
            let file = std::fs::File::open(path)
                .map_err(|error| anyhow::anyhow!("open {path}: {}", os_error_text(&error)));
            let file = file.context("Failed to read file")?;
            file.take(INPUT_BYTES_MAX + 1)
                .read_to_end(&mut bytes)
                .context("Failed to read file")?;
        }
        (text, None) => bytes.extend_from_slice(text.as_bytes()),
    }
    if bytes.len() as u64 > INPUT_BYTES_MAX {
        bail!("The data is longer than {INPUT_BYTES_MAX} bytes");
    }
    Ok(bytes)
}

/// Why data is not base64, in Go's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBase64 {
    #[error("illegal base64 data at input byte {0}")]
    Byte(usize),
    #[error("illegal base64 data: wrong padding")]
    Padding,
}

/// Decodes base64 as Go does: line breaks are ignored, because base64(1) adds one after every 76
/// characters.
pub fn decode_base64(encoded: &[u8]) -> Result<Vec<u8>, InvalidBase64> {
    use base64::DecodeError::{InvalidByte, InvalidLastSymbol, InvalidLength, InvalidPadding};
    let is_data = |byte: &u8| !matches!(byte, b'\r' | b'\n');
    let data: Vec<u8> = encoded.iter().copied().filter(is_data).collect();
    BASE64.decode(data).map_err(|error| match error {
        InvalidByte(at, _) | InvalidLastSymbol { offset: at, .. } | InvalidLength(at) => {
            let mut places = encoded.iter().enumerate().filter(|(_, byte)| is_data(byte));
            let place = places.nth(at).map_or(encoded.len(), |(place, _)| place);
            InvalidBase64::Byte(place)
        }
        InvalidPadding => InvalidBase64::Padding,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_in_base64_are_ignored() {
        for (encoded, decoded) in [
            ("aGVsbG8=", Ok("hello")),
            ("aGVs\nbG8=\n", Ok("hello")),
            ("aGVs\r\nbG8\r\n=", Ok("hello")),
            ("aGl=", Ok("hi")),
            ("", Ok("")),
            ("\n", Ok("")),
            ("aGVs\nb!8=", Err("illegal base64 data at input byte 6")),
            ("aGVs bG8=", Err("illegal base64 data at input byte 4")),
        ] {
            let read = decode_base64(encoded.as_bytes()).map_err(|error| error.to_string());
            let read = read.as_deref().map_err(String::as_str);
            assert_eq!(read, decoded.map(str::as_bytes), "{encoded:?}");
        }
    }
}
