//! A parser for HCL 1, the version of Consul's files and rules.
//!
//! This parser is written by hand because the crate for HCL 2 refuses files that Consul accepts: a
//! block such as `service_ttl { "*" = "5s" }`, and two attributes on one line. Interpolation
//! (`${x}`) stays text, as in Consul.

use serde_json::{Map, Number, Value};

use crate::go_format::parse_integer;

/// Maximum depth of nested objects and lists.
const DEPTH_MAX: usize = 32;

/// Why a text is not HCL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct HclError {
    /// The line with the mistake. The first one is 1.
    pub line: usize,
    what: String,
}

/// Parses a file into an object. A repeated block becomes a list of objects.
///
/// Source: the HCL 1 specification, "Syntax".
///
/// # Errors
///
/// What is wrong, and in which line.
pub fn parse(text: &str) -> Result<Value, HclError> {
    Reader { rest: text, line: 1, depth: 0, is_strict: false }.body(None).map(Value::Object)
}

/// Like [`parse`], but an attribute that is set twice is an error, and not replaced.
///
/// # Errors
///
/// What is wrong, and in which line.
pub fn parse_strictly(text: &str) -> Result<Value, HclError> {
    Reader { rest: text, line: 1, depth: 0, is_strict: true }.body(None).map(Value::Object)
}

struct Reader<'a> {
    rest: &'a str,
    line: usize,
    depth: usize,
    is_strict: bool,
}

impl<'a> Reader<'a> {
    /// Reads entries up to and including `end`, or to the end of the text for `None`.
    fn body(&mut self, end: Option<char>) -> Result<Map<String, Value>, HclError> {
        let mut map = Map::new();
        loop {
            self.skip_blanks()?;
            match (self.peek(), end) {
                (Some(c), Some(end)) if c == end => {
                    self.bump(c);
                    return Ok(map);
                }
                (None, None) => return Ok(map),
                (None, Some(end)) => return Err(self.wrong(&format!("{end:?} is missing"))),
                (Some(','), _) if !map.is_empty() => self.bump(','),
                (Some(_), _) => self.entry(&mut map)?,
            }
        }
    }

    /// Reads one attribute (a key, `=` and a value) or one block (keys and an object).
    fn entry(&mut self, map: &mut Map<String, Value>) -> Result<(), HclError> {
        let first = self.key()?;
        let mut labels = Vec::new();
        loop {
            self.skip_blanks()?;
            match self.peek() {
                Some('=' | ':') if labels.is_empty() => {
                    self.bump('=');
                    let value = self.value()?;
                    return self.add(map, first, value);
                }
                Some('{') => {
                    let mut value = self.value()?;
                    for label in labels.into_iter().rev() {
                        value = Value::Object(Map::from_iter([(label, value)]));
                    }
                    return self.add(map, first, value);
                }
                Some('"') => labels.push(self.string()?),
                Some(c) if is_word(c) => labels.push(self.key()?),
                _ => return Err(self.wrong(&format!("{first:?} must be followed by '=' or '{{'"))),
            }
            if labels.len() > DEPTH_MAX {
                return Err(self.wrong("too many labels"));
            }
        }
    }

    fn add(&self, map: &mut Map<String, Value>, key: String, value: Value) -> Result<(), HclError> {
        let is_block = |it: &Value| it.is_object() || it.is_array();
        if self.is_strict && map.get(&key).is_some_and(|old| !is_block(old) || !is_block(&value)) {
            return Err(self.wrong(&format!("{key:?} is set twice")));
        }
        put(map, key, value);
        Ok(())
    }

    fn key(&mut self) -> Result<String, HclError> {
        match self.peek() {
            Some('"') => self.string(),
            Some(c) if is_word(c) => Ok(self.word().to_owned()),
            Some(c) => Err(self.wrong(&format!("expected a key, found {c:?}"))),
            None => Err(self.wrong("expected a key, found the end")),
        }
    }

