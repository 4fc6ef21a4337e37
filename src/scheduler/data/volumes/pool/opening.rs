//! Opens the data for containers, and closes it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use base::atomic_file::{AtomicFile, sync_folder_of};
use base::time;
use bollard::errors::Error as EngineError;
use bollard::query_parameters::{ListContainersOptions, StopContainerOptions};
use engines::standby::{Dataset, StorageError};
use fleet_types::labels;
use fleet_types::standby::{Part, Rule, Standby};
use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout, timeout_at};

use super::disk;
use super::docker::{is_alive, label, name_of};
use super::fault::{Fault, Result};
use super::gate::Opened;
use super::job::Job;
use super::layout::{Folders, names, parse_dataset, place_of};
use super::mounts::{Mount, containers_with};
use super::own_path::resolve;
use super::programs::run;
use crate::files::{beside, remove_all};
use crate::volumes::{Shelf, end_pause};

/// How long the Engine may take to list the containers.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long after their grace period the agent itself kills the processes that have the data.
const KILL_DELAY: Duration = Duration::from_millis(300);
/// How long the Engine may take to notice that they have ended, and killed processes to end.
const END_MAX: Duration = Duration::from_secs(10);
const END_PAUSE: Duration = Duration::from_millis(50);

/// The dataset to which a project's gate leads.
pub(super) fn open_dataset(folders: &Folders, project: &str) -> Option<Dataset> {
    let live = fs::read_link(folders.open_link(project)).ok()?;
    parse_dataset(live.parent()?.file_name()?.to_str()?).filter(|open| open.project == project)
}

/// The datasets that are open, and those whose `close` is unfinished. The list of parts lasts through both.
pub(super) fn open_datasets(folders: &Folders) -> io::Result<Vec<Dataset>> {
    let mut all = Vec::new();
    for project in names(&folders.run.join("parts"))? {
        // A temporary file has no gate.
        if folders.gate(&project).is_symlink()
            && let Ok(Some(Opened { id, .. })) = disk::read_json(&folders.open_parts(&project))
        {
            all.push(Dataset { project, id });
        }
    }

    for project in names(&folders.run.join("open"))? {
        all.extend(open_dataset(folders, &project).filter(|open| !all.contains(open)));
    }
    Ok(all)
}

/// Returns whether the link has changed.
fn set_link(link: &Path, target: &Path) -> io::Result<bool> {
    if fs::read_link(link).is_ok_and(|known| known == target) {
        return Ok(false);
    }
    let new = beside(link, "new");
    disk::create_parent(link)?;
    remove_all(&new)?;
    symlink(target, &new)?;
    fs::rename(new, link)?;
    sync_folder_of(link).map(|()| true)
}

impl Job {
    pub(super) fn is_open(&self) -> bool {
        open_dataset(self.folders(), &self.dataset.project).as_ref() == Some(&self.dataset)
    }

    fn opened(&self) -> Option<Opened> {
        let file = self.folders().open_parts(&self.dataset.project);
        disk::read_json::<Option<Opened>>(&file).ok()?.filter(|open| open.id == self.dataset.id)
    }

    /// `closings` is how often the data had been closed when this was requested.
    pub(super) async fn open(&self, record: &Standby, closings: u64) -> Result {
        let project = &self.dataset.project;
        let live = self.live(record.epoch).await?;
        if open_dataset(self.folders(), project).is_some_and(|open| open != self.dataset) {
            return Err(Fault::failed(format!(
                "the data of an earlier standby of {project} is still open; restart this host"
            )));
        }
        let open_link = self.folders().open_link(project);
        set_link(&self.gate(), &open_link)?;

        // While the data is open, a stopped Engine is no reason to fail.
        let known = if self.is_open() { self.opened() } else { None };
        if known.is_some_and(|known| known.parts == record.parts) {
            return Ok(());
        }
        let shelf = Shelf::connect()?;
        self.remove_stale_volumes(&shelf, &live).await?;
        for part in &record.parts {
            self.open_part(&shelf, record, part, &live).await.map_err(|fault| fault.about(part))?;
        }

        let root = self.pool.engine().await?.root;
        let opened = Opened { id: self.dataset.id, parts: record.parts.clone(), root };
        let text = serde_json::to_vec(&opened).map_err(io::Error::from)?;
        if !self.publish(&text, &live, closings)? {
            self.unmount_paths().await?;
            return Err(Fault::failed("the data was closed while it was being opened"));
        }
        self.pool.0.gate_changed.notify_one();
        Ok(())
    }

