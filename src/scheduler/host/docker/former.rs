//! Finds and removes the containers that an earlier agent has left. [`FormerContainer`] explains which those are.

use std::collections::BTreeMap;
use std::path::Path;

use base::time;
use bollard::models::{ContainerInspectResponse, RestartPolicyNameEnum as Policy};
use bollard::query_parameters::RemoveContainerOptions;
use engines::{found, proxy};
use fleet_types::{FormerContainer, Phase, labels};

use super::engine::{Engine, Result, failure};
use super::observe::{self, Observed, anonymous_volumes, label};
use super::runtime::{Docker, DockerOptions, Pace, is_of_scheduler};

/// Maximum number of such containers in a host's record. The others follow when these are gone.
const REPORTED_MAX: usize = 30;

/// Describes a container if another agent has created it.
pub(super) fn describe(
    container: &ContainerInspectResponse,
    options: &DockerOptions,
) -> Option<FormerContainer> {
    let phase = Observed::new(container, time::wall_seconds()).container.report.phase;
    let policy = container.host_config.as_ref().and_then(|host| host.restart_policy.as_ref()?.name);
    let restarts =
        matches!(policy, Some(Policy::ALWAYS | Policy::UNLESS_STOPPED | Policy::ON_FAILURE));
    let former = FormerContainer {
        id: format!("{:.12}", container.id.as_deref()?),
        may_run: phase.is_alive() || restarts && phase != Phase::Created,
        ..FormerContainer::default()
    };

    if let Some(folder) = label(container, proxy::LABEL).map(Path::new) {
        // This agent writes the files of its proxy before it starts that. The Engine creates a missing folder at a boot.
        let is_here = folder == options.proxy_folder;
        let is_orphaned_proxy = is_here && phase != Phase::Created && is_empty(folder);
        let is_former = !is_here || is_orphaned_proxy;
        return is_former.then_some(FormerContainer { is_orphaned_proxy, ..former });
    }

    let node = label(container, labels::NODE)?;
    (node != options.node_id && is_of_scheduler(container)).then(|| FormerContainer {
        node: node.to_owned(),
        project: label(container, labels::PROJECT).unwrap_or_default().to_owned(),
        log_id: label(container, labels::LOG_ID).map(str::to_owned),
        ..former
    })
}

/// A folder that can't be read may have files.
fn is_empty(folder: &Path) -> bool {
    match std::fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// The former containers among these, by name. Those that may run come first.
pub(super) fn among<'a>(
    containers: impl Iterator<Item = &'a ContainerInspectResponse>,
    options: &DockerOptions,
) -> BTreeMap<String, FormerContainer> {
    if !options.finds_former_containers {
        return BTreeMap::new();
    }

    let described = containers.filter_map(|container| {
        Some((observe::name(container).to_owned(), describe(container, options)?))
    });
    let mut all: Vec<_> = described.collect();
    all.sort_by_cached_key(|(name, former)| (!former.may_run, name.clone()));
    all.into_iter().take(REPORTED_MAX).collect()
}

impl Docker {
    /// Stops and removes a former container. It deletes no volume, and an anonymous one with content gets a name.
    pub(super) async fn stop_and_remove_former(&self, id: &str) -> Result {
        let engine = self.engine().await?;
        let container = engine.inspect(id).await?;
        let Some(container) = container.filter(|found| describe(found, &self.options).is_some())
        else {
            return Ok(());
        };
        self.stop_found(&engine, &container, Pace::InTime).await?;
        Box::pin(self.save_log(&engine, &container)).await;

        let observed = Observed::new(&container, time::wall_seconds());
        let volumes = volumes_to_keep(&container, &observed);
        let removal = self.remove_without_volumes(&engine, id);
        Box::pin(self.keep_content_of(&observed.container, volumes, removal)).await
    }

    async fn remove_without_volumes(&self, engine: &Engine, id: &str) -> Result {
        let removed = engine.client.remove_container(id, None::<RemoveContainerOptions>).await;
        self.touch(None);
        found(removed).map(drop).map_err(failure)
    }
}

