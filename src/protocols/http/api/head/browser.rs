//! Keeps web pages from using the API through a browser that can reach it.
//!
//! A page of another site can send a POST without asking first, so a write must come from the API's
//! own origin. The site can also let its own name resolve to 127.0.0.1 (DNS rebinding), which makes
//! the API its own origin. So a browser that connects to a loopback address must use a name that no
//! stranger controls. Other clients send none of the headers that matter here.
//!
//! The accepted names are IP addresses, `localhost`, the node's name, and those in `http_config.allowed_hosts`. The headers `Origin` and
//! `Sec-Fetch-Site` show where a write comes from. `Access-Control-Allow-Origin` in `http_config.response_headers` allows writes from
//! one other origin, or with `*` from all.

use std::net::IpAddr;

use axum::http::header::{ACCEPT_LANGUAGE, HOST, ORIGIN, USER_AGENT};
use axum::http::{HeaderMap, Method, StatusCode};

use crate::error::Failure;

const FETCH_SITE: &str = "sec-fetch-site";
const ALLOW_ORIGIN: &str = "access-control-allow-origin";

/// The names and origins that browsers may use.
#[derive(Clone, Copy)]
pub(crate) struct Browsers<'a> {
    pub node_name: &'a str,
    /// Further names of this agent.
    pub names: &'a [String],
    /// The configured headers of all answers.
    pub response_headers: &'a [(String, String)],
}

impl Browsers<'_> {
    /// Fails if a browser calls a loopback address by a name that is not known.
    pub(crate) fn host(&self, headers: &HeaderMap) -> Result<(), Failure> {
        if !is_browser(headers) {
            return Ok(());
        }
        let name = without_port(text(headers, HOST.as_str()).unwrap_or_default());
        let is_known = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || name.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
            || name.eq_ignore_ascii_case(self.node_name)
            || self.is_configured(name);
        if is_known {
            return Ok(());
        }
        let why = format!(
            "A browser may not call this agent by the name {name:?}: use its address, or add the \
             name to http_config.allowed_hosts"
        );
        Err(Failure::new(StatusCode::FORBIDDEN, why))
    }

    /// Fails if the request is a write of a page of another origin that is not allowed.
    pub(crate) fn origin(&self, method: &Method, headers: &HeaderMap) -> Result<(), Failure> {
        if matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS) {
            return Ok(());
        }
        let origin = text(headers, ORIGIN.as_str());
        let is_foreign = origin.is_some_and(|origin| !self.is_own(origin, headers))
            || text(headers, FETCH_SITE)
                .is_some_and(|site| !matches!(site, "same-origin" | "none"));
        let allows = |(name, allowed): &(String, String)| {
            name.eq_ignore_ascii_case(ALLOW_ORIGIN)
                && (allowed == "*" || origin.is_some_and(|it| it.eq_ignore_ascii_case(allowed)))
        };
        if !is_foreign || self.response_headers.iter().any(allows) {
            return Ok(());
        }
        let why = "A page of another origin may not write, unless Access-Control-Allow-Origin in \
                   http_config.response_headers names it";
        Err(Failure::new(StatusCode::FORBIDDEN, why))
    }

    /// Whether an origin is the API itself. A proxy may have replaced `Host`; then the browser must
    /// say that the origin is the same, and its name must be configured.
    fn is_own(&self, origin: &str, headers: &HeaderMap) -> bool {
        let Some((_scheme, origin)) = origin.split_once("://") else { return false };
        text(headers, HOST.as_str()).is_some_and(|host| host.eq_ignore_ascii_case(origin))
            || (text(headers, FETCH_SITE) == Some("same-origin")
                && self.is_configured(without_port(origin)))
    }

    fn is_configured(&self, name: &str) -> bool {
        self.names.iter().any(|known| known.eq_ignore_ascii_case(name))
    }
}

/// Whether a browser has sent the request. It sends `Sec-Fetch-Site` only to origins that it trusts,
/// and no `Origin` with a read of the page's own origin, so these two are not enough. PowerShell
/// calls itself Mozilla too, and Node.js accepts the language `*`.
fn is_browser(headers: &HeaderMap) -> bool {
    let agent = text(headers, USER_AGENT.as_str()).unwrap_or_default();
    (agent.starts_with("Mozilla/") && !agent.contains("PowerShell/"))
        || headers.contains_key(ORIGIN)
        || headers.contains_key(FETCH_SITE)
        || headers.get(ACCEPT_LANGUAGE).is_some_and(|languages| languages != "*")
}

/// The value of a header; empty if it is not ASCII.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn without_port(host: &str) -> &str {
    let name = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    name.map_or(host, |(name, _)| name).trim_end_matches('.')
}
