//! The handlers for tokens, policies and roles.

use std::time::Duration;

use acl::{Answered, AuthChange, Change, Question, Selector, Told};
use axum::http::StatusCode;
use base::limits::ACL_RECORD_BYTES_MAX;
use client::{Client, Credential, Secret};
use serde_json::Value;

use super::{decode, encode, templates};
use crate::call::{Call, Discovery, Outcome, Output};
use crate::error::Failure;
use crate::json;
use crate::load::offload;

/// Reads. At the shutdown signal, a blocking read returns the current answer.
pub(super) async fn ask(
    call: &Call,
    client: &Client,
    question: Question,
) -> Result<Answered, Failure> {
    let options = call.read_plan(Discovery::No)?.options;
    let mut stopping = call.backends.stopping.clone();
    let answered = tokio::select! {
        answered = acl::ask(client, &question, options) => answered,
        () = stopping.wait() => acl::ask(client, &question, options.without_wait()).await,
    };
    answered.map_err(|why| Failure::from(why).indexed())
}

pub(super) async fn change(call: &Call, client: &Client, change: Change) -> Result<Told, Failure> {
    let told = acl::change(client, &change).await?.told;
    let is_new = matches!(
        change,
        Change::Bootstrap(_)
            | Change::CreateToken(_)
            | Change::CloneToken { .. }
            | Change::Auth(AuthChange::Login(_))
    );
    if let Some(acl) = call.common.guards.acl.as_ref().filter(|_| !is_new) {
        acl.forget();
    }
    if let Told::Invalid(why) = told { Err(Failure::internal(why)) } else { Ok(told) }
}

pub(super) fn records(told: &Told) -> Result<Vec<Value>, Failure> {
    Ok(match told {
        Told::Tokens(all) => all.iter().map(encode::token).collect(),
        Told::Policies(all) => all.iter().map(encode::policy).collect(),
        Told::Roles(all) => all.iter().map(encode::role).collect(),
        Told::AuthMethods(all) => all.iter().map(encode::auth_method).collect(),
        Told::BindingRules(all) => all.iter().map(encode::binding_rule).collect(),
        _ => return Err(unexpected()),
    })
}

/// An answer may come from another datacenter, so one of the wrong kind is no bug of this program.
pub(super) fn unexpected() -> Failure {
    Failure::internal("A server has answered another question")
}

pub(super) fn not_found() -> Failure {
    Failure::new(StatusCode::FORBIDDEN, "ACL not found")
}

fn about(output: Output, answered: &Answered) -> Output {
    output.about_state(answered.index, answered.known_leader, Duration::ZERO)
}

pub(super) async fn one(call: &Call, client: &Client, question: Question) -> Outcome {
    first(call, &ask(call, client, question).await?)
}

fn first(call: &Call, answered: &Answered) -> Outcome {
    let output = match (records(&answered.told)?.first(), &answered.told) {
        (Some(record), _) => call.json(record),
        (None, Told::Roles(_) | Told::AuthMethods(_) | Told::BindingRules(_)) => {
            Output::empty().status(StatusCode::NOT_FOUND)
        }
        (None, _) => return Err(not_found().indexed()),
    };
    Ok(about(output, answered))
}

pub(super) async fn list(call: &Call, question: Question) -> Outcome {
    let answered = ask(call, call.client(), question).await?;
    offload::costly().await; // there may be many thousands
    let mut all = records(&answered.told)?;
    let method = text(call, "authmethod");
    match answered.told {
        Told::Policies(_) => all.iter_mut().for_each(encode::shorten_policy),
        Told::AuthMethods(_) => all.iter_mut().for_each(encode::shorten_method),
        Told::Tokens(_) if !method.is_empty() => {
            all.retain(|token| {
                token["AuthMethod"].as_str().is_some_and(|name| name.eq_ignore_ascii_case(&method))
            });
        }
        _ => {}
    }
    Ok(about(call.json(&all), &answered))
}

