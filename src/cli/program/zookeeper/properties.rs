//! Reads the format of `java.util.Properties`.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::Path;

use super::error::ConfigError;

/// Maximum size of a file of the configuration in bytes.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// A key with its value, both without spaces around them.
pub(super) struct Property {
    pub(super) line: usize,
    pub(super) key: String,
    pub(super) value: String,
}

/// Reads a file in UTF-8, Latin-1 or UTF-16 with a byte order mark. All its lines then end with `\n`.
pub(super) fn read_text(path: &Path) -> Result<String, ConfigError> {
    let (mut bytes, failure) = (Vec::new(), |error| ConfigError::File(path.to_owned(), error));
    let size = File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(failure)?;
    if size as u64 > FILE_BYTES_MAX {
        return Err(failure(ErrorKind::FileTooLarge.into()));
    }
    let wide = |unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    let text = match (&bytes[..], str::from_utf8(&bytes)) {
        (_, Ok(text)) => text.to_owned(),
        ([0xff, 0xfe, ..], _) => wide(u16::from_le_bytes),
        ([0xfe, 0xff, ..], _) => wide(u16::from_be_bytes),
        _ => bytes.iter().copied().map(char::from).collect(),
    };
    Ok(text.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n"))
}

/// The properties of a file in their order.
pub(super) fn read(path: &Path) -> Result<Vec<Property>, ConfigError> {
    let text = read_text(path)?;
    let (mut lines, mut properties) = (text.lines().map(str::trim_start).zip(1..), Vec::new());
    while let Some((first, line)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut joined = first.to_owned();
        while joined.chars().rev().take_while(|letter| *letter == '\\').count() % 2 == 1 {
            joined.pop();
            joined.extend(lines.next().map(|(next, _)| next));
        }
        let (key, value) = split(&joined);
        let (key, value) = unescape(key)
            .zip(unescape(value))
            .ok_or_else(|| ConfigError::Escape(path.to_owned(), line))?;
        properties.push(Property { line, key, value });
    }
    Ok(properties)
}

/// A key ends at the first `=`, `:` or space that has no backslash.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|letter: char| {
        let ends = !is_escaped && (letter.is_whitespace() || matches!(letter, '=' | ':'));
        is_escaped = !is_escaped && letter == '\\';
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    (key, rest.trim_start().strip_prefix(['=', ':']).unwrap_or(rest))
}

fn unescape(text: &str) -> Option<String> {
    let (mut letters, mut units) = (text.chars(), Vec::new());
    while let Some(letter) = letters.next() {
        let letter = match (letter == '\\').then(|| letters.next()).flatten() {
            Some('u') => {
                units.push(u16::from_str_radix(letters.as_str().get(..4)?, 16).ok()?);
                letters.nth(3);
                continue;
            }
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\x0c',
            escaped => escaped.unwrap_or(letter),
        };
        units.extend_from_slice(letter.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units).trim().to_owned())
}
