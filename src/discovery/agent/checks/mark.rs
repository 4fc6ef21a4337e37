//! The header by which an agent recognizes the request of a health check.
//!
//! The agent sends a check's request with its own rights and from its own host, but somebody else
//! has defined it. So the HTTP API must be able to tell such a request from that of an operator.

use std::sync::LazyLock;

use http_crate::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;

use super::super::spec::CheckSpec;

const HEADER: &str = "x-portolan-check";

/// The value for checks of containers. It differs between processes, because a container may be an
/// agent itself.
static OF_CONTAINER: LazyLock<String> =
    LazyLock::new(|| format!("container {:016x}", base::time::random()));

/// Marks the request of a check, if it might be one for an agent's API. Other services get the same
/// headers as from Consul.
pub(super) fn mark(headers: &mut HeaderMap, path: &str, spec: &CheckSpec) {
    if spec.how.is_direct {
        headers.insert(HEADER, HeaderValue::from_str(&OF_CONTAINER).expect("it is ASCII"));
    } else if percent_decode_str(path).decode_utf8_lossy().starts_with("/v1/") {
        headers.insert(HEADER, HeaderValue::from_static("agent"));
    }
}

/// Whether the request with these headers is a health check of any agent.
pub fn is_check(headers: &HeaderMap) -> bool {
    headers.contains_key(HEADER)
}

/// Whether the request with these headers is this agent's health check of a container.
pub fn is_own_container_check(headers: &HeaderMap) -> bool {
    headers.get(HEADER).is_some_and(|value| *value == *OF_CONTAINER)
}
