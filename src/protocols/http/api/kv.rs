//! `/v1/kv`: reads and writes keys. Source: Consul HTTP API, "KV Store".

use axum::body::Bytes;
use axum::http::StatusCode;
use base::go_format;
use base::limits::KEY_BYTES_MAX;
use base::model::{
    Answer, Command, Index, KvOp, KvVerb, Query, RESERVED_PREFIX, Read, Reply, SessionId, Written,
};

use super::call::{Call, ContentType, Discovery, Outcome, Output, wrong_answer};
use super::error::Failure;
use super::session::parse_id;
use super::wire::KvListJson;

/// `GET /v1/kv/<key>`: one key, or with `recurse` or `keys` all keys with this prefix.
///
/// If the key doesn't exist, a read with an index waits until it is created, as in Consul 1.11 and
/// later.
///
/// The future stays below 1 KiB. For a larger block, glibc's allocator first merges all small free ones, which
/// makes each small allocation slow.
#[expect(clippy::manual_async_fn, reason = "the future of an `async fn` holds its argument twice")]
pub(super) fn get(call: Call) -> impl Future<Output = Outcome> {
    async move {
        if call.params.has("keys") {
            return Box::pin(keys(&call)).await;
        }
        if call.params.has("recurse") {
            return Box::pin(tree(&call)).await;
        }
        let options = call.read_plan(Discovery::No)?.options;
        check_key(call.required("Missing key name")?)?;
        let read = call.read_key(&options).await?;
        let Answer::Kv(entries) = &*read.answer else { wrong_answer() };
        match entries.first() {
            None => Ok(missing(&read)),
            Some(entry) if call.params.has("raw") => Ok(raw(entry.value.clone(), &read)),
            Some(_) => Ok(call.read_json(&read, || KvListJson(entries))),
        }
    }
}

/// Lists the keys with a prefix, and their values.
async fn tree(call: &Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    check_key(&call.rest)?;
    let read = call.read(Query::KvTree(call.rest.clone()), &plan).await?;
    let Answer::Kv(entries) = &*read.answer else { wrong_answer() };
    if entries.is_empty() {
        return Ok(missing(&read));
    }
    Ok(call.read_json(&read, || KvListJson(entries)))
}

/// Lists the names of the keys with a prefix.
async fn keys(call: &Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    check_key(&call.rest)?;
    let separator = call.params.get("separator").or_else(|| call.params.get("seperator"));
    let separator = separator.unwrap_or_default().to_owned();
    let query = Query::KvKeys { prefix: call.rest.clone(), separator };
    let read = call.read(query, &plan).await?;
    let Answer::Names(names) = &*read.answer else { wrong_answer() };
    if names.is_empty() && !call.rest.is_empty() {
        return Ok(missing(&read));
    }
    Ok(call.read_json(&read, || names))
}

/// The answer if no key was found.
fn missing(read: &Read) -> Output {
    Output::empty().status(StatusCode::NOT_FOUND).about(read)
}

/// The value as text. The headers keep browsers from running it as a page or script.
fn raw(value: Bytes, read: &Read) -> Output {
    let output = Output { kind: ContentType::Other("text/plain"), body: value, ..Output::empty() };
    output
        .about(read)
        .header("x-content-type-options", "nosniff")
        .header("content-security-policy", "sandbox")
}

/// `PUT /v1/kv/<key>`: sets a value, optionally with `cas`, `acquire` or `release`.
pub(super) async fn put(mut call: Call) -> Outcome {
    call.read_plan(Discovery::No)?;
    call.required("Missing key name")?;
    check_key(&call.rest)?;
    call.params.conflict(&["cas", "acquire", "release"])?;
    let flags = number_param(&call, "flags")?.unwrap_or(0);
    let condition = Condition::of(&call)?;
    let value = call.body(call.options.value_bytes_max, "kv_max_value_size").await?;
    let verb = match condition {
        Condition::None => KvVerb::Set { value, flags },
        Condition::Cas(index) => KvVerb::Cas { value, flags, index },
        Condition::Acquire(session) => KvVerb::Lock { value, flags, session },
        Condition::Release(session) => KvVerb::Unlock { value, flags, session },
        Condition::ReleaseInvalid => {
            return call.reach_datacenter().await.map(|()| call.flag(false));
        }
    };
    run(call, verb).await
}

/// `DELETE /v1/kv/<key>`: deletes one key, or with `recurse` all keys with this prefix. With `cas`,
/// the key is deleted only if it is unchanged.
pub(super) async fn delete(call: Call) -> Outcome {
    call.read_plan(Discovery::No)?;
    let tree = call.params.has("recurse");
    if !tree {
        call.required("Missing key name")?;
    }
    check_key(&call.rest)?;
    call.params.conflict(&["recurse", "cas"])?;
    let verb = match number_param(&call, "cas")? {
        Some(index) => KvVerb::DeleteCas { index: Index(index) },
        None if tree => KvVerb::DeleteTree,
        None => KvVerb::Delete,
    };
    run(call, verb).await
}

/// Writes a key. The answer is `false` if the condition of the write was not met.
async fn run(mut call: Call, verb: KvVerb) -> Outcome {
    let key = std::mem::take(&mut call.rest);
    let Written { reply, index } = call.write(Command::Kv(KvOp { key, verb })).await?;
    let done = match reply {
        Reply::Flag(done) => done,
        Reply::Done => true,
        Reply::Session(_) | Reply::Txn(_) | Reply::Refused(_) | Reply::Space(_) => wrong_answer(),
    };
    Ok(call.flag(done).written(index))
}

/// The condition of a write.
enum Condition {
    None,
    Cas(Index),
    Acquire(SessionId),
    Release(SessionId),
    /// A release by an id that is no UUID. No such session can hold the lock, so the answer is
    /// `false`.
    ReleaseInvalid,
}

impl Condition {
    fn of(call: &Call) -> Result<Self, Failure> {
        if let Some(index) = number_param(call, "cas")? {
            return Ok(Self::Cas(Index(index)));
        }
        if let Some(text) = call.params.get("acquire") {
            return session(text).map(Self::Acquire);
        }
        match call.params.get("release") {
            None => Ok(Self::None),
            Some("") => session("").map(Self::Release),
            Some(text) => Ok(parse_id(text).map_or(Self::ReleaseInvalid, Self::Release)),
        }
    }
}

fn session(text: &str) -> Result<SessionId, Failure> {
    if text.is_empty() {
        return Err(Failure::internal("missing session"));
    }
    parse_id(text).map_err(Failure::internal)
}

/// Parses an optional parameter as a number. As in Consul, the status for an invalid number is 500.
fn number_param(call: &Call, name: &str) -> Result<Option<u64>, Failure> {
    let number = call.params.get(name).map(go_format::parse_unsigned).transpose();
    number.map_err(|error| Failure::internal(error.to_string()))
}

/// Fails if the key is too long or reserved.
pub(super) fn check_key(key: &str) -> Result<(), Failure> {
    if key.starts_with(RESERVED_PREFIX) {
        return Err(Failure::bad("keys that begin with a zero byte are reserved"));
    }
    if key.len() <= KEY_BYTES_MAX {
        return Ok(());
    }
    let length = key.len();
    Err(Failure::bad(format!("key of {length} bytes is too long, at most {KEY_BYTES_MAX}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_future_of_a_read_is_a_small_block_for_the_allocator() {
        fn future_bytes<F>(_handler: fn(Call) -> F) -> usize {
            size_of::<F>()
        }
        let bytes = future_bytes(get);
        assert!(bytes <= 1000, "{bytes} bytes");
    }
}
