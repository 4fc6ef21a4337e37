//! Keeps the values of secrets from a token that only reads (pure).
//!
//! What merely quotes the settings of a container, such as an error of its Engine, is dropped as a whole; see
//! [`redact`]. A [`Mask`] is for the rest, which a reader can't do without: logs, names of images, routes.
//! It replaces each byte of a known value with `*`, so the frames of a log keep their lengths.
//!
//! It finds a value as it is, and as a quoted string has it. It can't find one that a program has encoded in another way.

use std::collections::BTreeSet;

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use ipnet::IpNet;
use serde_json::{Map, Value};

use crate::reasons::stored;
use crate::redact;
use crate::saved_logs::{LogQuery, SavedLog};
use crate::secrets::Secrets;

/// The length of a PIN. A shorter value would match ordinary words and numbers, whose gaps would then show it.
pub const MASKED_BYTES_MIN: usize = 4;
/// A longer line of a value is searched for in pieces of this length, so that a stream holds back little.
const PIECE_BYTES: usize = 256;
/// Only so many of the first bytes of a value are searched for. Any private key is shorter.
const VALUE_BYTES_MAX: usize = 16 << 10;
/// The fields of views below which even a plain word is the user's text, and not a name or a variant.
const FREE_FIELDS: [&str; 4] = ["options", "constraints", "before", "after"];

/// Finds the values of some secrets in texts.
pub struct Mask {
    /// `None` if there are too many values. Then nothing may be shown.
    finder: Option<AhoCorasick>,
}

impl std::fmt::Debug for Mask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mask").finish_non_exhaustive()
    }
}

impl Mask {
    /// The mask for all these values. Each line counts by itself, because a log has a header before each line.
    pub fn new(all: &[Secrets]) -> Self {
        let mut pieces = BTreeSet::new();
        for secret in all.iter().flat_map(|secrets| secrets.secrets.values()) {
            let value = &secret.value[..secret.value.len().min(VALUE_BYTES_MAX)];
            let lines = value.split(|byte| matches!(byte, b'\n' | b'\0')).map(<[u8]>::trim_ascii);
            for line in lines.filter(|line| line.len() >= MASKED_BYTES_MIN) {
                let quoted = Value::from(String::from_utf8_lossy(line)).to_string();
                for form in [line, &quoted.as_bytes()[1..quoted.len() - 1]] {
                    pieces.extend(
                        form.as_chunks::<PIECE_BYTES>().0.iter().map(|piece| piece.to_vec()),
                    );
                    pieces.insert(form[form.len().saturating_sub(PIECE_BYTES)..].to_vec());
                }
            }
        }

        // The other kinds are faster, but take much longer to build.
        let kind = Some(AhoCorasickKind::NoncontiguousNFA);
        Self { finder: AhoCorasick::builder().kind(kind).build(pieces).ok() }
    }

    /// Returns the bytes without the values.
    fn bytes(&self, bytes: &[u8]) -> Vec<u8> {
        let Some(finder) = &self.finder else { return vec![b'*'; bytes.len()] };
        let mut masked = bytes.to_vec();
        for found in finder.find_overlapping_iter(bytes) {
            masked[found.range()].fill(b'*');
        }
        masked
    }

    /// Returns a text without the values.
    pub fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.bytes(text.as_bytes())).into_owned()
    }

    /// Takes out of an answer of the API what a reader may not see. Names and variants stay, because clients act on them,
    /// and an imported `.env` may well have the name of a service or a host.
    pub fn view(&self, view: &mut Value) {
        self.part_of_view(view, false);
    }

    fn part_of_view(&self, part: &mut Value, is_free: bool) {
        match part {
            Value::String(text) if is_structure(text, is_free) => {}
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => {
                for item in items {
                    self.part_of_view(item, is_free);
                }
            }
            Value::Object(fields) => {
                stored::redact_fields(fields);
                for (name, mut field) in std::mem::take(fields) {
                    match (name.as_str(), &mut field) {
                        ("error", Value::String(error)) => *error = redact::cause(error).to_owned(),
                        // A host has cut these lines, perhaps in the middle of a value.
                        ("last_lines", Value::Array(lines)) => lines.clear(),
                        // The test of a backup is the only command outside of a template.
                        ("command", Value::Array(words)) => *words = vec!["***".into()],
                        // The options of networks and routes may also have values from `.env`, which no mask knows.
                        ("labels" | "headers" | "request_headers", Value::Object(pairs))
                            if is_free =>
                        {
                            hide_texts(pairs);
                        }
                        _ => {
                            let is_free = is_free || FREE_FIELDS.contains(&name.as_str());
                            self.part_of_view(&mut field, is_free);
                        }
                    }
                    let name = if is_structure(&name, false) { name } else { self.text(&name) };
                    fields.insert(name, field);
                }
            }
            _ => {}
        }
    }

    /// Masks a log that a host has sent for [`LogQuery::without_search`], and then applies the reader's search.
    pub fn saved_log(&self, log: &mut SavedLog, query: &LogQuery) {
        for line in &mut log.lines {
            line.text = self.text(&line.text);
        }
        log.lines.retain(|line| line.text.to_lowercase().contains(&query.search));

        let older = log.lines.len().saturating_sub(query.shown.unwrap_or(usize::MAX));
        log.lines.drain(..older);
    }
}

