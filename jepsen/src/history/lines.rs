//! The file format of a history: one JSON object per line, in the order of completion.
//!
//! The reader holds only one line at a time, so a history may be larger than memory.

use std::fmt;
use std::io::{self, BufRead, Read, Write};

use super::op::Op;

/// The maximum length of a line in bytes. It is enough for a scan of a few thousand keys.
pub const LINE_BYTES_MAX: usize = 1 << 20;

/// A line that can't be parsed as an operation.
#[derive(Debug)]
pub struct BadLine {
    /// The line number, starting at 1.
    pub line: u64,
    /// What is wrong with the line.
    pub reason: String,
}

impl fmt::Display for BadLine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "line {} of the history: {}", self.line, self.reason)
    }
}

impl std::error::Error for BadLine {}

/// An iterator over the operations of a history file. It skips empty lines.
pub struct Lines<R> {
    reader: R,
    line: u64,
    finished: bool,
}

impl<R: BufRead> Lines<R> {
    /// Creates an iterator that reads from `reader`.
    pub fn new(reader: R) -> Self {
        Self { reader, line: 0, finished: false }
    }

    fn read_op(&mut self) -> Result<Option<Op>, String> {
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            self.line += 1;
            let limit = LINE_BYTES_MAX as u64 + 1;
            let read = Read::by_ref(&mut self.reader)
                .take(limit)
                .read_until(b'\n', &mut bytes)
                .map_err(|error| format!("cannot be read: {error}"))?;
            if read == 0 {
                return Ok(None);
            }
            if bytes.last() != Some(&b'\n') && bytes.len() > LINE_BYTES_MAX {
                return Err(format!("is longer than {LINE_BYTES_MAX} bytes"));
            }
            if bytes.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            let op: Op = serde_json::from_slice(&bytes).map_err(|error| error.to_string())?;
            if op.completed < op.invoked {
                return Err(format!("returned at {}, called at {}", op.completed, op.invoked));
            }
            return Ok(Some(op));
        }
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = Result<Op, BadLine>;

    /// Returns the next operation. The iteration ends after the first bad line.
    fn next(&mut self) -> Option<Self::Item> {
        if self.finished {
            return None;
        }
        let result = self.read_op();
        self.finished = !matches!(result, Ok(Some(_)));
        result.map_err(|reason| BadLine { line: self.line, reason }).transpose()
    }
}

/// Writes one operation as a line.
///
/// # Errors
///
/// Returns the writer's error.
pub fn write_line(out: &mut impl Write, op: &Op) -> io::Result<()> {
    serde_json::to_writer(&mut *out, op)?;
    out.write_all(b"\n")
}