    fn value(&mut self) -> Result<Value, HclError> {
        self.skip_blanks()?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.wrong(&format!("nested deeper than {DEPTH_MAX}")));
        }
        let value = match self.peek() {
            Some('"') => Value::String(self.string()?),
            Some('{') => {
                self.bump('{');
                Value::Object(self.body(Some('}'))?)
            }
            Some('[') => {
                self.bump('[');
                self.list()?
            }
            Some('<') => Value::String(self.heredoc()?),
            Some(c) if is_word(c) || c == '+' => self.scalar()?,
            Some(c) => return Err(self.wrong(&format!("expected a value, found {c:?}"))),
            None => return Err(self.wrong("expected a value, found the end")),
        };
        self.depth -= 1;
        Ok(value)
    }

    fn list(&mut self) -> Result<Value, HclError> {
        let mut items = Vec::new();
        loop {
            self.skip_blanks()?;
            match self.peek() {
                Some(']') => {
                    self.bump(']');
                    return Ok(Value::Array(items));
                }
                Some(_) => items.push(self.value()?),
                None => return Err(self.wrong("']' is missing")),
            }
            self.skip_blanks()?;
            match self.peek() {
                Some(',') => self.bump(','),
                Some(']') => {}
                _ => return Err(self.wrong("expected ',' or ']' in a list")),
            }
        }
    }

    fn scalar(&mut self) -> Result<Value, HclError> {
        let positive = self.peek() == Some('+');
        if positive {
            self.bump('+');
        }
        let mut word = self.word().to_owned();
        // Go prints 1000000.0 as 1e+06.
        if self.peek() == Some('+')
            && word.trim_start_matches('-').starts_with(is_digit)
            && word.ends_with(['e', 'E'])
        {
            self.bump('+');
            word.push_str(self.word());
        }
        match word.as_str() {
            "true" => Ok(Value::Bool(true)),
            "false" => Ok(Value::Bool(false)),
            digits if digits.starts_with('0') && digits.chars().all(is_digit) => number(digits)
                .map(Value::Number)
                .ok_or_else(|| self.wrong(&format!("{word} starts with 0 but is not octal"))),
            _ => number(&word)
                .map(Value::Number)
                .ok_or_else(|| self.wrong(&format!("{word:?} is not a value; put text in quotes"))),
        }
    }

    fn string(&mut self) -> Result<String, HclError> {
        self.bump('"');
        let mut text = String::new();
        loop {
            match self.peek() {
                None | Some('\n') => return Err(self.wrong("a string is not closed")),
                Some('"') => {
                    self.bump('"');
                    return Ok(text);
                }
                Some('\\') if self.escaped_byte().is_some() => text.push_str(&self.escaped_bytes()),
                Some('\\') => {
                    self.bump('\\');
                    text.push(self.escape()?);
                }
                Some('$') if self.rest.starts_with("${") => text.push_str(self.interpolation()?),
                Some(c) => {
                    self.bump(c);
                    text.push(c);
                }
            }
        }
    }

    /// Reads `${…}` in a string, up to the brace that closes it. The text is kept as it is, with
    /// quotes and escapes. Source: observed behaviour of HCL 1.
    fn interpolation(&mut self) -> Result<&'a str, HclError> {
        let mut open = 0_usize;
        for (at, c) in self.rest.char_indices() {
            match c {
                '{' => open += 1,
                '}' => open -= 1,
                _ => {}
            }
            if c == '}' && open == 0 {
                let (text, rest) = self.rest.split_at(at + 1);
                self.line += text.matches('\n').count();
                self.rest = rest;
                return Ok(text);
            }
        }
        Err(self.wrong("'}' is missing after '${'"))
    }

    /// The byte that the next four characters stand for, if they are like `\x41` or `\101`.
    fn escaped_byte(&self) -> Option<u8> {
        let digits = self.rest.strip_prefix('\\')?.get(..3).filter(|it| !it.contains('+'))?;
        let (digits, radix) = digits.strip_prefix('x').map_or((digits, 8), |hex| (hex, 16));
        u8::from_str_radix(digits, radix).ok()
    }

    /// Reads escaped bytes in a row as UTF-8. If they are no UTF-8, each is a character.
    fn escaped_bytes(&mut self) -> String {
        let mut bytes = Vec::new();
        while let Some(byte) = self.escaped_byte() {
            bytes.push(byte);
            self.rest = self.rest.get(4..).unwrap_or_default();
        }
        String::from_utf8(bytes)
            .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect())
    }

    fn escape(&mut self) -> Result<char, HclError> {
        let Some(c) = self.peek() else { return Err(self.wrong("a string is not closed")) };
        self.bump(c);
        let digits = match c {
            'n' => return Ok('\n'),
            't' => return Ok('\t'),
            'r' => return Ok('\r'),
            'a' => return Ok('\u{7}'),
            'b' => return Ok('\u{8}'),
            'f' => return Ok('\u{c}'),
            'v' => return Ok('\u{b}'),
            '"' | '\\' | '/' => return Ok(c),
            'x' => 2,
            'u' => 4,
            'U' => 8,
            _ => return Err(self.wrong(&format!("unknown escape \\{c}"))),
        };
        let code = self.rest.get(..digits).and_then(|hex| u32::from_str_radix(hex, 16).ok());
        let letter = code.and_then(char::from_u32);
        let letter = letter.ok_or_else(|| self.wrong(&format!("\\{c} needs {digits} digits")))?;
        self.rest = self.rest.get(digits..).unwrap_or_default();
        Ok(letter)
    }

    /// Reads a heredoc: `<<END`, lines, `END`. With `<<-END`, the common indentation is removed.
    fn heredoc(&mut self) -> Result<String, HclError> {
        let Some(head) = self.rest.strip_prefix("<<") else {
            return Err(self.wrong("expected a value, found '<'"));
        };
        let (mark, _) = head.split_once('\n').ok_or_else(|| self.wrong("<< is not closed"))?;
        let indented = mark.starts_with('-');
        let mark = mark.trim_start_matches('-').trim();
        if mark.is_empty() {
            return Err(self.wrong("<< needs a word after it"));
        }
        self.next_line();
        let mut lines = Vec::new();
        loop {
            if self.rest.is_empty() {
                return Err(self.wrong(&format!("<<{mark} is not closed")));
            }
            let line = self.rest.lines().next().unwrap_or_default();
            if line.trim() == mark {
                let blanks = line.len() - line.trim_start().len();
                self.rest = self.rest.get(blanks + mark.len()..).unwrap_or_default();
                break;
            }
            lines.push(line);
            self.next_line();
        }
        let blanks = |line: &&str| line.len() - line.trim_start().len();
        let common = lines.iter().map(blanks).min().filter(|_| indented).unwrap_or_default();
        let mut text = String::new();
        for line in lines {
            text.push_str(line.get(common..).unwrap_or(line));
            text.push('\n');
        }
        Ok(text)
    }

    fn skip_blanks(&mut self) -> Result<(), HclError> {
        loop {
            match self.peek() {
                Some(c) if c.is_whitespace() || c == '\u{feff}' => self.bump(c),
                Some('#') => self.next_line(),
                Some('/') if self.rest.starts_with("//") => self.next_line(),
                Some('/') if self.rest.starts_with("/*") => {
                    let Some(end) = self.rest.find("*/") else {
                        return Err(self.wrong("a comment is not closed"));
                    };
                    let (comment, rest) = self.rest.split_at(end + 2);
                    self.line += comment.matches('\n').count();
                    self.rest = rest;
                }
                _ => return Ok(()),
            }
        }
    }

    fn next_line(&mut self) {
        match self.rest.split_once('\n') {
            Some((_, rest)) => {
                self.rest = rest;
                self.line += 1;
            }
            None => self.rest = "",
        }
    }

    fn word(&mut self) -> &'a str {
        let end = self.rest.find(|c: char| !is_word(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    fn bump(&mut self, c: char) {
        self.line += usize::from(c == '\n');
        self.rest = self.rest.get(c.len_utf8()..).unwrap_or_default();
    }

    fn wrong(&self, what: &str) -> HclError {
        HclError { line: self.line, what: what.to_owned() }
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

fn is_digit(c: char) -> bool {
    c.is_ascii_digit()
}

/// Parses a number as Go does: decimal, hexadecimal (`0x2a`), octal (`052`), or with a fraction or
/// an exponent.
fn number(word: &str) -> Option<Number> {
    let bare = word.strip_prefix('-').unwrap_or(word);

    // HCL 1 has fewer forms than Go: no `0o`, no `0b`, and no `_` between digits.
    let is_hex = bare.starts_with("0x") || bare.starts_with("0X");
    if (is_hex && !bare.contains('_')) || bare.chars().all(is_digit) {
        match parse_integer(word) {
            Ok(whole) => return Some(whole.into()),
            Err(_) if bare.starts_with('0') => return None,
            // A decimal number that is too large becomes a float.
            Err(_) => {}
        }
    }

    if !bare.starts_with(|c: char| is_digit(c) || c == '.') {
        return None;
    }
    word.parse().ok().and_then(Number::from_f64)
}

/// Adds a value. If the key occurs more than once, its objects and the items of its lists are collected
/// in one list. For other values, the last one counts.
fn put(map: &mut Map<String, Value>, key: String, value: Value) {
    match (map.get_mut(&key), value) {
        (Some(Value::Array(items)), value @ Value::Object(_)) => items.push(value),
        (Some(one @ Value::Object(_)), value @ Value::Object(_)) => {
            *one = Value::Array(vec![one.take(), value]);
        }
        (Some(Value::Array(items)), Value::Array(more)) => items.extend(more),
        (Some(one @ Value::Object(_)), Value::Array(more)) => {
            *one = std::iter::once(one.take()).chain(more).collect();
        }
        (_, value) => drop(map.insert(key, value)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_the_syntax_of_consuls_files() {
        let table = [
            ("", json!({})),
            ("a = 1 b = -2.5, c = 1e3 d=0x10", json!({"a": 1, "b": -2.5, "c": 1000.0, "d": 16})),
            (
                "a = true\nb = false # x\n// y\n/* z\n */ c = \"\"",
                json!({"a": true, "b": false, "c": ""}),
            ),
            ("ttl { \"db*\" = \"3s\" web = \"1s\" }", json!({"ttl": {"db*": "3s", "web": "1s"}})),
            ("\"a\" = [1, \"x\", [], {b = 2},]", json!({"a": [1, "x", [], {"b": 2}]})),
            ("s { n = 1 } s { n = 2 } s { n = 3 }", json!({"s": [{"n": 1}, {"n": 2}, {"n": 3}]})),
            ("s \"web\" \"x\" { n = 1 }", json!({"s": {"web": {"x": {"n": 1}}}})),
            ("a = 1 a = 2", json!({"a": 2})),
            ("a = [1] a = [] a = [2, 3]", json!({"a": [1, 2, 3]})),
            (
                "s { n = 1 } s = [{ n = 2 }] s { n = 3 }",
                json!({"s": [{"n": 1}, {"n": 2}, {"n": 3}]}),
            ),
            (r#"a = "q\"\\\n\u00e9${x}""#, json!({"a": "q\"\\\né${x}"})),
            (
                r#"a = "test -d ${DATA:-"/srv"}" b = "${x {"}"} \"q\"}" c = "$5 {""#,
                json!({"a": r#"test -d ${DATA:-"/srv"}"#, "b": r#"${x {"}"} "q"}"#, "c": "$5 {"}),
            ),
            ("a = \"${x\n\\d}\"\nb = 1", json!({"a": "${x\n\\d}", "b": 1})),
            (
                "a = 0x2a b = 0X2A c = 052 d = -052 e = -0x1 f = 0 g = 00 h = 010.5 i = 1e+06",
                json!({"a": 42, "b": 42, "c": 42, "d": -42, "e": -1, "f": 0, "g": 0, "h": 10.5,
                    "i": 1e6}),
            ),
            ("a = <<E\n  one\n two\nE\nb = 1", json!({"a": "  one\n two\n", "b": 1})),
            ("a = <<-E\n  one\n   two\n  E\n", json!({"a": "one\n two\n"})),
        ];
        for (text, value) in table {
            assert_eq!(parse(text).as_ref(), Ok(&value), "{text}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        let table = [
            ("a", "line 1: \"a\" must be followed by '=' or '{'"),
            ("a = 1\nb {", "line 2: '}' is missing"),
            ("a = \"x", "line 1: a string is not closed"),
            ("\n\na = x", "line 3: \"x\" is not a value; put text in quotes"),
            ("a = 080", "line 1: 080 starts with 0 but is not octal"),
            ("a = 0x-5", "line 1: \"0x-5\" is not a value; put text in quotes"),
            ("a = 0x", "line 1: \"0x\" is not a value; put text in quotes"),
            ("a = \"\n\"", "line 1: a string is not closed"),
            ("a = \"${x\"\nb = 1", "line 1: '}' is missing after '${'"),
            ("a = \"${\n}\"\nb", "line 3: \"b\" must be followed by '=' or '{'"),
            ("a = [1 2]", "line 1: expected ',' or ']' in a list"),
            ("a = }", "line 1: expected a value, found '}'"),
            ("= 1", "line 1: expected a key, found '='"),
            ("a = \"\\q\"", "line 1: unknown escape \\q"),
            ("/* a", "line 1: a comment is not closed"),
            ("a = <<E\nb", "line 2: <<E is not closed"),
        ];
        for (text, error) in table {
            assert_eq!(parse(text).unwrap_err().to_string(), error, "{text}");
        }
        let deep = format!("a = {}", "[".repeat(DEPTH_MAX + 1));
        assert!(parse(&deep).unwrap_err().to_string().contains("nested deeper"));
    }

    #[test]
    fn numbers_have_only_the_forms_of_hcl_1() {
        for (word, wanted) in [("42", 42), ("0", 0), ("052", 42), ("0X2a", 42), ("-0x2a", -42)] {
            assert_eq!(number(word), Some(wanted.into()), "{word}");
        }
        for (word, wanted) in [("01.5", 1.5), ("1e3", 1e3), ("10000000000000000000", 1e19)] {
            assert_eq!(number(word), Number::from_f64(wanted), "{word}");
        }
        for word in ["", "-", "08", "0x", "0o52", "0b1", "4_2", "0x2_a", "+1", "inf"] {
            assert_eq!(number(word), None, "{word}");
        }
    }
}
