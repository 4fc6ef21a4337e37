//! Answers the requests for backups.
//!
//! | path | content |
//! |---|---|
//! | `backups/host/` in the agent's data folder | the cache of restic |
//! | `backups/kept/ID/` | the repository of another host |
//! | `backups/frozen-N` | the containers that are paused |
//! | `backups/copies` | a link to `portolan-backups` |
//! | `portolan-backups/PROJECT/SERVICE/` in the Engine's folder | the working copy, and what a restore has fetched |
//! | `portolan-backup-test/` there | what a test has fetched |
//! | `portolan-exports/ID/` there | the working copy of one `volume backup` |
//! | `backups/exports` | a link to `portolan-exports` |

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::lifecycle::Tasks;
use bollard::query_parameters::{RemoveContainerOptions, StopContainerOptions};
use engines::backups::{
    Event, Order, Probe, Repository, Request, Restic, Result, ServiceData, Work, failure,
};
use engines::volumes::{on_thread, receive, send};
use fleet_types::backups::{RestoreStep, Saved};
use fleet_types::labels;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, DuplexStream};
use tokio::net::UnixListener;

use super::super::shelf::Shelf;
use super::containers::Container;
use super::freeze::thaw_all;
use super::gate::Gate;
use super::restore::delete;
use super::room::Guard;
use super::{export, repository, room};
use crate::files::{present, remove_all};
use crate::volumes::pool::Pool;

pub(super) const FOLDER: &str = "backups";
const RESTIC_FOLDER: &str = "host";

/// A host's part of backups.
pub struct Backups {
    /// The folder with the files of projects.
    files: PathBuf,
    pub(super) folder: PathBuf,
    pool: Pool,
    /// Where the restic of the present work connects.
    listener: Mutex<Option<Arc<UnixListener>>>,
    pub(super) guard: Arc<Guard>,
}

/// One work, and what it needs.
pub(super) struct Working<'a> {
    pub shelf: Shelf,
    pub restic: Restic,
    pub files: &'a Path,
    pub pool: &'a Pool,
    /// `backups` in the agent's data folder.
    pub folder: &'a Path,
    /// The folder with all working copies. It is on the disk of the volumes, so that files can be cloned and moved.
    pub copies: PathBuf,
}

/// The stream to the server that has asked for a work.
pub(super) struct Server<'a> {
    stream: &'a mut DuplexStream,
    /// Whether other hosts take part in the work.
    has_others: bool,
}

impl Server<'_> {
    /// Reports an event, and waits until the server has done its part.
    pub(super) async fn report(&mut self, event: Event) -> Result {
        send(self.stream, &Result::Ok(event)).await?;
        Ok(receive::<bool>(self.stream).await.map(drop)?)
    }

    /// Waits until the other hosts have come as far.
    pub(super) async fn meet(&mut self) -> Result {
        if self.has_others { self.report(Event::Meet).await } else { Ok(()) }
    }

    /// Gives a step up when the server is gone.
    pub(super) async fn attend<T>(&mut self, step: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            result = Box::pin(step) => result,
            _ = self.stream.read_u8() => Err(failure("the server is gone")),
        }
    }
}

impl Backups {
    /// Whether the host with this data folder has ever worked on a backup of its own.
    pub fn were_made(data_dir: &Path) -> bool {
        data_dir.join(FOLDER).join(RESTIC_FOLDER).exists()
    }

    /// `files` is the folder with the files of projects. This ends a pause that a crash has left.
    pub(crate) fn new(files: &Path, pool: Pool, tasks: &Tasks) -> Self {
        let folder = files.with_file_name(FOLDER);
        thaw_all(files);
        tasks.spawn_until_shutdown(export::delete_leftovers(&folder));
        let guard = Guard::new(folder.join("copies"));
        tasks.spawn_until_shutdown(Arc::clone(&guard).run());
        Self { files: files.to_owned(), folder, pool, listener: Mutex::default(), guard }
    }

    pub(crate) async fn serve(&self, request: Request, mut stream: DuplexStream) -> Result {
        let kept = |name: &str| {
            Result::Ok(std::path::absolute(self.folder.join("kept").join(plain_name(name)?))?)
        };
        match request {
            Request::Keep(name) => repository::serve(&kept(&name)?, stream).await?,
            Request::Export(name) => repository::export(kept(&name)?, stream).await?,
            Request::Import(name) => repository::import(kept(&name)?, stream).await?,
            Request::Probe(file) => send(&mut stream, &Box::pin(probe(file)).await).await?,
            Request::Accept => {
                let Some(listener) = self.listener.lock().clone() else { return Ok(()) };
                let mut server = Server { stream: &mut stream, has_others: false };
                let (mut socket, _) = server.attend(async { Ok(listener.accept().await?) }).await?;
                send(&mut stream, &true).await?;
                tokio::io::copy_bidirectional(&mut socket, &mut stream).await?;
            }
            Request::Work(repository, work) => {
                let mut server = Server {
                    stream: &mut stream,
                    has_others: matches!(*work, Work::SaveAll(_, true)),
                };
                let result =
                    Box::pin(self.work(*repository, *work, &mut server)).await.map(Event::Done);
                send(&mut stream, &result.as_ref().map_err(|error| &error.text)).await?;
                if let Err(error) = result {
                    send(&mut stream, &error.fault).await?;
                }
            }
        }
        Ok(())
    }

