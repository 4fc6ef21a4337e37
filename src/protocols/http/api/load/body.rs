//! Reads the bodies of requests, with limits for length, pauses, speed and memory.
//!
//! Most bodies arrive together with the head of their request. While a request waits for the rest
//! of its body, it does not count against the limit of requests in progress. So clients that send
//! slowly do not delay others.

use std::sync::Arc;

use axum::body::{BodyDataStream, Bytes};
use axum::http::header::{CONTENT_LENGTH, EXPECT};
use base::{limits, time};
use futures::{FutureExt as _, StreamExt as _};
use http_server::quota::{Quota, Reserved};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::time::Instant;

use super::offload;
use crate::call::Call;
use crate::error::Failure;
use crate::json;

/// A body that has arrived.
struct Arrived {
    bytes: Bytes,
    /// The reserved memory of a large body.
    memory: Option<Reserved>,
    /// Whether the request had to wait for a part of the body, or for memory.
    waited: bool,
}

/// Why a body was not read to its end.
#[derive(Debug, PartialEq, Eq)]
enum Unread {
    TooLong,
    Failed(Failure),
}

impl Call {
    /// Reads the whole body. Fails as soon as the server knows that the body has more than `max`
    /// bytes. The error then names the `setting` that raises this limit.
    pub(crate) async fn body(&mut self, max: usize, setting: &str) -> Result<Bytes, Failure> {
        let length = self.body_length();
        let mut chunks = std::mem::take(self.body.get_mut()).into_data_stream();
        if let Some(bytes) = length.filter(|bytes| *bytes > max as u64) {
            self.permit = None;
            if !self.headers.contains_key(EXPECT) {
                discard(&mut chunks).await;
            }
            return Err(Failure::too_large(Some(bytes), max, setting));
        }
        let expected = length.and_then(|bytes| usize::try_from(bytes).ok());
        let permit = &mut self.permit;
        match read(&mut chunks, expected, max, &self.quota, || *permit = None).await {
            Ok(Arrived { bytes, memory, waited }) => {
                if waited {
                    self.permit = self.find_permit()?;
                }
                self.body_memory = memory;
                Ok(bytes)
            }
            Err(Unread::TooLong) => {
                self.permit = None;
                discard(&mut chunks).await;
                Err(Failure::too_large(length, max, setting))
            }
            Err(Unread::Failed(failure)) => Err(failure),
        }
    }

    /// The length that the client has announced for the body.
    pub(crate) fn body_length(&self) -> Option<u64> {
        self.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
    }

    /// Copies the body to a file, and returns its length. It may take any time while bytes keep arriving.
    /// `admit` gets the number of bytes that have arrived, first 0, and may refuse the body.
    pub(crate) async fn body_to_file(
        &mut self,
        file: &mut tokio::fs::File,
        mut admit: impl FnMut(u64) -> Result<(), Failure>,
    ) -> Result<u64, Failure> {
        let mut chunks = std::mem::take(self.body.get_mut()).into_data_stream();
        let unwritten =
            |error| Failure::internal(format!("cannot store the request's body: {error}"));
        let began = time::now();
        let mut read = 0;
        self.permit = None;
        loop {
            if let Err(refusal) = admit(read as u64) {
                if read > 0 || !self.headers.contains_key(EXPECT) {
                    discard(&mut chunks).await;
                }
                return Err(refusal);
            }
            let next = next_in_time(&mut chunks, began, read, limits::BODY_SPEED_MIN).await?;
            let Some(chunk) = next else { break };
            let chunk = chunk.map_err(|error| Failure::unread(&error))?;
            file.write_all(&chunk).await.map_err(unwritten)?;
            read += chunk.len();
        }
        file.flush().await.map_err(unwritten)?;
        self.permit = self.find_permit()?;
        Ok(read as u64)
    }

