//! The intended differences from Consul 1.8.7. Each has a name, a reason, and the parts of a
//! response that it covers. A row that declares one fails if the difference disappears.

use super::compare::Difference;

/// An intended difference from Consul.
#[derive(Debug)]
pub(crate) struct KnownDifference {
    /// The name in reports.
    pub(crate) name: &'static str,
    /// The reason for the difference.
    pub(crate) reason: &'static str,
    /// Patterns of the covered locations. `*` matches one name, and `**` any number of names. A
    /// pattern also covers everything below it. Methods in brackets at its start restrict it to
    /// these methods.
    pub(crate) locations: &'static [&'static str],
    /// Text that our body must contain if the bodies differ. If it is empty, any body is covered,
    /// but a status of 500 or above is not, because that could be a bug.
    pub(crate) ours: &'static str,
    /// Text that Consul's body must contain.
    pub(crate) theirs: &'static str,
}

impl KnownDifference {
    /// Whether this covers an observed difference.
    pub(super) fn covers(&self, method: &str, difference: &Difference) -> bool {
        let Difference { location, theirs, ours } = difference;
        let parts: Vec<&str> = location.split('/').collect();
        let both = || theirs.contains(self.theirs) && ours.contains(self.ours);
        let text_matches = match location.as_str() {
            "status" => !self.ours.is_empty() || !ours.starts_with('5'),
            location => !location.starts_with("body") || both(),
        };
        text_matches
            && self.locations.iter().any(|pattern| {
                let (methods, pattern) = pattern.split_once("] ").unwrap_or(("", pattern));
                let methods = methods.trim_start_matches('[');
                let for_method = methods.is_empty() || methods.split(' ').any(|one| one == method);
                for_method && matches_pattern(&pattern.split('/').collect::<Vec<_>>(), &parts)
            })
    }
}

fn matches_pattern(pattern: &[&str], location: &[&str]) -> bool {
    match (pattern, location) {
        ([], _) => true,
        (["**", rest @ ..], location) => (0..=location.len()).any(|skip| {
            let location = location.get(skip..).unwrap_or_default();
            matches_pattern(rest, location)
        }),
        ([first, rest @ ..], [part, location @ ..]) => {
            (*first == "*" || first == part) && matches_pattern(rest, location)
        }
        (_, []) => false,
    }
}

/// The whole response may differ.
const ANSWER: &[&str] = &["status", "header", "body"];

/// Applies to every response.
pub(crate) const ACL_POLICY: KnownDifference = KnownDifference {
    name: "default policy in a header",
    reason: "Consul since 1.9 sends its default policy with every response",
    locations: &["header/x-consul-default-acl-policy"],
    ours: "",
    theirs: "",
};

/// Applies to responses to writes.
pub(crate) const WRITE_INDEX: KnownDifference = KnownDifference {
    name: "index of a write",
    reason: "an extension: the writer gets the index to use in a blocking read",
    locations: &["[PUT DELETE POST] header/x-consul-index"],
    ours: "",
    theirs: "",
};

/// Applies to every check.
pub(crate) const CHECK_FIELDS: KnownDifference = KnownDifference {
    name: "fields of a check",
    reason: "Consul since 1.10 shows Interval, Timeout and ExposedPort",
    locations: &["body/**/Interval", "body/**/Timeout", "body/**/ExposedPort"],
    ours: "",
    theirs: "",
};

/// Deregistering an unknown service or check.
pub(super) const DEREGISTER_UNKNOWN: KnownDifference = KnownDifference {
    name: "deregistering the unknown",
    reason: "404 with a hint, like Consul since 1.11; 1.8 returns 200 and hides a mistake",
    locations: ANSWER,
    ours: "ID is passed, not the",
    theirs: "",
};

/// A plain write to a key that is or was locked.
pub(super) const LOCK_INDEX: KnownDifference = KnownDifference {
    name: "lock count of a key",
    reason: "a plain write keeps it, so that it never decreases and can serve as a fencing token",
    locations: &["body/*/LockIndex"],
    ours: "",
    theirs: "",
};

/// More operations than Consul 1.8 accepts.
pub(super) const TXN_OPERATIONS: KnownDifference = KnownDifference {
    name: "operations of a transaction",
    reason: "we accept 128, like Consul since 1.14; 1.8 accepts 64",
    locations: ANSWER,
    ours: "{\"Results\":[{\"KV\":",
    theirs: "",
};

/// A short response to a client that accepts gzip.
pub(super) const GZIP_SHORT: KnownDifference = KnownDifference {
    name: "short responses are not compressed",
    reason: "gzip enlarges bodies of less than a kilobyte",
    locations: &["header/content-encoding", "body"],
    ours: "consul",
    theirs: "",
};

