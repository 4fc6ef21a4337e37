//! Compares `/v1/acl/`: the bootstrap, and tokens, policies and roles with their errors.

use super::acl_intended::*;
use super::ask::{Request, delete, get, post, put};
use super::intended::WRITE_INDEX;
use super::run::Pair;

const ROOT: &[(&str, &str)] = &[("x-consul-token", "{root}")];
const READER: &[(&str, &str)] = &[("x-consul-token", "55555555-5555-5555-5555-555555555555")];
/// Values that are different in each run.
const VOLATILE: &[&str] = &["CreateTime", "ExpirationTime", "Hash"];

/// Everything is allowed by default here, except the management of ACLs.
const SETTINGS: &str = r#"primary_datacenter = "dc1" acl { enabled = true }"#;

#[rustfmt::skip]
const WITHOUT_TOKEN: &[Request] = &[
    put("/v1/acl/bootstrap", "").saves("root", "/SecretID"),
    put("/v1/acl/bootstrap", "").differs(&[&REFUSAL_TEXT]),
    get("/v1/acl/tokens"),
    get("/v1/acl/policies"),
    put("/v1/acl/policy", r#"{"Name":"p"}"#),
    get("/v1/acl/token/self"),
    get("/v1/acl/token/self?token=anonymous"),
    get("/v1/acl/token/self?token=wrong"),
    get("/v1/acl/token/self").with_headers(&[("authorization", "Bearer {root}")]),
    get("/v1/acl/token/self?token=anonymous").with_headers(ROOT),
    get("/v1/acl/replication"),
    get("/v1/snapshot"),
    put("/v1/kv/open", "x"),
    put("/v1/kv/open?token=wrong", "x"),
];

#[rustfmt::skip]
const POLICIES: &[Request] = &[
    get("/v1/acl/policy/00000000-0000-0000-0000-000000000001").masking(&["Hash", "Rules"]),
    put("/v1/acl/policy", r#"{"Name":"p","Description":"d","Rules":"key_prefix \"a\" { policy = \"deny\" }"}"#).saves("p", "/ID"),
    put("/v1/acl/policy", r#"{"name":"reads","rules":"{\"acl\":\"read\"}","Datacenters":["dc1"]}"#).saves("reads", "/ID"),
    get("/v1/acl/policy/{p}"),
    get("/v1/acl/policy/name/reads"),
    get("/v1/acl/policy/name/READS"),
    get("/v1/acl/policies").unordered(),
    put("/v1/acl/policy/{p}", r#"{"Name":"renamed","Rules":"key_prefix \"a\" { policy = \"read\" }"}"#),
    get("/v1/acl/policy/name/p"),
    get("/v1/acl/policy/name/"),
    get("/v1/acl/policy/"),
    get("/v1/acl/policy/99999999-9999-9999-9999-999999999999"),
    get("/v1/acl/policies?dc=nowhere"),
    put("/v1/acl/policy", "{}"),
    put("/v1/acl/policy", r#"{"Name":"reads"}"#),
    put("/v1/acl/policy", r#"{"Name":"a b"}"#),
    put("/v1/acl/policy", r#"{"Name":"x","ID":"{p}"}"#),
    put("/v1/acl/policy", r#"{"Name":"x","Bogus":1}"#),
    put("/v1/acl/policy", r#"{"Name":"x","Rules":"key \"a\" { policy = \"all\" }"}"#).differs(&[&INVALID_TEXT]),
    put("/v1/acl/policy", r#"{"Name":"x","Rules":"service \"a\" { policy = \"list\" }"}"#).differs(&[&INVALID_TEXT]),
    put("/v1/acl/policy", r#"{"Name":"x","Rules":"key {"}"#).differs(&[&INVALID_TEXT]),
    put("/v1/acl/policy/{p}", r#"{"Name":"reads"}"#),
    put("/v1/acl/policy/{p}", r#"{"Name":"x","ID":"{reads}"}"#),
    put("/v1/acl/policy/x", r#"{"Name":"x"}"#),
    put("/v1/acl/policy/99999999-9999-9999-9999-999999999999", r#"{"Name":"x"}"#),
    put("/v1/acl/policy/00000000-0000-0000-0000-000000000001", r#"{"Name":"global-management"}"#),
    delete("/v1/acl/policy/00000000-0000-0000-0000-000000000001"),
    delete("/v1/acl/policy/99999999-9999-9999-9999-999999999999"),
];

#[rustfmt::skip]
const ROLES: &[Request] = &[
    get("/v1/acl/roles"),
    put("/v1/acl/role", r#"{"Name":"r","Policies":[{"Name":"renamed"},{"ID":"{p}"}],"ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc1"]}],"NodeIdentities":[{"NodeName":"h1","Datacenter":"dc1"}]}"#).saves("r", "/ID"),
    put("/v1/acl/role", r#"{"Name":"empty"}"#).saves("empty", "/ID"),
    get("/v1/acl/role/{r}"),
    get("/v1/acl/role/name/r"),
    get("/v1/acl/role/name/none").differs(&[&INDEXED_ROLE]),
    get("/v1/acl/role/99999999-9999-9999-9999-999999999999").differs(&[&INDEXED_ROLE]),
    get("/v1/acl/roles").unordered(),
    get("/v1/acl/roles?policy={p}"),
    put("/v1/acl/role/{empty}", r#"{"Name":"other","Description":"d"}"#),
    put("/v1/acl/role/{empty}", r#"{"Name":"r"}"#),
    put("/v1/acl/role/{empty}", r#"{"Name":"x","ID":"{r}"}"#),
    put("/v1/acl/role/99999999-9999-9999-9999-999999999999", r#"{"Name":"x"}"#),
    put("/v1/acl/role", "{}"),
    put("/v1/acl/role", r#"{"Name":"r"}"#),
    put("/v1/acl/role", r#"{"Name":"a b"}"#),
    put("/v1/acl/role", r#"{"Name":"x","Policies":[{"Name":"none"}]}"#),
    put("/v1/acl/role", r#"{"Name":"x","ServiceIdentities":[{}]}"#),
    put("/v1/acl/role", r#"{"Name":"x","NodeIdentities":[{"NodeName":"h"}]}"#),
    delete("/v1/acl/role/{empty}"),
    delete("/v1/acl/role/{empty}"),
];

#[rustfmt::skip]
const TOKENS: &[Request] = &[
    get("/v1/acl/token/00000000-0000-0000-0000-000000000002"),
    put("/v1/acl/token", r#"{"Description":"t","Policies":[{"Name":"renamed"}],"Roles":[{"Name":"r"}]}"#).saves("t", "/AccessorID"),
    put("/v1/acl/token", r#"{"AccessorID":"44444444-4444-4444-4444-444444444444","SecretID":"55555555-5555-5555-5555-555555555555","Policies":[{"ID":"{reads}"}],"Local":true,"ExpirationTTL":"1h"}"#),
    put("/v1/acl/token", r#"{"ServiceIdentities":[{"ServiceName":"a","Datacenters":["y"]},{"ServiceName":"a","Datacenters":["x"]}],"ExpirationTTL":3600000000000}"#),
    get("/v1/acl/token/{t}"),
    get("/v1/acl/token/{t}").with_headers(READER),
    get("/v1/acl/token/self").with_headers(READER),
    get("/v1/acl/tokens").with_headers(READER).unordered(),
    get("/v1/acl/policy/{p}").with_headers(READER),
    put("/v1/acl/token", "{}").with_headers(READER),
    delete("/v1/acl/role/{r}").with_headers(READER),
    get("/v1/acl/tokens?policy={p}"),
    get("/v1/acl/tokens?role={r}"),
    get("/v1/acl/token/99999999-9999-9999-9999-999999999999"),
    get("/v1/acl/token/"),
    put("/v1/acl/token/{t}/clone", r#"{"Description":"copy"}"#),
    put("/v1/acl/token/{t}/clone", "{}"),
    put("/v1/acl/token/99999999-9999-9999-9999-999999999999/clone", "{}"),
    put("/v1/acl/token/00000000-0000-0000-0000-000000000002", r#"{"Description":"a","Roles":[{"ID":"{r}"}]}"#),
    put("/v1/acl/token/44444444-4444-4444-4444-444444444444", r#"{"Local":true,"Description":"keeps its end"}"#),
    put("/v1/acl/token", r#"{"Bogus":1}"#),
    put("/v1/acl/token", r#"{"AccessorID":"x"}"#).differs(&[&INVALID_TEXT]),
    put("/v1/acl/token", r#"{"SecretID":"x"}"#),
    put("/v1/acl/token", r#"{"AccessorID":"{t}"}"#),
    put("/v1/acl/token", r#"{"SecretID":"{t}"}"#),
    put("/v1/acl/token", r#"{"SecretID":"55555555-5555-5555-5555-555555555555"}"#),
    put("/v1/acl/token", r#"{"AccessorID":"00000000-0000-0000-0000-000000000007"}"#),
    put("/v1/acl/token", r#"{"Policies":[{"Name":"none"}]}"#),
    put("/v1/acl/token", r#"{"Policies":[{"ID":"99999999-9999-9999-9999-999999999999"}]}"#),
    put("/v1/acl/token", r#"{"Roles":[{"Name":"none"}]}"#),
    put("/v1/acl/token", r#"{"ExpirationTTL":"10s"}"#),
    put("/v1/acl/token", r#"{"ExpirationTTL":"-1h"}"#),
    put("/v1/acl/token", r#"{"ExpirationTime":"2001-01-01T00:00:00Z"}"#),
    put("/v1/acl/token", r#"{"ExpirationTTL":"1h","ExpirationTime":"2099-01-01T00:00:00Z"}"#),
    put("/v1/acl/token", r#"{"ServiceIdentities":[{"ServiceName":"a\"b"}]}"#).differs(&[&INVALID_TEXT]),
    put("/v1/acl/token", r#"{"Local":true,"ServiceIdentities":[{"ServiceName":"a","Datacenters":["x"]}]}"#),
    put("/v1/acl/token", r#"{"NodeIdentities":[{"NodeName":"a b","Datacenter":"dc1"}]}"#).differs(&[&INVALID_TEXT]),
    put("/v1/acl/token", r#"{"Rules":"key \"\" { policy = \"read\" }"}"#).differs(&[&LEGACY]),
    put("/v1/acl/token", r#"{"AuthMethod":"m"}"#),
    put("/v1/acl/token/{t}", r#"{"AccessorID":"44444444-4444-4444-4444-444444444444"}"#),
    put("/v1/acl/token/{t}", r#"{"SecretID":"66666666-6666-6666-6666-666666666666"}"#),
    put("/v1/acl/token/{t}", r#"{"Local":true}"#),
    put("/v1/acl/token/{t}", r#"{"ExpirationTTL":"1h"}"#),
    put("/v1/acl/token/99999999-9999-9999-9999-999999999999", "{}"),
    delete("/v1/acl/policy/{p}"),
    get("/v1/acl/token/{t}"),
    get("/v1/acl/role/{r}"),
    delete("/v1/acl/role/{r}"),
    get("/v1/acl/token/{t}"),
    get("/v1/acl/token/self").saves("own", "/AccessorID"),
    delete("/v1/acl/token/{own}"),
    delete("/v1/acl/token/00000000-0000-0000-0000-000000000002"),
    delete("/v1/acl/token/x"),
    delete("/v1/acl/token/44444444-4444-4444-4444-444444444444"),
    delete("/v1/acl/token/44444444-4444-4444-4444-444444444444"),
    get("/v1/acl/token/self").with_headers(READER),
];

/// Its JWT has the subject `web`, and ends in the year 2100.
const LOGIN: Request = post("/v1/acl/login", r#"{"AuthMethod":"ci","Meta":{"a":"b"},"BearerToken":"eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJ3ZWIiLCJpYXQiOjE2MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMH0.-O4OhUq7ARLiyJanAdi55fTv17WATGD-vXqT1JBg3GfKleGRZXshLI-nSVz1yJiM1niS2Tx9kp7UBCWKH5FzFQ"}"#).with_headers(&[("x-consul-token", "")]);
const JOB: &[(&str, &str)] = &[("x-consul-token", "{job}")];

#[rustfmt::skip]
const LOGINS: &[Request] = &[
    get("/v1/acl/auth-methods"),
    put("/v1/acl/auth-method", "{}"),
    put("/v1/acl/auth-method", r#"{"Name":"ci","Type":"jwt","Description":"d","MaxTokenTTL":"10m","Config":{"ClaimMappings":{"sub":"job"},"JWTValidationPubKeys":["-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAESOx6/+34NC5o0+H0Y48qvdDGSDmZ\nJjRkzz2HGjlflc6TUYcUbnv5Ai0EzItjyTNMXAFoWQRw65WiQyS5+CTBfg==\n-----END PUBLIC KEY-----\n"]}}"#),
    put("/v1/acl/auth-method/ci", r#"{"Name":"other"}"#),
    get("/v1/acl/auth-method/ci"),
    get("/v1/acl/auth-method/none").differs(&[&INDEXED_ROLE]),
    LOGIN,
    put("/v1/acl/binding-rule", r#"{"AuthMethod":"none","BindType":"role","BindName":"r"}"#),
    put("/v1/acl/binding-rule", r#"{"AuthMethod":"ci","BindType":"x","BindName":"r"}"#),
    put("/v1/acl/binding-rule", r#"{"AuthMethod":"ci","BindType":"role","BindName":"r"}"#).saves("rule", "/ID"),
    LOGIN,
    put("/v1/acl/binding-rule/{rule}", r#"{"Selector":"value.job == web","BindType":"service","BindName":"${value.job}"}"#),
    get("/v1/acl/binding-rule/{rule}"),
    get("/v1/acl/binding-rules?authmethod=ci"),
    LOGIN.saves("job", "/SecretID"),
    get("/v1/acl/tokens?authmethod=ci").saves("made", "/0/AccessorID"),
    put("/v1/acl/token/{made}/clone", "{}"),
    put("/v1/acl/token/{made}", r#"{"AuthMethod":"other","Local":true}"#),
    post("/v1/acl/logout", ""),
    post("/v1/acl/logout", "").with_headers(JOB),
    post("/v1/acl/logout", "").with_headers(JOB),
    LOGIN,
    delete("/v1/acl/auth-method/ci"),
    get("/v1/acl/tokens?authmethod=ci"),
    get("/v1/acl/binding-rules"),
    delete("/v1/acl/binding-rule/{rule}"),
];

#[tokio::test]
async fn acl_records() {
    let global = &[&WRITE_INDEX, &DEFAULT_POLICY, &REFUSAL_TEXT, &LEADER, &LISTED_SECRET];
    let Some(mut pair) = Pair::start("acl_records", global, &[SETTINGS]).await else { return };
    let masked =
        |row: Request| if row.masked_fields.is_empty() { row.masking(VOLATILE) } else { row };
    let as_root = |row: Request| if row.sent.is_empty() { row.with_headers(ROOT) } else { row };
    let managed = [POLICIES, ROLES, TOKENS, LOGINS].concat().into_iter().map(as_root);
    let rows: Vec<_> = WITHOUT_TOKEN.iter().copied().chain(managed).map(masked).collect();
    pair.send_all(&rows).await;
    pair.end();
}
