//! Calls a method for a request to the gateway, and sends its answers and errors as JSON.

use std::future::ready;
use std::sync::Arc;

use axum::body::Body;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hyper::{Method, Request, Response, StatusCode};
use prost_reflect::{MessageDescriptor, MethodDescriptor};
use serde_json::json;
use tonic::{Code, Status};

use super::json_writer::JsonWriter;
use super::{paths, request};
use crate::rpc::{Answers, Call, parse_timeout};
use crate::web::{json, refusal};
use crate::{Caller, Connection, Encoded, Etcd, Messages};

/// A longer answer is sent in chunks of about this many bytes.
const CHUNK_BYTES: usize = 128 * 1024;
/// The same for a message of a stream. Some clients expect each message in one chunk.
const STREAM_CHUNK_BYTES: usize = 4 * 1024 * 1024;
const TOKEN_HEADERS: [&str; 3] =
    ["grpc-metadata-token", "authorization", "grpc-metadata-authorization"];

/// Answers a request for `path` below `/v3/`.
pub(crate) async fn answer(
    etcd: &Arc<Etcd>,
    connection: &Connection,
    path: &str,
    request: Request<Body>,
) -> Response<Body> {
    let Some(method) = paths::find(path) else {
        return refusal(StatusCode::NOT_FOUND, "Not Found");
    };
    if request.method() != Method::POST {
        return refusal(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    }
    let body = match call(etcd, connection, &method, request).await {
        Ok(Answers::One(answer)) => one(answer, method.output()).await,
        Ok(Answers::Many(answers)) => many(answers, method.output()).await,
        Err(status) => Err(status),
    };
    match body {
        Ok(body) => json(StatusCode::OK, body),
        Err(status) if method.is_server_streaming() => {
            json(http_status(&status), stream_error(&status))
        }
        Err(status) => {
            let (text, code) = (status.message(), i32::from(status.code()));
            json(
                http_status(&status),
                json!({"error": text, "code": code, "message": text}).to_string(),
            )
        }
    }
}

async fn call(
    etcd: &Arc<Etcd>,
    connection: &Connection,
    method: &MethodDescriptor,
    request: Request<Body>,
) -> Result<Answers, Status> {
    let (head, body) = request.into_parts();
    let caller = Caller {
        has_certificate: connection.common_name.is_some(),
        ..Caller::from_headers(&head.headers, &TOKEN_HEADERS, "grpc-metadata-hasleader")
    };
    let timeout = parse_timeout(&head.headers)
        .map_err(|status| Status::invalid_argument(status.message()))?;
    let read = if method.is_client_streaming() { request::many } else { request::one };
    let requests =
        read(etcd.calls.uploads.begin(body), method.input(), etcd.settings.message_bytes_max());
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    Call { caller, timeout, requests }.run(etcd, &path).await
}

async fn one(answer: Encoded, kind: MessageDescriptor) -> Result<Body, Status> {
    let mut chunks = chunks(answer, kind, ["", ""], CHUNK_BYTES);
    let first = chunks.try_next().await?.unwrap_or_default();
    if first.len() < CHUNK_BYTES {
        return Ok(first.into());
    }
    Ok(Body::from_stream(stream::once(ready(Ok(first))).chain(chunks)))
}

/// The head waits for the first answer, because an error in its place decides the status.
async fn many(mut answers: Messages<Encoded>, kind: MessageDescriptor) -> Result<Body, Status> {
    let first = answers.try_next().await?;
    let lines = stream::iter(first.map(Ok)).chain(answers).flat_map(move |answer| match answer {
        Ok(answer) => chunks(answer, kind.clone(), ["{\"result\":", "}\n"], STREAM_CHUNK_BYTES),
        Err(status) => stream::once(ready(Ok(stream_error(&status)))).boxed(),
    });
    Ok(Body::from_stream(lines))
}

/// A message as JSON between two texts. Only the last chunk is shorter than `size`.
fn chunks(
    answer: Encoded,
    kind: MessageDescriptor,
    [before, after]: [&'static str; 2],
    size: usize,
) -> Messages<String> {
    let mut text = before.to_owned();
    let writer = JsonWriter::begin(kind, answer.remaining(), &mut text);
    let next = move |state: Option<(Encoded, JsonWriter, String)>| async move {
        let Some((mut answer, mut writer, mut text)) = state else { return Ok(None) };
        while let Some(piece) = answer.try_next().await? {
            writer.write(&piece, &mut text)?;
            if text.len() >= size && answer.remaining() > 0 {
                tokio::task::yield_now().await;
                return Ok(Some((text, Some((answer, writer, String::new())))));
            }
        }
        Ok(Some((text + after, None)))
    };
    stream::try_unfold(Some((answer, writer, text)), next).boxed()
}

fn stream_error(status: &Status) -> String {
    let http = http_status(status);
    let error = json!({
        "grpc_code": i32::from(status.code()),
        "http_code": http.as_u16(),
        "message": status.message(),
        "http_status": http.canonical_reason(),
    });
    format!("{{\"error\":{error}}}\n")
}

fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