/// The parser's error for a body that isn't JSON, or has a field of the wrong type.
pub(super) const JSON_ERROR_TEXT: KnownDifference = KnownDifference {
    name: "error text of the JSON parser",
    reason: "the prefix is the same, but Go's parser then names its own types and states",
    locations: &["body"],
    ours: "\"Request decode failed: ",
    theirs: "\"Request decode failed: ",
};

/// The parser's error for the body of a transaction.
pub(super) const TXN_JSON_ERROR_TEXT: KnownDifference = KnownDifference {
    name: "error text of the JSON parser in a transaction",
    reason: JSON_ERROR_TEXT.reason,
    locations: &["body"],
    ours: "\"Failed to parse body: ",
    theirs: "\"Failed to parse body: ",
};

/// The error for an invalid filter.
pub(super) const FILTER_ERROR_TEXT: KnownDifference = KnownDifference {
    name: "error text of a filter",
    reason: "we briefly name the position and what is expected there",
    locations: &["body"],
    ours: "\"Failed to create boolean expression evaluator: at byte ",
    theirs: "\"Failed to create boolean expression evaluator: ",
};

/// A filter on the list of services.
pub(super) const SERVICES_FILTER: KnownDifference = KnownDifference {
    name: "services are filtered",
    reason: "Consul since 1.17 filters here; 1.8 ignores the filter",
    locations: ANSWER,
    ours: "Failed to create boolean expression evaluator",
    theirs: "consul",
};

/// The error for an invalid regular expression.
pub(super) const REGEX_ERROR_TEXT: KnownDifference = KnownDifference {
    name: "error text of a regular expression",
    reason: "Go's parser and ours describe the same mistake differently",
    locations: &["body"],
    ours: "error parsing regexp: ",
    theirs: "error parsing regexp: ",
};

/// `Allow` below `/v1/query/`.
pub(super) const QUERY_ALLOW: KnownDifference = KnownDifference {
    name: "methods of a prepared query",
    reason: "one route serves all these paths, and OPTIONS is listed as everywhere else",
    locations: &["header/allow"],
    ours: "",
    theirs: "",
};

/// The type of a check that only has a definition.
pub(super) const CHECK_TYPE: KnownDifference = KnownDifference {
    name: "type of a check",
    reason: "a check without a type gets the type of its definition",
    locations: &["body/**/Type"],
    ours: "tcp",
    theirs: "\"\"",
};

/// The name of a node in its coordinate.
pub(super) const REGISTERED_NAME: KnownDifference = KnownDifference {
    name: "a node's registered name",
    reason: "we return the name as it was registered; 1.8 returns it as it was requested",
    locations: &["body/*/Node"],
    ours: "far",
    theirs: "FAR",
};

/// The query backend header of health reads.
pub(crate) const QUERY_BACKEND: KnownDifference = KnownDifference {
    name: "query backend header",
    reason: "Consul since 1.10 reports in a header whether it blocked or streamed",
    locations: &["header/x-consul-query-backend"],
    ours: "",
    theirs: "",
};

/// A body for an operator's endpoint that does not decode.
pub(super) const OPERATOR_ERROR_TEXT: KnownDifference = KnownDifference {
    name: "error text of the JSON parser for operator endpoints",
    reason: JSON_ERROR_TEXT.reason,
    locations: &["body"],
    ours: "\"Bad request: ",
    theirs: "\"Bad request: ",
};

/// Looking up a node by a prefix of its id.
pub(super) const WHOLE_ID: KnownDifference = KnownDifference {
    name: "a node by its whole id",
    reason: "a prefix that is unique today may match two nodes tomorrow",
    locations: &["body"],
    ours: "null",
    theirs: "22222222",
};

/// A cached response where the client requests a fresh one.
pub(super) const FRESH: KnownDifference = KnownDifference {
    name: "cache revalidation",
    reason: "must-revalidate refreshes the entry, and a blocking read uses the same entry",
    locations: &["header/x-cache", "header/age"],
    ours: "",
    theirs: "",
};

/// `?wan` without a value.
pub(super) const WAN_FLAG: KnownDifference = KnownDifference {
    name: "?wan without a value",
    reason: "it selects the WAN members, like any other flag; 1.8 needs a value",
    locations: &["body/*/Name", "body/*/Port"],
    ours: "",
    theirs: "",
};

/// An invalid filter on an empty list.
pub(super) const FILTER_CHECKED: KnownDifference = KnownDifference {
    name: "an invalid filter on an empty list",
    reason: "it is refused whether or not there is something to filter",
    locations: ANSWER,
    ours: "is not valid",
    theirs: "{}",
};