pub(super) async fn put(call: &Call, wanted: Change) -> Outcome {
    let told = change(call, call.client(), wanted).await?;
    records(&told)?.first().map(|record| call.json(record)).ok_or_else(not_found)
}

pub(super) async fn delete(call: &Call, wanted: Change) -> Outcome {
    change(call, call.client(), wanted).await.map(|_| call.flag(true))
}

/// The body of a request. `kind` is the word in Consul's error.
pub(super) async fn body(call: &mut Call, kind: &str) -> Result<Value, Failure> {
    let bytes = call.body(ACL_RECORD_BYTES_MAX, "limits").await?;
    json::parse(&bytes).map_err(|why| decode::failure(kind, why))
}

/// A body that may be missing.
pub(super) async fn optional_body(call: &mut Call, kind: &str) -> Result<Value, Failure> {
    let bytes = call.body(ACL_RECORD_BYTES_MAX, "limits").await?;
    if bytes.is_empty() {
        Ok(Value::Null)
    } else {
        json::parse(&bytes).map_err(|why| decode::failure(kind, why))
    }
}

pub(super) fn text(call: &Call, name: &str) -> String {
    call.params.get(name).unwrap_or_default().to_owned()
}

fn selector(call: &Call, kind: &str) -> Result<Selector, Failure> {
    match (call.route.ends_with("/name/"), call.rest.clone()) {
        (true, name) if name.is_empty() => {
            Err(Failure::bad(format!("Bad request: Missing {kind} Name")))
        }
        (true, name) => Ok(Selector::Name(name)),
        (false, _) => id(call, kind).map(Selector::Id),
    }
}

pub(super) fn id(call: &Call, kind: &str) -> Result<String, Failure> {
    let missing = || Failure::bad(format!("Bad request: Missing {kind} ID"));
    Some(call.rest.clone()).filter(|id| !id.is_empty()).ok_or_else(missing)
}

/// The id of a policy or a role that is written: that of the path, or none for a new one.
pub(super) fn written_id(call: &Call, kind: &str, in_body: &str) -> Result<String, Failure> {
    let lower = kind.to_lowercase();
    let why = match (call.rest.as_str(), in_body) {
        (id, "") => return Ok(id.to_owned()),
        (id, _) if id == in_body => return Ok(id.to_owned()),
        ("", _) => format!("Cannot specify the ID when creating a new {lower}"),
        _ => format!("{kind} ID in URL and payload do not match"),
    };
    Err(Failure::bad(format!("Bad request: {why}")))
}

/// `PUT /v1/acl/bootstrap`. It needs no token, so a wrong one does no harm.
pub(super) async fn bootstrap(mut call: Call) -> Outcome {
    let secret =
        decode::field(&optional_body(&mut call, "Request").await?, "Request", "BootstrapSecret")?;
    let anonymous = (call.acting.is_some() || call.is_remote())
        .then(|| call.client().on_behalf_of(Credential::Anonymous));
    let client = anonymous.as_ref().unwrap_or(call.client());
    let told = change(&call, client, Change::Bootstrap(Secret(secret))).await?;
    let token = records(&told)?.pop().ok_or_else(not_found)?;
    Ok(call.json(&encode::with_legacy_id(token)))
}

/// `GET /v1/acl/tokens`.
pub(super) async fn tokens(call: Call) -> Outcome {
    let (policy, role, service) =
        (text(&call, "policy"), text(&call, "role"), text(&call, "servicename"));
    list(&call, Question::Tokens { policy, role, service }).await
}

/// `GET /v1/acl/token/self`. This one reads the token of the request on the admin socket too.
pub(super) async fn own_token(call: Call) -> Outcome {
    let credential = call.common.guards.acl.as_ref().map(|acl| acl.credential(call.token()));
    let credential = credential.filter(|it| *it != Credential::Anonymous);
    let client = call.client().on_behalf_of(credential.ok_or_else(|| not_found().indexed())?);
    let mut answered = ask(&call, &client, Question::OwnToken).await?;
    if let (Told::Tokens(own), true) = (&mut answered.told, call.lacks_secret()) {
        for token in own {
            acl::HIDDEN.clone_into(&mut token.record.secret.0);
        }
    }
    first(&call, &answered)
}

