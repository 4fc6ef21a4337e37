//! Gives a container the files of its template: the original on the home host, and else a copy.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::time;
use bollard::models::MountPoint;
use engines::files::delivery_key;
use fleet_types::template::{Delivery, DeliveryKind, Template};
use host_data::files::{
    FileKeeper, Readiness, deliver, is_sent, note_covered, remap_owners, write_private,
};
use tokio::time::sleep;

use super::engine::Result;
use super::files::Folders;
use super::request;
use super::runtime::Docker;
use crate::runtime::RuntimeError;

/// How long a new container waits for the latest state of an original, before it gets what was deployed. A leader of
/// an earlier release sends none.
const LATEST_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long it waits for files of which nothing arrives, until the attempt fails.
const FILES_WAIT_MAX: Duration = Duration::from_secs(10);
const FILES_PAUSE: Duration = Duration::from_millis(25);

impl Docker {
    /// Chooses for each delivery between its original and a copy. A copy that exists may hold changes.
    pub(super) fn sources(
        &self,
        folders: &Folders,
        project: &str,
        template: &Template,
    ) -> Vec<PathBuf> {
        let service = [project, request::service(template)];
        let all = template.deliveries.iter().enumerate().map(|(index, delivery)| {
            let copy = folders.copy(service, index, delivery);
            let original = delivery
                .original
                .as_ref()
                .filter(|original| original.host == self.options.node_name);
            let original = original.map(|original| Path::new(&original.path));
            match original.filter(|path| path.exists() && delivery.kind != DeliveryKind::Secret) {
                Some(original) if !copy.exists() => original.to_owned(),
                _ => copy,
            }
        });
        all.collect()
    }

    /// Writes the hooks, the commands of `x-primary`, and the copies that are among the `mounted` paths. `is_starting` says whether
    /// the predecessor has stopped.
    pub(super) async fn deliver(
        &self,
        folders: &Folders,
        project: &str,
        template: &Template,
        (mounted, is_starting): (&[PathBuf], bool),
    ) -> Result {
        let service = [project, request::service(template)];
        let all = template.deliveries.iter().enumerate();
        let all = all.map(|(index, delivery)| (folders.copy(service, index, delivery), delivery));
        let copies = all.filter(|(copy, _)| mounted.contains(copy));
        let mut copies: Vec<_> = copies.map(|(copy, delivery)| (copy, delivery.clone())).collect();
        let (hooks, hooks_path) = (template.pre_stop.clone(), folders.hooks());
        let primary = template.primary.clone().map(|commands| (folders.role_commands(), commands));
        if copies.is_empty() && hooks.is_empty() && primary.is_none() {
            return Ok(());
        }
        let is_exempt =
            template.request.get("HostConfig").is_some_and(|host| host["UsernsMode"] == "host");
        let engine = self.engine().await?;
        let has_selinux = engine.has_selinux;
        if let Some(root) = engine.remapped_root.filter(|_| !is_exempt) {
            for (_, delivery) in &mut copies {
                remap_owners(delivery, root);
            }
        }
        let (keeper, project) = (self.options.files.clone(), project.to_owned());
        self.on_disk("write the container's files", move || {
            if !hooks.is_empty() {
                write_private(&hooks_path, &serde_json::to_vec(&hooks)?)?;
            }
            if let Some((path, commands)) = &primary {
                write_private(path, &serde_json::to_vec(commands)?)?;
            }
            copies.iter().try_for_each(|(path, delivery)| {
                write_copy((&keeper, &project), path, delivery, is_starting)?;
                // The Engine may be told to use SELinux later, so the label is tried in any case.
                let labelled = label_copy(path, delivery);
                if has_selinux && delivery.kind == DeliveryKind::Secret { labelled } else { Ok(()) }
            })
        })
        .await
    }

