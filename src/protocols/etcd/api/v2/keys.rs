//! `/v2/keys`: reads, writes and waits.

use std::convert::Infallible;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use base::time::wall_millis;
use bytes::Bytes;
use etcd_proto::Error;
use etcd_v2::{Access, Operation, Path, Reply, Write};
use futures::{StreamExt as _, stream};
use hyper::StatusCode;
use tonic::Status;

use super::client::Need;
use super::form::{Form, KeyRequest};
use super::json::{self, Moment, Pieces};
use super::refusal::Answer;
use super::router::Call;
use super::waits::{Interest, Wait};
use crate::unavailable::read_failed;
use crate::{Etcd, web};

/// The size of a form, in bytes. Source: Go's HTTP server.
const FORM_BYTES_MAX: usize = 10 << 20;

pub(super) async fn answer(call: Call, key: &[u8], body: Body) -> Answer {
    let method = call.method("HEAD,GET,PUT,POST,DELETE")?;
    call.require(Need::Admission)?;
    let has_form = matches!(method, "PUT" | "POST")
        && call.content_type() == "application/x-www-form-urlencoded";
    let body = if has_form { call.read(body, FORM_BYTES_MAX).await? } else { Bytes::new() };
    let form = Form::parse(&body, call.head.uri.query().unwrap_or_default().as_bytes())?;
    drop(body);
    let key = Bytes::copy_from_slice(key);
    match form.request(method, key.clone(), wall_millis())? {
        KeyRequest::Get { recursive, quorum } => get(&call, &key, recursive, quorum).await,
        KeyRequest::Write { write, omits_nodes } => change(&call, write, omits_nodes).await,
        KeyRequest::Wait { recursive, stream, index } => {
            let interest = Interest { path: Path::new(&key), recursive, index };
            wait(call, key, interest, stream).await
        }
    }
}

fn respond(etcd: &Etcd, status: StatusCode, index: u64, body: impl Into<Body>) -> Response {
    let headers = [
        ("x-etcd-index", index),
        ("x-raft-index", etcd.cluster.raft().committed),
        ("x-raft-term", etcd.cluster.term()),
    ];
    (headers, web::json(status, body)).into_response()
}

async fn get(call: &Call, key: &[u8], recursive: bool, quorum: bool) -> Answer {
    let etcd = &call.etcd;
    if quorum { etcd.v2.barrier() } else { etcd.v2.catch_up() }.await.map_err(read_failed)?;
    let (nodes, index) = {
        let tree = etcd.v2.read();
        (tree.nodes(), tree.index())
    };
    call.require(Need::Key(Access { key, writes: false, recursive }))?;
    let path = Path::new(key);
    let found = nodes.find(&path).map_err(|failure| failure.at(index));
    etcd.v2_stats.count(None, found.is_ok());
    let now = Moment { cluster: etcd.v2.now(), wall: wall_millis() };
    let mut pieces = Pieces::new(found?, nodes.list(path, recursive), now);
    let first = pieces.next().unwrap_or_default();
    if pieces.is_done() {
        return Ok(respond(etcd, StatusCode::OK, index, first));
    }
    let pieces = stream::iter([first].into_iter().chain(pieces)).then(|piece| async {
        tokio::task::yield_now().await;
        Ok::<_, Infallible>(piece)
    });
    Ok(respond(etcd, StatusCode::OK, index, Body::from_stream(pieces)))
}

async fn change(call: &Call, write: Write, omits_nodes: bool) -> Answer {
    call.require(Need::Key(write.access()))?;
    let (etcd, action) = (&call.etcd, write.action());
    let operation =
        Operation::Write { user: call.client.user(), quota: etcd.settings.quota_bytes, write };
    let Reply::Write(outcome) = call.propose(&operation).await? else {
        return Err(Status::from(Error::NotCapable).into());
    };
    etcd.v2_stats.count(Some(action), outcome.is_ok());
    let event = outcome?;
    let status = if event.previous.is_none() { StatusCode::CREATED } else { StatusCode::OK };
    Ok(respond(etcd, status, event.index(), json::event(&event, omits_nodes)))
}

/// Sends the headers at once, and then one event or a stream of them.
async fn wait(call: Call, key: Bytes, interest: Interest, is_stream: bool) -> Answer {
    let Call { etcd, client, .. } = call;
    etcd.v2.catch_up().await.map_err(read_failed)?;
    let recursive = interest.recursive;
    let check = move |etcd: &Etcd| {
        client.check(etcd, Need::Key(Access { key: &key, writes: false, recursive }))
    };
    check(&etcd)?;
    let (wait, index) = Wait::begin(&etcd, interest)?;
    let events = stream::unfold((wait, check), |(mut wait, check)| async {
        let event = wait.next().await?;
        check(&wait.etcd).ok()?;
        Some((Ok::<_, Infallible>(event), (wait, check)))
    });
    let mut shutdown = etcd.tasks.shutdown();
    let events = events
        .take(if is_stream { usize::MAX } else { 1 })
        .take_until(async move { shutdown.wait().await });
    Ok(respond(&etcd, StatusCode::OK, index, Body::from_stream(events)))
}
