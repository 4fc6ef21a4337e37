//! Saves logs, answers the queries for them, and deletes those that are old or whose project is gone.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::time;
use client::{Client, Collection};
use engines::volumes::{Result, on_thread, send};
use fleet_types::images::KeptImages;
use fleet_types::keys;
use fleet_types::saved_logs::{LogQuery, SavedLog};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::folder::{Folder, read};
use super::tail::Tail;

/// How long the creation or the removal of a container waits for the store.
const LOOKUP_MAX: Duration = Duration::from_secs(1);
/// The shortest and the longest time between two sweeps.
const SWEEP_PAUSE_MIN: Duration = Duration::from_secs(2);
const SWEEP_PAUSE_MAX: Duration = Duration::from_mins(10);

/// A host's part for the logs of removed containers. Cheap to clone.
#[derive(Clone)]
pub struct LogKeeper(Arc<Inner>);

struct Inner {
    client: Client,
    folder: Folder,
    /// It is held while a thread works in the folder.
    disk: Mutex<()>,
    saved: Notify,
}

impl LogKeeper {
    /// `root` is the folder for the logs. It is created with the first one.
    pub fn new(root: PathBuf, client: Client) -> Self {
        Self(Arc::new(Inner {
            client,
            folder: Folder(root),
            disk: Mutex::new(()),
            saved: Notify::new(),
        }))
    }

    /// Deletes old logs, and those of projects that are gone, until the shutdown.
    pub fn run(self, mut shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut watcher = self.projects().watch();
            let sweeping = async {
                loop {
                    self.sweep().await;
                    sleep(SWEEP_PAUSE_MIN).await;
                    let has_logs = !self.inventory().is_empty();
                    tokio::select! {
                        _ = Box::pin(watcher.next()), if has_logs => {}
                        () = self.0.saved.notified() => {}
                        () = sleep(SWEEP_PAUSE_MAX) => {}
                    }
                }
            };
            tokio::select! {
                () = Box::pin(sweeping) => {}
                () = shutdown.wait() => {}
            }
        })
    }

    async fn sweep(&self) {
        // The folder is read before the store, so that a new project can't be treated as one that is gone.
        let present = self.inventory();
        if present.is_empty() {
            return;
        }
        let projects = self.projects();
        let wanted: Option<BTreeSet<String>> = Box::pin(projects.list())
            .await
            .ok()
            .map(|all| all.into_values().filter_map(|stored| stored.value.log_id).collect());
        for id in present {
            let is_gone = wanted.as_ref().is_some_and(|wanted| !wanted.contains(&id));
            let swept = self.on_disk(move |folder| {
                if is_gone { folder.delete(&id) } else { folder.expire(&id, time::wall_seconds()) }
            });
            if let Err(error) = swept.await {
                tracing::warn!(%error, "cannot delete saved logs");
            }
        }
    }

    fn projects(&self) -> Collection<KeptImages> {
        Collection::new(&self.0.client, &keys::full(keys::IMAGES))
    }

    /// The log ids of the projects of which this host has logs.
    pub fn inventory(&self) -> BTreeSet<String> {
        self.0.folder.log_ids()
    }

    /// The log id that a project has now, or `fallback` if the store doesn't answer in time.
    pub async fn log_id(&self, project: &str, fallback: Option<&str>) -> Option<String> {
        let projects = self.projects();
        match timeout(LOOKUP_MAX, Box::pin(projects.get(project))).await {
            Ok(Ok(stored)) => stored?.value.log_id,
            _ => fallback.map(str::to_owned),
        }
    }

    /// Stores the log of a container, unless it is empty.
    ///
    /// # Errors
    ///
    /// If the log can't be written.
    pub async fn save(
        &self,
        log_id: String,
        service: String,
        container: SavedLog,
        tail: Tail,
    ) -> Result {
        let (lines, this) = (tail.finish(), self.clone());
        if lines.is_empty() {
            return Ok(());
        }
        self.on_disk(move |folder| {
            let saved = folder.save(
                [log_id.as_str(), service.as_str()],
                &container,
                &lines,
                time::wall_seconds(),
            );
            // The project may have ended meanwhile.
            this.0.saved.notify_one();
            saved
        })
        .await
    }

    /// Answers a query. Only one log is in memory at a time.
    pub(crate) async fn serve(
        &self,
        query: LogQuery,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result {
        let end = self.send_logs(&query, &mut output).await.map(|()| None::<SavedLog>);
        Ok(send(&mut output, &end).await?)
    }

    async fn send_logs(&self, query: &LogQuery, output: &mut (impl AsyncWrite + Unpin)) -> Result {
        let own = query.clone();
        let paths = self.on_disk(move |folder| folder.list(&own)).await?;
        let (mut count, mut newest) = (0, Vec::new());
        for path in paths {
            if query.containers == Some(count) {
                break;
            }
            let own = query.clone();
            let Some(mut log) = self.on_disk(move |_| read(&path, &own)).await? else { continue };
            count += 1;
            if let Some(shown) = query.shown {
                keep_newest(&mut log, &mut newest, shown);
            }
            let answer: Result<Option<SavedLog>> = Ok(Some(log));
            send(output, &answer).await?;
        }
        Ok(())
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let inner = Arc::clone(&self.0);
        on_thread(move || {
            let _alone = inner.disk.lock();
            Ok(work(&inner.folder)?)
        })
        .await
    }
}

/// Drops the lines that are not among the `count` newest of all logs so far. `newest` has the times of those.
fn keep_newest(log: &mut SavedLog, newest: &mut Vec<i64>, count: usize) {
    newest.extend(log.lines.iter().map(|line| line.at));
    newest.sort_by_key(|at| Reverse(*at));
    newest.truncate(count);
    log.lines.retain(|line| newest.last().is_some_and(|oldest| line.at >= *oldest));
}
