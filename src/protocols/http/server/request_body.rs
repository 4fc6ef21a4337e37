//! Reads what a handler has left of a request's body.
//!
//! Many answers don't depend on the body. If it was not read to its end, the next bytes of the
//! connection belong to it, and must not be treated as another request. As in Go's server, a short
//! rest is discarded before the answer is sent, and after a long one the connection is closed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::EXPECT;
use axum::http::{Method, Request};
use base::limits::REFUSED_BODY_BYTES_MAX;
use futures::StreamExt as _;
use hyper::body::{Frame, Incoming, SizeHint};
use parking_lot::Mutex;

/// How many bytes of an unread body are discarded. Source: Go, `maxPostHandlerReadBytes`.
const DISCARDED_BYTES_MAX: usize = 256 * 1024;
/// How long the answer waits for these bytes.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(1);

/// The body of a request that is being answered.
pub(super) struct RequestBody {
    /// `None` if the request has no body.
    rest: Option<Arc<Mutex<Rest>>>,
    /// Whether the handler may read the body.
    is_of_handler: bool,
    /// Whether the client sends the body only after the server has asked for it.
    is_held_back: bool,
}

/// What is left of a body.
enum Rest {
    /// The handler still has the body.
    InUse,
    /// The handler has not read this.
    Unread(Incoming),
    /// The body was read to its end.
    Nothing,
}

/// Prepares a request for its handler.
///
/// The handler of a blocking read gets no body, because no read uses it. So the server can notice
/// that the client hangs up, for which it has to read from the client while the handler runs.
pub(super) fn take_body(request: Request<Incoming>) -> (Request<Body>, RequestBody) {
    if request.body().is_end_stream() {
        let none = RequestBody { rest: None, is_of_handler: false, is_held_back: false };
        return (request.map(|_body| Body::empty()), none);
    }
    let is_held_back = request.headers().contains_key(EXPECT);
    let is_of_handler = request.method() != Method::GET || !has_index(request.uri().query());
    let rest = Arc::new(Mutex::new(Rest::InUse));
    let request = request.map(|body| {
        if is_of_handler {
            Body::new(HandlerBody { body: Some(body), rest: Arc::clone(&rest) })
        } else {
            *rest.lock() = Rest::Unread(body);
            Body::empty()
        }
    });
    (request, RequestBody { rest: Some(rest), is_of_handler, is_held_back })
}

impl RequestBody {
    /// Whether the handler may read the body. Only then must nothing else read from the client.
    pub(super) fn is_of_handler(&self) -> bool {
        self.is_of_handler
    }

    /// Discards what the handler has left. Returns false if that is too much, so that the
    /// connection must be closed after the answer.
    pub(super) async fn discard(self) -> bool {
        self.discard_up_to(DISCARDED_BYTES_MAX).await
    }

    /// The same for HTTP/2. There, a rest would reset the stream, and curl would then drop the answer. No client waits
    /// to be asked for its body, because this server never asks.
    pub(super) async fn discard_stream(self) {
        Self { is_held_back: false, ..self }.discard_up_to(REFUSED_BODY_BYTES_MAX).await;
    }

    async fn discard_up_to(self, bytes_max: usize) -> bool {
        let Some(rest) = self.rest else { return true };
        let rest = std::mem::replace(&mut *rest.lock(), Rest::Nothing);
        let body = match rest {
            Rest::Nothing => return true,
            Rest::Unread(body) if !self.is_held_back => body,
            Rest::Unread(_) | Rest::InUse => return false,
        };
        let mut parts = Body::new(body).into_data_stream();
        let read = async {
            let mut length = 0;
            while let Some(part) = parts.next().await {
                let Ok(part) = part else { return false };
                length += part.len();
                if length > bytes_max {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(DISCARD_TIME_MAX, read).await.unwrap_or(false)
    }
}

/// Whether a query string has an `index` other than 0. Only blocking reads have such an index.
fn has_index(query: Option<&str>) -> bool {
    let mut parts = query.unwrap_or_default().split('&');
    parts.any(|part| part.strip_prefix("index=").is_some_and(|index| index != "0"))
}

/// The body as the handler has it. When the handler drops it, the rest returns to [`RequestBody`].
struct HandlerBody {
    /// `None` after the last part.
    body: Option<Incoming>,
    rest: Arc<Mutex<Rest>>,
}

impl Drop for HandlerBody {
    fn drop(&mut self) {
        *self.rest.lock() = self.body.take().map_or(Rest::Nothing, Rest::Unread);
    }
}

impl HttpBody for HandlerBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = Pin::new(&mut *body).poll_frame(context);
        if matches!(frame, Poll::Ready(None)) || body.is_end_stream() {
            self.body = None;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocking_read_has_an_index_above_zero() {
        for (query, want) in [
            (None, false),
            (Some("wait=5s"), false),
            (Some("index=0&wait=5s"), false),
            (Some("wait=5s&index=7"), true),
        ] {
            assert_eq!(has_index(query), want, "{query:?}");
        }
    }
}