    /// Creates the gate's link, unless the data was closed meanwhile.
    fn publish(&self, opened: &[u8], live: &Path, closings: u64) -> io::Result<bool> {
        let present = self.activity.closings.lock();
        if *present != closings {
            return Ok(false);
        }
        let file = self.folders().open_parts(&self.dataset.project);
        disk::create_parent(&file)?;
        AtomicFile::new(&file).write(opened)?;
        set_link(&self.folders().open_link(&self.dataset.project), live).map(|_| true)
    }

    async fn open_part(&self, shelf: &Shelf, record: &Standby, part: &Part, live: &Path) -> Result {
        let place = place_of(part)?;
        let data = live.join(&place);
        if !data.exists() {
            return Err(Fault(StorageError::Lacks(part.clone())));
        }
        match part {
            Part::Volume(name) => self.bind_through_gate(shelf, record, name, &place).await,
            Part::Path(path) => {
                let path = resolve(Path::new(path))?;
                if !self.is_mounted_at(&path)? {
                    self.check_unused(shelf, &path).await?;
                    self.occupy(&path, &data).await?;
                    run("mount --bind", &[&data, &path]).await?;
                }
                Ok(())
            }
            Part::Anonymous { .. } => Ok(()),
        }
    }

    /// Fails if a path has data that a container of another project mounts. That one would get this project's data.
    async fn check_unused(&self, shelf: &Shelf, path: &Path) -> Result {
        if !disk::has_content(path)? {
            return Ok(());
        }

        let options = ListContainersOptions { all: true, ..Default::default() };
        for container in shelf.engine.list_containers(Some(options)).await? {
            let mut sources =
                container.mounts.iter().flatten().filter_map(|mount| mount.source.as_ref());
            let is_own = label(&container, labels::PROJECT) == Some(&self.dataset.project);
            if !is_own
                && sources.any(|source| {
                    resolve(Path::new(source)).is_ok_and(|real| real.starts_with(path))
                })
            {
                let name = name_of(&container);
                return Err(Fault::failed(format!(
                    "it has the data of the container {name}; give that another path"
                )));
            }
        }
        Ok(())
    }

    pub(super) async fn close(&self) -> Result {
        let project = &self.dataset.project;
        {
            let mut closings = self.activity.closings.lock();
            *closings += 1;
            if self.is_open() {
                fs::remove_file(self.folders().open_link(project))?;
                self.pool.0.gate_changed.notify_one();
            }
        }

        // The list of parts goes last. Without it, the project's containers here are replicas without data, and may stay.
        let was_open = self.opened().is_some();
        let mut stopped = Ok(());
        if was_open || !containers_with(&self.name)?.is_empty() {
            stopped = self.stop_containers().await;
        }
        self.unmount_paths().await?;
        stopped?;
        self.unmount_abandoned_volumes().await?;
        if was_open && !self.is_open() {
            remove_all(&self.folders().open_parts(project))?;
        }
        Ok(())
    }

    /// Unmounts the volumes that a stopped Engine has left mounted. It would find them at its next start, and restart
    /// containers on them without passing the gate.
    async fn unmount_abandoned_volumes(&self) -> Result {
        let mut mounts = Mount::all()?;
        mounts.retain(|mount| mount.place_in(&self.name).is_some() && mount.is_of_volume());
        // An Engine that runs would not notice, and would give the next container the empty folder below.
        if mounts.is_empty() || !is_engine_stopped().await {
            return Ok(());
        }
        for mount in mounts.iter().rev() {
            run("umount --lazy", &[&mount.point]).await?;
        }
        Ok(())
    }

