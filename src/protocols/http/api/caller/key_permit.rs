//! Decides the most frequent request with a token, the read of one key at a server, before its handler runs.
//!
//! The answer needs no filter, so a permitted read goes on like one without a token. That saves a client and copies
//! of the secret for each request. Nothing is refused here: a request without a permit takes its token to the
//! replica, and so does one whose permit has ended during the read.

use acl::Mode;
use axum::http::Method;

use crate::call::Call;
use crate::params::Params;

/// With any other parameter, a request might list keys or wait.
const PLAIN_PARAMETERS: [&str; 6] = ["consistent", "stale", "raw", "pretty", "dc", "token"];

/// The right to read the key of a request. It ends when anything is revoked.
pub(crate) struct KeyPermit(Mode);

impl KeyPermit {
    pub(super) fn of(call: &Call, method: &Method) -> Option<Self> {
        let replica = call.common.guards.replica.as_ref()?;
        if !reads_one_key(method, call.route, &call.params) {
            return None;
        }
        replica.permit_key(&call.credential()?, &call.rest).map(Self)
    }

    /// Ask this after the read, whose barrier may have brought a revocation to this server.
    pub(crate) fn has_ended(&self, call: &Call) -> bool {
        call.common.guards.replica.as_ref().is_none_or(|replica| replica.token_mode() != self.0)
    }
}

fn reads_one_key(method: &Method, route: &str, params: &Params) -> bool {
    method == Method::GET
        && route == "/v1/kv/"
        && params.iter().all(|(name, _)| PLAIN_PARAMETERS.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_list_wait_or_write_gets_a_permit() {
        for (method, route, query, want) in [
            (Method::GET, "/v1/kv/", "", true),
            (Method::GET, "/v1/kv/", "raw&stale", true),
            (Method::GET, "/v1/kv/", "raw&recurse", false),
            (Method::GET, "/v1/kv/", "keys", false),
            (Method::GET, "/v1/kv/", "index=5", false),
            (Method::GET, "/v1/session/info/", "", false),
            (Method::PUT, "/v1/kv/", "", false),
            (Method::DELETE, "/v1/kv/", "", false),
        ] {
            let params = Params::parse(Some(query)).unwrap();
            assert_eq!(reads_one_key(&method, route, &params), want, "{method} {route}?{query}");
        }
    }
}
