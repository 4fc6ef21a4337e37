//! Separates the two streams in the output of an attached process (pure).
//!
//! Without a terminal, the output comes in frames: a stream's number, three zeros, a length, and the bytes.

use anyhow::{Result, ensure};

/// How much output is read at once, in bytes.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

const HEADER_BYTES: usize = 8;

/// The number of standard error in the header of a frame.
const STDERR: u8 = 2;

pub(super) struct Frames {
    has_terminal: bool,
    /// The header of the next frame, as far as it has arrived.
    header: Vec<u8>,
    /// The bytes that the present frame still has.
    rest: usize,
    is_error: bool,
}

impl Frames {
    pub(super) fn new(has_terminal: bool) -> Self {
        Self { has_terminal, header: Vec::new(), rest: 0, is_error: false }
    }

    /// Passes each part of the output in `chunk` to `write`, after whether it is of standard error.
    pub(super) fn decode(
        &mut self,
        mut chunk: &[u8],
        mut write: impl FnMut(bool, &[u8]) -> Result<()>,
    ) -> Result<()> {
        if self.has_terminal {
            return write(false, chunk);
        }

        while !chunk.is_empty() {
            let wanted = if self.rest > 0 { self.rest } else { HEADER_BYTES - self.header.len() };
            let (part, after) = chunk.split_at(wanted.min(chunk.len()));
            chunk = after;
            if self.rest > 0 {
                self.rest -= part.len();
                write(self.is_error, part)?;
                continue;
            }

            self.header.extend_from_slice(part);
            if let [stream, _, _, _, a, b, c, d] = self.header[..] {
                self.is_error = stream >= STDERR;
                self.rest = u32::from_be_bytes([a, b, c, d]) as usize;
                self.header.clear();
            }
        }
        Ok(())
    }

    /// Fails if the output has ended within a frame.
    pub(super) fn finish(&self) -> Result<()> {
        ensure!(self.rest == 0 && self.header.is_empty(), "the output of the command was cut off");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_may_end_anywhere() {
        let bytes = b"\x01\0\0\0\0\0\0\x02ab\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\x01c";
        for size in 1..=bytes.len() {
            let mut frames = Frames::new(false);
            let mut streams = [Vec::new(), Vec::new()];
            for chunk in bytes.chunks(size) {
                let decoded = frames.decode(chunk, |is_error, part| {
                    streams[usize::from(is_error)].extend_from_slice(part);
                    Ok(())
                });
                decoded.unwrap();
            }
            frames.finish().unwrap();
            assert_eq!(streams, [&b"ab"[..], b"c"], "chunks of {size}");
        }
    }
}
