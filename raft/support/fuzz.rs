//! Fuzz targets: functions that must accept any bytes as input, and helpers that read values from
//! an input. This module exists only with the feature `fuzz`.
//!
//! Each module that parses untrusted input has a file `fuzz.rs` beside its parsers, with a list of
//! [`Target`]s; `jepsen/fuzz` runs all of them. A target does more than look for panics: it asserts
//! what must be true for everything that the parser accepts.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};

/// Maximum length of an input, in bytes. The memory limits of the targets are for inputs up to this
/// size.
pub const INPUT_BYTES_MAX: usize = 16 * 1024;

/// One fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name. The folder with the target's inputs has the same name.
    pub name: &'static str,
    /// What the target parses and what must be true, in one line.
    pub about: &'static str,
    /// Maximum memory that the target may hold at any time, in bytes.
    pub memory: usize,
    /// Runs the target on one input. Panics if an assertion fails.
    pub run: fn(&[u8]),
    /// Returns valid inputs with which a fuzzer starts. Every call returns the same inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// Reads values from the front of an input. After the end of the input, all numbers are zero.
#[derive(Clone, Debug)]
pub struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// Starts at the front of the input.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Whether the whole input was read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or_default()
    }

    /// The next two bytes as a number, big-endian.
    pub fn number(&mut self) -> u16 {
        u16::from_be_bytes([self.byte(), self.byte()])
    }

    /// The next `count` bytes, or fewer if the input ends before that.
    pub fn take(&mut self, count: usize) -> &'a [u8] {
        let (front, behind) = self.0.split_at_checked(count).unwrap_or((self.0, &[]));
        self.0 = behind;
        front
    }

    /// The bytes of the next piece. A piece is a length (two bytes) and then as many bytes: see
    /// [`pieces`].
    pub fn piece(&mut self) -> &'a [u8] {
        let length = self.number();
        self.take(length.into())
    }

    /// The rest of the input.
    pub fn rest(self) -> &'a [u8] {
        self.0
    }
}

/// Encodes pieces for [`Input::piece`].
pub fn pieces<B: AsRef<[u8]>>(all: &[B]) -> Vec<u8> {
    let mut out = Vec::new();
    for piece in all {
        let piece = piece.as_ref();
        let length = u16::try_from(piece.len()).unwrap_or(u16::MAX);
        out.extend_from_slice(&length.to_be_bytes());
        out.extend(piece.iter().take(length.into()));
    }
    out
}

/// A connection whose other side sends the given bytes, a few at a time, and then closes it.
#[derive(Debug)]
pub struct SlowReader<'a> {
    bytes: &'a [u8],
    /// Maximum number of bytes for each read.
    step: usize,
}

impl<'a> SlowReader<'a> {
    /// Each read returns at most `step` bytes, but at least one.
    pub fn new(bytes: &'a [u8], step: usize) -> Self {
        Self { bytes, step: step.max(1) }
    }
}

impl AsyncRead for SlowReader<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let count = self.step.min(buffer.remaining()).min(self.bytes.len());
        let (now, later) = self.bytes.split_at(count);
        buffer.put_slice(now);
        self.bytes = later;
        Poll::Ready(Ok(()))
    }
}
