//! Keeps a container that was replaced while its host was away, because it may have the only copy of files outside of volumes.
//!
//! Labels can't change, so its name says what it is: `NAME.replaced-TIME`. That also frees the name for a replica that returns.

use std::collections::{BTreeMap, BTreeSet};

use base::time;
use bollard::models::{
    ContainerInspectResponse, ContainerUpdateBody, RestartPolicy, RestartPolicyNameEnum,
};
use fleet_types::labels;
use fleet_types::volumes::AnonymousVolume;

use super::engine::{Engine, Result, ask, failure};
use super::observe::{self, Observed, label};
use super::runtime::Docker;
use crate::runtime::{ReplacedContainer, Runtime as _};

/// What stands between the name and the time, which is in seconds since 1970.
const INFIX: &str = ".replaced-";

/// `None` unless the container was put aside.
pub(super) fn describe(container: &ContainerInspectResponse) -> Option<ReplacedContainer> {
    let rest = observe::name(container).strip_prefix(label(container, labels::INSTANCE)?)?;
    Some(ReplacedContainer {
        id: container.id.clone()?,
        project: label(container, labels::PROJECT)?.to_owned(),
        since: rest.strip_prefix(INFIX)?.parse().ok()?,
        is_running: container.state.as_ref().is_some_and(|state| state.running == Some(true)),
    })
}

/// A volume with data can become old data only when no container has it. The `remote` ones never do.
fn may_stay(
    container: &ContainerInspectResponse,
    anonymous: &BTreeMap<String, AnonymousVolume>,
    remote: &BTreeSet<String>,
) -> bool {
    let observed = Observed::new(container, 0);
    let mut volumes = container.mounts.iter().flatten().filter_map(|mount| mount.name.as_ref());
    let is_empty = |name: &String| anonymous.values().any(|own| own.name == *name && own.is_empty);
    !observed.container.report.started_at.is_empty()
        && !observed.notes.uses_standby
        && volumes.all(|name| is_empty(name) || remote.contains(name))
}

/// The volumes of a container whose data is not in the Engine's folder, as with NFS or a plugin.
async fn remote_volumes(
    engine: &Engine,
    container: &ContainerInspectResponse,
) -> Result<BTreeSet<String>> {
    let mut remote = BTreeSet::new();
    for mount in container.mounts.iter().flatten() {
        let Some(name) = &mount.name else { continue };
        let is_remote = mount.driver.as_deref().is_some_and(|driver| driver != "local")
            || ask(engine.client.inspect_volume(name)).await?.options.contains_key("device");
        if is_remote {
            remote.insert(name.clone());
        }
    }
    Ok(remote)
}

impl Docker {
    /// Puts a stopped container aside. Returns false if it has to be removed instead.
    pub(super) async fn set_aside(&self, id: &str) -> Result<bool> {
        let engine = self.engine().await?;
        let Some(container) = self.inspect_own(&engine, id).await? else { return Ok(true) };
        let anonymous = self.cache.lock().contents.of(id);
        if !may_stay(&container, &anonymous, &remote_volumes(&engine, &container).await?) {
            return Ok(false);
        }

        Box::pin(self.save_log(&engine, &container)).await;
        let never =
            RestartPolicy { name: Some(RestartPolicyNameEnum::NO), maximum_retry_count: None };
        let update = ContainerUpdateBody { restart_policy: Some(never), ..Default::default() };
        engine.client.update_container(id, update).await.map_err(failure)?;

        let instance = label(&container, labels::INSTANCE).unwrap_or_default();
        let name = format!("{instance}{INFIX}{}", time::wall_seconds());
        self.rename(id, &name).await?;
        tracing::info!(container = name, "keeping a container that was replaced during an outage");
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn container(name: &str, mounts: &Value) -> ContainerInspectResponse {
        let all = json!({labels::INSTANCE: "p-web-1", labels::PROJECT: "p"});
        let state = json!({"Status": "exited", "StartedAt": "2027-01-01T00:00:00Z"});
        let container = json!({"Id": "a", "Name": name, "Config": {"Labels": all}, "State": state, "Mounts": mounts});
        serde_json::from_value(container).unwrap()
    }

    #[test]
    fn only_the_name_of_its_instance_with_a_time_marks_a_container() {
        for (name, since) in [
            ("/p-web-1.replaced-17", Some(17)),
            ("/p-web-1", None),
            ("/0123456789ab_p-web-1", None),
            ("/other.replaced-17", None),
        ] {
            assert_eq!(
                describe(&container(name, &json!([]))).map(|found| found.since),
                since,
                "{name}"
            );
        }
    }

    #[test]
    fn a_container_stays_unless_it_holds_a_volume_with_data() {
        let empty = AnonymousVolume { name: "empty".to_owned(), is_empty: true };
        let anonymous = [("/cache".to_owned(), empty)].into();
        for (mounts, expected) in [
            (json!([{"Source": "/srv/site"}, {"Name": "empty"}]), true),
            (json!([{"Name": "empty"}, {"Name": "p_data"}]), false),
            (json!([{"Name": "empty"}, {"Name": "p_nfs"}]), true),
        ] {
            assert_eq!(
                may_stay(&container("/p-web-1", &mounts), &anonymous, &["p_nfs".to_owned()].into()),
                expected,
                "{mounts}"
            );
        }
    }
}
