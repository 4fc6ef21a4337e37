//! Wraps a typed handler into one that takes and returns encoded messages.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use prost::Message;
use tonic::Status;

use super::call::Answers;
use crate::{Caller, Encoded, Etcd, Messages};

type Running = BoxFuture<'static, Result<Answers, Status>>;
type Start<Input> = Box<dyn Fn(Arc<Etcd>, Caller, Input) -> Result<Running, Status> + Send + Sync>;

/// A line of the table of methods.
pub(crate) struct Method {
    /// `/PACKAGE.SERVICE/METHOD`.
    pub(super) path: &'static str,
    pub(super) handler: Handler,
}

pub(super) enum Handler {
    Unary(Start<Bytes>),
    ServerStream(Start<Bytes>),
    Bidirectional(Start<Messages<Bytes>>),
}

impl Handler {
    /// The label `grpc_type` of the metrics.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::Unary(_) => "unary",
            Self::ServerStream(_) => "server_stream",
            Self::Bidirectional(_) => "bidi_stream",
        }
    }
}

/// The fields are copied, so that a key which a watch keeps does not keep a whole buffer.
fn decode<R: Message + Default>(message: &[u8]) -> Result<R, Status> {
    R::decode(message)
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}

fn many<A: Into<Encoded> + 'static>(answers: Messages<A>) -> Answers {
    Answers::Many(answers.map_ok(Into::into).boxed())
}

/// A method with one request and one answer.
pub(crate) fn unary<R, A, F>(path: &'static str, handle: fn(Arc<Etcd>, Caller, R) -> F) -> Method
where
    R: Message + Default + 'static,
    A: Into<Encoded> + 'static,
    F: Future<Output = Result<A, Status>> + Send + 'static,
{
    let start = move |etcd, caller, request: Bytes| {
        let answer = handle(etcd, caller, decode(&request)?);
        Ok(answer.map_ok(|answer| Answers::One(answer.into())).boxed())
    };
    Method { path, handler: Handler::Unary(Box::new(start)) }
}

/// A method with one request and many answers.
pub(crate) fn server_stream<R, A, F>(
    path: &'static str,
    handle: fn(Arc<Etcd>, Caller, R) -> F,
) -> Method
where
    R: Message + Default + 'static,
    A: Into<Encoded> + 'static,
    F: Future<Output = Result<Messages<A>, Status>> + Send + 'static,
{
    let start = move |etcd, caller, request: Bytes| {
        Ok(handle(etcd, caller, decode(&request)?).map_ok(many).boxed())
    };
    Method { path, handler: Handler::ServerStream(Box::new(start)) }
}

/// A method with many requests and many answers.
pub(crate) fn bidirectional<R, A, F>(
    path: &'static str,
    handle: fn(Arc<Etcd>, Caller, Messages<R>) -> F,
) -> Method
where
    R: Message + Default + 'static,
    A: Into<Encoded> + 'static,
    F: Future<Output = Result<Messages<A>, Status>> + Send + 'static,
{
    let start = move |etcd, caller, requests: Messages<Bytes>| {
        let requests = requests.map(|request| decode(&request?)).boxed();
        Ok(handle(etcd, caller, requests).map_ok(many).boxed())
    };
    Method { path, handler: Handler::Bidirectional(Box::new(start)) }
}
