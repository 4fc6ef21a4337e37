//! Keeps untrusted text from controlling a terminal.

use std::fmt::Write as _;
use std::io;

/// Writes control characters as `\u001b`, except for tabs and line breaks. Inside a string of JSON, that form
/// means the same as the character.
pub fn escaped(text: &str) -> String {
    let (mut shown, mut signs) = (String::with_capacity(text.len()), text.chars().peekable());
    while let Some(sign) = signs.next() {
        let is_layout = matches!((sign, signs.peek()), ('\n' | '\t', _) | ('\r', Some('\n')));
        if sign.is_control() && !is_layout {
            write!(shown, "\\u{:04x}", u32::from(sign)).expect("writing to a string does not fail");
        } else {
            shown.push(sign);
        }
    }
    shown
}

/// A writer that applies [`escaped`] to each write, which must consist of whole characters.
pub(crate) struct Escaping<W>(pub(crate) W);

impl<W: io::Write> io::Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(escaped(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_layout_passes_and_json_keeps_its_meaning() {
        let text = "é\x1b[2J\u{9b}\x7f\ra\r\n\t";
        assert_eq!(escaped(text), "é\\u001b[2J\\u009b\\u007f\\u000da\r\n\t");
        let json = escaped(&serde_json::to_string(text).unwrap());
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }
}
