//! `/v1/query`: defines and runs prepared queries. Source: Consul HTTP API, "Prepared Queries".

use std::sync::Arc;

use axum::http::header::ALLOW;
use axum::http::{HeaderValue, StatusCode};
use base::limits::{HTTP_LARGE_BYTES, PREPARED_BYTES_MAX};
use base::model::{
    Answer, Arrangement, Command, Index, PreparedId, Query, Read, Unavailable, Unresolved, arrange,
};
use base::{go_format, time};
use client::Executed;
use dns::translation::translate_instance;
use serde_json::json;
use uuid::Uuid;

use super::cache::{Cached, Refresh};
use super::call::{Call, Discovery, Outcome, Output, wrong_answer};
use super::error::Failure;
use super::params::ReadPlan;
use super::response::{estimate, plain_text};
use super::session::read_id;
use super::wire::{ExecutionJson, ExplainedJson, PreparedJson, ReadInfoJson};
use super::{json as body, near, prepared_definition};

/// The answer if the query doesn't exist.
const NOT_FOUND: &str = "Query not found";
const EXECUTE: &str = "/execute";
const EXPLAIN: &str = "/explain";

/// `POST /v1/query`: creates a query.
pub(super) async fn create(mut call: Call) -> Outcome {
    let bytes = call.body(PREPARED_BYTES_MAX, "limits").await?;
    let value = body::parse(&bytes).map_err(Failure::decode)?;
    let id = PreparedId(Uuid::new_v4());
    let query = prepared_definition::new(&value, id)?;
    let written = call.write(Command::PreparedCreate(Box::new(query))).await?;
    Ok(call.json(&json!({"ID": id.to_string()})).written(written.index))
}

/// `GET /v1/query`.
pub(super) async fn list(call: Call) -> Outcome {
    let (read, plan) = read(&call, Query::AllPrepared).await?;
    Ok(shown(&call, &read, &plan))
}

/// `GET /v1/query/<id>`, or `/v1/query/<id or name>/execute` and `…/explain`.
pub(super) async fn get(mut call: Call) -> Outcome {
    if let Some(name) = name_before(&call.rest, EXECUTE) {
        let name = name.to_owned();
        return execute(&mut call, name).await;
    }
    if let Some(name) = name_before(&call.rest, EXPLAIN) {
        let name = name.to_owned();
        return explain(&call, name).await;
    }
    call.read_plan(Discovery::No)?;
    let id = parse_id(&call.rest).map_err(|text| Failure::internal(text).indexed())?;
    let (read, plan) = read(&call, Query::Prepared(id)).await?;
    let Answer::Prepared(found) = &*read.answer else { wrong_answer() };
    if found.is_empty() {
        return Err(Failure::new(StatusCode::NOT_FOUND, NOT_FOUND));
    }
    Ok(shown(&call, &read, &plan))
}

fn shown(call: &Call, read: &Read, plan: &ReadPlan) -> Output {
    let Answer::Prepared(found) = &*read.answer else { wrong_answer() };
    let shown = || found.iter().map(|query| PreparedJson::of(query)).collect::<Vec<_>>();
    call.read_json(read, shown).consistency(plan)
}

/// `PUT /v1/query/<id>`: changes a query. An id in the body is ignored.
pub(super) async fn update(mut call: Call) -> Outcome {
    if let Some(failure) = method_not_allowed(&call, "PUT") {
        return Ok(failure);
    }
    let bytes = call.body(PREPARED_BYTES_MAX, "limits").await?;
    let value =
        if bytes.is_empty() { json!({}) } else { body::parse(&bytes).map_err(Failure::decode)? };
    // Consul's order of errors: a body that can't be decoded, an invalid id, an invalid definition.
    let id = modified_id(&call);
    let known = id.as_ref().map_or(PreparedId(Uuid::nil()), |id| *id);
    let query = match (prepared_definition::changed(&value, known), id) {
        (Err(failure), _) if failure.status == StatusCode::BAD_REQUEST => return Err(failure),
        (_, Err(failure)) => return Err(failure),
        (query, Ok(_)) => query?,
    };
    let written = call.write(Command::PreparedUpdate(Box::new(query))).await?;
    Ok(Output::empty().written(written.index))
}

