//! The requests of access control. Their examples run against a server with `acl.enabled`.

use super::requests::{Completion, Request, get, put, read, request};

/// The ids that the examples show. The test replaces them by the ids that the server generated.
pub(super) const POLICY_ID: &str = "e359bd81-baca-903e-7e64-1ccd9fdc78f5";
pub(super) const ROLE_ID: &str = "aa770e5b-8b0b-7fcf-e5a1-8535fcc388b4";
pub(super) const RULE_ID: &str = "000ed53c-e2d3-e7e6-31a5-c19bc3518a3d";

pub(super) const ACCESS: &[Request] = &[
    put(
        "/v1/acl/bootstrap",
        "/v1/acl/bootstrap",
        "Creates the first [ACL token](access-control.md), and works only once. The body can set a `BootstrapSecret`. A \
         secure cluster requires a server's admin socket. The examples below use the returned `SecretID` as `$TOKEN`.",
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
        .with(&[("policy", "filters by policy ID")]),
    put(
        "/v1/acl/token",
        "/v1/acl/token",
        "Creates a token. Accepts the fields of a role except `Name`, plus `Roles`, `Local`, and `ExpirationTTL` or \
         `ExpirationTime`. `AccessorID` and `SecretID` are random unless you set them.",
    )
    .body(r#"{"AccessorID":"6a1253d2-1785-24fd-91c2-f8e78c745511","Roles":[{"Name":"backend"}]}"#),
    put(
        "/v1/acl/token/<accessor>",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "Replaces a token's description and permissions.",
    )
    .body(r#"{"Description":"shop","Policies":[{"Name":"app"}]}"#),
    read(
        "/v1/acl/token/<accessor>",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "Reads a token. Its `SecretID` is hidden unless you may write tokens.",
    )
    .with(&[("expanded", "includes its roles and the rules of all its policies")]),
    read("/v1/acl/token/self", "/v1/acl/token/self", "Reads the token sent with the request."),
    put(
        "/v1/acl/token/<accessor>/clone",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511/clone",
        "Creates a token with the same permissions.",
    )
    .body(r#"{"Description":"copy"}"#),
    read("/v1/acl/tokens", "/v1/acl/tokens", "Lists the tokens.").with(&[
        ("policy", "filters by policy ID"),
        ("role", "filters by role ID"),
        ("authmethod", "filters by auth method"),
    ]),
    get("/v1/acl/templated-policies", "/v1/acl/templated-policies", "Lists the [templated policies](access-control.md#rules), such as `builtin/service`."),
    get("/v1/acl/templated-policy/name/<name>", "/v1/acl/templated-policy/name/builtin/dns", "Reads a templated policy."),
    request("POST", "/v1/acl/templated-policy/preview/<name>", "/v1/acl/templated-policy/preview/builtin/service", "Shows the rules that a templated policy produces for the body's `Name`.")
        .body(r#"{"Name":"web"}"#),
    put(
        "/v1/acl/auth-method",
        "/v1/acl/auth-method",
        "Creates an [auth method](access-control.md#auth-methods): `Name`, `Type`, `Config`, `MaxTokenTTL`, \
         `TokenLocality`, `DisplayName`, `Description`.",
    )
    .body(r#"{"Name":"ci","Type":"jwt","Config":{"JWTValidationPubKeys":["-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA/5p73c7rKcRgWobcxDCAFhMVU0TghG/DEnzqA5h2DkQ=\n-----END PUBLIC KEY-----"]}}"#),
    put("/v1/acl/auth-method/<name>", "/v1/acl/auth-method/ci", "Replaces an auth method.")
        .body(r#"{"Config":{"JWTValidationPubKeys":["-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA/5p73c7rKcRgWobcxDCAFhMVU0TghG/DEnzqA5h2DkQ=\n-----END PUBLIC KEY-----"],"ClaimMappings":{"sub":"job"}}}"#),
    read("/v1/acl/auth-method/<name>", "/v1/acl/auth-method/ci", "Reads an auth method."),
    read("/v1/acl/auth-methods", "/v1/acl/auth-methods", "Lists the auth methods, without their `Config`."),
    put(
        "/v1/acl/binding-rule",
        "/v1/acl/binding-rule",
        "Creates a [binding rule](access-control.md#binding-rules): `AuthMethod`, `Selector`, `BindType`, \
         `BindName`, `BindVars`, `Description`.",
    )
    .body(r#"{"AuthMethod":"ci","BindType":"service","BindName":"${value.job}"}"#),
    put("/v1/acl/binding-rule/<id>", "/v1/acl/binding-rule/000ed53c-e2d3-e7e6-31a5-c19bc3518a3d", "Replaces a binding rule.")
        .body(r#"{"Selector":"value.job == shop","BindType":"policy","BindName":"app"}"#),
    read("/v1/acl/binding-rule/<id>", "/v1/acl/binding-rule/000ed53c-e2d3-e7e6-31a5-c19bc3518a3d", "Reads a binding rule."),
    read("/v1/acl/binding-rules", "/v1/acl/binding-rules", "Lists the binding rules.")
        .with(&[("authmethod", "filters by auth method")]),
    request("POST", "/v1/acl/login", "/v1/acl/login", "Exchanges a JWT for a token. The request itself needs no token. A rejected JWT returns 403.")
        .body(r#"{"AuthMethod":"ci","BearerToken":"JWT","Meta":{"run":"7"}}"#)
        .completion(Completion::Status(403)),
    request("POST", "/v1/acl/logout", "/v1/acl/logout", "Deletes the token sent with the request. Returns 403 unless that token came from a login.")
        .completion(Completion::Status(403)),
    request("DELETE", "/v1/acl/binding-rule/<id>", "/v1/acl/binding-rule/000ed53c-e2d3-e7e6-31a5-c19bc3518a3d", "Deletes a binding rule."),
    request("DELETE", "/v1/acl/auth-method/<name>", "/v1/acl/auth-method/ci", "Deletes an auth method with its binding rules and tokens."),
    put(
        "/v1/agent/token/<kind>",
        "/v1/agent/token/dns",
        "Sets the agent's `default`, `dns`, `agent` or `agent_recovery` token. An empty value removes the token.",
    )
    .body(r#"{"Token":""}"#),
    get("/v1/acl/replication", "/v1/acl/replication", "Reads the status of token replication from the primary datacenter. `LastErrorMessage` describes any current \
         problem."),
    request(
        "DELETE",
        "/v1/acl/token/<accessor>",
        "/v1/acl/token/6a1253d2-1785-24fd-91c2-f8e78c745511",
        "Deletes a token. Blocking queries that use it end with 403.",
    ),
    request("DELETE", "/v1/acl/role/<id>", "/v1/acl/role/aa770e5b-8b0b-7fcf-e5a1-8535fcc388b4", "Deletes a role."),
    request(
        "DELETE",
        "/v1/acl/policy/<id>",
        "/v1/acl/policy/e359bd81-baca-903e-7e64-1ccd9fdc78f5",
        "Deletes a policy. Tokens and roles lose the permissions that it granted.",
    ),
];

impl Request {
    /// Whether this is one of [`ACCESS`].
    pub(super) fn is_about_tokens(&self) -> bool {
        ACCESS.iter().any(|request| request.path == self.path)
    }
}