    async fn work(
        &self,
        repository: Repository,
        work: Work,
        server: &mut Server<'_>,
    ) -> Result<Value> {
        let mut restic =
            server.attend(Restic::open(repository, &self.folder.join(RESTIC_FOLDER))).await?;
        restic.skips_cache = matches!(work, Work::Test(_));
        // A check or a pruning may take hours, and needs no working copy.
        let uses_copies = !matches!(work, Work::Check(_) | Work::Prune);
        let _working = if uses_copies { Some(self.guard.working.lock().await) } else { None };
        *self.listener.lock() = Some(Arc::new(restic.listen()?));
        server.report(Event::Begun).await?;
        let shelf = Shelf::connect()?;
        let copies = copies_root(&shelf).await?;
        create_private(&copies)?;
        self.guard.watch(&copies)?;
        Gate::of(&self.files).arm()?;
        let working = Working {
            shelf,
            restic,
            files: &self.files,
            pool: &self.pool,
            folder: &self.folder,
            copies,
        };
        working.end_test().await?;
        Box::pin(working.carry_out(work, server)).await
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
    async fn carry_out(&self, work: Work, server: &mut Server<'_>) -> Result<Value> {
        Ok(match work {
            Work::SaveAll(orders, _) => json!(Box::pin(self.save(server, &orders)).await?),
            Work::Save(data, rule) => {
                let orders = [Order { data, rule, ..Order::default() }];
                json!(Box::pin(self.save(server, &orders)).await?.pop().transpose()?)
            }
            Work::Fetch(data, step) => {
                json!(Box::pin(self.fetch(server, &data, &step)).await.map(drop)?)
            }
            Work::Replace(data, step) => json!(Box::pin(self.restore(server, &data, &step)).await?),
            Work::Restore(data, id) => {
                let parts = data.parts.iter().map(|part| (part.clone(), 0)).collect();
                let step = RestoreStep {
                    saved: Saved { id, parts, ..Saved::default() },
                    ..RestoreStep::default()
                };
                json!(Box::pin(self.restore(server, &data, &step)).await?)
            }
            Work::Discard(data) => {
                json!(delete(self.folder_for(&data)?.join(room::FETCHED)).await?)
            }
            Work::Test(trial) => json!(Box::pin(self.test(server, &trial)).await?),
            Work::Forget(..) => Value::Null,
            Work::Remove(ids) => json!(server.attend(self.restic.remove(&ids)).await?),
            Work::Prune => {
                server.attend(self.remove_unfinished()).await?;
                json!(server.attend(self.restic.prune()).await?)
            }
            Work::Check(reads_all) => json!(server.attend(self.restic.check(reads_all)).await?),
            Work::Tidy(kept) => {
                let root = self.copies.clone();
                json!(on_thread(move || Ok(tidy(&root, &kept)?)).await?)
            }
        })
    }

    /// Creates the private folder of a service.
    pub(super) fn folder_for(&self, data: &ServiceData) -> Result<PathBuf> {
        let folder = self.copies.join(plain_name(&data.project)?).join(plain_name(&data.service)?);
        create_private(&folder)?;
        Ok(folder)
    }
}

pub(super) fn create_private(folder: &Path) -> std::io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

async fn probe(file: Option<String>) -> Result<Probe> {
    let shelf = Shelf::connect()?;
    let room = shelf.free().await? + room::size_of_all(&copies_root(&shelf).await?);
    let has_file =
        on_thread(move || Ok(file.is_some_and(|file| Path::new(&file).exists()))).await?;
    Ok(Probe { room, has_file })
}

pub(super) async fn copies_root(shelf: &Shelf) -> Result<PathBuf> {
    let root = shelf.engine.info().await?.docker_root_dir.unwrap_or_default();
    Ok(Path::new(&root).canonicalize()?.join("portolan-backups"))
}

fn plain_name(name: &str) -> Result<&str> {
    let is_plain = !matches!(name, "" | "." | "..") && !name.contains('/');
    if is_plain {
        Ok(name)
    } else {
        Err(failure(format!("{name:?} can't be the name of a folder")))
    }
}

fn tidy(root: &Path, kept: &BTreeSet<String>) -> std::io::Result<()> {
    for project in present(fs::read_dir(root))?.into_iter().flatten() {
        let project = project?.path();
        for service in fs::read_dir(&project)? {
            let service = service?.path();
            remove_all(&service.join(room::FETCHED))?;
            if !kept.iter().any(|name| root.join(name) == service) {
                remove_all(&service)?;
            }
        }
        drop(fs::remove_dir(project)); // it stays unless it is empty
    }
    Ok(())
}
