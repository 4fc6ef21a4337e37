//! Reads `.env` and the files of `env_file` and `label_file`.
//!
//! The messages never quote a value, because these files hold passwords.

use super::interpolate::interpolate;
use crate::context::{Context, Source};
use crate::{Error, Mapping, Place};

/// What a variable costs in memory beside its text, in bytes.
const VARIABLE_OVERHEAD: usize = 100;

/// Adds a file's variables to `variables`. In values, those of `outer` win over earlier lines.
pub(crate) fn parse(
    source: &Source,
    outer: &[&Mapping],
    variables: &mut Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    check_line_ends(source)?;
    let mut cursor = Cursor { rest: &source.text, line: 1 };
    while cursor.skip_to_statement() {
        let place = source.place.at_line(cursor.line);
        let (name, has_value) = cursor.name(&place)?;
        let value = if has_value {
            let (text, expands) = cursor.value(&place)?;
            let scopes: Vec<_> = outer.iter().copied().chain([&*variables]).collect();
            Some(if expands { interpolate(&text, &scopes, &place, context)? } else { text })
        } else {
            inherit(name, outer)
        };
        if let Some(value) = value {
            context.spend(0, VARIABLE_OVERHEAD + value.len(), &place)?;
            variables.insert(name.to_owned(), value);
        }
    }
    Ok(())
}

/// Adds the variables of a file with `format: raw`, whose values are taken as they stand.
pub(crate) fn parse_raw(
    source: &Source,
    outer: &[&Mapping],
    variables: &mut Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    check_line_ends(source)?;
    for (index, line) in source.text.lines().map(str::trim_start).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let place = source.place.at_line(index + 1);
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, inherit(line, outer)),
        };
        if name.is_empty() || name.contains([' ', '\t']) {
            return Err(place.error("the name is empty or has a space; write NAME=value"));
        }
        if let Some(value) = value {
            context.spend(0, VARIABLE_OVERHEAD + value.len(), &place)?;
            variables.insert(name.to_owned(), value);
        }
    }
    Ok(())
}

/// Refuses the line ends of old Macs, with which the whole file would become one value.
fn check_line_ends(source: &Source) -> Result<(), Error> {
    if !source.text.contains('\n') && source.text.trim_end().contains('\r') {
        return Err(source.place.error("the lines end with CR alone; save the file with LF"));
    }
    Ok(())
}

fn inherit(name: &str, outer: &[&Mapping]) -> Option<String> {
    outer.iter().find_map(|scope| scope.get(name)).cloned()
}

fn is_blank(c: char) -> bool {
    matches!(c, '\t' | '\u{b}' | '\u{c}' | '\r' | ' ' | '\u{85}' | '\u{a0}')
}

struct Cursor<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Cursor<'a> {
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn take_until(&mut self, is_end: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(is_end).unwrap_or(self.rest.len()))
    }

    /// Skips space and comments, and returns whether anything is left.
    fn skip_to_statement(&mut self) -> bool {
        loop {
            self.take_until(|c| !c.is_whitespace());
            if !self.rest.starts_with('#') {
                return !self.rest.is_empty();
            }
            self.take_until(|c| c == '\n');
        }
    }

    /// Reads a name, and returns whether a value follows.
    fn name(&mut self, place: &Place) -> Result<(&'a str, bool), Error> {
        if let Some(rest) = self.rest.strip_prefix("export").filter(|r| r.starts_with(is_blank)) {
            self.rest = rest;
        }
        let name = self.take_until(|c| "=:\n".contains(c)).trim_matches(is_blank);
        let is_wrong = |c: &char| !c.is_alphanumeric() && !"_.-[]".contains(*c);
        if let Some(wrong) = name.chars().find(is_wrong) {
            return Err(place.error(format!(
                "a variable's name can't have {wrong:?}; write NAME=value, begin a comment with \
                 #, and put a value of several lines in quotes"
            )));
        }
        let has_value = self.rest.starts_with(['=', ':']);
        if has_value {
            self.take(1);
            self.take_until(|c| !is_blank(c));
        }
        Ok((name, has_value))
    }

    /// Reads a value, and returns whether variables in it are expanded.
    fn value(&mut self, place: &Place) -> Result<(String, bool), Error> {
        let Some(quote) = self.rest.chars().next().filter(|c| "\"'".contains(*c)) else {
            let line = self.take_until(|c| c == '\n');
            let value = line.split_once(" #").map_or(line, |(value, _)| value);
            return Ok((value.trim_end().to_owned(), true));
        };
        let mut value = String::new();
        let mut chars = self.rest.char_indices().skip(1);
        while let Some((at, c)) = chars.next() {
            if c == quote {
                self.take(at + 1);
                return Ok(if quote == '"' { (unescape(&value), true) } else { (value, false) });
            }
            if c != '\\' {
                value.push(c);
            } else if let Some((_, escaped)) = chars.next() {
                value.extend((escaped != quote).then_some('\\'));
                value.push(escaped);
            }
        }
        Err(place.error(format!("the value's quote is never closed; add {quote} at its end")))
    }
}

/// Resolves the escapes of a value in double quotes. `\$` becomes `$$`, for the interpolation.
fn unescape(mut text: &str) -> String {
    let mut output = String::new();
    while let Some((before, after)) = text.split_once('\\') {
        output.push_str(before);
        let mut chars = after.chars();
        let escaped = chars.next();
        text = chars.as_str();
        match escaped {
            Some('a') => output.push('\u{7}'),
            Some('b') => output.push('\u{8}'),
            Some('f') => output.push('\u{c}'),
            Some('n') => output.push('\n'),
            Some('r') => output.push('\r'),
            Some('t') => output.push('\t'),
            Some('v') => output.push('\u{b}'),
            Some('$') => output.push_str("$$"),
            Some('\\') => output.push('\\'),
            Some('0') => {
                let digits = text.split_at_checked(3).filter(|_| !text.starts_with('+'));
                match digits.and_then(|(d, rest)| Some((u8::from_str_radix(d, 8).ok()?, rest))) {
                    Some((byte, rest)) => {
                        output.push(char::from(byte));
                        text = rest;
                    }
                    None => output.push('\\'),
                }
            }
            other => output.extend(['\\'].into_iter().chain(other)),
        }
    }
    output + text
}
