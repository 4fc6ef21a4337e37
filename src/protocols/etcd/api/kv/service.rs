//! The handlers of ranges, puts, deletions and transactions.

use std::sync::Arc;

use base::limits::SPACE_COMMAND_BYTES_MAX;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use etcd_v3::{Applied, Operation, Query, Reply, Step};
use tonic::Status;

use super::answer::Answer;
use super::{origin, reading};
use crate::unavailable::{read_failed, write_failed};
use crate::{Caller, Encoded, Etcd, auth};

/// etcd counts the header of its log entry as a part of the request.
const ETCD_HEADER_BYTES: usize = 13;
/// The longest operation that fits into a command.
const OPERATION_BYTES_MAX: usize = SPACE_COMMAND_BYTES_MAX - 1024;

pub(crate) async fn range(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: RangeRequest,
) -> Result<Encoded, Status> {
    run(&etcd, &caller, Request::RequestRange(request)).await?.encode(&etcd.tasks)
}

pub(crate) async fn put(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: PutRequest,
) -> Result<Encoded, Status> {
    run(&etcd, &caller, Request::RequestPut(request)).await?.encode(&etcd.tasks)
}

pub(crate) async fn delete_range(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: DeleteRangeRequest,
) -> Result<Encoded, Status> {
    run(&etcd, &caller, Request::RequestDeleteRange(request)).await?.encode(&etcd.tasks)
}

pub(crate) async fn txn(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: TxnRequest,
) -> Result<Encoded, Status> {
    run(&etcd, &caller, Request::RequestTxn(request)).await?.encode(&etcd.tasks)
}

/// A small range for another handler.
pub(crate) async fn get(
    etcd: &Arc<Etcd>,
    caller: &Caller,
    request: RangeRequest,
) -> Result<RangeResponse, Status> {
    run(etcd, caller, Request::RequestRange(request)).await?.decode()
}

/// A small transaction for another handler.
pub(crate) async fn transact(
    etcd: &Arc<Etcd>,
    caller: &Caller,
    request: TxnRequest,
) -> Result<TxnResponse, Status> {
    run(etcd, caller, Request::RequestTxn(request)).await?.decode()
}

async fn run(etcd: &Arc<Etcd>, caller: &Caller, request: Request) -> Result<Answer, Status> {
    etcd_v3::validate(&request, etcd.settings.max_txn_ops)?;
    let results = if Query::accepts(&request) {
        let is_current =
            if Query::is_serializable(&request) { etcd.v3.catch_up() } else { etcd.v3.barrier() };
        is_current.await.map_err(read_failed)?;
        reading::query(etcd, &auth::identify(etcd, caller).await?, &request).await?
    } else {
        let identity = auth::identify(etcd, caller).await?;
        if request.encoded_len() + ETCD_HEADER_BYTES > etcd.settings.max_request_bytes {
            return Err(Error::RequestTooLarge.into());
        }
        let operation =
            Operation::Write(identity, origin(etcd), RequestOp { request: Some(request) });
        let (_, Applied::Written(outcome)) = propose(etcd, &operation).await? else {
            return Err(unexpected_reply());
        };
        reading::after_write(etcd, outcome).await?
    };
    count(etcd, &results.outcome.step);
    Ok(Answer::new(etcd.header(results.outcome.revision).unwrap_or_default(), results))
}

fn count(etcd: &Etcd, step: &Step) {
    match step {
        Step::Range { .. } => etcd.metrics.ranges.inc(),
        Step::Put { .. } => etcd.metrics.puts.inc(),
        Step::Delete { .. } => etcd.metrics.deletes.inc(),
        Step::Txn { steps, .. } => {
            etcd.metrics.txns.inc();
            for step in steps {
                count(etcd, step);
            }
        }
    }
}

/// Applies an operation through the log. Returns the revision after it, and what it did.
pub(crate) async fn propose(etcd: &Etcd, operation: &Operation) -> Result<(i64, Applied), Status> {
    // A renewal must not wait behind large writes, because the expiry of its lease doesn't.
    let is_urgent = matches!(operation, Operation::Renew(_));
    let operation = operation.encode();
    if operation.len() > OPERATION_BYTES_MAX {
        return Err(Error::RequestTooLarge.into());
    }
    let reply =
        if is_urgent { etcd.v3.write_urgently(operation) } else { etcd.v3.write(operation) };
    let reply = reply.await.map_err(write_failed)?;
    let reply = Reply::decode(&reply).ok_or_else(unexpected_reply)?;
    Ok((reply.revision, reply.result?))
}

fn unexpected_reply() -> Status {
    Status::internal("etcdserver: the leader's reply does not match the request")
}
