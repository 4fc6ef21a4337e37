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

/// Applies to refusals and empty answers.
pub(super) const LEADER: KnownDifference = KnownDifference {
    name: "the leader in a refusal",
    reason: "the header says whether a server has answered; Consul 1.8 sets it before some checks and after others",
    locations: &["header/x-consul-knownleader"],
    ours: "",
    theirs: "",
};

/// Applies to `?cached`.
pub(super) const SHARED_CACHE: KnownDifference = KnownDifference {
    name: "one cache for all tokens",
    reason: "each caller gets its own part of the same cached answer",
    locations: &["header/x-cache", "header/age"],
    ours: "",
    theirs: "",
};

/// Applies to lists of tokens.
pub(super) const LISTED_SECRET: KnownDifference = KnownDifference {
    name: "secrets in a list",
    reason: "later versions list them too",
    locations: &["body/*/SecretID"],
    ours: "",
    theirs: "",
};

/// Applies to invalid rules and names.
pub(super) const INVALID_TEXT: KnownDifference = KnownDifference {
    name: "text of an invalid record",
    reason: "it names the cause, and not the types of Go",
    locations: &["body"],
    ours: "",
    theirs: "",
};

/// A token with rules of its own.
pub(super) const LEGACY: KnownDifference = KnownDifference {
    name: "legacy tokens",
    reason: "they are refused by name",
    locations: &["status", "body"],
    ours: "Legacy ACL tokens",
    theirs: "",
};

/// A role that does not exist.
pub(super) const INDEXED_ROLE: KnownDifference = KnownDifference {
    name: "index of a missing role",
    reason: "a client can wait for it",
    locations: &["header"],
    ours: "",
    theirs: "",
};

/// The services of a node.
pub(super) const BY_NAME: KnownDifference = KnownDifference {
    name: "services are filtered by name",
    reason: "Consul 1.8 looks at their ids here",
    locations: &["body/Services"],
    ours: "",
    theirs: "",
};

/// Applies to events and to queries with their own token.
pub(super) const UNKNOWN_TOKEN: KnownDifference = KnownDifference {
    name: "an unknown token is always 403",
    reason: "Consul 1.8 answers 500 or ignores it",
    locations: &["status", "header", "body"],
    ours: "ACL not found",
    theirs: "",
};

/// A write that replaces an instance of another service.
pub(super) const TAKEOVER: KnownDifference = KnownDifference {
    name: "no takeover of an instance",
    reason: "Consul 1.8 looks only at the new name",
    locations: &["status", "header", "body"],
    ours: "",
    theirs: "",
};
