//! gRPC's health check. As in etcd, only the empty name is known, and it serves while the process does.

use std::future::{Ready, ready};
use std::sync::Arc;

use etcd_proto::health::health_check_response::ServingStatus;
use etcd_proto::health::{HealthCheckRequest, HealthCheckResponse};
use futures::{StreamExt as _, stream};
use tonic::Status;

use crate::{Caller, Etcd, Messages};

pub(crate) fn check(
    _: Arc<Etcd>,
    _: Caller,
    HealthCheckRequest { service }: HealthCheckRequest,
) -> Ready<Result<HealthCheckResponse, Status>> {
    let serving = HealthCheckResponse { status: ServingStatus::Serving.into() };
    ready(if service.is_empty() { Ok(serving) } else { Err(Status::not_found("unknown service")) })
}

pub(crate) fn watch(
    _: Arc<Etcd>,
    _: Caller,
    HealthCheckRequest { service }: HealthCheckRequest,
) -> Ready<Result<Messages<HealthCheckResponse>, Status>> {
    let status =
        if service.is_empty() { ServingStatus::Serving } else { ServingStatus::ServiceUnknown };
    let first = HealthCheckResponse { status: status.into() };
    ready(Ok(stream::iter([Ok(first)]).chain(stream::pending()).boxed()))
}
