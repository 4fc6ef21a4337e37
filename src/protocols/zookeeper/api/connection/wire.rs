//! A stream with its buffers, which hold almost no memory while the connection is idle.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};

use crate::ending::Ending;
use crate::limits::{BUFFER_UNIT_BYTES, UNSENT_BYTES_MAX};

const READ_BYTES: usize = 16_000;
/// An empty buffer is freed if it has room for this many bytes.
const IDLE_BYTES_MAX: usize = 1024;

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Wire<'a> {
    stream: &'a mut dyn Stream,
    pub(super) input: BytesMut,
    pub(super) output: BytesMut,
    input_peak: Peak,
    output_peak: Peak,
    /// If each frame gets writes of its own, the unsent bytes of the frame that has begun.
    frame_rest: Option<usize>,
}

impl<'a> Wire<'a> {
    pub(super) fn new(stream: &'a mut dyn Stream) -> Self {
        Self {
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
            input_peak: Peak::default(),
            output_peak: Peak::default(),
            frame_rest: None,
        }
    }

    /// Gives each frame records of its own in TLS. kazoo and the C client read one frame and then wait at the socket,
    /// so they would find a second frame of the same record only when the next one arrives.
    pub(super) fn send_frames_separately(&mut self) {
        self.frame_rest = Some(0);
    }

    /// Drops what a broken stream can't take.
    pub(super) fn discard_output(&mut self) {
        self.output = BytesMut::new();
        self.frame_rest = None;
    }

    /// Whether the client must read before it gets more.
    pub(super) fn is_congested(&self) -> bool {
        self.output.len() >= UNSENT_BYTES_MAX
    }

    /// Appends to the input. It grows with the bytes that arrive, not with the length that a frame announces.
    pub(super) fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ending>> {
        self.input_peak.release(&mut self.input);
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        let outcome = ready!(Pin::new(&mut *self.stream).poll_read(context, &mut buffer));
        if outcome.is_err() || buffer.filled().is_empty() {
            return Poll::Ready(Err(Ending::Left));
        }
        self.input.extend_from_slice(buffer.filled());
        self.input_peak.record(&self.input);
        Poll::Ready(Ok(()))
    }

    pub(super) async fn fill(&mut self) -> Result<(), Ending> {
        poll_fn(|context| self.poll_fill(context)).await
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ending>> {
        self.output_peak.record(&self.output);
        let written = self.poll_write(context);
        self.output_peak.release(&mut self.output);
        ready!(written)?;
        Pin::new(&mut *self.stream).poll_flush(context).map_err(|_broken| Ending::Left)
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ending>> {
        while !self.output.is_empty() {
            let length = match self.frame_rest {
                None => self.output.len(),
                Some(0) => size_of::<u32>() + (&self.output[..]).get_u32() as usize,
                Some(rest) => rest,
            };
            match ready!(Pin::new(&mut *self.stream).poll_write(context, &self.output[..length])) {
                Ok(0) | Err(_) => return Poll::Ready(Err(Ending::Left)),
                Ok(count) => {
                    self.output.advance(count);
                    self.frame_rest = self.frame_rest.and(Some(length - count));
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    pub(super) async fn flush(&mut self) -> Result<(), Ending> {
        poll_fn(|context| self.poll_flush(context)).await
    }

    /// Sends the rest, and waits for the client to close. Unread input would reset the connection, which can destroy
    /// the last reply.
    pub(super) async fn close(&mut self) {
        if self.flush().await.is_ok() && self.stream.shutdown().await.is_ok() {
            while self.fill().await.is_ok() {
                self.input.clear();
            }
        }
    }
}

/// The greatest length that a buffer has had. Its capacity doesn't show the part that was consumed.
#[derive(Default)]
struct Peak(usize);

impl Peak {
    fn record(&mut self, buffer: &BytesMut) {
        self.0 = self.0.max(buffer.len());
    }

    /// Replaces a buffer that is empty or has shrunk by half, because the budget counts only its length.
    fn release(&mut self, buffer: &mut BytesMut) {
        let has_shrunk = self.0 > BUFFER_UNIT_BYTES.max(buffer.len() * 2);
        if has_shrunk || (buffer.is_empty() && buffer.try_reclaim(IDLE_BYTES_MAX)) {
            *buffer = BytesMut::from(&buffer[..]);
            self.0 = buffer.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_byte_of_the_next_request_does_not_keep_a_large_buffer() {
        let (mut client, mut stream) = tokio::io::duplex(2 << 20);
        let mut wire = Wire::new(&mut stream);
        client.write_all(&vec![1; (1 << 20) + 1]).await.unwrap();
        while wire.input.len() <= 1 << 20 {
            wire.fill().await.unwrap();
        }
        wire.input.advance(1 << 20);
        client.write_all(&[2]).await.unwrap();
        wire.fill().await.unwrap();
        assert_eq!(wire.input[..], [1, 2]);
        assert!(!wire.input.try_reclaim(BUFFER_UNIT_BYTES));
    }
}