    /// Reads the whole body and parses it as JSON.
    pub(crate) async fn json_body(&mut self) -> Result<Value, Failure> {
        let body = self.body(limits::BODY_BYTES_MAX, "limits").await;
        let body =
            body.map_err(|failure| failure.or_decode_failure(|text| Failure::decode(text)))?;
        let parse = |body: &[u8]| json::parse(body).map_err(Failure::decode);
        if body.len() < limits::HTTP_LARGE_BYTES {
            return parse(&body);
        }
        offload::run(&self.quota, move || parse(&body)).await?
    }
}

/// Reads a body of at most `max` bytes. `length` is its length, if the client has sent it. `waits`
/// is called before each wait.
async fn read(
    chunks: &mut BodyDataStream,
    length: Option<usize>,
    max: usize,
    quota: &Arc<Quota>,
    mut waits: impl FnMut(),
) -> Result<Arrived, Unread> {
    let mut whole: Vec<u8> = Vec::new();
    let mut first = Bytes::new();
    let mut began = None;
    let mut memory = None;
    loop {
        let read = first.len() + whole.len();
        let next = if let Some(next) = chunks.next().now_or_never() {
            next
        } else {
            waits();
            let began = *began.get_or_insert_with(time::now);
            let pace = limits::BODY_SPEED_MIN.max(max as u64 / limits::BODY_TIME_MAX.as_secs());
            next_in_time(chunks, began, read, pace).await.map_err(Unread::Failed)?
        };
        let Some(chunk) = next else { break };
        let chunk = chunk.map_err(|error| Unread::Failed(Failure::unread(&error)))?;
        let read = read + chunk.len();
        if read > max {
            return Err(Unread::TooLong);
        }
        if first.is_empty() && whole.is_empty() {
            first = chunk;
            continue;
        }
        if whole.is_empty() {
            whole.reserve(length.unwrap_or_default().min(limits::HTTP_LARGE_BYTES).max(read));
            whole.extend_from_slice(&std::mem::take(&mut first));
        }
        // Memory is reserved only when this many bytes have arrived. Otherwise a client could take
        // memory from others by only announcing a large body.
        if memory.is_none() && read >= limits::HTTP_LARGE_BYTES {
            waits();
            began.get_or_insert_with(time::now);
            let reserved = quota.body(length.unwrap_or(max)).await;
            memory = Some(reserved.map_err(|full| Unread::Failed(full.into()))?);
            whole.reserve(length.unwrap_or_default().saturating_sub(whole.len()));
        }
        whole.extend_from_slice(&chunk);
    }
    let bytes = if whole.is_empty() { first } else { whole.into() };
    Ok(Arrived { bytes, memory, waited: began.is_some() })
}

/// Waits for the next piece of a body. `began` is when the request first waited for its body, and
/// `read` is how many bytes have arrived. Returns `Ok(None)` at the end of the body. Fails after a
/// long pause, and if the body as a whole arrives at less than `pace` bytes a second.
async fn next_in_time(
    chunks: &mut BodyDataStream,
    began: Instant,
    read: usize,
    pace: u64,
) -> Result<Option<Result<Bytes, axum::Error>>, Failure> {
    let allowed = limits::BODY_GRACE + std::time::Duration::from_secs(read as u64 / pace);
    let pause_ends = time::now() + limits::BODY_PAUSE_MAX;
    let next = tokio::time::timeout_at(pause_ends.min(began + allowed), chunks.next()).await;
    next.map_err(|_elapsed| {
        if time::now() >= pause_ends { Failure::stalled() } else { Failure::too_slow(pace) }
    })
}

