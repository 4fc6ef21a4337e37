//! The rows of the table of routes for access control.

use axum::http::Method;

use super::{agent, logins, records, templates};
use crate::caller::Right;
use crate::routes::Handler::{Async, Immediate};
use crate::routes::{Handler, LIKEWISE, Route};
use crate::unsupported;

const GET: Method = Method::GET;
const PUT: Method = Method::PUT;
const POST: Method = Method::POST;
const DELETE: Method = Method::DELETE;

const NO_LEGACY: Handler = Immediate(unsupported::legacy_tokens);

const fn acl(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Records, text }
}

pub(crate) static ACL_ROUTES: &[Route] = &[
    acl(
        PUT,
        "/v1/acl/bootstrap",
        Async(|call| Box::pin(records::bootstrap(call))),
        "makes the first token",
    ),
    acl(
        POST,
        "/v1/acl/login",
        Async(|call| Box::pin(logins::login(call))),
        "exchanges a JWT for a token",
    ),
    acl(
        POST,
        "/v1/acl/logout",
        Async(|call| Box::pin(logins::logout(call))),
        "removes the token of a login",
    ),
    acl(
        GET,
        "/v1/acl/replication",
        Async(|call| Box::pin(agent::replication(call))),
        "how tokens are copied from the primary datacenter",
    ),
    acl(GET, "/v1/acl/tokens", Async(|call| Box::pin(records::tokens(call))), "all tokens"),
    acl(PUT, "/v1/acl/token", Async(|call| Box::pin(records::put_token(call))), "a new token"),
    acl(
        GET,
        "/v1/acl/token/self",
        Async(|call| Box::pin(records::own_token(call))),
        "the token of the request",
    ),
    acl(GET, "/v1/acl/token/", Async(|call| Box::pin(records::token(call))), "a token"),
    acl(
        PUT,
        "/v1/acl/token/",
        Async(|call| Box::pin(records::put_token(call))),
        "changes or clones a token",
    ),
    acl(
        DELETE,
        "/v1/acl/token/",
        Async(|call| Box::pin(records::delete_token(call))),
        "removes a token",
    ),
    acl(GET, "/v1/acl/policies", Async(|call| Box::pin(records::policies(call))), "all policies"),
    acl(PUT, "/v1/acl/policy", Async(|call| Box::pin(records::put_policy(call))), "a new policy"),
    acl(GET, "/v1/acl/policy/", Async(|call| Box::pin(records::policy(call))), "a policy"),
    acl(
        PUT,
        "/v1/acl/policy/",
        Async(|call| Box::pin(records::put_policy(call))),
        "changes a policy",
    ),
    acl(
        DELETE,
        "/v1/acl/policy/",
        Async(|call| Box::pin(records::delete_policy(call))),
        "removes a policy",
    ),
    acl(
        GET,
        "/v1/acl/policy/name/",
        Async(|call| Box::pin(records::policy(call))),
        "a policy by its name",
    ),
    acl(GET, "/v1/acl/roles", Async(|call| Box::pin(records::roles(call))), "all roles"),
    acl(PUT, "/v1/acl/role", Async(|call| Box::pin(records::put_role(call))), "a new role"),
    acl(GET, "/v1/acl/role/", Async(|call| Box::pin(records::role(call))), "a role"),
    acl(PUT, "/v1/acl/role/", Async(|call| Box::pin(records::put_role(call))), "changes a role"),
    acl(
        DELETE,
        "/v1/acl/role/",
        Async(|call| Box::pin(records::delete_role(call))),
        "removes a role",
    ),
    acl(
        GET,
        "/v1/acl/role/name/",
        Async(|call| Box::pin(records::role(call))),
        "a role by its name",
    ),
    acl(
        GET,
        "/v1/acl/auth-methods",
        Async(|call| Box::pin(logins::methods(call))),
        "all auth methods",
    ),
    acl(
        PUT,
        "/v1/acl/auth-method",
        Async(|call| Box::pin(logins::put_method(call))),
        "a new auth method",
    ),
    acl(
        GET,
        "/v1/acl/auth-method/",
        Async(|call| Box::pin(logins::method(call))),
        "an auth method",
    ),
    acl(
        PUT,
        "/v1/acl/auth-method/",
        Async(|call| Box::pin(logins::put_method(call))),
        "changes an auth method",
    ),
    acl(
        DELETE,
        "/v1/acl/auth-method/",
        Async(|call| Box::pin(logins::delete_method(call))),
        "removes an auth method",
    ),
    acl(
        GET,
        "/v1/acl/binding-rules",
        Async(|call| Box::pin(logins::rules(call))),
        "all binding rules",
    ),
    acl(
        PUT,
        "/v1/acl/binding-rule",
        Async(|call| Box::pin(logins::put_rule(call))),
        "a new binding rule",
    ),
    acl(GET, "/v1/acl/binding-rule/", Async(|call| Box::pin(logins::rule(call))), "a binding rule"),
    acl(
        PUT,
        "/v1/acl/binding-rule/",
        Async(|call| Box::pin(logins::put_rule(call))),
        "changes a binding rule",
    ),
    acl(
        DELETE,
        "/v1/acl/binding-rule/",
        Async(|call| Box::pin(logins::delete_rule(call))),
        "removes a binding rule",
    ),
    acl(
        GET,
        "/v1/acl/templated-policies",
        Async(|call| Box::pin(templates::list(call))),
        "all templated policies",
    ),
    acl(
        GET,
        "/v1/acl/templated-policy/name/",
        Async(|call| Box::pin(templates::read(call))),
        "a templated policy",
    ),
    acl(
        POST,
        "/v1/acl/templated-policy/preview/",
        Async(|call| Box::pin(templates::preview(call))),
        "the rules of a templated policy",
    ),
    acl(POST, "/v1/acl/rules/translate", NO_LEGACY, "says that there are no legacy tokens"),
    acl(GET, "/v1/acl/rules/translate/", NO_LEGACY, LIKEWISE),
    acl(PUT, "/v1/acl/create", NO_LEGACY, LIKEWISE),
    acl(PUT, "/v1/acl/update", NO_LEGACY, LIKEWISE),
    acl(PUT, "/v1/acl/destroy/", NO_LEGACY, LIKEWISE),
    acl(GET, "/v1/acl/info/", NO_LEGACY, LIKEWISE),
    acl(PUT, "/v1/acl/clone/", NO_LEGACY, LIKEWISE),
    acl(GET, "/v1/acl/list", NO_LEGACY, LIKEWISE),
    acl(
        POST,
        "/v1/internal/acl/authorize",
        Async(|call| Box::pin(agent::authorize(call))),
        "what the token of the request may do",
    ),
    acl(
        PUT,
        "/v1/agent/token/",
        Async(|call| Box::pin(agent::set_token(call))),
        "sets one of this agent's tokens",
    ),
];
