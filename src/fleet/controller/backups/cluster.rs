//! The repository of the cluster: its full backup, and what projects need that is neither in the store nor in a registry.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base::time;
use client::Raw;
use engines::backups::{CLUSTER_TAG, ONLY_NAME, Repository, Restic, image_tag, tree_tag};
use engines::files::{Arrival, Destination, Remote, Source};
use engines::images;
use engines::volumes::{Result, on_thread};
use model::backups::Machine;
use model::{Image, State, keys};
use tokio::time::sleep;

use super::handle::{Backups, Records, failure};
use crate::store;

const KEEP: [(&str, u32); 2] = [("last", 10), ("daily", 14)];
/// Maximum number of hosts that are asked for an image or for files.
const SOURCES_MAX: usize = 8;
/// How long the host of a rebuilt cluster may take to report itself again.
const RETURN_MAX: Duration = Duration::from_mins(2);
const PAUSE: Duration = Duration::from_millis(200);

/// Something of a project that only hosts have. It never changes, so it is saved once.
enum Asset<'a> {
    Image(&'a Image),
    Tree { id: String, name: String },
}

/// The assets of all projects by their tags, each with its project.
fn assets(records: &Records) -> BTreeMap<String, (&str, Asset<'_>)> {
    let mut all = BTreeMap::new();
    for (project, record) in records.state.projects.iter().filter(|(_, record)| !record.is_ending) {
        for service in record.services.values().filter(|service| service.one_off_of.is_none()) {
            if service.image.digest.is_none() {
                all.insert(
                    image_tag(&service.image.id),
                    (project.as_str(), Asset::Image(&service.image)),
                );
            }
            let deliveries =
                records.template(project, &service.template).unwrap_or_default().deliveries;
            for (id, name) in deliveries.into_iter().filter_map(|own| Some((own.tree?, own.name))) {
                all.insert(tree_tag(project, &id), (project.as_str(), Asset::Tree { id, name }));
            }
        }
    }
    all
}

impl Backups {
    pub(super) async fn open_cluster(&self, state: &State) -> Result<Restic> {
        let target =
            state.backups.settings.target.as_ref().ok_or_else(|| failure("there is no target"))?;
        Restic::open(Repository::of_cluster(target), &self.folder.join("cluster")).await
    }

    /// An asset that can't be saved fails the job, but keeps nothing else from being saved.
    pub(super) async fn save_cluster(&self, records: &Records) -> Result {
        let (restic, server) =
            (self.open_cluster(&records.state).await?, std::sync::Arc::clone(&self.server));
        let archive = on_thread(move || Ok(server.archive())).await?;
        let (mut lacking, mut result) = (assets(records), Ok(()));
        for tag in restic.snapshots().await?.iter().flat_map(|snapshot| &snapshot.tags) {
            lacking.remove(tag);
        }
        for (tag, (project, asset)) in lacking {
            let folder = restic.scratch().await?;
            match Box::pin(self.collect(&records.state, project, &asset, &folder.join(ONLY_NAME)))
                .await
            {
                Ok(()) => drop(restic.save(&folder, &[tag]).await?),
                failed => result = failed,
            }
        }
        let folder = restic.scratch().await?;
        tokio::fs::write(folder.join(ONLY_NAME), archive).await?;
        restic
            .save(&folder, &[CLUSTER_TAG.to_owned()])
            .await
            .and(restic.scratch().await)
            .and(result)
    }

    /// Writes an asset to a path of this server.
    async fn collect(
        &self,
        state: &State,
        project: &str,
        asset: &Asset<'_>,
        path: &Path,
    ) -> Result {
        let mut hosts: Vec<_> = state
            .hosts
            .keys()
            .filter_map(|name| Machine::named(state, name))
            .filter(|host| host.is_ready(state))
            .collect();
        let is_used =
            |host: &str| state.assignments.get(project).is_some_and(|all| all.contains_key(host));
        hosts.sort_by_key(|host| (host.name != self.admin.name, !is_used(&host.name)));
        let mut why = failure("no host that is up has it");
        for Machine { name: host, .. } in hosts.iter().take(SOURCES_MAX) {
            let attempt = match asset {
                Asset::Image(image) => {
                    async { images::save(&self.engines.connect(host).await?, image, path).await }
                        .await
                        .map_err(failure)
                }
                Asset::Tree { id, .. } => {
                    self.fetch(
                        project,
                        (host, Source::Tree(id.clone())),
                        Destination::Empty(path.display().to_string()),
                    )
                    .await
                }
            };
            let Err(error) = attempt else { return Ok(()) };
            why = error;
        }
        let (Asset::Image(Image { name, .. }) | Asset::Tree { name, .. }) = asset;
        Err(failure(format!("it lacks {name} of {project}: {why}")))
    }