/// Reads and discards the rest of a refused body, up to a limit of bytes and time. If the
/// connection were closed with unread bytes, the system would reset it, and a client that still
/// sends might lose the answer.
async fn discard(chunks: &mut BodyDataStream) {
    let mut left = limits::REFUSED_BODY_BYTES_MAX;
    let reading = async {
        while let Some(Ok(chunk)) = chunks.next().await {
            match left.checked_sub(chunk.len()) {
                Some(rest) => left = rest,
                None => return,
            }
        }
    };
    // A client that takes longer to send the rest may not get the answer. Other clients are not
    // affected.
    drop(tokio::time::timeout(limits::REFUSED_BODY_TIME_MAX, reading).await);
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use axum::body::Body;
    use axum::http::StatusCode;
    use base::limits::{BODY_BYTES_MAX, HTTP_LARGE_BYTES, HTTP_MEMORY_WAIT_MAX};
    use futures::stream;
    use http_server::quota::{Amounts, Resource, Share};

    use super::*;

    fn quota(bodies: usize) -> Arc<Quota> {
        let amounts = Amounts::of_one().with(Resource::Bodies, bodies);
        let all = Arc::new(Share::new(&Amounts::of_all()));
        Arc::new(Quota::new(Ipv4Addr::LOCALHOST.into(), amounts, all))
    }

    /// A body of `count` pieces of `bytes` bytes, with a pause before each.
    fn body(count: usize, bytes: usize, pause: Duration) -> BodyDataStream {
        let pieces = stream::unfold(0, move |sent| async move {
            if sent == count {
                return None;
            }
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            Some((Ok::<_, Infallible>(Bytes::from(vec![b'x'; bytes])), sent + 1))
        });
        Body::from_stream(pieces).into_data_stream()
    }

    async fn read_all(
        mut body: BodyDataStream,
        length: usize,
        quota: &Arc<Quota>,
    ) -> Result<Arrived, Unread> {
        read(&mut body, Some(length), BODY_BYTES_MAX, quota, || ()).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_trickles_is_refused_soon() {
        let (began, second) = (time::now(), Duration::from_secs(1));
        let refused = read_all(body(1000, 1, 2 * second), 1000, &quota(BODY_BYTES_MAX)).await;
        let Err(Unread::Failed(failure)) = refused else { panic!("it is taken") };
        assert_eq!(failure.status, StatusCode::REQUEST_TIMEOUT);
        assert!(began.elapsed() <= limits::BODY_GRACE + 2 * second, "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_is_slow_but_steady_is_taken() {
        let (pieces, bytes) = (1024, 2048);
        let slow = body(pieces, bytes, Duration::from_secs(1));
        let arrived = read_all(slow, pieces * bytes, &quota(BODY_BYTES_MAX)).await;
        assert_eq!(arrived.ok().unwrap().bytes.len(), pieces * bytes);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_pauses_is_refused() {
        let pause = 2 * limits::BODY_PAUSE_MAX;
        let head = body(1, 1024 * 1024, Duration::ZERO);
        let mut paused = Body::from_stream(head.chain(body(1, 1, pause))).into_data_stream();
        let began = time::now();
        let quota = quota(BODY_BYTES_MAX);
        let read = read(&mut paused, None, BODY_BYTES_MAX, &quota, || ());
        assert_eq!(read.await.err(), Some(Unread::Failed(Failure::stalled())));
        assert_eq!(began.elapsed().as_secs(), limits::BODY_PAUSE_MAX.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_of_one_address_wait_for_memory() {
        let quota = quota(2 * HTTP_LARGE_BYTES);
        let length = 2 * HTTP_LARGE_BYTES;
        let large = || body(2, HTTP_LARGE_BYTES, Duration::ZERO);
        let first = read_all(large(), length, &quota).await.ok().unwrap();
        let small = read_all(body(1, 100, Duration::ZERO), 100, &quota).await.ok().unwrap();
        assert!(!small.waited && small.memory.is_none(), "a small body needs no reservation");
        let began = time::now();
        let refused = read_all(large(), length, &quota).await;
        let Err(Unread::Failed(failure)) = refused else { panic!("it is taken") };
        assert_eq!(failure.status, StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(began.elapsed().as_secs(), HTTP_MEMORY_WAIT_MAX.as_secs());
        drop(first);
        assert!(read_all(large(), length, &quota).await.is_ok());
    }
}
