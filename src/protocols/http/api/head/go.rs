//! Answers the requests that Go's HTTP server would answer itself, without passing them to Consul.

use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_TYPE, EXPECT, HOST};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Response, StatusCode, Version};

/// Answers a request whose `Host` is missing or malformed, whose `Expect` is unknown, or that asks
/// for the methods of the whole server (`OPTIONS *`). Returns `None` for all others.
pub(crate) fn answer(head: &Parts) -> Option<Response<Body>> {
    if let Some(why) = wrong_host(head) {
        return Some(closing(StatusCode::BAD_REQUEST, format!("400 Bad Request: {why}")));
    }
    let known = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"100-continue");
    if !head.headers.get_all(EXPECT).iter().all(known) {
        return Some(closing(StatusCode::EXPECTATION_FAILED, String::new()));
    }
    let all = head.uri.path() == "*" && head.method == Method::OPTIONS;
    all.then(|| Response::new(Body::empty()))
}

fn wrong_host(head: &Parts) -> Option<&'static str> {
    let mut hosts = head.headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (None, _) if head.version == Version::HTTP_11 => Some("missing required Host header"),
        (_, Some(_)) => Some("too many Host headers"),
        (Some(host), None) if !host.as_bytes().iter().all(|byte| may_be_in_host(*byte)) => {
            Some("malformed Host header")
        }
        _ => None,
    }
}

/// Whether the name or address of a host may contain this byte. Source: RFC 3986, section 3.2.2.
fn may_be_in_host(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=:[]".contains(&byte)
}

/// An answer after which the connection is closed.
fn closing(status: StatusCode, text: String) -> Response<Body> {
    let plain = !text.is_empty();
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    if plain {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    }
    response
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    #[test]
    fn heads_are_checked_as_go_does() {
        for (headers, want) in [
            (&[("host", "a:8500")][..], None),
            (&[("host", "[::1]:8500")], None),
            (&[("host", "")], None),
            (&[], Some(400)),
            (&[("host", "a"), ("host", "b")], Some(400)),
            (&[("host", "a b")], Some(400)),
            (&[("host", "a"), ("expect", "100-Continue")], None),
            (&[("host", "a"), ("expect", "bogus")], Some(417)),
        ] {
            let request =
                headers.iter().fold(Request::get("/v1/kv/a"), |request, (name, value)| {
                    request.header(*name, *value)
                });
            let (head, ()) = request.body(()).unwrap().into_parts();
            let found = answer(&head).map(|response| response.status().as_u16());
            assert_eq!(found, want, "{headers:?}");
        }
        let older = Request::get("/").version(Version::HTTP_10).body(()).unwrap();
        assert!(answer(&older.into_parts().0).is_none());
        let all = Request::options("*").header("host", "a").body(()).unwrap();
        assert_eq!(answer(&all.into_parts().0).unwrap().status(), StatusCode::OK);
    }
}
