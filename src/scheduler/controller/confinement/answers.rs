//! The caller's end of a stream through the gate.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use base::lifecycle::Tasks;
use engines::tunnel::Socket;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use tokio::io::{AsyncRead, DuplexStream, ReadBuf, ReadHalf};
use tokio::sync::oneshot;

/// Runs `work`, which serves the other end of `near`, until the result is dropped, as when its token is deleted.
/// If the work fails, so does reading, because a broken stream must not look like the end of a container's output.
pub(super) fn answered_by(
    work: BoxFuture<'static, io::Result<()>>,
    near: DuplexStream,
    tasks: &Tasks,
) -> Box<dyn Socket> {
    let (mut sender, outcome) = oneshot::channel();
    tasks.spawn_until_shutdown(async move {
        tokio::select! {
            ended = work => drop(sender.send(ended)),
            () = sender.closed() => {}
        }
    });

    let (reader, writer) = tokio::io::split(near);
    Box::new(tokio::io::join(Answers { reader, outcome: maybe_done(outcome) }, writer))
}

struct Answers {
    reader: ReadHalf<DuplexStream>,
    outcome: MaybeDone<oneshot::Receiver<io::Result<()>>>,
}

impl AsyncRead for Answers {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.reader).poll_read(context, buffer))?;
        if room == 0 || buffer.remaining() < room {
            return Poll::Ready(Ok(()));
        }

        ready!(Pin::new(&mut self.outcome).poll(context));
        Poll::Ready(match self.outcome {
            MaybeDone::Done(Ok(Ok(()))) => Ok(()),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn reading_fails_after_the_last_bytes_only_if_the_work_has_failed() {
        let tasks = Tasks::new();
        for result in [Ok(()), Err(io::Error::other("the host is lost"))] {
            let fails = result.is_err();
            let (near, mut far) = tokio::io::duplex(64);
            let work = async move {
                far.write_all(b"line").await?;
                result
            };
            let mut read = Vec::new();
            let ended = answered_by(work.boxed(), near, &tasks).read_to_end(&mut read).await;
            assert_eq!(read, b"line");
            assert_eq!(ended.is_err(), fails);
        }
    }
}