/// `DELETE /v1/query/<id>`.
pub(super) async fn delete(call: Call) -> Outcome {
    if let Some(failure) = method_not_allowed(&call, "DELETE") {
        return Ok(failure);
    }
    let written = call.write(Command::PreparedDelete(modified_id(&call)?)).await?;
    Ok(Output::empty().written(written.index))
}

/// `OPTIONS /v1/query/…`: the allowed methods. Unlike for other routes, Consul also sends an empty
/// JSON object.
pub(super) fn options(call: &Call) -> Output {
    let methods = if runs_query(&call.rest) { "OPTIONS,GET" } else { "OPTIONS,GET,PUT,DELETE" };
    let mut output = call.json(&json!({}));
    output.headers.push((ALLOW, HeaderValue::from_static(methods)));
    output
}

/// Whether the path ends with `execute` or `explain`.
fn runs_query(rest: &str) -> bool {
    name_before(rest, EXECUTE).or_else(|| name_before(rest, EXPLAIN)).is_some()
}

/// The name before `/execute` or `/explain`. As in Consul, the path `execute` alone runs the query
/// that is named `execute`.
fn name_before<'a>(rest: &'a str, verb: &str) -> Option<&'a str> {
    let alone = verb.strip_prefix('/') == Some(rest);
    rest.strip_suffix(verb).or_else(|| alone.then_some(rest))
}

/// The answer to `PUT` and `DELETE` on a path that runs a query.
fn method_not_allowed(call: &Call, method: &str) -> Option<Output> {
    if !runs_query(&call.rest) {
        return None;
    }
    let text = format!("method {method} not allowed");
    let mut output = plain_text(StatusCode::METHOD_NOT_ALLOWED, text);
    output.headers.push((ALLOW, HeaderValue::from_static("GET")));
    Some(output)
}

async fn read(call: &Call, query: Query) -> Result<(Read, ReadPlan), Failure> {
    let plan = call.read_plan(Discovery::No)?;
    let read = call.read(query, &plan).await.map_err(|why| Failure::from(why).indexed())?;
    Ok((without_secrets(call, read), plan))
}

/// The token of a query may be one that deploys, and no default leads to that.
fn without_secrets(call: &Call, mut read: Read) -> Read {
    if call.lacks_secret()
        && let Some(answer) = acl::without_tokens(&read.answer)
    {
        read.answer = answer.into();
    }
    read
}

/// Reads without waiting for a change. The index of the result is 0.
async fn read_without_index(call: &Call, query: Query) -> Result<(Read, ReadPlan), Failure> {
    let plan = call.read_plan(Discovery::No)?;
    let options = plan.options.without_wait();
    let plan = ReadPlan { options, ..plan };
    let read = call.read(query, &plan).await.map_err(|why| Failure::from(why).indexed())?;
    Ok((Read { index: Index(0), ..without_secrets(call, read) }, plan))
}

/// Runs a query, or takes its result from the cache with `?cached`. If the cached result is an
/// error, the query runs again. So does a query with a failover, which must notice that its instances have failed.
async fn run_or_cached(call: &Call, query: Query) -> Result<(Read, ReadPlan), Failure> {
    if !call.wants_cached() {
        return read_without_index(call, query).await;
    }
    // Only a server can apply the token that a query may have.
    if call.common.guards.acl.as_ref().is_some_and(|acl| acl.mode().is_on) {
        let (read, plan) = read_without_index(call, query).await?;
        return Ok((read, ReadPlan { cached: Some(Cached::Miss), ..plan }));
    }
    let plan = call.read_plan(Discovery::No)?;
    let options = plan.options.without_wait();
    let plan = ReadPlan { options, ..plan };
    let read = call.read_cached(query.clone(), Refresh::Never, &plan).await;
    let (read, cached) = read.map_err(|why| Failure::from(why).indexed())?;
    if matches!(&*read.answer, Answer::Executed(Err(_))) {
        return read_without_index(call, query).await;
    }
    if !matches!(cached, Cached::Miss)
        && Executed::without_failover(read.clone()).has_failover()
        && let Ok((read, plan)) = read_without_index(call, query).await
    {
        return Ok((read, ReadPlan { cached: Some(Cached::Miss), ..plan }));
    }
    Ok((Read { index: Index(0), ..read }, ReadPlan { cached: Some(cached), ..plan }))
}

