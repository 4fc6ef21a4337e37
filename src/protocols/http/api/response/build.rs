//! Builds the response of an outcome: status, headers, and a body that may be compressed.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::header::{CONNECTION, CONTENT_ENCODING, CONTENT_TYPE, LOCATION, RETRY_AFTER, VARY};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use base::admin_socket::NEEDED_HEADER;
use base::limits::HTTP_LARGE_BYTES;
use client::Client;
use http_server::quota::Quota;
use hyper::ext::ReasonPhrase;

use super::gzip::{GZIP_BYTES_MIN, accepts_gzip, gzip, is_compressible};
use crate::call::{ContentType, INDEX, KNOWN_LEADER, LAST_CONTACT, Outcome, Output};
use crate::error::{Advice, Failure};
use crate::load::offload;

/// The number of headers that nearly every response has in addition to those of its handler: type,
/// vary and policy.
const COMMON_HEADERS: usize = 3;
const TEXT: ContentType = ContentType::Other("text/plain; charset=utf-8");
const DEFAULT_POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");
const TRANSLATES: HeaderName = HeaderName::from_static("x-consul-translate-addresses");
const FILTERED: HeaderName = HeaderName::from_static("x-consul-results-filtered-by-acls");

/// What is added to a response and does not come from the handler's outcome.
#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Extras {
    /// The client that reads for a token. It knows whether the answer lacks something.
    pub(crate) acting: Option<Client>,
    /// Whether this agent shows the WAN addresses of what runs in other datacenters.
    pub(crate) translates: bool,
    /// Whether a request that no rule covers is refused.
    denies: bool,
    /// Whether the body may be compressed.
    gzip: bool,
    /// Whether the header `Vary` is sent.
    vary: bool,
    /// The headers from the configuration. A header of the outcome replaces a configured header
    /// with the same name.
    headers: HeaderMap,
}

impl Extras {
    /// The extras of a response to a request that came to a route.
    pub(crate) fn of_route(
        request: &HeaderMap,
        response_headers: &[(String, String)],
        denies: bool,
    ) -> Self {
        // The configuration has already validated these headers.
        let headers = response_headers.iter().filter_map(|(name, value)| {
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            Some((name, HeaderValue::from_str(value).ok()?))
        });
        Self {
            acting: None,
            translates: false,
            denies,
            gzip: accepts_gzip(request),
            vary: true,
            headers: headers.collect(),
        }
    }
}

/// Builds the response of an outcome. If the body is large, this first waits until its memory can
/// be reserved, and then compresses the body on a thread for costly work.
pub(crate) async fn respond(
    outcome: Outcome,
    extras: Extras,
    client: &Arc<Quota>,
) -> Response<Body> {
    match outcome {
        // Boxed, so that the future of a small request does not get larger.
        Ok(output) if output.body.len() >= HTTP_LARGE_BYTES => {
            Box::pin(respond_large(output, extras, client)).await
        }
        outcome => response(outcome, &extras),
    }
}

/// Builds the response with a large body. Its memory counts against the quota of the client until
/// the client has read it.
async fn respond_large(mut output: Output, extras: Extras, client: &Arc<Quota>) -> Response<Body> {
    if output.memory.is_none() && output.shared.is_none() {
        match client.answer(output.body.len()).await {
            Ok(memory) => output.memory = Some(memory),
            Err(full) => return response(Err(full.into()), &extras),
        }
    }
    if !extras.gzip {
        return response(Ok(output), &extras);
    }
    let built = offload::run(client, move || response(Ok(output), &extras)).await;
    built.unwrap_or_else(|failure| response(Err(failure), &Extras::default()))
}

