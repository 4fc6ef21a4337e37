//! Writes JSON byte for byte as Go's `encoding/json` does, because clients and their tests compare
//! the text.

use std::io;

use serde::Serialize;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter, PrettyFormatter, Serializer};

use crate::load::offload;

/// The indentation that Consul uses for `?pretty`.
const INDENT: &[u8] = b"    ";

/// Serializes `value`. `pretty` indents by four spaces and ends with a line break.
pub(crate) fn bytes<T: Serialize + ?Sized>(value: &T, pretty: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    let written = if pretty {
        let form = Escaping(PrettyFormatter::with_indent(INDENT));
        value.serialize(&mut Serializer::with_formatter(&mut out, form))
    } else {
        value.serialize(&mut Serializer::with_formatter(&mut out, Escaping(CompactFormatter)))
    };
    written.expect("our own types serialize, and writing to a vector never fails");
    if pretty {
        out.push(b'\n');
    }
    out
}

/// Adds Go's escapes to another formatter: `<`, `>`, `&` and the two Unicode line separators, and
/// numeric escapes for the control characters that have no short form in Go.
struct Escaping<F>(F);

impl<F: Formatter> Formatter for Escaping<F> {
    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        let bytes = text.as_bytes();
        let mut done = 0;
        for (at, byte) in bytes.iter().enumerate() {
            let (escape, width): (&[u8], usize) = match byte {
                b'<' => (b"\\u003c", 1),
                b'>' => (b"\\u003e", 1),
                b'&' => (b"\\u0026", 1),
                0xe2 if bytes.get(at + 1..at + 3) == Some(&[0x80, 0xa8]) => (b"\\u2028", 3),
                0xe2 if bytes.get(at + 1..at + 3) == Some(&[0x80, 0xa9]) => (b"\\u2029", 3),
                _ => continue,
            };
            out.write_all(&bytes[done..at])?;
            out.write_all(escape)?;
            done = at + width;
        }
        out.write_all(&bytes[done..])
    }

    /// Go writes as few digits as possible, and a decimal point only if there is a fraction. It
    /// writes an exponent only if the absolute value is below 10^-6 or at least 10^21. Source: Go,
    /// `encoding/json`.
    fn write_f64<W: ?Sized + io::Write>(&mut self, out: &mut W, number: f64) -> io::Result<()> {
        let size = number.abs();
        if size != 0.0 && !(1e-6..1e21).contains(&size) {
            let text = format!("{number:e}");
            let small = text.contains("e-");
            return out.write_all(if small { text } else { text.replace('e', "e+") }.as_bytes());
        }
        write!(out, "{number}")
    }

    fn write_char_escape<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        match escape {
            CharEscape::Backspace => out.write_all(b"\\u0008"),
            CharEscape::FormFeed => out.write_all(b"\\u000c"),
            other => self.0.write_char_escape(out, other),
        }
    }

    fn begin_array<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.begin_array(out)
    }

    fn end_array<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.end_array(out)
    }

    fn begin_array_value<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        first: bool,
    ) -> io::Result<()> {
        offload::check();
        self.0.begin_array_value(out, first)
    }

    fn end_array_value<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.end_array_value(out)
    }

    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.begin_object(out)
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.end_object(out)
    }

    fn begin_object_key<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        first: bool,
    ) -> io::Result<()> {
        self.0.begin_object_key(out, first)
    }

    fn begin_object_value<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.begin_object_value(out)
    }

    fn end_object_value<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0.end_object_value(out)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn compact(value: &Value) -> String {
        String::from_utf8(bytes(value, false)).unwrap()
    }

    #[test]
    fn strings_are_escaped_as_go_does() {
        assert_eq!(compact(&json!("x<&>y")), r#""x\u003c\u0026\u003ey""#);
        assert_eq!(compact(&json!("\u{2028}\u{2029}\u{20ac}")), "\"\\u2028\\u2029\u{20ac}\"");
        assert_eq!(compact(&json!("\u{8}\u{c}\n\t\u{1}\"\\")), r#""\u0008\u000c\n\t\u0001\"\\""#);
        assert_eq!(compact(&json!({"b<": 1, "a": [1, null]})), r#"{"b\u003c":1,"a":[1,null]}"#);
    }

    #[test]
    fn numbers_are_written_as_go_does() {
        for (number, want) in [
            (0.0, "0"),
            (-2.0, "-2"),
            (1.5, "1.5"),
            (1e-5, "0.00001"),
            (1.5e-7, "1.5e-7"),
            (1e20, "100000000000000000000"),
            (2.5e21, "2.5e+21"),
        ] {
            assert_eq!(compact(&json!(number)), want);
        }
    }

    #[test]
    fn pretty_json_is_indented_as_go_does() {
        let value = json!({"a": [], "b": {}, "c": [1]});
        let want = "{\n    \"a\": [],\n    \"b\": {},\n    \"c\": [\n        1\n    ]\n}\n";
        assert_eq!(String::from_utf8(bytes(&value, true)).unwrap(), want);
    }
}
