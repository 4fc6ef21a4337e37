//! Writes the answers of a call. Small messages that are ready together share one frame.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Response};
use tonic::Status;

use crate::rpc::Answers;
use crate::{Encoded, Messages};

/// Before each message, one byte says whether it is compressed, and four have its length.
pub(super) const PREFIX_BYTES: usize = 5;
/// Pieces are gathered up to this many bytes. A larger piece is passed on without a copy.
const GATHERED_BYTES: usize = 16 * 1024;

pub(super) fn respond(answers: Answers) -> Response<Body> {
    let (first, rest) = match answers {
        Answers::One(answer) => (Some(answer), stream::empty().boxed()),
        Answers::Many(answers) => (None, answers),
    };
    let frames = Frames { first, rest, current: None, queued: None, has_ended: false };
    let mut response = Response::new(Body::new(frames));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

struct Frames {
    first: Option<Encoded>,
    rest: Messages<Encoded>,
    /// The message whose prefix has been written.
    current: Option<Encoded>,
    /// The frame that follows the gathered bytes.
    queued: Option<Frame<Bytes>>,
    has_ended: bool,
}

impl Frames {
    /// Fills `gathered`, and returns a large piece that follows it. The error is the status of the call,
    /// also if that is `Ok`.
    fn gather(
        &mut self,
        gathered: &mut Vec<u8>,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, Status>> {
        while gathered.len() < GATHERED_BYTES {
            if let Some(message) = &mut self.current {
                match ready!(message.poll_next_unpin(context)).transpose()? {
                    Some(piece) if piece.len() >= GATHERED_BYTES => {
                        return Poll::Ready(Ok(Some(piece)));
                    }
                    Some(piece) => gathered.extend_from_slice(&piece),
                    None => self.current = None,
                }
                continue;
            }
            let message = match self.first.take() {
                Some(message) => message,
                None => {
                    ready!(self.rest.poll_next_unpin(context)).ok_or_else(|| Status::ok(""))??
                }
            };
            write_prefix(message.remaining(), gathered)?;
            self.current = Some(message);
        }
        Poll::Ready(Ok(None))
    }
}

fn write_prefix(length: usize, out: &mut Vec<u8>) -> Result<(), Status> {
    let Ok(short) = i32::try_from(length) else {
        let text =
            format!("grpc: trying to send message larger than max ({length} vs. {})", i32::MAX);
        return Err(Status::resource_exhausted(text));
    };
    out.reserve(PREFIX_BYTES + if length < GATHERED_BYTES { length } else { 0 });
    out.push(0);
    out.extend_from_slice(&short.to_be_bytes());
    Ok(())
}

impl hyper::body::Body for Frames {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.queued.is_none() && !self.has_ended {
            let mut gathered = Vec::new();
            match self.gather(&mut gathered, context) {
                Poll::Pending if gathered.is_empty() => return Poll::Pending,
                Poll::Pending => {}
                Poll::Ready(Ok(large)) => self.queued = large.map(Frame::data),
                Poll::Ready(Err(status)) => {
                    let mut trailers = HeaderMap::with_capacity(2);
                    drop(status.add_header(&mut trailers)); // an escaped text is always a valid header
                    (self.queued, self.has_ended) = (Some(Frame::trailers(trailers)), true);
                }
            }
            if !gathered.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(gathered.into()))));
            }
        }
        Poll::Ready(self.queued.take().map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    #[tokio::test]
    async fn small_pieces_share_a_frame_and_a_wrong_length_ends_the_call() {
        let large = Bytes::from(vec![7; GATHERED_BYTES]);
        let answers = [
            Encoded::whole("a".into()),
            Encoded::lazy(
                1 + large.len(),
                stream::iter(["b".into(), large.clone()]).map(Ok).boxed(),
            ),
            Encoded::lazy(2, stream::iter([Ok("c".into())]).boxed()),
        ];
        let mut body = respond(Answers::Many(stream::iter(answers).map(Ok).boxed())).into_body();
        for data in [&b"\0\0\0\0\x01a\0\0\0\x40\x01b"[..], &large, b"\0\0\0\0\x02c"] {
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), data);
        }
        assert_eq!(body.collect().await.unwrap().trailers().unwrap()["grpc-status"], "13");
    }
}
