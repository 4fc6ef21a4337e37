//! Answers the requests for backups.
//!
//! | path | content |
//! |---|---|
//! | `backups/host/` in the agent's data folder | the cache of restic |
//! | `backups/kept/ID/` | the repository of another host |
//! | `backups/frozen` | the containers that are paused |
//! | `portolan-backups/PROJECT/SERVICE/` in the Engine's folder | the working copy, and what a restore has fetched |

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard::query_parameters::{RemoveContainerOptions, StopContainerOptions};
use engines::backups::{Event, Repository, Request, Restic, ServiceData, Work};
use engines::volumes::{Result, VolumeError, on_thread, receive, send};
use fleet_types::labels;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, DuplexStream};
use tokio::net::UnixListener;

use super::super::shelf::Shelf;
use super::containers::Container;
use super::freeze::thaw_listed;
use super::repository;
use crate::files::{present, remove_all};

const FOLDER: &str = "backups";
const RESTIC_FOLDER: &str = "host";

/// A host's part of backups.
pub struct Backups {
    /// The folder with the files of projects.
    files: PathBuf,
    folder: PathBuf,
    /// Where the restic of the present work connects.
    listener: Mutex<Option<Arc<UnixListener>>>,
}

/// One work, and what it needs.
pub(super) struct Working<'a> {
    pub shelf: Shelf,
    pub restic: Restic,
    pub server: Server<'a>,
    pub files: &'a Path,
    pub frozen_list: PathBuf,
}

/// The stream to the server that has asked for a work.
pub(super) struct Server<'a>(&'a mut DuplexStream);

impl Server<'_> {
    /// Reports an event, and waits until the server has done its part.
    pub(super) async fn report(&mut self, event: Event) -> Result {
        send(self.0, &Result::Ok(event)).await?;
        Ok(receive::<bool>(self.0).await.map(drop)?)
    }

    /// Gives a step up when the server is gone.
    pub(super) async fn attend<T>(&mut self, step: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            result = Box::pin(step) => result,
            _ = self.0.read_u8() => Err(VolumeError("the server is gone".to_owned())),
        }
    }
}

impl Backups {
    /// Whether the host with this data folder has ever worked on a backup of its own.
    pub fn were_made(data_dir: &Path) -> bool {
        data_dir.join(FOLDER).join(RESTIC_FOLDER).exists()
    }

    /// `files` is the folder with the files of projects. This ends a pause that a crash has left.
    pub(crate) fn new(files: &Path) -> Self {
        let folder = files.with_file_name(FOLDER);
        thaw_listed(&folder.join("frozen"));
        Self { files: files.to_owned(), folder, listener: Mutex::default() }
    }

    pub(crate) async fn serve(&self, request: Request, mut stream: DuplexStream) -> Result {
        match request {
            Request::Keep(id) => {
                repository::serve(&self.folder.join("kept").join(plain_name(&id)?), stream).await
            }
            Request::Accept => {
                let Some(listener) = self.listener.lock().clone() else { return Ok(()) };
                let (mut socket, _) =
                    Server(&mut stream).attend(async { Ok(listener.accept().await?) }).await?;
                send(&mut stream, &true).await?;
                Ok(tokio::io::copy_bidirectional(&mut socket, &mut stream).await.map(drop)?)
            }
            Request::Work(repository, work) => {
                let result = Box::pin(self.work(*repository, *work, Server(&mut stream))).await;
                Ok(send(&mut stream, &result.map(Event::Done)).await?)
            }
        }
    }

    async fn work(
        &self,
        repository: Repository,
        work: Work,
        mut server: Server<'_>,
    ) -> Result<Value> {
        let restic =
            server.attend(Restic::open(repository, &self.folder.join(RESTIC_FOLDER))).await?;
        *self.listener.lock() = Some(Arc::new(restic.listen()?));
        server.report(Event::Begun).await?;
        let (shelf, files, frozen_list) =
            (Shelf::connect()?, &self.files, self.folder.join("frozen"));
        let mut working = Working { shelf, restic, server, files, frozen_list };
        let Working { restic, server, shelf, .. } = &mut working;
        match work {
            Work::Save(data, rule) => {
                return Ok(json!(Box::pin(working.save(&data, &rule)).await?));
            }
            Work::Restore(data, id) => {
                return Ok(json!(Box::pin(working.restore(&data, &id)).await?));
            }
            Work::Forget(service, rule) => {
                server.attend(restic.forget(&service, &rule.keep)).await?;
            }
            Work::Prune => server.attend(restic.prune()).await?,
            Work::Check(reads_all) => server.attend(restic.check(reads_all)).await?,
            Work::Tidy(kept) => {
                let root = copies_root(shelf).await?;
                on_thread(move || tidy(&root, &kept)).await?;
            }
        }
        Ok(Value::Null)
    }

    /// Removes the containers of the projects that this host has backed up, and keeps their data. Call this when the host was
    /// removed from its cluster, because that data may be in use on another host.
    ///
    /// # Errors
    ///
    /// If the Engine doesn't answer.
    pub async fn retire(node_id: &str) -> Result {
        let shelf = Shelf::connect()?;
        let (engine, root) = (&shelf.engine, copies_root(&shelf).await?);
        let mut all = Container::all(engine).await?;
        all.retain(|own| {
            own.label(labels::NODE) == Some(node_id)
                && own.label(labels::PROJECT).is_some_and(|project| root.join(project).exists())
        });
        let removals = all.iter().map(|container| async move {
            tracing::warn!(
                container = container.name(),
                "removing a container, because this host was removed"
            );
            engine.stop_container(container.id(), None::<StopContainerOptions>).await?;
            engine.remove_container(container.id(), None::<RemoveContainerOptions>).await
        });
        Ok(futures::future::try_join_all(removals).await.map(drop)?)
    }
}

impl Working<'_> {
    /// Creates the private folder of a service. It is on the disk of the volumes, so that files can be cloned and moved.
    pub(super) async fn folder_for(&self, data: &ServiceData) -> Result<PathBuf> {
        let folder = copies_root(&self.shelf)
            .await?
            .join(plain_name(&data.project)?)
            .join(plain_name(&data.service)?);
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        Ok(folder)
    }
}

async fn copies_root(shelf: &Shelf) -> Result<PathBuf> {
    let root = shelf.engine.info().await?.docker_root_dir.unwrap_or_default();
    Ok(Path::new(&root).canonicalize()?.join("portolan-backups"))
}

fn plain_name(name: &str) -> Result<&str> {
    let is_plain = !matches!(name, "" | "." | "..") && !name.contains('/');
    if is_plain {
        Ok(name)
    } else {
        Err(VolumeError(format!("{name:?} can't be the name of a folder")))
    }
}

fn tidy(root: &Path, kept: &BTreeSet<String>) -> Result {
    for project in present(fs::read_dir(root))?.into_iter().flatten() {
        let project = project?.path();
        for service in fs::read_dir(&project)? {
            let service = service?.path();
            if !kept.iter().any(|name| root.join(name) == service) {
                remove_all(&service)?;
            }
        }
        drop(fs::remove_dir(project)); // it stays unless it is empty
    }
    Ok(())
}
