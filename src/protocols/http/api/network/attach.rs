//! `/v1/internal/network-attach/`: gives a running container of this host one more interface. Consul
//! has no such endpoint.
//!
//! The endpoint needs no token, but the agent must run as root. It accepts only local callers that are root or may use
//! Docker's socket. Root in a container with `--network host` counts as root. Requests of health checks and watches are
//! refused, and so are requests whose headers show that they came through a proxy.

use agent::ContainerError;
use axum::http::StatusCode;
use docker::{AttachFailure, AttachRequest, Attached};
use overlay::kernel::AttachError;
use serde_json::json;
use tokio::sync::oneshot;

use crate::call::{Call, Outcome};
use crate::caller::require_docker_user;
use crate::error::Failure;
use crate::json;
use crate::json::Fields;

/// Maximum length of the body of a request, in bytes.
const BODY_BYTES_MAX: usize = 16 * 1024;

/// `PUT /v1/internal/network-attach/<container>`: connects the container to a network, a bridge or an
/// interface of the host.
pub(crate) async fn attach(mut call: Call) -> Outcome {
    call.required("Missing container name")?;
    require_docker_user(&call).await?;
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    let request = parse(&body).map_err(Failure::bad)?;
    // The work goes on if the client hangs up, so that nothing is left half-done.
    let (sender, result) = oneshot::channel();
    let container = call.rest.clone();
    let work = async move { drop(sender.send(docker::attach(&container, request).await)) };
    call.backends.tasks.spawn(work);
    let stopped = |_closed| Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the agent stops");
    let attached = result.await.map_err(stopped)?;
    let Attached { interface, is_filtered } = attached.map_err(|error| failure(&error))?;
    Ok(call.json(&json!({"Interface": interface, "Filtered": is_filtered})))
}

fn failure(error: &AttachFailure) -> Failure {
    let status = match error {
        AttachFailure::Invalid(_)
        | AttachFailure::Container(ContainerError::Refused(_))
        | AttachFailure::Kernel(AttachError::Refused(_)) => StatusCode::BAD_REQUEST,
        AttachFailure::Container(ContainerError::Missing(_)) => StatusCode::NOT_FOUND,
        AttachFailure::Container(ContainerError::Unavailable(_)) => StatusCode::SERVICE_UNAVAILABLE,
        AttachFailure::Kernel(AttachError::Kernel(_)) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Failure::new(status, error.to_string())
}

fn parse(body: &[u8]) -> Result<AttachRequest, String> {
    let value = json::parse(body)?;
    let mut fields = Fields::of(&value, "Attachment")?;
    let request = AttachRequest {
        network: fields.string("Network")?,
        bridge: fields.string("Bridge")?,
        macvlan: fields.string("Macvlan")?,
        address: fields.string("Address")?,
        gateway: fields.string("Gateway")?,
        mac: fields.string("Mac")?,
        interface: fields.string("Interface")?,
        aliases: fields.strings("Aliases")?.unwrap_or_default(),
    };
    fields.finish()?;
    Ok(request)
}