    /// Repeats until nothing runs, because a container may have been starting when the gate closed.
    async fn stop_containers(&self) -> Result {
        let deadline = time::now() + END_MAX;
        // The Engine may be stopped or may hang, and the processes have to end in time without it.
        let shelf = Shelf::connect().ok();
        loop {
            let kill_at = time::now() + Rule::FENCE_GRACE + KILL_DELAY;
            let mut runs = BTreeMap::new();
            if let Some(shelf) = &shelf {
                runs = timeout(ANSWER_MAX, self.running(shelf)).await.unwrap_or_default();
            }
            for id in containers_with(&self.name)?.into_keys() {
                runs.entry(id).or_default();
            }
            if runs.is_empty() {
                return Ok(());
            }
            if time::now() >= deadline {
                return Err(Fault::failed("a container of the project doesn't stop"));
            }

            // A full disk must not prevent the stop.
            if let Err(error) = self.pool.0.fenced.add(&runs) {
                tracing::warn!(%error, "can't store which containers have to start again");
            }
            for id in runs.keys() {
                end_pause(&self.folders().files, id);
            }
            if let Some(shelf) = &shelf {
                drop(timeout_at(kill_at, join_all(runs.keys().map(|id| stop(shelf, id)))).await);
            }

            let left = containers_with(&self.name)?.into_values().flatten();
            for process in left.filter_map(Pid::from_raw) {
                if let Err(error) = kill_process(process, Signal::KILL) {
                    tracing::debug!(?process, %error, "can't kill a process of a container");
                }
            }
            sleep(END_PAUSE).await;
        }
    }

    /// The project's running containers by their ids, each with the start of its run. None if the Engine fails.
    async fn running(&self, shelf: &Shelf) -> BTreeMap<String, Option<String>> {
        let all = self.containers(shelf).await.unwrap_or_default();
        let ids = all.into_iter().filter(is_alive).filter_map(|container| container.id);
        let runs = ids.map(async |id| {
            let found = shelf.engine.inspect_container(&id, None).await.ok();
            (id, found.and_then(|found| found.state?.started_at))
        });
        join_all(runs).await.into_iter().collect()
    }
}

async fn stop(shelf: &Shelf, id: &str) {
    let grace = i32::try_from(Rule::FENCE_GRACE.as_secs()).ok();
    let options = StopContainerOptions { t: grace, ..Default::default() };
    if let Err(error) = shelf.engine.stop_container(id, Some(options)).await {
        tracing::debug!(id, %error, "the Engine has not stopped a container");
    }
}

/// Whether nothing listens at the Engine's socket. An Engine that hangs or is starting is not stopped.
async fn is_engine_stopped() -> bool {
    let Ok(shelf) = Shelf::connect() else { return true };
    match timeout(ANSWER_MAX, shelf.engine.ping()).await {
        Ok(Ok(_) | Err(EngineError::DockerResponseServerError { .. })) | Err(_) => false,
        Ok(Err(_)) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dataset_is_listed_until_its_close_is_finished() {
        let folder = tempfile::tempdir().unwrap();
        let folders =
            Folders { files: folder.path().join("files"), run: folder.path().join("run") };
        let expected = [Dataset { project: "shop".to_owned(), id: 7 }];
        let (link, parts) = (folders.open_link("shop"), folders.open_parts("shop"));
        set_link(&folders.gate("shop"), &link).unwrap();
        disk::write_json(&parts, &Opened { id: 7, ..Opened::default() }).unwrap();
        set_link(&link, Path::new("/pool/shop.0000000000000007/live-1")).unwrap();
        fs::write(beside(&parts, "new"), "{").unwrap();
        assert_eq!(open_datasets(&folders).unwrap(), expected);

        fs::remove_file(link).unwrap();
        assert_eq!(open_datasets(&folders).unwrap(), expected);

        fs::remove_file(parts).unwrap();
        assert_eq!(open_datasets(&folders).unwrap(), []);
    }
}
