//! The repository of the cluster: its full backup, and what projects need that is neither in the store nor in a registry.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base::time;
use client::Raw;
use engines::backups::{
    CLUSTER_TAG, Fault, ONLY_NAME, Repository, Restic, Result, Snapshot, failure, image_tag,
    number_tag, original_tag, tree_tag,
};
use engines::files::{Arrival, Destination, Remote, Source, delivery_key};
use engines::images;
use engines::volumes::{self, PathFacts, PathRequest, on_thread};
use fleet_types::backups::{Machine, Saved};
use fleet_types::template::{DeliveryKind, Original};
use fleet_types::{Image, Platform, Standing, State, keys};
use tokio::time::sleep;

use super::handle::{Backups, Records};
use super::upkeep::{damage_in, require_passed_check};
use crate::store;

const KEEP: [(&str, u32); 3] = [("last", 10), ("hourly", 24), ("daily", 14)];
/// Maximum number of hosts that are asked for an image or for files.
const SOURCES_MAX: usize = 8;
/// How long the host of a rebuilt cluster may take to report itself again.
const RETURN_MAX: Duration = Duration::from_mins(2);
const PAUSE: Duration = Duration::from_millis(200);

/// Something of a project that only hosts have. Only the original of a read-only path changes, so the others are saved once.
enum Asset<'a> {
    /// With a platform if the image was built for several.
    Image(&'a Image, Option<&'a Platform>),
    Tree {
        id: String,
        name: String,
    },
    Original {
        original: Original,
        key: String,
    },
}

/// The builds of an image that no registry has, each with its tag.
fn image_assets<'a>(state: &State, image: &'a Image) -> Vec<(String, Asset<'a>)> {
    let tag = image_tag(&image.id);
    if image.digest.is_some() {
        return Vec::new();
    } else if image.platforms.len() < 2 {
        return vec![(tag, Asset::Image(image, None))];
    }
    let is_used =
        |platform: &&Platform| state.hosts.values().any(|host| host.platform == **platform);
    let used = image.platforms.iter().filter(is_used);
    used.map(|own| (format!("{tag}-{}", own.architecture), Asset::Image(image, Some(own))))
        .collect()
}

impl Asset<'_> {
    /// A host neither has nor gets the build for another platform, because it would run that as its own.
    fn suits(&self, state: &State, host: &str) -> bool {
        let Self::Image(_, Some(platform)) = self else { return true };
        state.hosts.get(host).is_some_and(|record| record.platform == **platform)
    }
}

/// The assets of all projects by their tags, each with its project.
fn assets(records: &Records) -> BTreeMap<String, (&str, Asset<'_>)> {
    let mut all = BTreeMap::new();
    for (project, record) in records.state.projects.iter().filter(|(_, record)| !record.is_ending) {
        for service in record.services.values().filter(|service| service.one_off_of.is_none()) {
            let images = image_assets(&records.state, &service.image).into_iter();
            all.extend(images.map(|(tag, asset)| (tag, (project.as_str(), asset))));
            let deliveries =
                records.template(project, &service.template).unwrap_or_default().deliveries;
            for delivery in deliveries.iter().filter(|own| own.kind == DeliveryKind::ReadOnly) {
                let (Some(original), key) = (delivery.original.clone(), delivery_key(delivery))
                else {
                    continue;
                };
                all.insert(
                    original_tag(project, &key),
                    (project.as_str(), Asset::Original { original, key }),
                );
            }
            for (id, name) in deliveries.into_iter().filter_map(|own| Some((own.tree?, own.name))) {
                all.insert(tree_tag(project, &id), (project.as_str(), Asset::Tree { id, name }));
            }
        }
    }
    all
}

impl Backups {
    pub(super) async fn open_cluster(&self, state: &State) -> Result<Restic> {
        let number = state.backups.settings.history().number;
        self.open_history(state, number.ok_or_else(|| failure("the cluster has no history yet"))?)
            .await
    }

    async fn open_history(&self, state: &State, number: u32) -> Result<Restic> {
        let target =
            state.backups.settings.target.as_ref().ok_or_else(|| failure("there is no target"))?;
        Restic::open(Repository::of_cluster(target, number), &self.folder.join("cluster")).await
    }

    /// All snapshots. This fails if the last backup that the records know is missing.
    async fn compare_cluster(&self, state: &State, restic: &Restic) -> Result<Vec<Snapshot>> {
        let all = restic.snapshots().await?;
        let last =
            all.iter().rfind(|snapshot| snapshot.has_tag(CLUSTER_TAG)).map_or(0, Snapshot::rank);
        if last < state.backups.settings.history().last {
            let error = Fault::Damaged.because("its last backup is missing or damaged");
            self.change_history(|history| history.damage = Some(error.to_string())).await?;
            return Err(error);
        }
        Ok(all)
    }

