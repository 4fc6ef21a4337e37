//! Decides which web pages may use the API through the browser of somebody who can reach it.

use axum::body::Body;
use hyper::header::{self, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Request, Response, StatusCode};

use super::refusal;
use crate::Settings;

fn has(list: &[String], name: &str) -> bool {
    list.iter().any(|entry| entry == "*" || entry.eq_ignore_ascii_case(name))
}

/// The value of `Access-Control-Allow-Origin` for a request, if its origin is allowed.
pub(super) fn allowed(settings: &Settings, headers: &HeaderMap) -> Option<HeaderValue> {
    if has(&settings.cors, "*") || (settings.cors.is_empty() && !settings.refuse_other_origins) {
        return Some(HeaderValue::from_static("*"));
    }
    let origin = headers.get(header::ORIGIN)?;
    has(&settings.cors, origin.to_str().ok()?).then(|| origin.clone())
}

pub(super) fn add_headers(origin: HeaderValue, headers: &mut HeaderMap) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "accept, content-type, authorization"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

/// The refusal of a request from a foreign page or for a foreign name. With TLS, the browser has checked
/// the name.
pub(super) fn refuse(
    settings: &Settings,
    request: &Request<Body>,
    has_tls: bool,
) -> Option<Response<Body>> {
    let headers = request.headers();
    if settings.refuse_other_origins
        && headers.contains_key(header::ORIGIN)
        && allowed(settings, headers).is_none()
    {
        return Some(refusal(StatusCode::FORBIDDEN, "the origin of this page is not in etcd.cors"));
    }
    if has_tls || settings.host_whitelist.is_empty() {
        return None;
    }
    let named = || Authority::try_from(headers.get(header::HOST)?.as_bytes()).ok();
    let authority = request.uri().authority().cloned().or_else(named);
    let host = authority.as_ref().map_or("", |named| named.host().trim_matches(['[', ']']));
    (!has(&settings.host_whitelist, host)).then(|| {
        let text = format!(
            "etcd received your request, but the Host header was unrecognized. Use TLS, or add {host:?} to the host whitelist."
        );
        refusal(StatusCode::MISDIRECTED_REQUEST, &text)
    })
}
