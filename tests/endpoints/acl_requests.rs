//! The requests of access control. Their examples run against a server with `acl.enabled`.

use super::requests::{Request, get, put, read, request};

/// The ids that the examples show. The test replaces them by the ids that the server generated.
pub(super) const POLICY_ID: &str = "e359bd81-baca-903e-7e64-1ccd9fdc78f5";
pub(super) const ROLE_ID: &str = "aa770e5b-8b0b-7fcf-e5a1-8535fcc388b4";

pub(super) const ACCESS: &[Request] = &[
    put(
        "/v1/acl/bootstrap",
        "/v1/acl/bootstrap",
        "Creates the first token, once. Its `SecretID` is `$TOKEN` in the examples below. The body \
         may have a `BootstrapSecret`. In a secure cluster, this needs the admin socket of a server. \
         [Access control](acl.md) explains the rules.",
    ),
    put("/v1/acl/policy", "/v1/acl/policy", "Creates a policy: `Name`, `Rules`, `Description`, `Datacenters`.")
        .body(r#"{"Name":"app","Rules":"key_prefix \"app/\" { policy = \"read\" }"}"#),
    put("/v1/acl/policy/<id>", "/v1/acl/policy/e359bd81-baca-903e-7e64-1ccd9fdc78f5", "Replaces a policy.")
        .body(r#"{"Name":"app","Rules":"key_prefix \"app/\" { policy = \"write\" }"}"#),
    read("/v1/acl/policy/<id>", "/v1/acl/policy/e359bd81-baca-903e-7e64-1ccd9fdc78f5", "Reads a policy."),
    read("/v1/acl/policy/name/<name>", "/v1/acl/policy/name/app", "Reads a policy by its name."),
    read("/v1/acl/policies", "/v1/acl/policies", "Lists the policies, without their rules."),
    put(
        "/v1/acl/role",
        "/v1/acl/role",
        "Creates a role: `Name`, `Description`, `Policies`, `ServiceIdentities`, `NodeIdentities`, \
         `TemplatedPolicies`.",
    )
    .body(r#"{"Name":"backend","Policies":[{"Name":"app"}]}"#),
    put("/v1/acl/role/<id>", "/v1/acl/role/aa770e5b-8b0b-7fcf-e5a1-8535fcc388b4", "Replaces a role.")
        .body(r#"{"Name":"backend","ServiceIdentities":[{"ServiceName":"web"}]}"#),
    read("/v1/acl/role/<id>", "/v1/acl/role/aa770e5b-8b0b-7fcf-e5a1-8535fcc388b4", "Reads a role."),
    read("/v1/acl/role/name/<name>", "/v1/acl/role/name/backend", "Reads a role by its name."),
    read("/v1/acl/roles", "/v1/acl/roles", "Lists the roles.")
        .with(&[("policy", "only those with the policy of this id")]),
    put(
        "/v1/acl/token",
        "/v1/acl/token",
        "Creates a token. It has the fields of a role but `Name`, and `Roles`, `Local`, and \
         `ExpirationTTL` or `ExpirationTime`. `AccessorID` and `SecretID` are random unless given.",
    )
    .body(r#"{"AccessorID":"6a1253d2-1785-24fd-91c2-f8e78c745511","Roles":[{"Name":"backend"}]}"#),
    put(
        "/v1/acl/token/<accessor>",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "Replaces the description and the rights of a token.",
    )
    .body(r#"{"Description":"shop","Policies":[{"Name":"app"}]}"#),
    read(
        "/v1/acl/token/<accessor>",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "Reads a token. Its secret is hidden from a caller that may not write tokens.",
    ),
    read("/v1/acl/token/self", "/v1/acl/token/self", "Reads the token of the request."),
    put(
        "/v1/acl/token/<accessor>/clone",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511/clone",
        "Creates a token with the same rights.",
    )
    .body(r#"{"Description":"copy"}"#),
    read("/v1/acl/tokens", "/v1/acl/tokens", "Lists the tokens.").with(&[
        ("policy", "only those with the policy of this id"),
        ("role", "only those with the role of this id"),
    ]),
    put(
        "/v1/agent/token/<kind>",
        "/v1/agent/token/dns",
        "Sets a token of this agent: `default`, `dns`, `agent` or `agent_recovery`. An empty one removes it.",
    )
    .body(r#"{"Token":""}"#),
    get("/v1/acl/replication", "/v1/acl/replication", "Says how tokens are copied from the primary datacenter. `LastErrorMessage` names a present problem."),
    request(
        "DELETE",
        "/v1/acl/token/<accessor>",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "Deletes a token. Its reads that wait end with 403.",
    ),
    request("DELETE", "/v1/acl/role/<id>", "/v1/acl/role/aa770e5b-8b0b-7fcf-e5a1-8535fcc388b4", "Deletes a role."),
    request(
        "DELETE",
        "/v1/acl/policy/<id>",
        "/v1/acl/policy/e359bd81-baca-903e-7e64-1ccd9fdc78f5",
        "Deletes a policy. Its tokens and roles lose its rights.",
    ),
];

impl Request {
    /// Whether this is one of [`ACCESS`].
    pub(super) fn is_about_tokens(&self) -> bool {
        ACCESS.iter().any(|request| request.path == self.path)
    }
}
