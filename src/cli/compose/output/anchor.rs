//! Finds in a log where an attached stream has broken (pure).
//!
//! Attached output has no times. So its last line is looked up by its number and its text. The number alone would be
//! too high if the log was rotated, and too low if the container ran before the command attached.

use jiff::{SignedDuration, Timestamp};

/// How much of a line is compared, in bytes.
const COMPARED_BYTES: usize = 256;

/// The last line that was printed of one stream.
#[derive(Default)]
pub(super) struct Anchor {
    /// Its number, from 1.
    number: u64,
    beginning: Vec<u8>,
    /// Its length, if the stream has ended before its line break.
    unfinished_bytes: Option<usize>,
}

fn beginning(line: &[u8]) -> &[u8] {
    &line[..line.len().min(COMPARED_BYTES)]
}

/// What a log keeps of a line. `json-file` replaces the bytes that are not UTF-8.
fn characters(line: &[u8]) -> impl Iterator<Item = char> {
    let valid = line.utf8_chunks().flat_map(|chunk| chunk.valid().chars());
    valid.filter(|character| *character != char::REPLACEMENT_CHARACTER)
}

impl Anchor {
    pub(super) fn advance(&mut self, line: &[u8]) {
        self.number += 1;
        self.beginning.clear();
        self.beginning.extend_from_slice(beginning(line));
    }

    /// The same for the last line of a stream, which has no line break.
    pub(super) fn advance_unfinished(&mut self, line: &[u8]) {
        self.advance(line);
        self.unfinished_bytes = Some(line.len());
    }

    fn matches(&self, line: &[u8]) -> bool {
        let may_go_on = self.unfinished_bytes.is_some() || self.beginning.len() == COMPARED_BYTES;
        let mut logged = characters(line);
        !self.is_empty()
            && characters(&self.beginning).all(|character| logged.next() == Some(character))
            && (may_go_on || logged.next().is_none())
    }

    /// Whether the stream has printed no line.
    pub(super) fn is_empty(&self) -> bool {
        self.number == 0
    }

    pub(super) fn search(&self) -> Search<'_> {
        Search { anchor: self, number: 0, found: None }
    }
}

pub(super) struct Search<'a> {
    anchor: &'a Anchor,
    number: u64,
    /// The time of the best match so far. Without one, the log has only later lines.
    pub(super) found: Option<Timestamp>,
}

impl Search<'_> {
    /// Takes the next line of the stream's log.
    pub(super) fn compare(&mut self, time: Timestamp, line: &[u8]) {
        self.number += 1;
        let is_better = self.number <= self.anchor.number || self.found.is_none();
        if is_better && self.anchor.matches(line) {
            // A line that the break has cut is printed again as a whole.
            let is_cut = self
                .anchor
                .unfinished_bytes
                .is_some_and(|bytes| characters(line).map(char::len_utf8).sum::<usize>() > bytes);
            self.found = time.checked_sub(SignedDuration::from_nanos(is_cut.into())).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of a log that follow the anchor.
    fn rest<'a>(anchor: &Anchor, log: &[&'a str]) -> Vec<&'a str> {
        let mut search = anchor.search();
        let lines = (1..).map(|second| Timestamp::constant(second, 0)).zip(log);
        lines.clone().for_each(|(time, line)| search.compare(time, line.as_bytes()));
        lines.filter(|(time, _)| Some(*time) > search.found).map(|(_, line)| *line).collect()
    }

    #[test]
    fn no_line_is_repeated_if_the_log_has_the_last_one_in_another_form() {
        let mut anchor = Anchor::default();
        anchor.advance(b"first");
        anchor.advance(b"caf\xe9");
        assert_eq!(rest(&anchor, &["first", "caf\u{fffd}", "next"]), ["next"]);

        anchor.advance_unfinished(b"la");
        assert_eq!(rest(&anchor, &["first", "second", "la"]), [""; 0]);
        assert_eq!(rest(&anchor, &["first", "second", "last", "next"]), ["last", "next"]);
    }

    #[test]
    fn the_log_goes_on_after_the_last_printed_line() {
        // Each letter is a line.
        for (why, printed, log, expected) in [
            ("equal lines", "aaa", "aaaaa", "aa"),
            ("the log was rotated", "abcd", "cdef", "ef"),
            ("all that was printed is rotated away", "ab", "def", "def"),
            ("the command has attached late", "cd", "abcded", "ed"),
            ("nothing was printed", "", "ab", "ab"),
        ] {
            let mut anchor = Anchor::default();
            printed.bytes().for_each(|line| anchor.advance(&[line]));
            let log: Vec<_> = log.split_inclusive(char::is_alphabetic).collect();
            assert_eq!(rest(&anchor, &log).concat(), expected, "{why}");
        }
    }
}
