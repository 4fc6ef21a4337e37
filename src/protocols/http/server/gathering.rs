//! Sends all that HTTP/2 writes in one turn with one system call.
//!
//! `h2` flushes after each frame of data with 256 bytes or more. So a usual answer of gRPC would take two
//! packets, the second only for its trailers, and the answers of one connection would never share one.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::peeked::Peeked;

/// The most bytes that wait for the end of a turn.
const GATHERED_BYTES_MAX: usize = 64 * 1024;

/// A connection that ignores flushes. Its user must run inside [`Gathering::drive`].
#[derive(Clone)]
pub(super) struct Gathering(Arc<Mutex<Inner>>);

struct Inner {
    stream: Peeked,
    unsent: BytesMut,
}

impl Gathering {
    pub(super) fn new(stream: Peeked) -> Self {
        Self(Arc::new(Mutex::new(Inner { stream, unsent: BytesMut::new() })))
    }

    /// Runs the user of the connection until it ends or a write fails. Cancel safe.
    pub(super) async fn drive(&self, mut user: Pin<&mut impl Future>) {
        let has_failed = |context: &mut Context<'_>| {
            matches!(self.0.lock().poll_send(context), Poll::Ready(Err(_)))
        };
        poll_fn(|context| {
            // A busy turn uses up the task's budget, and leaves its bytes to the start of the next one.
            if has_failed(context) {
                return Poll::Ready(());
            }
            let turn = user.as_mut().poll(context).map(drop);
            if has_failed(context) { Poll::Ready(()) } else { turn }
        })
        .await;
    }
}

impl Inner {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent.advance(count),
            }
        }
        self.unsent = BytesMut::new(); // an idle connection keeps no buffer
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

impl AsyncRead for Gathering {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, into)
    }
}

impl AsyncWrite for Gathering {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.0.lock();
        if inner.unsent.len() == GATHERED_BYTES_MAX {
            ready!(inner.poll_send(context))?;
        }
        let count = bytes.len().min(GATHERED_BYTES_MAX - inner.unsent.len());
        inner.unsent.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        ready!(inner.poll_send(context))?;
        Pin::new(&mut inner.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn bytes_wait_for_the_end_of_the_turn_and_a_slow_reader_gets_them_all() {
        let (near, mut far) = duplex(1000);
        let mut stream = Gathering::new(Peeked::new(Box::new(near)));
        stream.write_all(b"a").await.unwrap();
        stream.flush().await.unwrap();
        assert!(far.read_u8().now_or_never().is_none());

        let sent: Vec<_> = (0..251).cycle().take(3 * GATHERED_BYTES_MAX).collect();
        let (driver, mut received) = (stream.clone(), Vec::new());
        let server = pin!(async {
            assert_eq!(stream.read_u8().await.unwrap(), b'b');
            stream.write_all(&sent).await.unwrap();
            stream.shutdown().await.unwrap();
        });
        let client = async {
            assert_eq!(far.read_u8().await.unwrap(), b'a');
            far.write_all(b"b").await.unwrap();
            far.read_to_end(&mut received).await.unwrap();
        };
        tokio::join!(driver.drive(server), client);
        assert_eq!(received, sent);
    }
}