fn hide_texts(pairs: &mut Map<String, Value>) {
    for value in pairs.values_mut().filter(|value| value.is_string()) {
        *value = "***".into();
    }
}

/// Whether a client may decode this text, or use it as a name.
fn is_structure(text: &str, is_free: bool) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    !is_free && text.bytes().all(is_plain) || text.parse::<IpNet>().is_ok()
}

impl LogQuery {
    /// The query for a host on behalf of a reader, who could guess a value letter by letter if the host searched.
    #[must_use]
    pub fn without_search(&self) -> Self {
        let shown = if self.search.is_empty() { self.shown } else { None };
        Self { search: String::new(), shown, ..self.clone() }
    }
}

/// Masks a log that arrives in parts, which may end in the middle of a value.
#[derive(Debug)]
pub struct MaskedStream {
    mask: Mask,
    /// The last bytes of the unfinished line, as they have arrived and as they will be sent.
    held: Vec<u8>,
    held_masked: Vec<u8>,
}

impl MaskedStream {
    /// Begins a stream.
    pub fn new(mask: Mask) -> Self {
        Self { mask, held: Vec::new(), held_masked: Vec::new() }
    }

    /// Takes the next part, and returns what can be sent. That includes all complete lines.
    pub fn push(&mut self, part: &[u8]) -> Vec<u8> {
        self.held.extend_from_slice(part);
        let mut masked = self.mask.bytes(&self.held);
        for (byte, earlier) in masked.iter_mut().zip(&self.held_masked) {
            if *earlier == b'*' {
                *byte = b'*';
            }
        }

        let longest = self.mask.finder.as_ref().map_or(0, AhoCorasick::max_pattern_len);
        let line_start = self.held.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let complete = line_start.max(masked.len().saturating_sub(longest));
        self.held.drain(..complete);
        self.held_masked = masked.split_off(complete);
        masked
    }

    /// Returns the rest, at the end of the stream.
    pub fn finish(self) -> Vec<u8> {
        self.held_masked
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::saved_logs::SavedLine;
    use crate::secrets::Secret;

    fn mask(values: &[&str]) -> Mask {
        let secret = |value: &&str| {
            ((*value).to_owned(), Secret { value: value.as_bytes().to_vec(), ..Secret::default() })
        };
        Mask::new(&[Secrets { secrets: values.iter().map(secret).collect() }])
    }

    #[test]
    fn a_stream_shows_no_value_wherever_its_parts_end() {
        let long = (0..200).map(|number| number.to_string()).collect::<String>();
        let values =
            ["hunter2\n", "ter2-and-more", "line one\r\nline two", "a\"quote", "5432", "pw", &long];
        let log = format!("pw=hunter2-and-more\nline two\n{{\"a\\\"quote\":5432}} {long} hunter2");
        let stars = "*".repeat(long.len());
        let expected =
            format!("pw=****************\n********\n{{\"********\":****}} {stars} *******");
        for length in [1, 2, 5, 11, 300, log.len()] {
            let mut stream = MaskedStream::new(mask(&values));
            let mut sent: Vec<_> =
                log.as_bytes().chunks(length).flat_map(|part| stream.push(part)).collect();
            sent.extend(stream.finish());
            assert_eq!(String::from_utf8(sent).unwrap(), expected, "parts of {length}");
        }

        assert_eq!(MaskedStream::new(mask(&values)).push(b"at once\n"), b"at once\n");
        assert_eq!(MaskedStream::new(mask(&[])).push(b"prompt: "), b"prompt: ");
    }

    #[test]
    fn a_view_loses_errors_and_values_and_keeps_its_names() {
        let mut view = json!({
            "report": {"error": "exec: \"of-dot-env\": permission denied", "last_lines": ["hunt"]},
            "failure": "db-1 was refused: of-dot-env", "failure_details": {"before_error": "db-1 was refused: "},
            "routes": [{"path": "/hook/hunter2", "options": {"server_name": "hunter2", "headers": {"X-Key": "of-dot-env"}}}],
            "upkeep": {"backup": {"test": {"command": ["check", "of-dot-env"]}}},
            "unreachable": {"https://a.b/hunter2": null},
            "postgres": {"service": "postgres", "phase": "running", "subnet": "10.0.0.0/24"},
        });
        let kept = view["postgres"].clone();
        mask(&["hunter2", "postgres", "running", "10.0.0.0/24"]).view(&mut view);

        let text = view.to_string();
        assert!(!text.contains("hunt") && !text.contains("of-dot-env"), "{text}");
        assert_eq!(view["report"]["error"], "permission denied");
        assert_eq!(view["routes"][0]["path"], "/hook/*******");
        assert_eq!(view["postgres"], kept);
    }

    #[test]
    fn a_search_of_saved_logs_tells_nothing_of_a_value() {
        for (search, expected) in [("pw=h", ""), ("pw=", "PW=*******"), ("", "other")] {
            let query =
                LogQuery { search: search.to_owned(), shown: Some(1), ..LogQuery::default() };
            assert_eq!(query.without_search().search, "");

            let line = |text: &str| SavedLine { text: text.to_owned(), ..SavedLine::default() };
            let mut log =
                SavedLog { lines: ["PW=hunter2", "other"].map(line).into(), ..SavedLog::default() };
            mask(&["hunter2"]).saved_log(&mut log, &query);
            assert_eq!(log.lines.into_iter().map(|line| line.text).collect::<String>(), expected);
        }
    }
}