/// `GET /v1/acl/token/<accessor>`.
pub(super) async fn token(call: Call) -> Outcome {
    let answered = ask(&call, call.client(), Question::Token(id(&call, "token")?)).await?;
    if !matches!(call.params.get("expanded"), None | Some("false"))
        && let Told::Tokens(found) = &answered.told
        && let Some(token) = found.first()
    {
        let expanded = templates::expanded(&call, token).await?;
        return Ok(about(call.json(&expanded), &answered));
    }
    first(&call, &answered)
}

/// `PUT /v1/acl/token`, `/v1/acl/token/<accessor>` and `/v1/acl/token/<accessor>/clone`.
pub(super) async fn put_token(mut call: Call) -> Outcome {
    if let Some(accessor) = call.rest.strip_suffix("/clone").map(str::to_owned) {
        let description =
            decode::token(&optional_body(&mut call, "Token").await?)?.token.description;
        return put(&call, Change::CloneToken { accessor, description }).await;
    }
    let mut draft = decode::token(&body(&mut call, "Token").await?)?;
    if call.rest.is_empty() {
        return put(&call, Change::CreateToken(draft)).await;
    }
    if !draft.token.accessor.is_empty() && draft.token.accessor != call.rest {
        return Err(Failure::bad("Bad request: Token Accessor ID in URL and payload do not match"));
    }
    draft.token.accessor.clone_from(&call.rest);
    put(&call, Change::UpdateToken(draft)).await
}

/// `DELETE /v1/acl/token/<accessor>`.
pub(super) async fn delete_token(call: Call) -> Outcome {
    delete(&call, Change::DeleteToken(id(&call, "token")?)).await
}

/// `GET /v1/acl/policies`.
pub(super) async fn policies(call: Call) -> Outcome {
    list(&call, Question::Policies).await
}

/// `GET /v1/acl/policy/<id>` and `/v1/acl/policy/name/<name>`.
pub(super) async fn policy(call: Call) -> Outcome {
    one(&call, call.client(), Question::Policy(selector(&call, "policy")?)).await
}

/// `PUT /v1/acl/policy` and `/v1/acl/policy/<id>`.
pub(super) async fn put_policy(mut call: Call) -> Outcome {
    let mut policy = decode::policy(&body(&mut call, "Policy").await?)?;
    policy.id = written_id(&call, "Policy", &policy.id)?;
    put(&call, Change::PutPolicy(policy)).await
}

/// `DELETE /v1/acl/policy/<id>`.
pub(super) async fn delete_policy(call: Call) -> Outcome {
    delete(&call, Change::DeletePolicy(id(&call, "policy")?)).await
}

/// `GET /v1/acl/roles`.
pub(super) async fn roles(call: Call) -> Outcome {
    list(&call, Question::Roles(text(&call, "policy"))).await
}

/// `GET /v1/acl/role/<id>` and `/v1/acl/role/name/<name>`.
pub(super) async fn role(call: Call) -> Outcome {
    one(&call, call.client(), Question::Role(selector(&call, "role")?)).await
}

/// `PUT /v1/acl/role` and `/v1/acl/role/<id>`.
pub(super) async fn put_role(mut call: Call) -> Outcome {
    let mut role = decode::role(&body(&mut call, "Role").await?)?;
    role.id = written_id(&call, "Role", &role.id)?;
    put(&call, Change::PutRole(role)).await
}

/// `DELETE /v1/acl/role/<id>`.
pub(super) async fn delete_role(call: Call) -> Outcome {
    delete(&call, Change::DeleteRole(id(&call, "role")?)).await
}
