//! The Lock service.

use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::Status;

use super::queue::{Client, Failure, delete, operation};
use crate::{Caller, Etcd};

/// Waits until the lease holds the lock.
pub(crate) async fn lock(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: LockRequest,
) -> Result<LockResponse, Status> {
    let client = Client { etcd, caller };
    let mut place = client.enter(request.name, request.lease, Bytes::new()).await?;
    let header = client.wait_for_turn(&mut place).await?.ok_or(Failure::Expired)?;
    Ok(LockResponse { header: Some(header), key: place.key.key })
}

/// Deletes the key that [`lock`] has returned.
pub(crate) async fn unlock(
    etcd: Arc<Etcd>,
    caller: Caller,
    request: UnlockRequest,
) -> Result<UnlockResponse, Status> {
    let request =
        TxnRequest { success: vec![operation(delete(request.key))], ..TxnRequest::default() };
    Ok(UnlockResponse { header: Client { etcd, caller }.transact(request).await?.header })
}
