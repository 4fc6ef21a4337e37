//! The handlers for auth methods, binding rules, login and logout.

use acl::{AuthChange, AuthQuestion, Change, Question};
use base::model::Feature;
use client::{Credential, Secret};

use super::decode;
use super::records::{
    body, change, delete, id, list, not_found, one, put, records, text, written_id,
};
use crate::call::{Call, Outcome};
use crate::error::Failure;
use crate::unsupported;

/// Maximum length of the body of a login, in bytes. It needs no token, and a usual JWT has about 2,000.
const LOGIN_BYTES_MAX: usize = 64 << 10;

/// `POST /v1/acl/login`. It needs no token, so a wrong one does no harm.
pub(super) async fn login(mut call: Call) -> Outcome {
    let bytes = call.body(LOGIN_BYTES_MAX, "limits").await?;
    let body = crate::json::parse(&bytes).map_err(|why| decode::failure("Login", why))?;
    let login = AuthChange::Login(Box::new(decode::login(&body)?));
    let client = call.client().on_behalf_of(Credential::Anonymous);
    let told = change(&call, &client, Change::Auth(login)).await?;
    records(&told)?.first().map(|token| call.json(token)).ok_or_else(not_found)
}

/// `POST /v1/acl/logout`. It never removes the agent's default token for a caller without one.
pub(super) async fn logout(call: Call) -> Outcome {
    let secret = Secret(call.token().ok_or_else(not_found)?.to_owned());
    let client = call.client().on_behalf_of(Credential::Token(secret));
    change(&call, &client, Change::Auth(AuthChange::Logout)).await.map(|_| call.flag(true))
}

/// Servers of earlier releases have no such records, and can't read the question.
async fn list_if_supported(call: &Call, question: AuthQuestion) -> Outcome {
    let listed = list(call, Question::Auth(question)).await;
    let has_failed = listed.as_ref().is_err_and(|failure| failure.status.is_server_error());
    if has_failed && !call.is_remote() && !call.client().supports(Feature::AuthMethods) {
        return unsupported::empty_list(call);
    }
    listed
}

fn method_name(call: &Call) -> Result<String, Failure> {
    let missing = || Failure::bad("Bad request: Missing auth method name");
    Some(call.rest.clone()).filter(|name| !name.is_empty()).ok_or_else(missing)
}

/// `GET /v1/acl/auth-methods`.
pub(super) async fn methods(call: Call) -> Outcome {
    list_if_supported(&call, AuthQuestion::Methods).await
}

/// `GET /v1/acl/auth-method/<name>`.
pub(super) async fn method(call: Call) -> Outcome {
    one(&call, call.client(), Question::Auth(AuthQuestion::Method(method_name(&call)?))).await
}

/// `PUT /v1/acl/auth-method` and `/v1/acl/auth-method/<name>`.
pub(super) async fn put_method(mut call: Call) -> Outcome {
    let mut method = decode::auth_method(&body(&mut call, "AuthMethod").await?)?;
    if method.name.is_empty() {
        method.name.clone_from(&call.rest);
    } else if !call.rest.is_empty() && method.name != call.rest {
        return Err(Failure::bad("Bad request: AuthMethod Name in URL and payload do not match"));
    }
    put(&call, Change::Auth(AuthChange::PutMethod(method))).await
}

/// `DELETE /v1/acl/auth-method/<name>`.
pub(super) async fn delete_method(call: Call) -> Outcome {
    delete(&call, Change::Auth(AuthChange::DeleteMethod(method_name(&call)?))).await
}

/// `GET /v1/acl/binding-rules`.
pub(super) async fn rules(call: Call) -> Outcome {
    list_if_supported(&call, AuthQuestion::Rules(text(&call, "authmethod"))).await
}

/// `GET /v1/acl/binding-rule/<id>`.
pub(super) async fn rule(call: Call) -> Outcome {
    one(&call, call.client(), Question::Auth(AuthQuestion::Rule(id(&call, "binding rule")?))).await
}

/// `PUT /v1/acl/binding-rule` and `/v1/acl/binding-rule/<id>`.
pub(super) async fn put_rule(mut call: Call) -> Outcome {
    let mut rule = decode::binding_rule(&body(&mut call, "BindingRule").await?)?;
    rule.id = written_id(&call, "BindingRule", &rule.id)?;
    put(&call, Change::Auth(AuthChange::PutRule(rule))).await
}

/// `DELETE /v1/acl/binding-rule/<id>`.
pub(super) async fn delete_rule(call: Call) -> Outcome {
    delete(&call, Change::Auth(AuthChange::DeleteRule(id(&call, "binding rule")?))).await
}
