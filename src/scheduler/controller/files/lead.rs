//! The leader's tasks for files: one for each host of a project, and one for each host with originals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::Raw;
use engines::Engines;
use engines::files::{Remote, Request};
use engines::volumes::{self, VolumeError, receive};
use fleet_types::State;
use fleet_types::template::Original;
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::needs::{Followed, Needs, Templates, needs, takes_files};
use super::supply::{Supplier, SupplyError};

/// Maximum number of transfers at the same time.
const TRANSFERS_MAX: usize = 16;
/// The first and the longest pause after a failure.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A failure is reported when it has lasted for longer than a host needs to count as down.
const REPORT_AFTER: Duration = Duration::from_secs(10);
/// The pause while a host keeps a tree that no deployment has named, or lacks one that it could keep.
const PAUSE_UNTIDY: Duration = Duration::from_mins(10);

/// A number for each original, which changes with its content.
type Stamps = BTreeMap<Original, u64>;
/// What the task of each host has to report, by project and host.
type Reports = BTreeMap<(String, String), Report>;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Report {
    /// The host has nothing of the project any more.
    Clean,
    Failed(String),
}

/// A task that ends when this is dropped.
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Default)]
struct Project {
    /// The revision at the last review.
    revision: u64,
    templates: Templates,
    stamps: watch::Sender<Stamps>,
    hosts: BTreeMap<String, (watch::Sender<Needs>, Task)>,
    /// By host, with the paths.
    watchers: BTreeMap<(String, Vec<String>), Task>,
}

pub(crate) struct Lead {
    engines: Option<Arc<dyn Engines>>,
    projects: BTreeMap<String, Project>,
    turns: Arc<Semaphore>,
    reports: watch::Sender<Reports>,
    news: watch::Receiver<Reports>,
    /// The reports at the last return of [`Self::changed`].
    seen: Reports,
    tasks: JoinSet<()>,
}

impl Lead {
    pub(crate) fn new(engines: Option<Arc<dyn Engines>>) -> Self {
        let (reports, news) = watch::channel(Reports::new());
        let (projects, seen, tasks) = Default::default();
        let turns = Arc::new(Semaphore::new(TRANSFERS_MAX));
        Self { engines, projects, turns, reports, news, seen, tasks }
    }