/// A key that is not valid UTF-8.
pub(super) const KEYS_ARE_TEXT: KnownDifference = KnownDifference {
    name: "keys are text",
    reason: "a key that is not UTF-8 could not be shown in JSON, so it is refused",
    locations: ANSWER,
    ours: "",
    theirs: "",
};

/// A path that Consul redirects to another name.
pub(super) const NO_NAME_REDIRECT: KnownDifference = KnownDifference {
    name: "no redirect changes a name",
    reason: "clients would repeat a write at the target of the redirect, which is another key",
    locations: ANSWER,
    ours: "",
    theirs: "",
};

/// The web interface.
pub(super) const NO_UI: KnownDifference = KnownDifference {
    name: "no redirect to the web interface",
    reason: "programs probe this path, and people open /ui",
    locations: ANSWER,
    ours: "Invalid URL path",
    theirs: "",
};

/// A lock delay in nanoseconds.
pub(super) const WHOLE_MILLIS: KnownDifference = KnownDifference {
    name: "delays in milliseconds",
    reason: "a lock delay is kept in whole milliseconds, rounded up",
    locations: &["body/*/LockDelay"],
    ours: "1000000",
    theirs: "1000",
};

/// A lock delay below zero.
pub(super) const NO_DELAY: KnownDifference = KnownDifference {
    name: "delays below zero",
    reason: "both programs apply no delay, and we also show none",
    locations: &["body/*/LockDelay"],
    ours: "0",
    theirs: "-",
};

/// A list of checks that is `null`.
pub(super) const NO_CHECKS: KnownDifference = KnownDifference {
    name: "a list of no checks",
    reason: "it is empty, whether it was given as `null` or as an empty list",
    locations: &["body/*/NodeChecks"],
    ours: "[]",
    theirs: "null",
};

/// A port outside the valid range.
pub(super) const PORTS: KnownDifference = KnownDifference {
    name: "ports are validated",
    reason: "no client can connect to a port below 0 or above 65535, and DNS cannot encode it",
    locations: ANSWER,
    ours: "Invalid service port",
    theirs: "",
};

/// Registering for another data center in the query.
pub(super) const OTHER_DATACENTER: KnownDifference = KnownDifference {
    name: "another data center",
    reason: "1.8 ignores ?dc here and applies the request to the local data center",
    locations: ANSWER,
    ours: "No path to datacenter",
    theirs: "",
};

/// A registration without an id for a node that has one.
pub(super) const NODE_ID_STAYS: KnownDifference = KnownDifference {
    name: "a node's id stays",
    reason: "a registration without an id does not remove the existing id",
    locations: &["body/Node/ID"],
    ours: "4444",
    theirs: "\"\"",
};

/// The holder of a node's name.
pub(super) const NAME_HOLDER: KnownDifference = KnownDifference {
    name: "the holder of a node name",
    reason: "we name the holder by its id alone",
    locations: &["body"],
    ours: "is reserved by node {node-id}",
    theirs: "is reserved by node {node-id} with name",
};

/// A proxy of the mesh.
pub(super) const PROXY_AS_DATA: KnownDifference = KnownDifference {
    name: "proxies are data",
    reason: "without a mesh, a proxy definition is stored as given, without defaults or validation",
    locations: &["body/**/Proxy", "body/**/ServiceProxy"],
    ours: "",
    theirs: "",
};

/// A proxy that could not work.
pub(super) const PROXY_UNCHECKED: KnownDifference = KnownDifference {
    name: "a proxy that could not work",
    reason: PROXY_AS_DATA.reason,
    locations: ANSWER,
    ours: "",
    theirs: "Connect proxy",
};

/// An endpoint of later versions.
pub(super) const NEWER: KnownDifference = KnownDifference {
    name: "endpoints of later versions",
    reason: "Consul has them since 1.10 or later",
    locations: ANSWER,
    ours: "HumanVersion",
    theirs: "",
};

/// Deregistering a service that only we accepted.
pub(super) const CLEANED_UP: KnownDifference = KnownDifference {
    name: "deregistering a service that only we accepted",
    reason: "Consul returns 200 too, because it does so for any id",
    locations: ANSWER,
    ours: "",
    theirs: "",
};

/// The checks of `/v1/agent/health/`.
pub(super) const LOCAL_CHECKS: KnownDifference = KnownDifference {
    name: "checks of local health",
    reason: "we show them as everywhere else; 1.8 has a special format here, without types",
    locations: &["body/**/Definition", "body/**/Type", "body/**/ServiceTags"],
    ours: "",
    theirs: "",
};

/// A check of a service that was renamed.
pub(super) const CHECK_FOLLOWS: KnownDifference = KnownDifference {
    name: "a check follows its service",
    reason: "it shows the current name and tags of its service, and is found by them",
    locations: &["body"],
    ours: "",
    theirs: "",
};