    async fn fetch(&self, project: &str, from: (&str, Source), to: Destination) -> Result {
        let own = Remote { engines: &*self.engines, project, host: &self.admin.name };
        match Box::pin(own.fetch(from, to, std::future::ready(()))).await? {
            Arrival::Complete { .. } => Ok(()),
            _ => Err(failure("no host that is up has these files")),
        }
    }

    /// Only the newest backup keeps its assets. So this makes one first, of the same records.
    pub(super) async fn prune_cluster(&self, records: &Records) -> Result {
        let is_saved = Box::pin(self.save_cluster(records)).await.is_ok();
        let (restic, needed) = (self.open_cluster(&records.state).await?, assets(records));
        restic
            .forget(CLUSTER_TAG, &KEEP.map(|(period, count)| (period.to_owned(), count)).into())
            .await?;
        for snapshot in restic.snapshots().await? {
            if is_saved
                && snapshot
                    .tags
                    .first()
                    .is_some_and(|tag| tag.contains('=') && !needed.contains_key(tag))
            {
                restic.remove(&[&snapshot.id]).await?;
            }
        }
        restic.prune().await
    }

    /// Forgets the hosts of the records that were restored, and gives this one the assets.
    pub(super) async fn rebuild(&self) -> Result {
        let (own, client) =
            (Machine { name: self.admin.name.clone(), id: self.server.id() }, &self.admin.client);
        let (records, all) = (self.read().await?, store::records::<Raw>(client, ""));
        for (name, _) in records.state.hosts.iter().filter(|(_, host)| host.id != own.id) {
            let key = |kind| format!("{kind}{name}");
            let removals =
                [keys::HOST, keys::LIVE, keys::SERVED].map(|kind| all.remove(&key(kind)));
            let trees = [keys::STATUS, keys::ENTRY]
                .map(|kind| store::records::<Raw>(client, &(key(kind) + "/")).clear());
            // This host may have written its own record under that name meanwhile.
            let unchanged = all.expect(&key(keys::HOST), records.stored.get(&key(keys::HOST)));
            client
                .transact([unchanged].into_iter().chain(removals).chain(trees).collect::<Vec<_>>())
                .await
                .map_err(failure)?;
        }
        let deadline = time::now() + RETURN_MAX;
        while !own.is_ready(&self.read().await?.state) {
            if time::now() > deadline {
                return Err(failure(
                    "this host can't run containers; \"portolan status\" says why",
                ));
            }
            sleep(PAUSE).await;
        }
        let (restic, mut needed) = (self.open_cluster(&records.state).await?, assets(&records));
        for snapshot in restic.snapshots().await? {
            if let Some((project, asset)) = snapshot.tags.first().and_then(|tag| needed.remove(tag))
            {
                Box::pin(self.restore_asset(&restic, &snapshot.id, project, &asset)).await?;
            }
        }
        restic.scratch().await.map(drop)
    }

    async fn restore_asset(
        &self,
        restic: &Restic,
        id: &str,
        project: &str,
        asset: &Asset<'_>,
    ) -> Result {
        let (folder, engine) =
            (restic.scratch().await?, self.engines.connect(&self.admin.name).await?);
        if let Asset::Image(image) = asset
            && images::locate(&engine, image).await.map_err(failure)?.is_some()
        {
            return Ok(());
        }
        restic.restore(id, &folder).await?;
        let path = folder.join(ONLY_NAME);
        match asset {
            Asset::Image(image) => images::load(&engine, image, &path).await.map_err(failure),
            Asset::Tree { .. } => {
                self.fetch(
                    project,
                    (&self.admin.name, Source::Path(path.display().to_string())),
                    Destination::Store,
                )
                .await
            }
        }
    }
}