/// Builds the response of an outcome on the current thread, without waiting.
pub(crate) fn response(outcome: Outcome, extras: &Extras) -> Response<Body> {
    let (output, advice) = match outcome {
        Ok(output) => (output, Advice::None),
        Err(failure) => failure_output(failure),
    };
    let Output { status, kind, body, shared, memory, headers, stream, takeover } = output;
    let packed = extras.gzip && body.len() >= GZIP_BYTES_MIN && is_compressible(kind);
    let body = match shared {
        _ if !packed => body,
        Some(shared) => shared.packed(|| gzip(&body).into()),
        None => gzip(&body).into(),
    };
    let body = match memory {
        Some(memory) if body.len() >= HTTP_LARGE_BYTES => memory.around(body),
        _ => body,
    };
    let mut response = Response::new(stream.unwrap_or_else(|| Body::from(body)));
    *response.status_mut() = status;
    if let Some(takeover) = takeover {
        response.extensions_mut().insert(takeover);
    }
    if status == StatusCode::PAYLOAD_TOO_LARGE {
        // Go uses an older name for this status than hyper.
        response.extensions_mut().insert(ReasonPhrase::from_static(b"Request Entity Too Large"));
    }
    let all = response.headers_mut();
    all.reserve(extras.headers.len() + headers.len() + COMMON_HEADERS);
    all.extend(extras.headers.clone());
    for (name, value) in headers {
        all.insert(name, value);
    }
    match kind {
        ContentType::None => {}
        ContentType::Json => {
            all.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        ContentType::Other(kind) => {
            all.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        }
    }
    if packed {
        all.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    if extras.vary {
        all.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    all.insert(
        DEFAULT_POLICY,
        HeaderValue::from_static(if extras.denies { "deny" } else { "allow" }),
    );
    if extras.acting.as_ref().is_some_and(Client::was_filtered) {
        all.insert(FILTERED, HeaderValue::from_static("true"));
    }
    if extras.translates {
        all.insert(TRANSLATES, HeaderValue::from_static("true"));
    }
    match advice {
        Advice::None | Advice::CheckOutcome => {}
        Advice::Close => {
            all.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Advice::UseAdminSocket => {
            all.insert(NEEDED_HEADER, HeaderValue::from_static("true"));
        }
        Advice::RetryAfter(seconds) => {
            all.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
    }
    response
}

/// An output with a body of plain text.
pub(crate) fn plain_text(status: StatusCode, text: impl Into<Bytes>) -> Output {
    Output { kind: TEXT, body: text.into(), ..Output::empty().status(status) }
}

/// A failure as an output of plain text.
fn failure_output(failure: Failure) -> (Output, Advice) {
    let Failure { status, text, with_index, advice } = failure;
    let mut output = match text {
        text if text.is_empty() => Output::empty().status(status),
        Cow::Borrowed(text) => plain_text(status, text),
        Cow::Owned(text) => plain_text(status, text),
    };
    if with_index {
        output.headers.push((INDEX, HeaderValue::from(1)));
        output.headers.push((KNOWN_LEADER, HeaderValue::from_static("false")));
        output.headers.push((LAST_CONTACT, HeaderValue::from(0)));
    }
    (output, advice)
}

/// Redirects as Go does: the response to GET has a short HTML page, and the response to other
/// methods has no body.
pub(crate) fn redirect(location: &str, method: &Method) -> Response<Body> {
    let page = if *method == Method::GET {
        let shown = location.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        format!("<a href=\"{}\">Moved Permanently</a>.\n\n", shown.replace('"', "&#34;"))
    } else {
        String::new()
    };
    let mut response = Response::new(Body::from(page));
    *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
    let headers = response.headers_mut();
    if *method == Method::GET {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    }
    if let Ok(location) = HeaderValue::from_str(location) {
        headers.insert(LOCATION, location);
    }
    response
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use base::limits::HTTP_HUGE_BYTES;
    use base::model::Unavailable;
    use http_server::quota::{Amounts, Resource, Share};

    use super::*;

    fn plain() -> Extras {
        Extras { vary: true, ..Extras::default() }
    }

    fn header<'a>(response: &'a Response<Body>, name: &str) -> &'a str {
        response.headers().get(name).map_or("", |value| value.to_str().unwrap())
    }

    async fn body(response: Response<Body>) -> Vec<u8> {
        axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap().to_vec()
    }

    #[tokio::test]
    async fn a_failure_is_plain_text_with_index_headers_if_wanted() {
        let response = response(Err(Failure::no_path().indexed()), &plain());
        assert_eq!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(header(&response, "content-type"), "text/plain; charset=utf-8");
        assert_eq!(header(&response, "x-consul-index"), "1");
        assert_eq!(header(&response, "x-consul-knownleader"), "false");
        assert_eq!(header(&response, "vary"), "Accept-Encoding");
        assert_eq!(header(&response, "x-consul-default-acl-policy"), "allow");
        assert_eq!(body(response).await, b"No path to datacenter");
    }

    #[tokio::test]
    async fn advice_becomes_headers() {
        let failure = Failure::too_large(Some(2), 1, "x");
        assert_eq!(header(&response(Err(failure), &plain()), "connection"), "close");
        let busy = Failure::from(Unavailable::TooMany("reads".into()));
        assert_eq!(header(&response(Err(busy), &plain()), "retry-after"), "1");
    }

    #[tokio::test]
    async fn only_long_bodies_are_compressed() {
        let gzip = Extras { gzip: true, ..plain() };
        let long = Output { body: vec![b'x'; GZIP_BYTES_MIN].into(), ..Output::empty() };
        let compressed = response(Ok(long), &gzip);
        assert_eq!(header(&compressed, "content-encoding"), "gzip");
        assert!(body(compressed).await.len() < 100);
        let short = Output { body: "x".into(), ..Output::empty() };
        assert_eq!(header(&response(Ok(short), &gzip), "content-encoding"), "");
    }

    #[tokio::test(start_paused = true)]
    async fn large_answers_wait_until_earlier_ones_are_read() {
        let amounts = Amounts::of_one().with(Resource::Answers, 2 * HTTP_LARGE_BYTES);
        let all = Arc::new(Share::new(&Amounts::of_all()));
        let client = Arc::new(Quota::new(Ipv4Addr::LOCALHOST.into(), amounts, all));
        let answer = async |bytes: usize| {
            let output = Output { body: vec![b'x'; bytes].into(), ..Output::empty() };
            respond(Ok(output), plain(), &client).await
        };
        let unread = answer(2 * HTTP_LARGE_BYTES).await;
        assert_eq!(unread.status(), StatusCode::OK);
        let refused = answer(HTTP_LARGE_BYTES).await;
        assert_eq!(refused.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(header(&refused, "retry-after"), "1");
        assert_eq!(answer(HTTP_LARGE_BYTES - 1).await.status(), StatusCode::OK);
        let huge = answer(HTTP_HUGE_BYTES).await;
        assert_eq!(huge.status(), StatusCode::OK, "huge answers have a share of their own");
        assert_eq!(body(unread).await.len(), 2 * HTTP_LARGE_BYTES);
        assert_eq!(answer(HTTP_LARGE_BYTES).await.status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn redirects_look_like_those_of_go() {
        let response = redirect("/v1/kv/a", &Method::GET);
        assert_eq!(header(&response, "location"), "/v1/kv/a");
        assert_eq!(body(response).await, b"<a href=\"/v1/kv/a\">Moved Permanently</a>.\n\n");
        let response = redirect("/v1/kv/a", &Method::PUT);
        assert_eq!(header(&response, "content-type"), "");
        assert!(body(response).await.is_empty());
    }
}