/// Invalid parameters on a read that doesn't use them.
pub(super) const STRICT: KnownDifference = KnownDifference {
    name: "invalid parameters are refused everywhere",
    reason: "1.8 validates only some of the read parameters here",
    locations: ANSWER,
    ours: "",
    theirs: "",
};

/// Two bodies in one answer.
pub(super) const ONE_BODY: KnownDifference = KnownDifference {
    name: "one body",
    reason: "1.8 appends the result to the error",
    locations: &["body"],
    ours: "",
    theirs: "dc1",
};

/// Metrics for Prometheus.
pub(super) const PROMETHEUS: KnownDifference = KnownDifference {
    name: "Prometheus needs no setting",
    reason: "the metrics are collected anyway",
    locations: ANSWER,
    ours: "# HELP",
    theirs: "Prometheus is not enabled",
};

/// Fields of configuration files over HTTP.
pub(super) const FILE_FIELDS: KnownDifference = KnownDifference {
    name: "fields of files over HTTP",
    reason: "the HTTP API accepts the field names of configuration files too",
    locations: ANSWER,
    ours: "",
    theirs: "unknown field",
};

/// The agent's description of itself.
pub(super) const NO_MESH_SELF: KnownDifference = KnownDifference {
    name: "no mesh in the agent's description",
    reason: "there is no Envoy to support",
    locations: &["body/xDS"],
    ours: "no such field",
    theirs: "",
};

/// The error for a damaged archive.
pub(super) const ARCHIVE_ERROR_TEXT: KnownDifference = KnownDifference {
    name: "error text of a damaged archive",
    reason: "Go's gzip and tar describe damage differently",
    locations: &["body"],
    ours: "failed to ",
    theirs: "failed to ",
};

/// A coordinate that makes Consul's handler panic.
pub(super) const PANICS: KnownDifference = KnownDifference {
    name: "a coordinate that Consul panics at",
    reason: "Consul closes the connection without a response; we return an error",
    locations: ANSWER,
    ours: "incompatible coordinate",
    theirs: "no answer",
};

/// A prepared query that makes Consul's handler panic.
pub(super) const QUERY_PANICS: KnownDifference = KnownDifference {
    name: "a prepared query that Consul panics at",
    reason: PANICS.reason,
    locations: ANSWER,
    ours: "Must be bound to a session",
    theirs: "no answer",
};

/// An operation of a transaction that makes Consul's handler panic.
pub(super) const TXN_PANICS: KnownDifference = KnownDifference {
    name: "an operation that Consul panics at",
    reason: "Consul closes the connection without a response; we ignore an empty operation",
    locations: ANSWER,
    ours: "\"Results\":[]",
    theirs: "no answer",
};

/// A path that matches no route.
pub(super) const UNKNOWN_PATH: KnownDifference = KnownDifference {
    name: "hint for an unknown path",
    reason: "Consul since 1.11 explains the 404 in its body",
    locations: &["header/content-type", "body"],
    ours: "Invalid URL path: not a recognized HTTP API endpoint",
    theirs: "",
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_cover_what_they_name() {
        for (pattern, method, location, want) in [
            ("status", "GET", "status", true),
            ("status", "GET", "body", false),
            ("header", "GET", "header/x", true),
            ("header/x", "GET", "header/y", false),
            ("body/*/A", "GET", "body/0/A", true),
            ("body/*/A", "GET", "body/0/B/A", false),
            ("body/**/A", "GET", "body/0/B/A", true),
            ("body/**/A", "GET", "body/A/0", true),
            ("body/**/A", "GET", "body/0/B", false),
            ("[PUT DELETE] header/x", "PUT", "header/x", true),
            ("[PUT DELETE] header/x", "GET", "header/x", false),
        ] {
            let locations: &'static [&'static str] = vec![pattern].leak();
            let one = KnownDifference { name: "", reason: "", locations, ours: "o", theirs: "" };
            let differs = |ours: &str| Difference {
                location: location.to_owned(),
                theirs: String::new(),
                ours: ours.to_owned(),
            };
            assert_eq!(one.covers(method, &differs("ours")), want, "{pattern} {method} {location}");
            let other = one.covers(method, &differs("x"));
            assert_eq!(
                other,
                want && !location.starts_with("body"),
                "{pattern} {method} {location}"
            );
        }
    }

    #[test]
    fn a_server_error_is_covered_only_if_its_text_is_given() {
        let status = |ours: &str| Difference {
            location: "status".to_owned(),
            theirs: "404".to_owned(),
            ours: ours.to_owned(),
        };
        assert!(KEYS_ARE_TEXT.covers("GET", &status("400")));
        assert!(!KEYS_ARE_TEXT.covers("GET", &status("500")));
        assert!(OTHER_DATACENTER.covers("GET", &status("500")));
    }
}