    /// Follows the records of the `dirty` projects, and of those that are gone while hosts still have their files.
    /// `blob` returns a blob by its project and its id.
    pub(crate) fn review<'a>(
        &mut self,
        state: &State,
        dirty: &BTreeSet<String>,
        blob: impl Fn(&str, &str) -> Option<&'a Raw>,
    ) {
        let Some(engines) = self.engines.clone() else { return };
        while self.tasks.try_join_next().is_some() {}
        let mut holders = BTreeMap::<&String, Vec<&String>>::new();
        for (host, record) in &state.hosts {
            for project in record.files.iter().flat_map(|files| &files.projects) {
                holders.entry(project).or_default().push(host);
            }
        }
        let known = holders.keys().copied().chain(self.projects.keys());
        let gone = known.filter(|name| !state.projects.contains_key(*name));
        for name in dirty.iter().chain(gone).cloned().collect::<BTreeSet<_>>() {
            let mut project = self.projects.remove(&name).unwrap_or_default();
            let mut all = needs(state, &name, &mut project.templates, |id| blob(&name, id));
            let is_clean = |host: &String| {
                self.reports.borrow().get(&(name.clone(), host.clone())) == Some(&Report::Clean)
            };
            let untidy = project.hosts.keys().filter(|host| !is_clean(host));
            for host in untidy.chain(holders.get(&name).into_iter().flatten().copied()) {
                if takes_files(state, host) {
                    all.entry(host.clone()).or_default();
                }
            }
            if let Some(record) =
                state.projects.get(&name).filter(|record| record.revision != project.revision)
            {
                project.revision = record.revision;
                self.forget_failures(&name, &mut project);
            }
            self.watch(&engines, (&name, &mut project), &all);
            self.supply(&engines, (&name, &mut project), all);
            if state.projects.contains_key(&name) || !project.hosts.is_empty() {
                self.projects.insert(name, project);
            }
        }
    }

    /// Ends the tasks that have failed, so that a new command gets new attempts and no old error.
    fn forget_failures(&self, name: &str, project: &mut Project) {
        project.hosts.retain(|host, _| {
            let key = (name.to_owned(), host.clone());
            !self.reports.send_if_modified(|all| {
                matches!(all.get(&key), Some(Report::Failed(_))) && all.remove(&key).is_some()
            })
        });
    }

    fn watch(
        &mut self,
        engines: &Arc<dyn Engines>,
        (name, project): (&str, &mut Project),
        all: &BTreeMap<String, Needs>,
    ) {
        let followed = all.values().flat_map(|needs| needs.followed.values());
        let reachable = followed.filter(|followed| followed.is_reachable);
        let originals: BTreeSet<_> = reachable.map(|followed| &followed.original).collect();
        let mut paths = BTreeMap::<String, Vec<String>>::new();
        for Original { host, path } in &originals {
            paths.entry(host.clone()).or_default().push(path.clone());
        }
        project.stamps.send_if_modified(|stamps| {
            stamps.retain(|original, _| originals.contains(original));
            false
        });
        project.watchers.retain(|(host, watched), _| paths.get(host) == Some(watched));
        for watched in paths {
            project.watchers.entry(watched.clone()).or_insert_with(|| {
                let (engines, stamps) = (Arc::clone(engines), project.stamps.clone());
                Task(self.tasks.spawn(watch_originals(engines, name.to_owned(), watched, stamps)))
            });
        }
    }

    fn supply(
        &mut self,
        engines: &Arc<dyn Engines>,
        (name, project): (&str, &mut Project),
        all: BTreeMap<String, Needs>,
    ) {
        project.hosts.retain(|host, _| all.contains_key(host));
        for (host, needs) in all {
            let key = (name.to_owned(), host.clone());
            let is_no_longer_clean = |all: &mut Reports| {
                all.get(&key) == Some(&Report::Clean) && all.remove(&key).is_some()
            };
            if let Some((sender, _)) = project.hosts.get(&host) {
                if *sender.borrow() == needs {
                    continue;
                }
                // A transfer goes on while the needs change, unless nothing is needed any more.
                if needs != Needs::default() {
                    sender.send_replace(needs);
                    self.reports.send_if_modified(is_no_longer_clean);
                    continue;
                }
            }
            let (sender, needs) = watch::channel(needs);
            let (engines, turns) = (Arc::clone(engines), Arc::clone(&self.turns));
            let courier = Courier { engines, turns, key, reports: self.reports.clone() };
            let task = Task(self.tasks.spawn(courier.run(needs, project.stamps.subscribe())));
            project.hosts.insert(host, (sender, task));
        }
        self.reports.send_if_modified(|all| {
            let before = all.len();
            all.retain(|(of, host), _| of != name || project.hosts.contains_key(host));
            all.len() != before
        });
    }

    /// Why hosts lack files of a project.
    pub(crate) fn errors(&self, project: &str) -> Vec<String> {
        let error = |((of, _), report): (&(String, String), &Report)| match report {
            Report::Failed(why) if of == project => Some(why.clone()),
            _ => None,
        };
        self.reports.borrow().iter().filter_map(error).collect()
    }

    /// Waits until tasks have something new to report, and returns their projects. Cancel safe.
    pub(crate) async fn changed(&mut self) -> BTreeSet<String> {
        drop(self.news.changed().await); // this has the sender too
        let before = std::mem::replace(&mut self.seen, self.news.borrow_and_update().clone());
        let keys = before.keys().chain(self.seen.keys());
        let changed = keys.filter(|key| before.get(key) != self.seen.get(key));
        changed.map(|(project, _)| project.clone()).collect()
    }
}

async fn watch_originals(
    engines: Arc<dyn Engines>,
    project: String,
    (host, paths): (String, Vec<String>),
    stamps: watch::Sender<Stamps>,
) {
    let remote = Remote { engines: &*engines, project: &project, host: &host };
    let follow = async || -> volumes::Result {
        let mut stream = remote.open(Request::Watch(paths.clone())).await?;
        loop {
            let found = receive::<volumes::Result<Vec<u64>>>(&mut stream).await??;
            let original = |path: &String| Original { host: host.clone(), path: path.clone() };
            stamps.send_modify(|all| all.extend(paths.iter().map(original).zip(found)));
        }
    };
    loop {
        if let Err(error) = follow().await {
            tracing::debug!(project, host, %error, "the watch of a project's files has ended");
        }
        // The hosts are supplied anew, which reports the cause if the original can't be reached.
        stamps.send_modify(|all| all.retain(|original, _| original.host != host));
        sleep(PAUSE_MIN * 4).await;
    }
}

