//! Splits the output of a container into lines (pure).

use anyhow::Result;

/// A longer line is printed in parts, in bytes.
const LINE_BYTES_MAX: usize = 1 << 20;

/// The lines that have begun, of standard output and of standard error.
#[derive(Default)]
pub(super) struct Lines([Vec<u8>; 2]);

impl Lines {
    /// Adds text to a stream, and passes each line that is complete then to `print`, without its line break.
    pub(super) fn add(
        &mut self,
        is_error: bool,
        text: &[u8],
        mut print: impl FnMut(bool, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let begun = &mut self.0[usize::from(is_error)];
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            if begun.is_empty()
                && let Some(line) = piece.strip_suffix(b"\n")
            {
                print(is_error, line)?;
                continue;
            }

            begun.extend_from_slice(piece);
            if begun.pop_if(|last| *last == b'\n').is_some() || begun.len() >= LINE_BYTES_MAX {
                print(is_error, begun)?;
                begun.clear();
            }
        }
        Ok(())
    }

    /// Passes the lines without a line break to `print`.
    pub(super) fn finish(self, mut print: impl FnMut(bool, &[u8]) -> Result<()>) -> Result<()> {
        for (line, is_error) in self.0.iter().zip([false, true]) {
            if !line.is_empty() {
                print(is_error, line)?;
            }
        }
        Ok(())
    }
}
