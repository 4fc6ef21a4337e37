//! Starts the containers that the Engine could not restart because this agent was away.
//!
//! The Engine applies a restart policy once: if the driver of a network refuses the container, it stays
//! down. The only trace is the error in the container's state, which then has the name of the driver.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use agent::engine_error;
use base::docker_engine;
use bollard::errors::Error;
use bollard::models::{ContainerInspectResponse, ContainerSummary, RestartPolicyNameEnum};
use bollard::query_parameters::ListContainersOptions;
use overlay::{Overlay, is_refusal};
use tokio::time::{Instant, sleep};

use super::networks::list_networks;
use super::process::engine_runs;

/// The pause after the first round. Each further one is twice as long, up to [`PAUSE_MAX`].
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long after the Engine's first answer containers are looked for. It may have been refused a moment
/// before the agent started.
const SEARCH_MAX: Duration = Duration::from_secs(30);
/// How long a container is tried. It may need the servers, or an address that is not free yet.
const ATTEMPTS_MAX: Duration = Duration::from_mins(10);
/// The pause between two looks at whether the Engine has started.
const START_PAUSE: Duration = Duration::from_millis(100);

/// Says whether somebody else starts a container.
type IsLeft<'a> = &'a (dyn Fn(&ContainerInspectResponse) -> bool + Sync);

/// Returns when the Engine answers. It has then tried to start all containers with a restart policy.
pub async fn await_engine(overlay: &Overlay) {
    let ping = async || docker_engine::client()?.ping().await;
    // systemd starts a stopped Engine as soon as somebody connects to its socket.
    while (!engine_runs() && overlay.engine_networks().is_empty()) || ping().await.is_err() {
        sleep(START_PAUSE).await;
    }
}

/// Starts the containers whose restart the driver has refused, except for those that are left to somebody else. Ends when they run.
///
/// Dropping it is safe: the Engine completes a start that it has begun.
pub async fn restart_refused(overlay: &Overlay, is_left: IsLeft<'_>) {
    let (mut pause, mut first_answer, mut has_run) = (FIRST_PAUSE, None, false);
    let mut failed = BTreeSet::new();
    loop {
        let runs = engine_runs();
        has_run |= runs;
        // systemd starts a stopped Engine as soon as somebody connects to its socket.
        let may_ask = runs || (!has_run && !overlay.engine_networks().is_empty());
        if may_ask && round(&mut failed, is_left).await.is_ok() {
            let since = first_answer.get_or_insert_with(Instant::now).elapsed();
            if since > if failed.is_empty() { SEARCH_MAX } else { ATTEMPTS_MAX } {
                return;
            }
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// `failed` has the containers whose start has failed in the last round, and gets those of this one.
async fn round(failed: &mut BTreeSet<String>, is_left: IsLeft<'_>) -> Result<(), Error> {
    let engine = docker_engine::client()?;
    let networks = list_networks(&engine).await?;
    let networks: Vec<_> = networks.into_iter().filter_map(|network| network.name).collect();
    if networks.is_empty() {
        return Ok(());
    }
    let filters = HashMap::from([("status".to_owned(), vec!["exited".to_owned()])]);
    let options = ListContainersOptions {
        all: true,
        filters: Some(filters),
        ..ListContainersOptions::default()
    };
    let mut exited = engine.list_containers(Some(options)).await?;
    exited.retain(|container| may_need_driver(container, &networks));
    let failed_before = std::mem::take(failed);
    // The list begins with the newest container, which may need older ones.
    for id in exited.into_iter().rev().filter_map(|container| container.id) {
        let Ok(found) = engine.inspect_container(&id, None).await else { continue };
        let has_failed = failed_before.contains(&id);
        if !is_refused(&found, has_failed) || is_left(&found) {
            continue;
        }
        let container = found.name.as_deref().unwrap_or(&id).trim_start_matches('/').to_owned();
        match engine.start_container(&id, None).await {
            Ok(_) => tracing::info!(container, "started a container that had missed the agent"),
            Err(error) => {
                if !has_failed {
                    tracing::warn!(
                        container,
                        why = without_message(&error),
                        "cannot start a container; will try again"
                    );
                }
                failed.insert(id);
            }
        }
    }
    Ok(())
}

/// Whether a container is in one of these networks, or shares the network of another container.
fn may_need_driver(container: &ContainerSummary, networks: &[String]) -> bool {
    let own = container.network_settings.as_ref().and_then(|settings| settings.networks.as_ref());
    let mode = container.host_config.as_ref().and_then(|host| host.network_mode.as_deref());
    own.is_some_and(|own| networks.iter().any(|name| own.contains_key(name)))
        || mode.is_some_and(|mode| mode.starts_with("container:"))
}

/// Whether the container would run if the driver had answered. A start that succeeds clears the error,
/// so this is false for one that was stopped on purpose. A start that `has_failed` here has replaced it.
fn is_refused(container: &ContainerInspectResponse, has_failed: bool) -> bool {
    use RestartPolicyNameEnum::{ALWAYS, ON_FAILURE, UNLESS_STOPPED};
    let policy = container.host_config.as_ref().and_then(|it| it.restart_policy.as_ref()?.name);
    let error = container.state.as_ref().and_then(|state| state.error.as_deref());
    matches!(policy, Some(ALWAYS | UNLESS_STOPPED | ON_FAILURE))
        && error.is_some_and(|error| is_refusal(error) || (has_failed && !error.is_empty()))
}

/// The Engine's own message may quote the container's command, and with it a password.
fn without_message(error: &Error) -> String {
    match error {
        Error::DockerResponseServerError { .. } => "\"docker inspect\" shows the error".to_owned(),
        other => engine_error(other),
    }
}