    /// The same before anything is added or deleted.
    async fn undamaged_snapshots(&self, state: &State, restic: &Restic) -> Result<Vec<Snapshot>> {
        if state.backups.settings.history().damage.is_some() {
            return Err(failure(backup_planner::NoPlace::Damaged));
        }
        self.compare_cluster(state, restic).await
    }

    pub(super) async fn check_cluster(&self, state: &State, reads_all: bool) -> Result {
        let restic = self.open_cluster(state).await?;
        let was_damaged = state.backups.settings.history().damage.is_some();
        let result = async {
            self.compare_cluster(state, &restic).await?;
            restic.check(reads_all || was_damaged).await
        };
        let result = result.await;
        let damage = damage_in(&result);
        if damage.is_some() || was_damaged && result.is_ok() {
            self.change_history(|history| history.damage.clone_from(&damage)).await?;
        }
        result
    }

    /// An asset that can't be saved fails the job, but keeps nothing else from being saved.
    pub(super) async fn save_cluster(&self, records: &Records) -> Result {
        let restic = self.open_cluster(&records.state).await?;
        let earlier = self.undamaged_snapshots(&records.state, &restic).await?;
        let number = earlier.last().map_or(0, Snapshot::rank) + 1;
        let server = std::sync::Arc::clone(&self.server);
        let mut archive = on_thread(move || Ok(server.archive())).await?;
        let mut lacking = assets(records);
        let mut result = Ok(());
        for tag in earlier.iter().flat_map(|snapshot| &snapshot.tags) {
            if !matches!(lacking.get(tag), Some((_, Asset::Original { .. }))) {
                lacking.remove(tag);
            }
        }
        for (tag, (project, asset)) in lacking {
            let folder = restic.scratch().await?;
            match Box::pin(self.collect(&records.state, project, &asset, &folder.join(ONLY_NAME)))
                .await
            {
                Ok(()) => drop(restic.save(&folder, &[tag, number_tag(number)], &[]).await?),
                // The owner may have deleted it, and the containers still have what was deployed.
                Err(_) if matches!(asset, Asset::Original { .. }) => {}
                failed => result = failed,
            }
        }
        let folder = restic.scratch().await?;
        let path = folder.join(ONLY_NAME);
        on_thread(move || Ok(std::io::copy(&mut archive, &mut std::fs::File::create(path)?)?))
            .await?;
        restic
            .save(&folder, &[CLUSTER_TAG.to_owned(), number_tag(number)], &[])
            .await
            .and(restic.scratch().await)?;
        self.check_target(&records.state).await?;
        self.change_history(|history| history.last = number).await.and(result)
    }

