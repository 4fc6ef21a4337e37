//! Compiles regular expressions in Go's syntax, which clients of Consul use in filters and templates.
//!
//! The `regex` crate and Go's `regexp` both follow RE2 and run in linear time. Where their syntax
//! differs, the pattern is translated: in Go, `\d \s \w \b` match only ASCII, `\Q…\E` quotes text,
//! a brace that doesn't begin a repetition is an ordinary character, and brackets have no nested
//! brackets or set operations.
//! Source: Go package regexp/syntax, "Syntax".

use std::fmt::Write as _;

use regex::{Regex, RegexBuilder};

use crate::go_format::GoError;

/// [`compile_go_regex`] with a text as its error.
///
/// # Errors
///
/// The text of that function's error.
#[deprecated(note = "use `compile_go_regex`")]
pub fn go_regex(pattern: &str, bytes_max: usize) -> Result<Regex, String> {
    Ok(compile_go_regex(pattern, bytes_max)?)
}

/// Compiles a pattern. Its compiled form takes at most `bytes_max` bytes.
///
/// # Errors
///
/// The text says what is wrong in one line, with Go's words for the most frequent mistakes.
pub fn compile_go_regex(pattern: &str, bytes_max: usize) -> Result<Regex, GoError> {
    let built = RegexBuilder::new(&translate(pattern))
        .size_limit(bytes_max)
        .dfa_size_limit(bytes_max)
        .build();
    built.map_err(|error| {
        let text = error.to_string();
        let line = text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
        GoError::Invalid(match line.trim().trim_start_matches("error: ") {
            "unclosed group" => "missing closing )".to_owned(),
            "unopened group" => "unexpected )".to_owned(),
            other => other.to_owned(),
        })
    })
}

/// The characters of a class such as `\d`, as they are written inside brackets.
fn class(letter: char) -> Option<&'static str> {
    match letter.to_ascii_lowercase() {
        'd' => Some("0-9"),
        's' => Some(r"\t\n\x0C\r "),
        'w' => Some("0-9A-Za-z_"),
        _ => None,
    }
}

/// Translates a pattern to the syntax of the `regex` crate.
fn translate(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len() + 8);
    let mut rest = pattern;
    while let Some(sign) = rest.chars().next() {
        rest = rest.get(sign.len_utf8()..).unwrap_or_default();
        match sign {
            '\\' => rest = escape(rest, &mut out),
            '[' => rest = brackets(rest, &mut out),
            '{' if !repeats(rest) => out.push_str(r"\{"),
            other => out.push(other),
        }
    }
    out
}

/// Whether the text after a `{` makes it a repetition: `n}`, `n,}` or `n,m}`.
fn repeats(rest: &str) -> bool {
    let Some((counts, _)) = rest.split_once('}') else { return false };
    let (low, high) = counts.split_once(',').unwrap_or((counts, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    !low.is_empty() && digits(low) && digits(high)
}

/// Translates an escape outside of brackets. `rest` begins after the backslash. Returns the rest of
/// the pattern.
fn escape<'a>(rest: &'a str, out: &mut String) -> &'a str {
    let Some(sign) = rest.chars().next() else {
        out.push('\\');
        return rest;
    };
    let after = rest.get(sign.len_utf8()..).unwrap_or_default();
    match sign {
        'Q' => {
            let (literal, after) = after.split_once(r"\E").unwrap_or((after, ""));
            out.push_str(&regex::escape(literal));
            return after;
        }
        'b' => out.push_str(r"(?-u:\b)"),
        'B' => out.push_str(r"(?-u:\B)"),
        '<' | '>' => out.push(sign),
        letter => match class(letter) {
            Some(inside) => {
                out.push_str(if letter.is_ascii_uppercase() { "[^" } else { "[" });
                out.push_str(inside);
                out.push(']');
            }
            None => return braced(letter, after, out),
        },
    }
    after
}

/// Translates an escape for which the caller has no rule, such as `\x{1F600}` or `\p{Greek}`. The
/// negation `\p{^Greek}` becomes `\P{Greek}`. Returns the rest of the pattern.
fn braced<'a>(letter: char, after: &'a str, out: &mut String) -> &'a str {
    if let Some((code, after)) = octal(letter, after) {
        write!(out, "\\x{{{code:x}}}").expect("writing to a string does not fail");
        return after;
    }
    let braces = after.strip_prefix('{').filter(|_| matches!(letter, 'x' | 'p' | 'P'));
    let Some((name, after)) = braces.and_then(|inside| inside.split_once('}')) else {
        out.extend(['\\', letter]);
        return after;
    };
    let (letter, name) = match (letter, name.strip_prefix('^')) {
        ('p', Some(name)) => ('P', name),
        ('P', Some(name)) => ('p', name),
        (letter, _) => (letter, name),
    };
    out.extend(['\\', letter]);
    out.extend(["{", name, "}"]);
    after
}

