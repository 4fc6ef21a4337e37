//! Puts the containers of a project with `x-standby` on its data in the pool.
//!
//! The template doesn't know of the pool, so that it is the same on all hosts. The finished request is changed instead: each
//! mount of a part goes through the project's [`Gate`]. While that is closed, no such container is created or started.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::time;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, HostConfig, Mount, MountType,
    MountVolumeOptionsDriverConfig,
};
use fleet_types::labels;
use fleet_types::standby::Part;
use fleet_types::template::{DeliveryKind, Template};
use host_data::pool::Gate;
use host_data::volumes::Pooled;
use tokio::time::sleep;

use super::engine::{Engine, Result};
use super::observe::{MountNotes, Observed, label};
use super::request;
use super::runtime::Docker;
use crate::runtime::{Creation, RuntimeError};

/// How long a new container waits for the gate, until the attempt fails.
const GATE_WAIT_MAX: Duration = Duration::from_secs(10);
const GATE_PAUSE: Duration = Duration::from_millis(25);

type Options = BTreeMap<String, String>;

impl Docker {
    /// The gate of a project whose data is open on this host.
    pub(super) fn gate(&self, project: &str) -> Option<Gate> {
        self.options.pool.as_ref()?.gate(project)
    }

    /// The gate through which a new container mounts its data; `None` if it has no such data.
    pub(super) async fn wait_for_gate(&self, creation: Creation<'_>) -> Result<Option<Gate>> {
        if !creation.uses_standby {
            return Ok(None);
        }

        let deadline = time::now() + GATE_WAIT_MAX;
        loop {
            match self.gate(creation.project) {
                Some(gate) if has_all_volumes(&gate, creation.template) => return Ok(Some(gate)),
                _ if time::now() >= deadline => return Err(RuntimeError::DataClosed),
                _ => sleep(GATE_PAUSE).await,
            }
        }
    }

    /// Fails if the container has data in the pool, and that is closed. The Engine would not always notice: it doesn't
    /// look at the folder of a volume that another container still has mounted.
    pub(super) fn check_gate(&self, found: &ContainerInspectResponse) -> Result {
        let Observed { container, notes, .. } = Observed::new(found, time::wall_seconds());
        if notes.uses_standby && self.gate(&container.project).is_none() {
            return Err(RuntimeError::DataClosed);
        }
        Ok(())
    }

    /// Whether the container doesn't run only because its data was closed.
    pub(super) fn was_stopped_by_gate(
        &self,
        found: &ContainerInspectResponse,
        observed: &Observed,
    ) -> bool {
        let report = &observed.container.report;
        if report.phase != fleet_types::Phase::Exited {
            return false;
        }

        let pool = self.options.pool.as_ref();
        has_failed_at_gate(found)
            || pool.is_some_and(|pool| pool.was_fenced(&report.id, &report.started_at))
    }

    /// Deletes the data of a stopped replica's anonymous volumes. On a host that is not the active one, nothing is open, and
    /// so nothing is deleted.
    pub(super) async fn purge_anonymous(&self, found: &ContainerInspectResponse) -> Result {
        let gate = label(found, labels::PROJECT).and_then(|project| self.gate(project));
        let number = label(found, labels::COMPOSE_NUMBER).and_then(|number| number.parse().ok());
        let service = label(found, labels::COMPOSE_SERVICE).map(str::to_owned);
        let (Some(gate), Some(service), Some(number)) = (gate, service, number) else {
            return Ok(());
        };

        let remove = move || gate.remove_anonymous(&service, number);
        self.on_disk("delete the anonymous volumes", remove).await
    }
}

/// Whether the Engine could not start the container, as after a reboot, because a path led through a closed gate.
fn has_failed_at_gate(found: &ContainerInspectResponse) -> bool {
    let error = found.state.as_ref().and_then(|state| state.error.as_deref());
    error.is_some_and(Pooled::is_named_in)
}

/// Whether the gate has each volume that would otherwise be created as a plain one. An order can arrive before the host has
/// opened a new part. A one-off container may have further volumes.
fn has_all_volumes(gate: &Gate, template: &Template) -> bool {
    let mut plain = template.volumes.iter().filter(|(_, volume)| {
        !volume.is_external && volume.options.is_empty() && matches!(&*volume.driver, "" | "local")
    });
    request::is_one_off(template) || plain.all(|(name, _)| gate.volume_options(name).is_some())
}

/// Whether the anonymous volumes of this container are in the pool. Those of a one-off container never are.
pub(super) fn has_anonymous_part(gate: &Gate, template: &Template) -> bool {
    let name = request::service(template);
    let mut parts = gate.parts().iter();
    !request::is_one_off(template)
        && parts.any(|part| matches!(part, Part::Anonymous { service, .. } if service == name))
}

/// Chooses the original of each delivery that is inside a part. It has come with the data, so it is the truth even if the
/// template names another host.
pub(super) fn prefer_originals(gate: &Gate, template: &Template, sources: &mut [PathBuf]) {
    for (delivery, source) in template.deliveries.iter().zip(sources) {
        if delivery.kind != DeliveryKind::Secret
            && let Some(original) = &delivery.original
            && gate.path(&original.path).is_some_and(|path| path.exists())
        {
            *source = PathBuf::from(&original.path);
        }
    }
}