    /// Notes for each copy which of its paths lie under other mounts of the container, before that starts.
    pub(super) async fn note_nested(&self, folders: &Folders, mounts: &[MountPoint]) -> Result {
        let targets = mounts.iter().filter_map(|mount| mount.destination.as_deref().map(Path::new));
        let nested = |mount: &MountPoint| {
            let (copy, outer) =
                (PathBuf::from(mount.source.as_ref()?), mount.destination.as_ref()?);
            let inner =
                targets.clone().filter_map(|target| target.strip_prefix(outer).ok()?.to_str());
            let inner: BTreeSet<_> =
                inner.filter(|path| !path.is_empty()).map(str::to_owned).collect();
            (folders.has_copy(&copy) && !inner.is_empty()).then_some((copy, inner))
        };
        let all: Vec<_> = mounts.iter().filter_map(nested).collect();
        if all.is_empty() {
            return Ok(());
        }
        let note = move || all.iter().try_for_each(|(copy, inner)| note_covered(copy, inner));
        self.on_disk("write the container's files", note).await
    }

    /// Waits until the host has what the copies among `sources` need, so that a container doesn't start on old files.
    pub(super) async fn wait_for_files(
        &self,
        folders: &Folders,
        project: &str,
        template: &Template,
        sources: &[PathBuf],
    ) -> Result {
        let (service, mut since) = ([project, request::service(template)], time::now());
        for (index, (delivery, source)) in template.deliveries.iter().zip(sources).enumerate() {
            if !is_sent(delivery) || *source != folders.copy(service, index, delivery) {
                continue;
            }
            let follows = delivery
                .original
                .as_ref()
                .is_some_and(|original| original.host != self.options.node_name);
            let key = delivery_key(delivery);
            loop {
                match self.options.files.readiness(project, delivery, &key) {
                    Readiness::Latest => break,
                    Readiness::Deployed if !follows || since.elapsed() >= LATEST_WAIT_MAX => break,
                    Readiness::Absent if since.elapsed() >= FILES_WAIT_MAX => {
                        return Err(RuntimeError::NoFiles(format!(
                            "the host waits for {}",
                            delivery.name
                        )));
                    }
                    Readiness::Arriving => since = time::now(),
                    Readiness::Deployed | Readiness::Absent => {}
                }
                sleep(FILES_PAUSE).await;
            }
        }
        Ok(())
    }
}

/// Labels a copy for SELinux. The mount of a secret can't have Docker's option `z` instead: after a reboot, the Engine
/// would put an empty folder in the secret's place, and start the container.
fn label_copy(root: &Path, delivery: &Delivery) -> io::Result<()> {
    host_data::files::share_with_containers(root)?;
    for entry in delivery.entries.iter().filter(|_| delivery.kind == DeliveryKind::Secret) {
        if !entry.path.is_empty() {
            host_data::files::share_with_containers(&root.join(&entry.path))?;
        }
    }
    Ok(())
}

fn write_copy(
    (keeper, project): (&FileKeeper, &str),
    path: &Path,
    delivery: &Delivery,
    is_starting: bool,
) -> io::Result<()> {
    let is_new = delivery.kind == DeliveryKind::Writable && !path.exists();
    if let Some(aside) = keeper.brought_home(path).filter(|_| is_new) {
        return Err(io::Error::other(format!(
            "{} was brought to the home host, and \"compose up\" starts the service there; to start \
             here with the deployed content, delete {}",
            delivery.name,
            aside.display()
        )));
    }
    match is_sent(delivery).then(|| keeper.provide(project, delivery, path)) {
        Some(Ok(true)) => Ok(()),
        // The leader reports a copy that stays behind. That is no reason to keep its container down.
        Some(Err(error)) if path.exists() => {
            tracing::warn!(project, delivery.name, %error, "a container starts with its earlier files");
            Ok(())
        }
        Some(Err(error)) => Err(error),
        _ if delivery.tree.is_some() && !path.exists() => {
            Err(io::Error::other(format!("the host lacks {}", delivery.name)))
        }
        _ => deliver(path, delivery, is_starting),
    }
}