/// Parses an octal escape such as `\0` or `\101`, and returns its value and the rest of the
/// pattern. One digit from 1 to 7 alone would be a reference to a group, which Go doesn't have.
fn octal(first: char, rest: &str) -> Option<(u32, &str)> {
    let first = first.to_digit(8)?;
    let more = rest.bytes().take(2).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
    if first != 0 && more == 0 {
        return None;
    }
    let (digits, rest) = rest.split_at(more);
    let digits = digits.chars().filter_map(|digit| digit.to_digit(8));
    Some((digits.fold(first, |value, digit| value * 8 + digit), rest))
}

/// Translates a class in brackets. `rest` begins after the `[`. Returns the rest of the pattern
/// after the `]`.
fn brackets<'a>(mut rest: &'a str, out: &mut String) -> &'a str {
    out.push('[');
    for first in ['^', ']'] {
        if let Some(after) = rest.strip_prefix(first) {
            if first == ']' {
                out.push('\\');
            }
            out.push(first);
            rest = after;
        }
    }
    let mut before = ' ';
    while let Some(sign) = rest.chars().next() {
        let named = rest.strip_prefix("[:").and_then(|inside| inside.split_once(":]"));
        if let Some((name, after)) = named {
            out.extend(["[:", name, ":]"]);
            (before, rest) = (' ', after);
            continue;
        }
        rest = rest.get(sign.len_utf8()..).unwrap_or_default();
        match sign {
            ']' => {
                out.push(']');
                return rest;
            }
            '\\' => {
                let Some(letter) = rest.chars().next() else {
                    out.push('\\');
                    return rest;
                };
                rest = rest.get(letter.len_utf8()..).unwrap_or_default();
                match class(letter) {
                    Some(inside) if letter.is_ascii_uppercase() => {
                        out.extend(["[^", inside, "]"]);
                    }
                    Some(inside) => out.push_str(inside),
                    None => rest = braced(letter, rest, out),
                }
                // After a class, `-` is an ordinary character.
                let is_class = class(letter).is_some() || matches!(letter, 'p' | 'P');
                before = if is_class { '-' } else { ' ' };
                continue;
            }
            '[' | '&' | '~' => out.extend(['\\', sign]),
            '-' if before == '-' => out.push_str(r"\-"),
            other => out.push(other),
        }
        before = sign;
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 1 << 20;

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, text, want) in [
            ("^web-[0-9]+$", "web-12", true),
            (r"^\d$", "\u{663}", false),
            (r"^\w+$", "a_1", true),
            (r"^\w$", "\u{e9}", false),
            (r"\bweb\b", "a web b", true),
            (r"a\Bb", "ab", true),
            (r"^[\d.]+$", "1.2", true),
            (r"^[\w-.]+$", "a-b.c", true),
            (r"^[\s-_]$", "A", false),
            (r"^[\D]+$", "ab", true),
            (r"^[^\s]$", " ", false),
            (r"^[[a]$", "[", true),
            ("^[a&&b]+$", "&ab", true),
            ("^[]a]+$", "a]", true),
            ("^[[:alpha:]]+$", "ab", true),
            ("^[+--]+$", "+,-", true),
            (r"^\Qa.b\E$", "a.b", true),
            (r"^\Qa.b\E$", "axb", false),
            (r"\<a\>", "<a>", true),
            ("^a{,2}$", "a{,2}", true),
            ("^a{1,2}$", "aa", true),
            ("^{x}$", "{x}", true),
            (r"^\x{1F600}\x41$", "\u{1f600}A", true),
            (r"^\p{Greek}\P{Greek}\pL$", "\u{3b1}ab", true),
            (r"^\p{^Greek}[\P{^Greek}]$", "a\u{3b1}", true),
            (r"^[\x{41}-\x{43}\p{Greek}]+$", "AC\u{3b1}", true),
            (r"^\x41{2}$", "AA", true),
            (r"^\101\0601[\102-\103]$", "A01C", true),
            (r"^\0$", "\0", true),
            ("a.b", "a\nb", false),
            ("(?s)a.b", "a\nb", true),
            ("(?i)WEB", "web", true),
            ("(?P<n>x)", "x", true),
            ("", "anything", true),
        ] {
            let built = compile_go_regex(pattern, BYTES_MAX)
                .unwrap_or_else(|why| panic!("{pattern}: {why}"));
            assert_eq!(built.is_match(text), want, "{pattern} {text}");
        }
    }

    #[test]
    fn errors_of_invalid_patterns_have_one_line() {
        for pattern in ["[", "(?=x)", "a)", "*", r"\", r"[\", r"\1", "x{100}{100}{100}{100}"] {
            let why = compile_go_regex(pattern, BYTES_MAX).unwrap_err().to_string();
            assert!(!why.is_empty() && !why.contains('\n'), "{pattern}: {why}");
        }
    }
}
