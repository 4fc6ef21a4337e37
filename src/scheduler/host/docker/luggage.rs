//! Takes care of the volumes of a replica while a move leaves it without a container. [`Parking`] explains how.

use std::collections::BTreeMap;

use bollard::models::ContainerInspectResponse;
use engines::found;
use engines::volumes::VolumeError;
use host_data::volumes::{Parking, Protected};

use super::engine::{Engine, Result, ask};
use super::runtime::Docker;
use crate::runtime::{Creation, Runtime as _, RuntimeError};

/// The names of volumes by their paths in a container.
type Volumes = BTreeMap<String, String>;

fn failed(VolumeError(why): VolumeError) -> RuntimeError {
    RuntimeError::Failed(format!("can't keep its volumes for the move: {why}"))
}

/// Parks the volumes with these names.
pub(super) async fn park(names: Vec<&String>) -> Result {
    let parking = Parking::enter().await.map_err(failed)?;
    for name in names {
        Box::pin(parking.park(name)).await.map_err(failed)?;
    }
    Ok(())
}

impl Docker {
    /// Removes a stopped container after its volumes are safe from prunes.
    pub(super) async fn park_and_remove(&self, id: &str, volumes: &Volumes) -> Result {
        park(volumes.values().collect()).await?;
        self.remove_and_protect(id).await?;

        // The Engine can now remove the volumes themselves, which have no folder any more.
        park(volumes.values().collect()).await
    }

    /// Removes a stopped container. No prune deletes the named volumes that it leaves unused.
    pub(super) async fn remove_and_protect(&self, id: &str) -> Result {
        Box::pin(Parking::protect_during(id, Protected::Named, self.remove(id, false))).await
    }
}

/// Runs `create` when the luggage among the `inherited` volumes of the new container is back. Fails if the host lacks one of
/// them, because the Engine would create an empty one.
pub(super) async fn with_luggage(
    engine: &Engine,
    creation: Creation<'_>,
    inherited: &Volumes,
    create: impl Future<Output = Result<String>>,
) -> Result<String> {
    // The Engine would fill an empty volume from the image. After a failure, `bring_back` holds the start.
    drop(Box::pin(Parking::finish_interrupted()).await);

    let mut luggage = creation.luggage.map_or_default(|kept| kept.volumes.clone());
    luggage.retain(|target, name| inherited.get(target) == Some(&*name));
    if luggage.is_empty() {
        return create.await;
    }

    let parking = Parking::enter().await.map_err(failed)?;
    let attempt = async {
        for (target, name) in &luggage {
            Box::pin(parking.bring_back(name)).await.map_err(failed)?;
            let volume = ask(async { found(engine.client.inspect_volume(name).await) }).await?;
            if volume.is_none() && creation.predecessor.is_none() {
                return Err(RuntimeError::Failed(format!(
                    "its anonymous volume at {target} is gone; after \"portolan compose down SERVICE\", it starts with an empty one"
                )));
            }
        }
        create.await
    };
    let created = Box::pin(attempt).await;

    // A refusal may last for days. Without an answer, the container may still appear, and needs its volumes.
    if matches!(created, Err(RuntimeError::Failed(_))) {
        for name in luggage.values() {
            Box::pin(parking.park_if_unused(name)).await.map_err(failed)?;
        }
    }
    created
}

/// Brings back the volumes of a container that is to start after all, although its removal had begun.
pub(super) async fn bring_back(engine: &Engine, container: &ContainerInspectResponse) -> Result {
    let Some(root) = engine.folders.first() else { return Ok(()) };
    for name in container.mounts.iter().flatten().filter_map(|mount| mount.name.as_ref()) {
        if Parking::has_data_of(root, name) {
            let parking = Parking::enter().await.map_err(failed)?;
            Box::pin(parking.bring_back(name)).await.map_err(failed)?;
        }
    }
    Ok(())
}
