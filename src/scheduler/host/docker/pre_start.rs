//! Runs the steps of `pre_start`, each in a container of its own with the volumes and the networks of a copy.

use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, ExecConfig, HostConfig, NetworkConnectRequest,
};
use bollard::query_parameters::{
    AttachContainerOptions, CreateContainerOptions, RemoveContainerOptions,
};
use engines::{found, images};
use fleet_types::template::{PreStart, Template};
use futures::StreamExt as _;

use super::engine::{Engine, Result, failure};
use super::hooks::end_of;
use super::request::decode;
use crate::runtime::RuntimeError;

const SUFFIX: &str = "-pre-start";

/// The name of the container in which the steps run for the copy with this id.
fn name_of(copy: &str) -> String {
    format!("{copy:.12}{SUFFIX}")
}

/// Whether a container with this name runs a step.
pub(super) fn is_step(name: &str) -> bool {
    name.strip_suffix(SUFFIX).is_some_and(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Runs the steps in their order, and stops at the first that fails. The caller has to [`remove`] the last container.
pub(super) async fn run(
    engine: &Engine,
    copy: &ContainerInspectResponse,
    template: &Template,
) -> Result {
    let id = copy.id.as_deref().unwrap_or_default();
    for (index, step) in template.pre_start.iter().enumerate() {
        remove(engine, id).await?;
        let body = request(copy, template, step, find_image(engine, copy, step).await?)?;
        let why = match Box::pin(run_container(engine, &name_of(id), body, template)).await {
            Ok((0, _)) => continue,
            Ok((code, output)) if output.is_empty() => format!("exited with code {code}"),
            Ok((code, output)) => format!("exited with code {code}: {output}"),
            // Its program has not begun, so the host may try again.
            Err(RuntimeError::Failed(why)) => {
                return Err(RuntimeError::Failed(format!("pre_start[{index}]: {why}")));
            }
            Err(error) => return Err(error),
        };
        return Err(RuntimeError::PreStart(format!("pre_start[{index}] {why}")));
    }
    Ok(())
}

/// Removes the container of a step. The volumes of the copy stay, because that uses them.
pub(super) async fn remove(engine: &Engine, copy: &str) -> Result {
    let options = RemoveContainerOptions { force: true, v: true, ..Default::default() };
    found(engine.client.remove_container(&name_of(copy), Some(options)).await)
        .map(drop)
        .map_err(failure)
}

async fn find_image(
    engine: &Engine,
    copy: &ContainerInspectResponse,
    step: &PreStart,
) -> Result<String> {
    let Some(image) = &step.image else { return Ok(copy.image.clone().unwrap_or_default()) };
    let search = async {
        if images::find(&engine.client, image).await?.is_none() {
            images::pull_pinned(&engine.client, image, None).await?;
        }
        images::find(&engine.client, image).await?.ok_or(images::ImageError::Absent)
    };
    Box::pin(search)
        .await
        .map_err(|error| RuntimeError::Failed(format!("pre_start needs {}: {error}", image.name)))
}

fn request(
    copy: &ContainerInspectResponse,
    template: &Template,
    step: &PreStart,
    image: String,
) -> Result<ContainerCreateBody> {
    let own: ExecConfig = decode(&step.settings)?;
    let service: ContainerCreateBody = decode(&template.request)?;
    let host = service.host_config.unwrap_or_default();
    // The copy has the variables with their placeholders filled, among those of its image.
    let name = |variable: &str| variable.split('=').next().map(str::to_owned);
    let of_copy = copy.config.iter().flat_map(|config| &config.env).flatten();
    let filled = |variable: String| {
        of_copy.clone().find(|own| name(own) == name(&variable)).cloned().unwrap_or(variable)
    };
    let variables = service.env.into_iter().flatten().map(filled);
    Ok(ContainerCreateBody {
        image: Some(image),
        cmd: own.cmd,
        user: own.user,
        working_dir: own.working_dir,
        env: Some(variables.chain(own.env.into_iter().flatten()).collect()),
        // It is no copy of the service in the catalog.
        labels: Some([("SERVICE_IGNORE".to_owned(), "true".to_owned())].into()),
        host_config: Some(HostConfig {
            privileged: own.privileged,
            volumes_from: Some(copy.id.iter().cloned().collect()),
            network_mode: host.network_mode,
            userns_mode: host.userns_mode,
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    })
}

/// Returns the exit code and the end of the output.
async fn run_container(
    engine: &Engine,
    name: &str,
    body: ContainerCreateBody,
    template: &Template,
) -> Result<(i64, String)> {
    let client = &engine.client;
    let options = CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
    client.create_container(Some(options), body).await.map_err(failure)?;
    for endpoint in template.endpoints.iter().skip(1) {
        let request = NetworkConnectRequest { container: name.to_owned(), endpoint_config: None };
        client.connect_network(&endpoint.network, request).await.map_err(failure)?;
    }

    let options =
        AttachContainerOptions { stream: true, stdout: true, stderr: true, ..Default::default() };
    let attached = client.attach_container(name, Some(options)).await.map_err(failure)?;
    client.start_container(name, None).await.map_err(failure)?;
    let output = end_of(attached.output).await.unwrap_or_default();

    match client.wait_container(name, None).next().await {
        Some(Ok(exit)) => Ok((exit.status_code, output)),
        Some(Err(Error::DockerContainerWaitError { code, .. })) => Ok((code, output)),
        _ => Err(RuntimeError::PreStart(
            "the Engine has not said how pre_start has ended".to_owned(),
        )),
    }
}
