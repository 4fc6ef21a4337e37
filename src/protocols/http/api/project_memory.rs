//! The routes for a project's secrets, images, incidents and risks. [`fleet_types::api`] describes them.

use acl::Level;
use fleet_types::api::Activity;
use fleet_types::secrets::SecretChange;

use super::call::{Call, Outcome};
use super::compose::{admin, body};
use super::error::Failure;

/// Maximum length of a command for secrets, in bytes. It has room for all values of a project in Base64.
const SECRETS_BYTES_MAX: usize = 2 << 20;
/// Maximum length of an activity, in bytes.
const ACTIVITY_BYTES_MAX: usize = 64 << 10;

/// The project in the path, if the caller may do that with it.
fn project(call: &Call, level: Level) -> Result<String, Failure> {
    call.require_project(&call.rest, level)?;
    Ok(call.required("Missing project name")?.to_owned())
}

/// `GET /v1/internal/compose/secrets/<name>`. A caller that may deploy could read the values in a container too.
pub(super) async fn secrets(call: Call) -> Outcome {
    let has_values = call.params.has("values");
    let name = project(&call, if has_values { Level::Write } else { Level::Read })?;
    if call.params.has("users") && !has_values {
        return Ok(call.json(&Box::pin(admin(&call)?.secret_listing(&name)).await?));
    }

    let secrets = admin(&call)?.secrets(&name).await?;
    Ok(call.json(&if has_values { secrets } else { secrets.without_values() }))
}

/// `PUT /v1/internal/compose/secrets/<name>`.
pub(super) async fn change_secrets(mut call: Call) -> Outcome {
    let name = project(&call, Level::Write)?;
    let admin = admin(&call)?.clone();
    let body = call.body(SECRETS_BYTES_MAX, "limits").await?;
    // The decoder's own error could quote a value.
    let change: SecretChange = serde_json::from_slice(&body)
        .map_err(|_error| Failure::bad("The body is no command for secrets"))?;

    let outcomes = admin.change_secrets(&name, &change, &call.sender()).await?;
    let command = match change {
        SecretChange::Set(_) => "secret set",
        SecretChange::Add(_) => "secret cp",
        SecretChange::Remove(_) => "secret rm",
    };
    call.log_command(command, &outcomes.keys().cloned().collect::<Vec<_>>().join(" "));
    Ok(call.json(&outcomes))
}

/// `GET /v1/internal/compose/images/<name>`.
pub(super) async fn images(call: Call) -> Outcome {
    let name = project(&call, Level::Read)?;
    call.project_json(Some(&name), &admin(&call)?.image_memory(&name).await?).await
}

/// `PUT /v1/internal/compose/images/<name>`.
pub(super) async fn order_images(mut call: Call) -> Outcome {
    let name = project(&call, Level::Write)?;
    let admin = admin(&call)?.clone();
    let order = body(&mut call).await?;
    call.log_command("order images", "");
    admin.order_images(&name, order, &call.sender()).await?;
    Ok(call.json(&true))
}

/// `GET /v1/internal/compose/incidents/<name>`.
pub(super) async fn incidents(call: Call) -> Outcome {
    let name = project(&call, Level::Read)?;
    Ok(call.json(&admin(&call)?.incidents(&name).await?))
}

/// `PUT /v1/internal/compose/risks/<name>`.
pub(super) async fn new_risks(call: Call) -> Outcome {
    let name = project(&call, Level::Write)?;
    Ok(call.json(&admin(&call)?.new_risks(&name).await?))
}

/// `PUT /v1/internal/compose/activity/<name>`.
pub(super) async fn note_activity(mut call: Call) -> Outcome {
    project(&call, Level::Write)?;
    admin(&call)?;
    let body = call.body(ACTIVITY_BYTES_MAX, "limits").await?;
    let Activity { command, subject } = serde_json::from_slice(&body).map_err(Failure::decode)?;
    call.log_command(&command, &subject);
    Ok(call.json(&true))
}
