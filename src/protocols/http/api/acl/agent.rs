//! What this agent answers about access control by itself.

use std::time::Duration;

use access::Stage;
use acl::{AgentToken, Level, Question, Replication, Resolver, Resource, Rights, Told};
use axum::http::StatusCode;
use base::go_format::quoted;
use base::limits::TOKEN_BYTES_MAX;
use base::model::{Consistency, Feature, Index, ReadOptions};
use client::{Client, Secret};
use serde_json::{Value, json};

use super::{decode, encode, records};
use crate::call::{Call, Outcome, Output};
use crate::error::Failure;

/// Maximum number of questions in one request to `authorize`. Source: Consul.
const QUESTIONS_MAX: usize = 64;
/// How long `status` waits for a server, because it has to answer quickly without one too.
const PATIENCE: Duration = Duration::from_secs(1);

/// `GET /v1/acl/replication`.
pub(super) async fn replication(call: Call) -> Outcome {
    let state = replication_state(call.client()).await?;
    let moment = |at: Option<u64>| {
        at.map_or_else(|| json!("0001-01-01T00:00:00Z"), |at| encode::moment(at - at % 1000))
    };
    let kind = if state.copies_tokens { "tokens" } else { "policies" };
    let mut shown = json!({
        "Enabled": state.is_enabled,
        "Running": state.is_running,
        "SourceDatacenter": state.source,
        "ReplicationType": if state.is_enabled { kind } else { "" },
        "ReplicatedIndex": state.index.0,
        "ReplicatedRoleIndex": state.index.0,
        "ReplicatedTokenIndex": if state.copies_tokens { state.index.0 } else { 0 },
        "LastSuccess": moment(state.last_success),
        "LastError": moment(state.last_error),
    });
    if let Some(problem) = state.problem {
        shown["LastErrorMessage"] = problem.into();
    }
    Ok(call.json(&shown))
}

async fn replication_state(client: &Client) -> Result<Replication, Failure> {
    if client.datacenter().is_none() && !client.supports(Feature::Datacenters) {
        return Ok(Replication::default());
    }
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    match acl::ask(client, &Question::Replication, options).await?.told {
        Told::Replication(state) => Ok(state),
        _ => Err(records::unexpected()),
    }
}

/// `PUT /v1/agent/token/<kind>`.
pub(super) async fn set_token(mut call: Call) -> Outcome {
    call.refresh_rights().await?;
    call.require(Resource::Agent, &call.options.node_name, Level::Write)?;
    let secret = decode::field(&call.json_body().await?, "Request", "Token")?;
    if secret.len() > TOKEN_BYTES_MAX {
        return Err(Failure::bad(format!("A token has at most {TOKEN_BYTES_MAX} bytes")));
    }
    let kind = match call.rest.as_str() {
        "acl_token" | "default" => AgentToken::Default,
        "acl_agent_token" | "agent" => AgentToken::Agent,
        "acl_agent_master_token" | "agent_master" | "agent_recovery" => AgentToken::Recovery,
        "dns" => AgentToken::Dns,
        "acl_replication_token" | "replication" => AgentToken::Replication,
        "config_file_service_registration" => {
            return Ok(
                Output::empty().warning("This agent needs no such token, and has not stored it")
            );
        }
        other => {
            return Err(Failure::new(
                StatusCode::NOT_FOUND,
                format!("Token {} is unknown", quoted(other)),
            ));
        }
    };
    let acl = call
        .common
        .guards
        .acl
        .as_ref()
        .ok_or_else(|| Failure::internal("This agent has no tokens"))?;
    let saved = acl.set_token(kind, Secret(secret)).await;
    saved.map_err(|error| Failure::internal(format!("The token can't be saved: {error}")))?;
    tracing::info!(token = call.rest, "one of the agent's tokens was replaced");
    Ok(Output::empty())
}