/// Changes a finished request so that it mounts the parts through the gate.
pub(super) async fn redirect(
    engine: &Engine,
    gate: &Gate,
    creation: Creation<'_>,
    body: &mut ContainerCreateBody,
) -> Result {
    let all = body.labels.get_or_insert_default();
    let notes = all.get(labels::MOUNTS).and_then(|text| serde_json::from_str(text).ok());
    let notes = MountNotes {
        uses_standby: true,
        has_pooled_anonymous: has_anonymous_part(gate, creation.template),
        ..notes.unwrap_or_default()
    };
    all.insert(labels::MOUNTS.to_owned(), serde_json::to_string(&notes).unwrap_or_default());

    let host = body.host_config.get_or_insert_default();
    redirect_binds(host, |source| gate.path(source));
    if !notes.has_pooled_anonymous {
        return Ok(());
    }

    // A volume from `volumes_from` takes the place of one that the image declares.
    let mut shared = BTreeSet::new();
    for source in host.volumes_from.iter().flatten() {
        let name = source.split(':').next().unwrap_or_default();
        let mounts = engine.inspect(name).await?.and_then(|found| found.mounts);
        shared.extend(mounts.into_iter().flatten().filter_map(|mount| mount.destination));
    }

    let service = request::service(creation.template);
    bind_anonymous(host, &notes.anonymous, &shared, |target| {
        gate.anonymous_options(service, creation.number, target)
    })
    .map_err(|error| RuntimeError::Failed(format!("can't create an anonymous volume: {error}")))
}

/// Replaces the source of each bind mount for which `through_gate` has another path.
fn redirect_binds(host: &mut HostConfig, through_gate: impl Fn(&str) -> Option<PathBuf>) {
    for bind in host.binds.iter_mut().flatten() {
        if let Some((source, rest)) = bind.split_once(':')
            && let Some(path) = through_gate(source)
        {
            *bind = format!("{}:{rest}", path.display());
        }
    }

    for mount in host.mounts.iter_mut().flatten() {
        if mount.typ == Some(MountType::BIND)
            && let Some(path) = mount.source.as_deref().and_then(&through_gate)
        {
            mount.source = Some(path.display().to_string());
        }
    }
}

/// Binds the anonymous volumes at these targets to their folders. They stay volumes, so the Engine still fills an empty one
/// from the image. The container gets the `shared` targets from another one, unless the file says otherwise.
fn bind_anonymous(
    host: &mut HostConfig,
    targets: &BTreeSet<String>,
    shared: &BTreeSet<String>,
    options_for: impl Fn(&str) -> io::Result<Option<Options>>,
) -> io::Result<()> {
    let mounts = host.mounts.get_or_insert_default();
    for target in targets {
        // A volume that only the image declares has no mount yet.
        let declared = mounts.iter().position(|mount| {
            mount.target.as_ref().is_some_and(|own| Path::new("/").join(own) == Path::new(target))
        });
        if declared.is_none() && shared.contains(target) {
            continue;
        }

        let Some(options) = options_for(target)? else { continue };
        let index = declared.unwrap_or_else(|| {
            let target = Some(target.clone());
            mounts.push(Mount { typ: Some(MountType::VOLUME), target, ..Mount::default() });
            mounts.len() - 1
        });

        mounts[index].volume_options.get_or_insert_default().driver_config =
            Some(MountVolumeOptionsDriverConfig {
                name: Some("local".to_owned()),
                options: Some(options.into_iter().collect()),
            });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_the_sources_of_bind_mounts_go_through_the_gate() {
        let mut host = from_value(json!({
            "Binds": ["/srv/data:/a:rw,z", "/srv/data/sub:/b:ro", "/etc/x:/srv/data", "named:/c"],
            "Mounts": [{ "Type": "bind", "Source": "/srv/data/f", "Target": "/f", "ReadOnly": true },
                { "Type": "bind", "Source": "/etc/y", "Target": "/y" }] }))
        .unwrap();

        redirect_binds(&mut host, |source| {
            source.starts_with("/srv/data").then(|| format!("/gate{source}").into())
        });

        let expected = json!({
            "Binds": ["/gate/srv/data:/a:rw,z", "/gate/srv/data/sub:/b:ro", "/etc/x:/srv/data", "named:/c"],
            "Mounts": [{ "Type": "bind", "Source": "/gate/srv/data/f", "Target": "/f", "ReadOnly": true },
                { "Type": "bind", "Source": "/etc/y", "Target": "/y" }] });
        assert_eq!(json!(host), expected);
    }

    #[test]
    fn anonymous_volumes_of_the_file_and_of_the_image_are_bound() {
        let declared =
            json!({ "Type": "volume", "Target": "/cache/", "VolumeOptions": { "NoCopy": true } });
        let mut host = from_value(json!({ "Mounts": [declared] })).unwrap();

        let targets = ["/cache", "/data", "/shared"].map(str::to_owned).into();
        let shared = ["/cache", "/shared"].map(str::to_owned).into();
        bind_anonymous(&mut host, &targets, &shared, |target| {
            Ok(Some([("device".to_owned(), format!("/gate{target}"))].into()))
        })
        .unwrap();

        let expected = json!([
            { "Type": "volume", "Target": "/cache/", "VolumeOptions": { "NoCopy": true,
                "DriverConfig": { "Name": "local", "Options": { "device": "/gate/cache" } } } },
            { "Type": "volume", "Target": "/data", "VolumeOptions": {
                "DriverConfig": { "Name": "local", "Options": { "device": "/gate/data" } } } }]);
        assert_eq!(json!(host.mounts), expected);
    }

    #[test]
    fn a_start_that_has_failed_at_the_gate_is_recognized() {
        for (error, expected) in [
            (
                "mount /d/compose/delivered-standby/shop/volumes/shop_db:/v/_data: no such file",
                true,
            ),
            ("mkdir /d/compose/delivered-standby/shop: file exists", true),
            ("exec: \"standby\": executable file not found", false),
        ] {
            let found = from_value(json!({ "State": { "Error": error } })).unwrap();
            assert_eq!(has_failed_at_gate(&found), expected, "{error}");
        }
    }
}
