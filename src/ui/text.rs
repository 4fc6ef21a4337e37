//! Texts for people, and the parameters of links.
#![expect(clippy::cast_precision_loss, reason = "people read these numbers")]

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use base64::Engine as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use sha2::{Digest as _, Sha256};
pub(crate) use units::size::on_page as bytes;

/// The length after which a text in a list is cut, in bytes of HTML.
const BYTES_MAX: usize = 400;
const QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/');

/// A text in which no character acts: controls and marks of direction are visible. Templates escape the rest.
#[derive(Clone, Debug, Default)]
pub(crate) struct Text {
    shown: String,
    /// Its length in HTML.
    bytes: usize,
}

impl Text {
    /// A text that keeps its lines, cut after so many bytes of HTML.
    pub(crate) fn lines(text: &str, most: usize) -> Self {
        let (mut shown, mut escapes, mut chars) = (String::new(), 0, text.chars().peekable());
        while shown.len() + escapes < most {
            match chars.next() {
                None => break,
                Some('\r') if chars.peek() == Some(&'\n') => {}
                Some(it @ ('\n' | '\t')) => shown.push(it),
                Some(it @ '\0'..='\x1f') => shown.extend(char::from_u32(0x2400 + u32::from(it))),
                Some(it) if it.is_control() || is_mark(it) => {
                    write!(shown, "⟨U+{:04X}⟩", u32::from(it)).expect("a String takes all");
                }
                Some(it) => {
                    escapes += if "\"'&<>".contains(it) { "&#34".len() } else { 0 };
                    shown.push(it);
                }
            }
        }
        shown.extend(chars.next().map(|_| '…'));
        Self { bytes: shown.len() + escapes, shown }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shown.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes
    }
}

/// Whether a character changes the direction of a text, or breaks its line, without being seen.
fn is_mark(it: char) -> bool {
    matches!(it, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

impl<T: AsRef<str>> From<T> for Text {
    fn from(text: T) -> Self {
        Self::lines(text.as_ref(), BYTES_MAX)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.shown)
    }
}

/// Removes the sequences that only colour a terminal.
pub(crate) fn without_colours(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|sign: char| sign.is_ascii_digit() || sign == ';');
        plain.extend(rest.strip_prefix('m').map_or(["\x1b[", part], |rest| ["", rest]));
    }
    plain
}

/// A hash that fits into a header, a cookie and an id.
pub(crate) fn digest(text: &str) -> String {
    base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(&Sha256::digest(text)[..18])
}

/// Parameters as they stand in a URL.
pub fn encode_query(query: &[(&str, &str)]) -> String {
    let pair =
        |(name, value): &(&str, &str)| format!("{name}={}", utf8_percent_encode(value, QUERY));
    query.iter().map(pair).collect::<Vec<_>>().join("&")
}

/// The parameters of a URL, or the fields of a form.
pub fn decode_query(query: &[u8]) -> BTreeMap<String, String> {
    let decode = |part: Option<&[u8]>| {
        let part = part.unwrap_or_default().iter();
        let spaced: Vec<_> = part.map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        percent_decode(&spaced).decode_utf8_lossy().into_owned()
    };
    let pairs = query.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.splitn(2, |byte| *byte == b'='));
    pairs.map(|mut pair| (decode(pair.next()), decode(pair.next()))).collect()
}

/// A relative link. Empty parameters are left out.
pub(crate) fn url(page: &str, query: &[(&str, &str)]) -> String {
    let given: Vec<_> = query.iter().copied().filter(|(_, value)| !value.is_empty()).collect();
    let mark = if given.is_empty() { "" } else { "?" };
    format!("./{page}{mark}{}", encode_query(&given))
}

/// The link to the page of a thing with a name.
pub(crate) fn named(page: &str, name: &str) -> String {
    url(page, &[("name", name)])
}

/// Such as `1 host` and `3 hosts`.
pub(crate) fn count(number: usize, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

pub(crate) fn list<T: AsRef<str>>(all: impl IntoIterator<Item = T>) -> String {
    all.into_iter().map(|item| item.as_ref().to_owned()).collect::<Vec<_>>().join(", ")
}

/// Thousandths of a processor, as `docker stats` counts: one processor is 100 %.
pub(crate) fn processor(millicpus: u64) -> String {
    format!("{:.1} %", millicpus as f64 / 10.0)
}

/// A time in seconds since 1970, such as `5 min ago`.
pub(crate) fn ago(at: u64) -> String {
    match base::time::wall_seconds().saturating_sub(at) / 60 {
        0 => "just now".to_owned(),
        minutes @ ..120 => format!("{minutes} min ago"),
        minutes @ ..2880 => format!("{} hours ago", minutes / 60),
        minutes => format!("{} days ago", minutes / 1440),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_act_become_visible_and_long_texts_are_cut() {
        let shown = Text::from("a\x1b[2J\u{202e}b\u{9b}\r\n\tשלום\0").to_string();
        assert_eq!(shown, "a␛[2J⟨U+202E⟩b⟨U+009B⟩\n\tשלום␀");
        assert_eq!(Text::lines("ä<ü", 7).to_string(), "ä<…");
        assert_eq!(without_colours("\x1b[1;31mred\x1b[m \x1b[2Jmore"), "red \x1b[2Jmore");
    }

    #[test]
    fn any_name_survives_a_link() {
        for name in ["a&b=c", "100% +", "../x//y#z", "\n\u{202e}ü"] {
            let link = named("key", name);
            assert_eq!(decode_query(link.strip_prefix("./key?").unwrap().as_bytes())["name"], name);
        }
    }
}