/// The anonymous volumes of a container by their paths. Those of `x-standby` have their data in the pool, which keeps it.
fn volumes_to_keep(
    container: &ContainerInspectResponse,
    observed: &Observed,
) -> BTreeMap<String, String> {
    let notes = &observed.notes;
    if notes.has_pooled_anonymous {
        return BTreeMap::new();
    }

    let mut volumes = anonymous_volumes(container);
    volumes.retain(|target, _| notes.anonymous.contains(target));
    volumes.extend(notes.unmounted.clone());
    volumes
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn container(
        name: &str,
        labels: &Value,
        status: &str,
        policy: &str,
    ) -> ContainerInspectResponse {
        let container = json!({
            "Id": "0123456789abcdef", "Name": format!("/{name}"), "Image": "image",
            "Config": {"Labels": labels}, "State": {"Status": status},
            "HostConfig": {"RestartPolicy": {"Name": policy}},
        });
        serde_json::from_value(container).unwrap()
    }

    fn replica(node: &str, image: &str) -> Value {
        json!({labels::NODE: node, labels::INSTANCE: "p-web-1", labels::COMPOSE_IMAGE: image})
    }

    fn options() -> DockerOptions {
        DockerOptions { node_id: "new".into(), finds_former_containers: true, ..Default::default() }
    }

    #[test]
    fn only_a_replica_of_another_node_id_is_former_whatever_its_restart_policy() {
        for (name, labels, status, policy, may_run) in [
            ("p-web-1", replica("old", "image"), "running", "no", Some(true)),
            ("p-web-1", replica("old", "image"), "paused", "no", Some(true)),
            ("p-web-1", replica("old", "image"), "exited", "always", Some(true)),
            ("p-web-1", replica("old", "image"), "exited", "on-failure", Some(true)),
            ("p-web-1", replica("old", "image"), "exited", "no", Some(false)),
            ("renamed", replica("old", "image"), "running", "no", Some(true)),
            ("committed", replica("old", "base"), "running", "always", None),
            ("p-web-1", replica("new", "image"), "running", "always", None),
            ("p-web-1", json!({}), "running", "always", None),
        ] {
            let former = describe(&container(name, &labels, status, policy), &options());
            assert_eq!(former.map(|former| former.may_run), may_run, "{name} {status} {policy}");
        }
    }

    #[test]
    fn a_proxy_is_former_if_its_folder_is_elsewhere_or_has_lost_its_files() {
        let root = tempfile::tempdir().unwrap();
        let options = DockerOptions { proxy_folder: root.path().join("ingress"), ..options() };
        let here = options.proxy_folder.as_path();
        let is_orphaned = |folder: &Path, status| {
            let proxy =
                container(proxy::CONTAINER, &json!({proxy::LABEL: folder}), status, "always");
            describe(&proxy, &options).map(|former| former.is_orphaned_proxy)
        };

        assert_eq!(is_orphaned(root.path(), "running"), Some(false));
        assert_eq!(is_orphaned(here, "running"), Some(true));
        std::fs::create_dir(here).unwrap();
        assert_eq!(is_orphaned(here, "restarting"), Some(true));
        assert_eq!(is_orphaned(here, "created"), None);
        std::fs::write(here.join("caddy.json"), "{}").unwrap();
        assert_eq!(is_orphaned(here, "running"), None);
    }

    #[test]
    fn stopped_containers_push_no_running_one_out_of_the_report() {
        let labels = replica("old", "image");
        let stopped =
            (0..REPORTED_MAX).map(|at| container(&at.to_string(), &labels, "exited", "no"));
        let all: Vec<_> = stopped.chain([container("web", &labels, "running", "no")]).collect();

        let reported = among(all.iter(), &options());
        assert_eq!((reported.len(), reported["web"].id.as_str()), (REPORTED_MAX, "0123456789ab"));
        let dev = DockerOptions { finds_former_containers: false, ..options() };
        assert!(among(all.iter(), &dev).is_empty());
    }
}
