//! The log line about an answered request, at level DEBUG.

use std::net::IpAddr;
use std::time::Duration;

use axum::http::Request;
use percent_encoding::percent_decode_str;
use tracing::Level;

/// The module in the log line, as Consul names it.
const TARGET: &str = "portolan::agent.http";
/// The text that replaces the value of a token.
const HIDDEN: &str = "<hidden>";

/// A request that will be logged when it is answered.
pub(crate) struct RequestLog {
    method: String,
    url: String,
    from: IpAddr,
}

impl RequestLog {
    /// Stores what the log line needs. If the level is off, this returns `None` and costs almost
    /// nothing.
    pub(crate) fn of<T>(request: &Request<T>, from: IpAddr) -> Option<Self> {
        if !tracing::enabled!(target: TARGET, Level::DEBUG) {
            return None;
        }
        let uri = request.uri();
        let path = without_secret(uri.path());
        let url = uri.query().map_or(path.clone(), |query| format!("{path}?{}", hidden(query)));
        Some(Self { method: request.method().to_string(), url, from })
    }

    /// Logs that the request was answered, and how long that took.
    pub(crate) fn finished(&self, took: Duration) {
        let Self { method, url, from } = self;
        tracing::debug!(target: TARGET, %method, %url, %from, latency = ?took, "Request finished");
    }
}

/// The path without its end if that is a token, or may be one by mistake.
fn without_secret(path: &str) -> String {
    let routes = [
        "/acl/info/",
        "/acl/destroy/",
        "/acl/clone/",
        "/acl/token/",
        "/acl/policy/",
        "/acl/role/",
        "/acl/rules/translate/",
    ];
    let found = routes.iter().find_map(|route| Some((path.split_once(route)?, route)));
    match found {
        Some(((start, rest), route)) if rest != "self" => format!("{start}{route}{HIDDEN}"),
        _ => path.to_owned(),
    }
}

/// The query string without the values of its tokens.
fn hidden(query: &str) -> String {
    let part = |part: &str| match part.split_once('=') {
        Some((name, _)) if percent_decode_str(name).eq(*b"token") => format!("token={HIDDEN}"),
        _ => part.to_owned(),
    };
    query.split('&').map(part).collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_not_logged() {
        assert_eq!(hidden("token=secret&x=1&token=other"), "token=<hidden>&x=1&token=<hidden>");
        assert_eq!(hidden("raw&tokens=2"), "raw&tokens=2");
        assert_eq!(hidden("%74oken=secret"), "token=<hidden>");
        assert_eq!(without_secret("/v1/acl/info/secret"), "/v1/acl/info/<hidden>");
    }
}
