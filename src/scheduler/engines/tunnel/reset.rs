//! A TCP connection whose peer can tell a cut transfer from a complete one.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Resets its connection if it is dropped before its `shutdown`. The kernel does the same if the process is killed.
#[derive(Debug)]
pub struct ResetOnDrop(TcpStream);

impl From<TcpStream> for ResetOnDrop {
    fn from(socket: TcpStream) -> Self {
        drop(socket.set_zero_linger()); // the peer may be gone
        Self(socket)
    }
}

impl AsyncRead for ResetOnDrop {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for ResetOnDrop {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    #[expect(deprecated, reason = "only a positive time to linger blocks the thread")]
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.set_linger(None)?;
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
