//! Finds in a log where an attached stream has broken (pure).
//!
//! Attached output has no times. So its last line is looked up by its number and its text. The number alone would be
//! too high if the log was rotated, and too low if the container ran before the command attached.

use jiff::Timestamp;

/// How much of a line is compared, in bytes.
const COMPARED_BYTES: usize = 256;

/// The last line that was printed of one stream.
#[derive(Default)]
pub(super) struct Anchor {
    /// Its number, from 1.
    number: u64,
    beginning: Vec<u8>,
}

fn beginning(line: &[u8]) -> &[u8] {
    &line[..line.len().min(COMPARED_BYTES)]
}

impl Anchor {
    pub(super) fn advance(&mut self, line: &[u8]) {
        self.number += 1;
        self.beginning.clear();
        self.beginning.extend_from_slice(beginning(line));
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
        if self.anchor.number > 0 && is_better && beginning(line) == self.anchor.beginning {
            self.found = Some(time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let mut search = anchor.search();
            let lines = (1..).map(|second| Timestamp::constant(second, 0)).zip(log.bytes());
            lines.clone().for_each(|(time, line)| search.compare(time, &[line]));

            let rest = lines.filter(|(time, _)| Some(*time) > search.found);
            assert_eq!(
                rest.map(|(_, line)| char::from(line)).collect::<String>(),
                expected,
                "{why}"
            );
        }
    }
}
