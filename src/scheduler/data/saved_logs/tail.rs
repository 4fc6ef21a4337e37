//! Collects the last lines of a log from the parts that an Engine sends.

use std::collections::VecDeque;

use engines::logs::split_log_time;
use fleet_types::saved_logs::SavedLine;

/// The number of lines that the Engine is asked for.
pub const LINES_MAX: usize = 5000;
/// Maximum size of the encoded lines of one container, in bytes. They have to fit into one answer.
const BYTES_MAX: usize = 512 << 10;
/// A longer line is cut, in bytes.
const LINE_BYTES_MAX: usize = 64 << 10;

/// The last lines of a log, collected from the parts of its stream.
#[derive(Default)]
pub struct Tail {
    /// Each [`SavedLine`] as JSON, with a line break.
    lines: VecDeque<String>,
    bytes: usize,
    /// The unfinished lines of standard output and standard error.
    begun: [Vec<u8>; 2],
    /// The time of the last part, in nanoseconds since 1970.
    at: i64,
}

impl Tail {
    /// Adds a part. A long line comes in several parts, and a terminal sends several lines in one.
    pub fn add(&mut self, part: &[u8], is_error: bool) {
        for piece in part.split_inclusive(|byte| *byte == b'\n') {
            let (time, text) = split_log_time(piece);
            self.at = time.and_then(|time| time.as_nanosecond().try_into().ok()).unwrap_or(self.at);
            let line = &mut self.begun[usize::from(is_error)];
            line.extend_from_slice(text.strip_suffix(b"\n").unwrap_or(text));
            line.truncate(LINE_BYTES_MAX);
            if text.ends_with(b"\n") {
                self.end_line(is_error);
            }
        }
    }

    fn end_line(&mut self, is_error: bool) {
        let text = std::mem::take(&mut self.begun[usize::from(is_error)]);
        let line =
            SavedLine { at: self.at, is_error, text: String::from_utf8_lossy(&text).into_owned() };
        let encoded = serde_json::to_string(&line).unwrap_or_default() + "\n";
        self.bytes += encoded.len();
        self.lines.push_back(encoded);
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    /// Returns the encoded lines, also the unfinished ones.
    pub(super) fn finish(mut self) -> String {
        for is_error in [false, true] {
            if !self.begun[usize::from(is_error)].is_empty() {
                self.end_line(is_error);
            }
        }
        self.lines.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_become_whole_lines() {
        let mut tail = Tail::default();
        tail.add(b"1970-01-01T00:00:00.000000001Z a", false);
        tail.add(b"1970-01-01T00:00:00.000000002Z error\n", true);
        tail.add(b"1970-01-01T00:00:00.000000003Z b\n1970-01-01T00:00:00.000000004Z open", false);
        let expected = [
            r#"{"at":2,"is_error":true,"text":"error"}"#,
            r#"{"at":3,"text":"ab"}"#,
            r#"{"at":4,"text":"open"}"#,
        ];
        assert_eq!(tail.finish().lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_long_log_keeps_its_end() {
        let mut tail = Tail::default();
        for number in 0..3 {
            tail.add(format!("line{number}{}\n", "\0".repeat(BYTES_MAX)).as_bytes(), false);
        }
        let kept = tail.finish();
        assert!(kept.len() <= BYTES_MAX && kept.contains("line2") && !kept.contains("line0"));
    }
}
