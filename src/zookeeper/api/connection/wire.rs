//! A stream with its buffers, which hold almost no memory while the connection is idle.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};

use crate::ending::Ending;
use crate::limits::UNSENT_BYTES_MAX;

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
}

impl<'a> Wire<'a> {
    pub(super) fn new(stream: &'a mut dyn Stream) -> Self {
        Self { stream, input: BytesMut::new(), output: BytesMut::new() }
    }

    /// Whether the client must read before it gets more.
    pub(super) fn is_congested(&self) -> bool {
        self.output.len() >= UNSENT_BYTES_MAX
    }

    /// Appends to the input. It grows with the bytes that arrive, not with the length that a frame announces.
    pub(super) fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ending>> {
        release(&mut self.input);
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        let outcome = ready!(Pin::new(&mut *self.stream).poll_read(context, &mut buffer));
        if outcome.is_err() || buffer.filled().is_empty() {
            return Poll::Ready(Err(Ending::Left));
        }
        self.input.extend_from_slice(buffer.filled());
        Poll::Ready(Ok(()))
    }

    pub(super) async fn fill(&mut self) -> Result<(), Ending> {
        poll_fn(|context| self.poll_fill(context)).await
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ending>> {
        while !self.output.is_empty() {
            match ready!(Pin::new(&mut *self.stream).poll_write(context, &self.output)) {
                Ok(0) | Err(_) => return Poll::Ready(Err(Ending::Left)),
                Ok(count) => self.output.advance(count),
            }
        }
        release(&mut self.output);
        Pin::new(&mut *self.stream).poll_flush(context).map_err(|_broken| Ending::Left)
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

fn release(buffer: &mut BytesMut) {
    if buffer.is_empty() && buffer.try_reclaim(IDLE_BYTES_MAX) {
        *buffer = BytesMut::new();
    }
}