/// Runs a query with its failover. Nothing that another datacenter has answered is cached.
async fn run(
    call: &mut Call,
    name: String,
    connect: bool,
) -> Result<(Executed, ReadPlan), Failure> {
    if !call.is_remote() {
        let (read, plan) =
            run_or_cached(call, Query::Execute { name: name.clone(), connect }).await?;
        let result = Executed::without_failover(read);
        if !result.needs_failover() {
            return Ok((result, plan));
        }
        // A slow datacenter must not use up the permits of local requests.
        let permit = Arc::clone(&call.common.remote_requests).try_acquire_owned();
        call.permit = Some(permit.map_err(|_full| Unavailable::TooMany("requests".to_owned()))?);
    }
    let cached = call.wants_cached().then_some(Cached::Miss);
    let plan = ReadPlan { cached, ..call.read_plan(Discovery::No)? };
    let client =
        call.client().on_behalf_of(call.credential().unwrap_or_else(|| call.remote_credential()));
    let running = async {
        let mut result = client.execute(name, connect, plan.options.consistency).await?;
        result.read.index = Index(0);
        if result.is_filtered {
            call.client().note_filtered();
        }
        let bytes = estimate(&result.read.answer);
        if bytes >= HTTP_LARGE_BYTES {
            call.begin_large_answer(None, bytes).await?;
        }
        Ok(result)
    };
    let result = running.await.map_err(|why: Unavailable| Failure::from(why).indexed())?;
    Ok((result, plan))
}

/// Runs a query. The instances are shuffled, then sorted by distance if the query or the client
/// asks for that, then limited in number. There are no distances to the instances of a failover.
async fn execute(call: &mut Call, name: String) -> Outcome {
    call.read_plan(Discovery::No)?;
    let limit = limit(call.params.get("limit").unwrap_or_default())?;
    let connect = match call.params.get("connect").unwrap_or_default() {
        "" => false,
        text => go_format::parse_bool(text).ok_or_else(|| {
            let text = go_format::quoted(text);
            let why = format!("strconv.ParseBool: parsing {text}: invalid syntax");
            Failure::internal(format!("Error parsing 'connect' value: {why}"))
        })?,
    };
    let (Executed { read, datacenter, failovers, .. }, plan) = run(call, name, connect).await?;
    let Answer::Executed(found) = &*read.answer else { wrong_answer() };
    let execution = found.as_ref().map_err(unresolved)?;
    let is_sorted = datacenter.is_none() && execution.instances.len() > 1;
    let near = if is_sorted { near::source_node(call, execution).await? } else { String::new() };
    let nodes = execution.instances.iter().map(|one| one.node.name.as_str());
    let coordinates =
        if near.is_empty() { Vec::new() } else { near::coordinates(call, &near, nodes).await? };
    let how = Arrangement { seed: time::random(), near: &near, coordinates: &coordinates, limit };
    let mut instances = arrange(execution.instances.clone(), &how);
    let datacenter = datacenter.as_deref().unwrap_or(call.datacenter());
    if call.common.guards.translates_addresses && datacenter != call.options.datacenter {
        instances.iter_mut().for_each(translate_instance);
    }
    let info = read_info(&read, &plan);
    let shown = ExecutionJson::of(execution, &instances, datacenter, failovers, info);
    // Don't use `read_json` here. It shares an answer between requests, but each request gets its
    // own random order.
    Ok(call.json(&shown).about(&read).consistency(&plan))
}

