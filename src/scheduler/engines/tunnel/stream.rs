//! One stream of HTTP/2 as a socket, and the copying between a stream and another socket.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::{RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{sleep, timeout};

/// How much is read from an Engine at once, in bytes.
pub(super) const CHUNK_BYTES: u32 = 64 << 10;

/// How long the last output of a closed socket has to arrive. A reset of the stream could overtake it.
const LINGER: Duration = Duration::from_secs(2);
/// How long that output may wait for room in the stream.
const REST_MAX: Duration = Duration::from_secs(10);

/// A stream of bytes in both directions. Its `shutdown` ends only the writing.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for T {}

/// A stream to an Engine. If its connection is lost, reading fails, and never looks like the end.
#[derive(Debug)]
pub struct Stream {
    send: SendStream<Bytes>,
    receive: RecvStream,
    /// What has been received and not yet read.
    unread: Bytes,
}

/// The error of a stream that has not ended in order.
pub(super) fn lost(cause: impl std::fmt::Display) -> io::Error {
    tracing::debug!(%cause, "a stream to an Engine has ended");
    io::Error::new(ErrorKind::ConnectionAborted, "the connection to the host was lost")
}

/// Sends as much of `bytes` as the other end has room for, and returns how much that is.
fn poll_send(
    send: &mut SendStream<Bytes>,
    context: &mut Context<'_>,
    bytes: &[u8],
) -> Poll<io::Result<usize>> {
    send.reserve_capacity(bytes.len());
    while send.capacity() == 0 && !bytes.is_empty() {
        ready!(send.poll_capacity(context)).ok_or_else(|| lost("closed"))?.map_err(lost)?;
    }
    let count = send.capacity().min(bytes.len());
    send.send_data(Bytes::copy_from_slice(&bytes[..count]), false).map_err(lost)?;
    Poll::Ready(Ok(count))
}

/// Sends all that `reader` has. The caller decides how the stream ends.
async fn send_all(
    reader: &mut (impl AsyncRead + Unpin),
    send: &mut SendStream<Bytes>,
) -> io::Result<()> {
    let mut buffer = BytesMut::with_capacity(CHUNK_BYTES as usize);
    loop {
        let read = tokio::select! {
            read = reader.read_buf(&mut buffer) => read,
            _ = poll_fn(|context| send.poll_reset(context)) => return Err(lost("dropped")),
        };
        if read? == 0 {
            return Ok(());
        }
        let mut rest = &buffer[..];
        while !rest.is_empty() {
            rest = &rest[poll_fn(|context| poll_send(send, context, rest)).await?..];
        }
        buffer.clear();
    }
}

fn is_reset(error: &io::Error) -> bool {
    error.kind() == ErrorKind::ConnectionReset
}

impl Stream {
    pub(super) fn new(send: SendStream<Bytes>, receive: RecvStream) -> Self {
        Self { send, receive, unread: Bytes::new() }
    }

    /// Copies in both directions until both have ended, as TCP does. Either side may end its output first, and
    /// keep reading.
    ///
    /// # Errors
    ///
    /// The socket was reset, the other end has dropped the stream, or the connection is lost. The stream is reset then.
    pub async fn splice(self, socket: impl AsyncRead + AsyncWrite) -> io::Result<()> {
        let Self { mut send, mut receive, unread } = self;
        let (mut reader, mut writer) = tokio::io::split(socket);
        // The kernel reports a reset once. If a write gets it, reading ends as if all were well.
        let was_reset = AtomicBool::new(false);
        // The result is whether the socket has accepted all input.
        let mut input = std::pin::pin!(async {
            let mut next = Some(unread);
            while let Some(bytes) = next {
                if let Err(error) = writer.write_all(&bytes).await {
                    was_reset.store(is_reset(&error), Ordering::Relaxed);
                    return Ok(false);
                }
                receive.flow_control().release_capacity(bytes.len()).map_err(lost)?;
                next = receive.data().await.transpose().map_err(lost)?;
            }
            drop(writer.shutdown().await); // the peer may have closed it
            io::Result::Ok(true)
        });
        {
            let mut output = std::pin::pin!(async {
                let sent = send_all(&mut reader, &mut send).await;
                if was_reset.load(Ordering::Relaxed) || sent.as_ref().is_err_and(is_reset) {
                    sleep(LINGER).await;
                    return Err(io::Error::from(ErrorKind::ConnectionReset));
                }
                sent?;
                send.send_data(Bytes::new(), true).map_err(lost)
            });
            tokio::select! {
                ended = &mut output => ended?,
                ended = &mut input => {
                    if ended? {
                        return output.await;
                    }
                    // The other end may never read the rest, because it waits until it can write.
                    timeout(REST_MAX, output).await.unwrap_or(Ok(()))?;
                    sleep(LINGER).await;
                    return Ok(());
                }
            }
        }
        let is_delivered = tokio::select! {
            biased;
            ended = input => ended?,
            _ = poll_fn(|context| send.poll_reset(context)) => return Err(lost("dropped")),
        };
        if !is_delivered {
            sleep(LINGER).await;
        }
        Ok(())
    }

    /// Copies in both directions until the Engine's output has ended, or the other end has dropped the stream.
    pub(super) async fn relay(self, engine: impl Socket) -> io::Result<()> {
        let Self { mut send, mut receive, .. } = self;
        let (mut reader, mut writer) = tokio::io::split(engine);
        let requests = async {
            while let Some(bytes) = receive.data().await {
                let bytes = bytes.map_err(lost)?;
                // A command can end without reading its input. Its output must still arrive.
                drop(writer.write_all(&bytes).await);
                receive.flow_control().release_capacity(bytes.len()).map_err(lost)?;
            }
            drop(writer.shutdown().await);
            std::future::pending().await
        };
        tokio::select! {
            failed = requests => return failed,
            sent = send_all(&mut reader, &mut send) => match sent {
                // An Engine's socket reports a reset, after all data, if the Engine has left input unread.
                Err(error) if !is_reset(&error) => return Err(error),
                _ => send.send_data(Bytes::new(), true).map_err(lost)?,
            },
        }
        // An Engine that has ended its output reads no more, but may keep its socket open. The rest of the
        // input is discarded, because a reset could overtake the output.
        drop((reader, writer));
        loop {
            let window = receive.flow_control();
            window.release_capacity(window.used_capacity()).map_err(lost)?;
            if receive.data().await.transpose().map_err(lost)?.is_none() {
                return Ok(());
            }
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.unread.is_empty() {
            let Some(bytes) = ready!(self.receive.poll_data(context)) else {
                return Poll::Ready(Ok(()));
            };
            self.unread = bytes.map_err(lost)?;
        }
        let count = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(count));
        Poll::Ready(self.receive.flow_control().release_capacity(count).map_err(lost))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        poll_send(&mut self.send, context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.send.send_data(Bytes::new(), true).map_err(lost))
    }
}
