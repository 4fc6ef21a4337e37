//! Answers several requests of one TCP connection at the same time.
//!
//! A forwarding resolver sends the questions of all its clients over one connection. A question that
//! waits for another datacenter or for a recursor must not delay the others. Source: RFC 7766,
//! section 6.2.1.1.
//!
//! Up to 32 requests of a connection are in progress at once, and each response is sent as soon as it is ready.

use std::io;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::frame;

/// Maximum number of requests of one connection that are in progress. Later ones wait in the socket.
const REQUESTS_MAX: usize = 32;

/// The limits of one connection.
#[derive(Clone, Copy)]
pub struct Pipeline {
    /// Maximum length of a request.
    pub request_bytes_max: usize,
    /// How long the client may take for its next request, after the last one was answered.
    pub idle_max: Duration,
}

impl Pipeline {
    /// Calls `answer` for each request, which sends its response to `writer`. When the requests end or
    /// `stop` completes, those in progress are finished. An error of `answer` ends all of them.
    ///
    /// # Errors
    ///
    /// If the connection fails, or a request is too long.
    pub async fn serve<F: Future<Output = io::Result<()>>>(
        self,
        reader: ReadHalf<'_>,
        writer: &Mutex<WriteHalf<'_>>,
        stop: impl Future<Output = ()>,
        answer: impl Fn(Vec<u8>) -> F,
    ) -> io::Result<()> {
        let mut reading = Box::pin(self.read(reader, writer));
        let mut stop = pin!(stop);
        let mut answering = FuturesUnordered::<F>::new();
        let outcome = loop {
            // `reading` lives outside the loop, so no part of a request is lost.
            tokio::select! {
                biased;
                Some(answered) = answering.next() => answered?,
                () = &mut stop => break Ok(()),
                (reader, request) = &mut reading, if answering.len() < REQUESTS_MAX => match request {
                    Ok(Some(request)) => {
                        answering.push(answer(request));
                        reading.set(self.read(reader, writer));
                    }
                    ended => break ended.map(drop),
                },
                () = sleep(self.idle_max), if answering.is_empty() => {
                    break Err(io::ErrorKind::TimedOut.into());
                }
            }
        };
        drop(reading); // it may be next in the queue for the writer
        while let Some(answered) = answering.next().await {
            answered?;
        }
        outcome
    }

    async fn read<'a>(
        self,
        mut reader: ReadHalf<'a>,
        writer: &Mutex<WriteHalf<'_>>,
    ) -> (ReadHalf<'a>, io::Result<Option<Vec<u8>>>) {
        // Responses must not pile up for a client that doesn't receive them.
        drop(writer.lock().await);
        let request = frame::read(&mut reader, self.request_bytes_max).await;
        (reader, request)
    }
}