/// Shows the query that belongs to a name, with its template filled in, without running it.
async fn explain(call: &Call, name: String) -> Outcome {
    let (read, plan) = read_without_index(call, Query::Resolve(name)).await?;
    let Answer::Resolved(found) = &*read.answer else { wrong_answer() };
    let query = found.as_ref().map_err(unresolved)?;
    let shown = ExplainedJson::of(query, read_info(&read, &plan));
    Ok(call.json(&shown).about(&read).consistency(&plan))
}

fn read_info(read: &Read, plan: &ReadPlan) -> ReadInfoJson {
    ReadInfoJson::of(read.known_leader, read.last_contact, plan.word)
}

/// The answer if a query can't be found, or if its template can't be filled in.
fn unresolved(why: &Unresolved) -> Failure {
    match why {
        Unresolved::NotFound => Failure::new(StatusCode::NOT_FOUND, NOT_FOUND),
        Unresolved::TemplateById => {
            Failure::internal("prepared query templates can only be resolved up by name, not by ID")
                .indexed()
        }
        Unresolved::Template(why) => Failure::internal(why.clone()).indexed(),
    }
}

/// Parses the maximum number of instances to return. The result 0 means all instances. As in
/// Consul, a negative number means all instances too.
fn limit(text: &str) -> Result<usize, Failure> {
    if text.is_empty() {
        return Ok(0);
    }
    let wrong = |why| {
        let text = go_format::quoted(text);
        Failure::internal(format!("Bad limit: strconv.Atoi: parsing {text}: {why}"))
    };
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(wrong("invalid syntax"));
    }
    let number: i64 = text.parse().ok().ok_or_else(|| wrong("value out of range"))?;
    Ok(usize::try_from(number).unwrap_or_default())
}

/// Parses the id of a query. The error is Consul's text.
fn parse_id(text: &str) -> Result<PreparedId, String> {
    let id = read_id(text).map_err(|why| format!("failed prepared query lookup: {why}"))?;
    Ok(PreparedId(id.0))
}

/// The id in the path of a request that changes a query.
fn modified_id(call: &Call) -> Result<PreparedId, Failure> {
    parse_id(&call.rest)
        .map_err(|why| Failure::internal(format!("Prepared Query lookup failed: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(failure: Failure) -> String {
        failure.text.into_owned()
    }

    #[test]
    fn limits_are_parsed_as_go_does() {
        for (given, want) in [("", 0), ("3", 3), ("+3", 3), ("-1", 0), ("0", 0)] {
            assert_eq!(limit(given).map_err(text), Ok(want), "{given}");
        }
        for (given, why) in [
            ("x", "invalid syntax"),
            ("-", "invalid syntax"),
            ("1.5", "invalid syntax"),
            ("99999999999999999999", "value out of range"),
        ] {
            let want = format!("Bad limit: strconv.Atoi: parsing \"{given}\": {why}");
            assert_eq!(limit(given).map_err(text), Err(want));
        }
    }

    #[test]
    fn invalid_ids_have_consuls_texts() {
        let upper = "11111111-1111-1111-1111-1111111111AB";
        assert_eq!(parse_id(upper).unwrap().to_string(), upper.to_lowercase());
        let short = "failed prepared query lookup: index error: UUID must be 36 characters";
        assert_eq!(parse_id("nope").unwrap_err(), short);
    }

    #[test]
    fn execute_and_explain_run_a_query() {
        for (rest, want) in [
            ("q1/execute", true),
            ("q1/explain", true),
            ("execute", true),
            ("q1", false),
            ("xexecute", false),
            ("", false),
            ("cute", false),
        ] {
            assert_eq!(runs_query(rest), want, "{rest}");
        }
    }
}