/// Keeps one host supplied with the files of one project.
struct Courier {
    engines: Arc<dyn Engines>,
    turns: Arc<Semaphore>,
    /// The project and the host.
    key: (String, String),
    reports: watch::Sender<Reports>,
}

/// What a host is known to have.
#[derive(Default)]
struct Done {
    trees: BTreeSet<String>,
    /// By key, with the stamp that the original had before it was sent.
    followed: BTreeMap<String, (Followed, Option<u64>)>,
    /// The trees and the keys that the host was last asked to keep, if it has deleted all else.
    kept: Option<(BTreeSet<String>, BTreeSet<String>)>,
}

impl Courier {
    async fn run(self, mut needs: watch::Receiver<Needs>, mut stamps: watch::Receiver<Stamps>) {
        let (mut done, mut failing_since) = (Done::default(), None);
        loop {
            let now = (needs.borrow_and_update().clone(), stamps.borrow_and_update().clone());
            let result = self.supply(&now.0, &now.1, &mut done).await;
            failing_since = result.is_err().then(|| failing_since.unwrap_or_else(time::now));
            let failing = failing_since.map_or(Duration::ZERO, |since| since.elapsed());
            let (report, pause) = match result {
                Ok(true) => ((now.0 == Needs::default()).then_some(Report::Clean), Duration::MAX),
                Ok(false) => (None, PAUSE_UNTIDY),
                Err(error) => (
                    (failing >= REPORT_AFTER).then(|| Report::Failed(error.to_string())),
                    (failing / 2).clamp(PAUSE_MIN, PAUSE_MAX),
                ),
            };
            self.reports.send_if_modified(|all| match &report {
                Some(new) => all.insert(self.key.clone(), new.clone()) != report,
                None => all.remove(&self.key).is_some(),
            });
            tokio::select! {
                Ok(()) = needs.changed() => {}
                Ok(()) = stamps.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Returns whether nothing is left to do later. One failure doesn't keep the other files from the host.
    async fn supply(
        &self,
        needs: &Needs,
        stamps: &Stamps,
        done: &mut Done,
    ) -> Result<bool, SupplyError> {
        let (project, host) = &self.key;
        let to = Remote { engines: &*self.engines, project, host };
        let supplier = Supplier { to, sources: &needs.sources, turns: &self.turns };
        done.trees.retain(|id| needs.trees.contains_key(id));
        done.followed.retain(|key, _| needs.followed.contains_key(key));
        // What containers wait for comes first.
        let mut result = Ok(());
        for (id, tree) in needs.trees.iter().filter(|(_, tree)| tree.is_mounted) {
            if !done.trees.contains(id) {
                let sent = supplier.tree(id, tree).await;
                done.add_tree(id, sent.is_ok());
                result = result.and(sent);
            }
        }
        for (key, followed) in &needs.followed {
            let state = (followed.clone(), stamps.get(&followed.original).copied());
            if done.followed.get(key) != Some(&state) {
                let sent = supplier.latest(key, followed).await;
                done.followed.extend(sent.is_ok().then(|| (key.clone(), state)));
                result = result.and(sent);
            }
        }
        for (id, tree) in needs.trees.iter().filter(|(_, tree)| !tree.is_mounted) {
            if !done.trees.contains(id) {
                let sent = supplier.tree(id, tree).await;
                done.add_tree(id, sent.is_ok());
                // An old version may have been lost with its host. That matters only to a rollback.
                if !matches!(sent, Err(SupplyError::Nowhere { .. })) {
                    result = result.and(sent);
                }
            }
        }
        let tidied = tidy(to, needs, done).await.map_err(|why| SupplyError::Failed {
            host: host.clone(),
            name: format!("the list of the files of {project}"),
            why,
        });
        result.and(tidied).map(|()| done.kept.is_some() && done.trees.len() == needs.trees.len())
    }
}

impl Done {
    fn add_tree(&mut self, id: &str, is_sent: bool) {
        if is_sent {
            self.trees.insert(id.to_owned());
            // The host takes a tree for a new offer until it is named again.
            self.kept = None;
        }
    }
}

/// Lets the host delete what it doesn't need.
async fn tidy(host: Remote<'_>, needs: &Needs, done: &mut Done) -> Result<(), VolumeError> {
    let kept = (needs.trees.keys().cloned().collect(), needs.followed.keys().cloned().collect());
    if done.kept.as_ref() != Some(&kept) {
        let (trees, keys) = kept.clone();
        let has_spared: bool = host.ask(Request::Keep { trees, keys }).await?;
        done.kept = (!has_spared).then_some(kept);
    }
    Ok(())
}