    /// Writes an asset to a path of this server.
    async fn collect(
        &self,
        state: &State,
        project: &str,
        asset: &Asset<'_>,
        path: &Path,
    ) -> Result {
        let mut hosts: Vec<_> =
            Machine::all_ready(state).filter(|host| asset.suits(state, &host.name)).collect();
        let is_used =
            |host: &str| state.assignments.get(project).is_some_and(|all| all.contains_key(host));
        let is_home = |host: &str| {
            state
                .projects
                .get(project)
                .is_some_and(|own| own.home == host && !state.has_lost_home(own))
        };
        hosts.sort_by_key(|host| {
            (!is_home(&host.name), host.name != self.admin.name, !is_used(&host.name))
        });
        let mut why = failure("no host that is up has it");
        for Machine { name: host, .. } in hosts.iter().take(SOURCES_MAX) {
            let attempt = match asset {
                Asset::Image(image, _) => {
                    async { images::save(&self.engines.connect(host).await?, image, path).await }
                        .await
                        .map_err(failure)
                }
                Asset::Original { original, key } => {
                    let source = if is_home(host) {
                        Source::Path(original.path.clone())
                    } else {
                        Source::Latest(key.clone())
                    };
                    self.fetch(
                        project,
                        (host, source),
                        Destination::Empty(path.display().to_string()),
                    )
                    .await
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
        let (Asset::Image(Image { name, .. }, _)
        | Asset::Tree { name, .. }
        | Asset::Original { original: Original { path: name, .. }, .. }) = asset;
        Err(failure(format!("it lacks {name} of {project}: {why}")))
    }

    async fn fetch(&self, project: &str, from: (&str, Source), to: Destination) -> Result {
        let own = Remote { engines: &*self.engines, project, host: &self.admin.name };
        match Box::pin(own.fetch(from, to, std::future::ready(()))).await? {
            Arrival::Complete { .. } => Ok(()),
            _ => Err(failure("no host that is up has these files")),
        }
    }

    /// Gives the new home host of a project the read-only paths that it lacks, because the next `up` there would mount empty
    /// folders. Returns a sentence for each that no host has.
    pub(super) async fn bring_originals(
        &self,
        records: &Records,
        project: &str,
        host: &str,
    ) -> Result<Vec<String>> {
        let (to, mut notes) = (Remote { engines: &*self.engines, project, host }, Vec::new());
        let paths = volumes::Remote::new(std::sync::Arc::clone(&self.engines), host);
        let users = records.state.assignments.get(project).into_iter().flat_map(BTreeMap::keys);
        let mut sources: Vec<_> = records.state.servers.iter().chain(users).collect();
        sources.retain(|host| records.state.standing(host) == Standing::Up);
        'assets: for (of, asset) in assets(records).into_values() {
            let Asset::Original { original: Original { path, .. }, key } = asset else { continue };
            if of != project
                || !paths.ask_path::<PathFacts>(&path, PathRequest::Look).await?.kind.is_free()
            {
                continue;
            }
            for from in sources.iter().take(SOURCES_MAX) {
                let fetching = to.fetch(
                    (from, Source::Latest(key.clone())),
                    Destination::Empty(path.clone()),
                    std::future::ready(()),
                );
                if matches!(Box::pin(fetching).await, Ok(Arrival::Complete { .. })) {
                    continue 'assets;
                }
            }
            notes.push(format!("{path} is missing; put it there before the next \"up\""));
        }
        Ok(notes)
    }

    /// Only the newest backup keeps its assets. So this makes one first, of the same records.
    pub(super) async fn prune_cluster(&self, records: &Records) -> Result {
        require_passed_check(&records.state, "cluster")?;
        let is_saved = Box::pin(self.save_cluster(records)).await.is_ok();
        let (restic, mut needed) = (self.open_cluster(&records.state).await?, assets(records));
        let all = self.undamaged_snapshots(&records.state, &restic).await?;
        let states = all.iter().filter(|snapshot| snapshot.has_tag(CLUSTER_TAG));
        let states = states.map(|own| Saved {
            id: own.id.clone(),
            number: own.rank(),
            time: own.time(),
            ..Saved::default()
        });
        let states: Vec<_> = states.collect();
        let keep = KEEP.map(|(period, count)| (period.to_owned(), count)).into();
        let expired = backup_planner::expired(&states, &keep, records.state.now);
        let mut is_spare =
            |tag: &String| is_saved && tag.contains('=') && needed.remove(tag).is_none();
        let spare =
            all.iter().rev().filter(|snapshot| snapshot.tags.first().is_some_and(&mut is_spare));
        let mut ids: Vec<_> = spare.map(|snapshot| snapshot.id.clone()).collect();
        ids.extend(expired.iter().map(|saved| saved.id.clone()));
        restic.remove(&ids).await?;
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
        // A cluster without projects needs no Docker.
        if records.state.projects.is_empty() {
            return Ok(());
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
        let mut needed = assets(&records);
        let present = self.read().await?.state;
        needed.retain(|_, (_, asset)| asset.suits(&present, &self.admin.name));
        let mut ancestors = records.state.backups.settings.history().ancestors;
        // The parent may have been lost before it had saved all that it got from its own.
        while let Some(number) = ancestors.pop().filter(|_| !needed.is_empty()) {
            let restic = self.open_history(&records.state, number).await?;
            let all = match restic.snapshots().await {
                Err(error) if error.fault == Fault::Missing => continue,
                all => all?,
            };
            for snapshot in all.into_iter().rev() {
                if let Some((project, asset)) =
                    snapshot.tags.first().and_then(|tag| needed.remove(tag))
                {
                    Box::pin(self.restore_asset(&restic, &snapshot.id, project, &asset)).await?;
                }
            }
            restic.scratch().await?;
        }
        Ok(())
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
        if let Asset::Image(image, _) = asset
            && images::locate(&engine, image).await.map_err(failure)?.is_some()
        {
            return Ok(());
        }
        restic.restore(id, &folder).await?;
        let path = folder.join(ONLY_NAME);
        match asset {
            Asset::Image(image, _) => images::load(&engine, image, &path).await.map_err(failure),
            Asset::Original { original, key } => {
                let from = || (self.admin.name.as_str(), Source::Path(path.display().to_string()));
                // What the owner has put there already stays.
                if !Path::new(&original.path).exists() {
                    self.fetch(project, from(), Destination::Empty(original.path.clone())).await?;
                }
                self.fetch(
                    project,
                    from(),
                    Destination::Latest { key: key.clone(), copies: Vec::new() },
                )
                .await
            }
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