/// `POST /v1/internal/acl/authorize`: answers each question with whether the caller may do that.
pub(super) async fn authorize(mut call: Call) -> Outcome {
    call.refresh_rights().await?;
    if call.is_remote() {
        let answered = records::ask(&call, call.client(), Question::Rights(Index(0))).await?;
        let Told::Rights(rights) = answered.told else { return Err(records::unexpected()) };
        call.rights = Some(rights);
    }
    let body = call.json_body().await?;
    let questions = body.as_array().filter(|all| all.len() <= QUESTIONS_MAX);
    let questions = questions.ok_or_else(|| {
        Failure::bad(format!("Bad request: this needs a list of at most {QUESTIONS_MAX} questions"))
    })?;
    let answer = |question: &Value| {
        let [word, name, access] =
            ["Resource", "Segment", "Access"].map(|it| decode::field(question, "Request", it));
        let (word, name, access) = (word?, name?, access?);
        let resource = Resource::ALL.into_iter().find(|it| it.word() == word);
        let level =
            [Level::Read, Level::List, Level::Write].into_iter().find(|it| it.word() == access);
        let invalid = || {
            Failure::bad(format!("Bad request: Invalid access level for {word} resource: {access}"))
        };
        let level = level.ok_or_else(invalid)?;
        let allows = resource.is_some_and(|it| {
            call.require(it, if it.has_names() { &name } else { "" }, level).is_ok()
        });
        let mut shown =
            json!({"Resource": word, "Segment": name, "Access": access, "Allow": allows});
        if let Some(fields) = shown.as_object_mut().filter(|_| name.is_empty()) {
            fields.shift_remove("Segment");
        }
        Ok(shown)
    };
    Ok(call.json(&questions.iter().map(answer).collect::<Result<Vec<_>, Failure>>()?))
}

/// Adds the state of access control to the answer of `/v1/agent/self`. `Problems` is an extension.
pub(crate) async fn describe(call: &Call, acl: &Resolver, shown: &mut Value) {
    let (mode, guards) = (acl.mode(), &call.common.guards);
    shown["DebugConfig"]["ACLsEnabled"] = mode.is_on.into();
    let mut problems = Vec::new();
    if mode.is_on {
        shown["Stats"]["consul"]["acl"] = "enabled".into();
        shown["DebugConfig"]["ACLDefaultPolicy"] =
            if mode.denies { "deny" } else { "allow" }.into();
        let is_open = guards.identity.as_ref().is_none_or(|it| it.stage() == Stage::Open);
        if is_open && !guards.is_dev {
            problems.push("tokens guard HTTP and DNS, but every member of the cluster can read all data. \"portolan secure\" changes that".to_owned());
        }
    } else if acl.settings().is_enabled {
        problems.push(
            "acl.enabled has no effect on this agent, because the servers don't have it".to_owned(),
        );
    }
    let (dns, copying) = tokio::join!(dns_problem(acl), copying_problem(call, acl));
    problems.extend(dns.into_iter().chain(copying));
    let sees_all = |it: &Rights| {
        [Resource::Node, Resource::Service, Resource::Operator]
            .iter()
            .all(|what| it.allows_all(*what, Level::Read))
    };
    if !call.rights.as_deref().is_none_or(sees_all) {
        problems.push("this token sees only a part of the cluster. It needs \"read\" for operator and for all nodes and services".to_owned());
    }
    if !problems.is_empty() {
        shown["Problems"]["Tokens"] = problems.into();
    }
}

async fn copying_problem(call: &Call, acl: &Resolver) -> Option<String> {
    if let Some(replica) = &call.common.guards.replica {
        return replica.token_replication().problem;
    }
    let client = acl.mode().is_on.then_some(&call.backends.client)?;
    tokio::time::timeout(PATIENCE, replication_state(client)).await.ok()?.ok()?.problem
}

async fn dns_problem(acl: &Resolver) -> Option<String> {
    let credential = acl.dns_credential()?;
    let why = match tokio::time::timeout(PATIENCE, acl.rights(&credential)).await.ok()? {
        Ok(rights) if rights.accessor.is_empty() || rights.knows(Resource::Service) => return None,
        Ok(_) => "may read none".to_owned(),
        Err(denied) => format!("is refused ({denied})"),
    };
    Some(format!(
        "DNS finds no service, because its token {why}. Set acl.tokens.dns, or run \"portolan secure --acl\""
    ))
}
