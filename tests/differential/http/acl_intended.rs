//! The intended differences from Consul 1.8.7 while ACLs are on.

pub(super) use super::intended::ACL_POLICY as DEFAULT_POLICY;
use super::intended::KnownDifference;

/// Applies to every refusal.
pub(super) const REFUSAL_TEXT: KnownDifference = KnownDifference {
    name: "text of a refusal",
    reason: "it names the token's accessor and the missing rule, as Consul does since 1.12",
    locations: &["body"],
    ours: "Permission denied: ",
    theirs: "Permission denied",
};

/// Applies to every list.
pub(super) const FILTERED: KnownDifference = KnownDifference {
    name: "a filtered list says so",
    reason: "Consul since 1.11 sends this header",
    locations: &["header/x-consul-results-filtered-by-acls"],
    ours: "",
    theirs: "",
};
