//! Refuses requests that name a namespace. Only Consul Enterprise has namespaces, and the open
//! source Consul refuses the same requests with the same texts.

use axum::http::HeaderMap;

use crate::error::Failure;
use crate::params::Params;

/// The reason in Consul's texts.
pub(crate) const NO_NAMESPACES: &str = "Namespaces are a Consul Enterprise feature";
const HEADER: &str = "X-Consul-Namespace";
const PARAMETER: &str = "ns";

/// The routes with these prefixes have namespaces in Consul Enterprise.
const WITH_NAMESPACES: [&str; 10] = [
    "/v1/kv/",
    "/v1/catalog/",
    "/v1/health/",
    "/v1/session/",
    "/v1/agent/service",
    "/v1/agent/check",
    "/v1/agent/health/",
    "/v1/config",
    "/v1/discovery-chain/",
    "/v1/internal/ui/",
];
/// Exceptions: these routes have no namespaces, although they begin with such a prefix.
const WITHOUT_NAMESPACES: [&str; 2] = ["/v1/catalog/nodes", "/v1/catalog/datacenters"];
/// These routes have namespaces too, but accept the default one.
const WITH_DEFAULT: [&str; 3] = ["/v1/acl/", "/v1/txn", "/v1/query"];

/// Fails if a request names a namespace, and Consul Enterprise has namespaces at this route.
pub(crate) fn refuse_namespace(
    route: &str,
    headers: &HeaderMap,
    params: &Params,
) -> Result<(), Failure> {
    let named = |value: Option<&str>| value.is_some_and(|value| !value.is_empty());
    let header = headers.get(HEADER).and_then(|value| value.to_str().ok());
    let what = if named(header) {
        format!("header: \"{HEADER}\"")
    } else if named(params.get(PARAMETER)) {
        format!("query parameter: \"{PARAMETER}\"")
    } else {
        return Ok(());
    };
    let has_namespaces = WITH_NAMESPACES.iter().any(|prefix| route.starts_with(prefix));
    let is_other = |value: Option<&str>| named(value) && value != Some("default");
    let leaves_default = (is_other(header) || is_other(params.get(PARAMETER)))
        && WITH_DEFAULT.iter().any(|prefix| route.starts_with(prefix));
    if !(has_namespaces || leaves_default) || WITHOUT_NAMESPACES.contains(&route) {
        return Ok(());
    }
    Err(Failure::bad(format!("Bad request: Invalid {what} - {NO_NAMESPACES}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_is_refused_at_routes_that_would_have_them() {
        let refusal = |route: &str, query: &str, header: Option<&str>| {
            let header = header.map(|value| (HEADER.parse().unwrap(), value.parse().unwrap()));
            let headers: HeaderMap = header.into_iter().collect();
            let params = Params::parse(Some(query)).unwrap();
            refuse_namespace(route, &headers, &params).map_err(|failure| failure.text.into_owned())
        };
        let parameter = "Bad request: Invalid query parameter: \"ns\" - Namespaces are a Consul \
                         Enterprise feature";
        let header = "Bad request: Invalid header: \"X-Consul-Namespace\" - Namespaces are a \
                      Consul Enterprise feature";
        assert_eq!(refusal("/v1/kv/", "ns=default", None), Err(parameter.to_owned()));
        assert_eq!(refusal("/v1/kv/", "ns=default", Some("x")), Err(header.to_owned()));
        assert_eq!(refusal("/v1/agent/services", "ns=x", None), Err(parameter.to_owned()));
        assert_eq!(refusal("/v1/acl/token", "ns=x", None), Err(parameter.to_owned()));
        for (route, query) in [
            ("/v1/kv/", "ns="),
            ("/v1/kv/", "ns"),
            ("/v1/kv/", ""),
            ("/v1/catalog/nodes", "ns=x"),
            ("/v1/agent/self", "ns=x"),
            ("/v1/txn", "ns=default"),
        ] {
            assert_eq!(refusal(route, query, None), Ok(()), "{route}?{query}");
        }
    }
}
