//! Looks at the first bytes of a connection, to tell its protocol.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use engines::tunnel::Socket;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use super::authority::AuthorityRewriter;

/// A connection that returns the bytes which were looked at once more.
pub(super) struct Peeked {
    socket: Box<dyn Socket>,
    first: Vec<u8>,
    rewriter: Option<AuthorityRewriter>,
}

impl Peeked {
    pub(super) fn new(socket: Box<dyn Socket>) -> Self {
        Self { socket, first: Vec::new(), rewriter: None }
    }

    /// Lets HTTP/2 accept the requests of older clients of etcd. Call it before the first read.
    pub(super) fn with_valid_authority(self) -> Self {
        Self { rewriter: Some(AuthorityRewriter::new()), ..self }
    }

    /// Waits for the first `N` bytes. `None` if the client hangs up before them.
    pub(super) async fn peek<const N: usize>(&mut self) -> Option<[u8; N]> {
        while self.first.len() < N {
            self.socket.read_buf(&mut self.first).await.ok().filter(|count| *count > 0)?;
        }
        self.first.first_chunk().copied()
    }
}

impl AsyncRead for Peeked {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        if self.first.is_empty() {
            ready!(Pin::new(&mut self.socket).poll_read(context, into))?;
        } else {
            let count = self.first.len().min(into.remaining());
            into.put_slice(self.first.drain(..count).as_slice());
        }
        if let Some(rewriter) = &mut self.rewriter {
            rewriter.rewrite(&mut into.filled_mut()[before..]);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Peeked {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
