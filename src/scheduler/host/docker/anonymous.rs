//! Watches the anonymous volumes of the containers until they have content. [`fleet_types::volumes`] explains why.
//!
//! A volume that is still empty is looked into every second, and once more after its container has stopped. One with content
//! costs nothing. The looks run in a thread, because the agent must keep its lease while a disk stalls. A volume without a
//! recent look is not reported as empty.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use bollard::models::ContainerInspectResponse;
use fleet_types::volumes::AnonymousVolume;
use host_data::volumes::{Content, look_into};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::engine::Engine;
use super::observe::{Observed, anonymous_volumes};
use super::runtime::Docker;

/// The pause between two rounds of looks, for each [`VOLUMES_A_PAUSE`] volumes or part of that.
const PAUSE: Duration = Duration::from_secs(1);
const VOLUMES_A_PAUSE: usize = 100;
/// How long a report waits for the looks.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// How much longer than the pause a look counts.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The anonymous volumes of one container.
struct Mounted {
    /// Their names by their paths in it. This includes those that it keeps for a rollback.
    volumes: BTreeMap<String, String>,
    /// The paths of all its mounts.
    targets: Vec<PathBuf>,
    /// When it was found not to run. Only a later look has seen all that it wrote.
    stopped_at: Option<Instant>,
}

/// When the last look into each volume has begun, and what it has shown.
type Looks = BTreeMap<String, (Instant, Content)>;
/// The volumes to look into, each with its mount points.
type Due = BTreeMap<String, BTreeSet<PathBuf>>;

/// What is known of the content of all anonymous volumes.
pub(super) struct Contents {
    /// By the ids of the containers.
    containers: BTreeMap<String, Mounted>,
    /// The Engine's folder.
    root: PathBuf,
    looks: Arc<Mutex<Looks>>,
    /// Locked while the thread looks, and when it has begun to.
    turn: Arc<tokio::sync::Mutex<()>>,
    turn_began: Instant,
    /// When the last round has begun, and how many volumes were without content then.
    round_began: Instant,
    watched: usize,
    /// The volumes that were empty when that was last news.
    announced: BTreeSet<String>,
}

impl Contents {
    pub(super) fn new() -> Self {
        Self {
            containers: BTreeMap::new(),
            root: PathBuf::new(),
            looks: Arc::default(),
            turn: Arc::default(),
            turn_began: time::now(),
            round_began: time::now(),
            watched: 0,
            announced: BTreeSet::new(),
        }
    }

    pub(super) fn forget(&mut self, id: &str) {
        self.containers.remove(id);
    }

    /// Takes in a new description of a container.
    pub(super) fn note(
        &mut self,
        engine: &Engine,
        found: &ContainerInspectResponse,
        observed: &Observed,
    ) {
        let Some(root) = engine.folders.first() else { return };
        let Some(volumes) = own_volumes(found, observed) else { return };

        let mounts = found.mounts.iter().flatten();
        let report = &observed.container.report;
        let mounted = Mounted {
            volumes,
            targets: mounts
                .filter_map(|mount| mount.destination.as_ref())
                .map(PathBuf::from)
                .collect(),
            stopped_at: (!report.phase.is_alive()).then(time::now),
        };
        self.root.clone_from(root);
        self.containers.insert(report.id.clone(), mounted);
    }

    /// The anonymous volumes of a container, for its report.
    pub(super) fn of(&self, id: &str) -> BTreeMap<String, AnonymousVolume> {
        let Some(mounted) = self.containers.get(id) else { return BTreeMap::new() };
        let volumes = mounted.volumes.iter().map(|(target, name)| {
            let is_empty = self.is_empty(name, mounted.stopped_at);
            (target.clone(), AnonymousVolume { name: name.clone(), is_empty })
        });
        volumes.collect()
    }

    /// Whether a recent look has found a volume empty. It must have begun after `since`.
    pub(super) fn is_empty(&self, name: &str, since: Option<Instant>) -> bool {
        self.looks.lock().get(name).is_some_and(|&(began, content)| {
            content == Content::Empty
                && Some(began) >= since
                && began.elapsed() < self.pause() + DELAY_MAX
        })
    }

    fn pause(&self) -> Duration {
        PAUSE * u32::try_from(self.watched.div_ceil(VOLUMES_A_PAUSE).max(1)).unwrap_or(u32::MAX)
    }

    /// When the next round is due; `None` if all volumes have content.
    fn next_round(&self) -> Option<Instant> {
        let looks = self.looks.lock();
        let is_watched = looks.values().any(|(_, content)| *content != Content::Noted);
        (is_watched || self.watched > 0).then(|| self.round_began + self.pause())
    }

    /// Returns the volumes that need a look now, and forgets those that are gone.
    fn take_due(&mut self) -> Due {
        let is_round = self.round_began.elapsed() >= self.pause();
        let mut looks = self.looks.lock();
        let (mut all, mut watched, mut due) = (BTreeSet::new(), Due::new(), BTreeSet::new());
        for mounted in self.containers.values() {
            for (target, name) in &mounted.volumes {
                all.insert(name);
                let last = looks.get(name);
                if last.is_some_and(|(_, content)| *content == Content::Noted) {
                    continue;
                }

                // A container and its replacement may have different mounts.
                let below =
                    mounted.targets.iter().filter_map(|path| path.strip_prefix(target).ok());
                watched.entry(name.clone()).or_default().extend(below.map(Path::to_owned));
                if is_round || last.is_none_or(|(began, _)| Some(*began) < mounted.stopped_at) {
                    due.insert(name);
                }
            }
        }

        looks.retain(|name, _| all.contains(name));
        self.watched = watched.len();
        if is_round {
            self.round_began = time::now();
        }
        watched.retain(|name, _| due.contains(name));
        watched
    }

    /// Whether other volumes are empty than at the last call.
    pub(super) fn take_news(&mut self) -> bool {
        let volumes = self.containers.values().flat_map(|mounted| {
            mounted.volumes.values().filter(|name| self.is_empty(name, mounted.stopped_at))
        });
        let empty: BTreeSet<_> = volumes.cloned().collect();
        std::mem::replace(&mut self.announced, empty) != self.announced
    }
}

/// The anonymous volumes of a container. `None` if it has none, if they are in the pool, or if it may have other data.
fn own_volumes(
    found: &ContainerInspectResponse,
    observed: &Observed,
) -> Option<BTreeMap<String, String>> {
    let notes = &observed.notes;
    if notes.anonymous.is_empty() || notes.has_pooled_anonymous || !notes.writable.is_empty() {
        return None;
    }

    let (mut mounted, mut volumes) = (anonymous_volumes(found), notes.unmounted.clone());
    for target in &notes.anonymous {
        volumes.insert(target.clone(), mounted.remove(target)?);
    }
    Some(volumes)
}

impl Docker {
    /// Looks into the volumes for which that is due, and waits a short time for the result. Cancel safe.
    pub(super) async fn look_into_volumes(&self) {
        let (turn, began) = {
            let contents = &self.cache.lock().contents;
            (Arc::clone(&contents.turn), contents.turn_began)
        };
        let turn = match Arc::clone(&turn).try_lock_owned() {
            Ok(turn) => Ok(turn),
            Err(_busy) => timeout_at(began + WAIT_MAX, turn.lock_owned()).await,
        };

        let (due, root, looks) = {
            let contents = &mut self.cache.lock().contents;
            let due = contents.take_due();
            if turn.is_err() || due.is_empty() {
                return;
            }
            contents.turn_began = time::now();
            (due, contents.root.clone(), Arc::clone(&contents.looks))
        };

        let began = time::now();
        let looking = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            for (name, mount_points) in due {
                let content = look_into(&root, &name, &mount_points);
                looks.lock().insert(name, (began, content));
            }
        });
        drop(timeout_at(began + WAIT_MAX, looking).await);
    }

    /// Returns when a volume is no longer known to be empty, or is so again. Cancel safe.
    pub(super) async fn contents_changed(&self) {
        while !self.cache.lock().contents.take_news() {
            let next = self.cache.lock().contents.next_round();
            let Some(next) = next else { return std::future::pending().await };
            sleep_until(next).await;
            self.look_into_volumes().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(contents: &mut Contents, stopped_at: Option<Instant>) {
        let volumes = [("/data".to_owned(), "v".to_owned())].into();
        let targets = vec!["/data/app.ini".into(), "/etc/hosts".into()];
        contents.containers.insert("c".to_owned(), Mounted { volumes, targets, stopped_at });
    }

    fn find(contents: &Contents, content: Content) {
        contents.looks.lock().insert("v".to_owned(), (time::now(), content));
    }

    #[tokio::test(start_paused = true)]
    async fn a_volume_is_empty_only_after_a_recent_look_that_has_followed_the_stop() {
        let mut contents = Contents::new();
        mount(&mut contents, None);
        assert!(!contents.of("c")["/data"].is_empty, "nobody has looked yet");
        assert_eq!(contents.take_due(), [("v".to_owned(), ["app.ini".into()].into())].into());
        find(&contents, Content::Empty);
        assert!(contents.of("c")["/data"].is_empty && contents.take_due().is_empty());

        tokio::time::advance(PAUSE / 2).await;
        mount(&mut contents, Some(time::now()));
        assert!(!contents.of("c")["/data"].is_empty && contents.take_due().len() == 1);
        find(&contents, Content::Empty);
        assert!(contents.take_news() && !contents.take_news());

        tokio::time::advance(PAUSE + DELAY_MAX).await;
        assert!(!contents.of("c")["/data"].is_empty && contents.take_news());

        // A volume with content needs no further look.
        find(&contents, Content::Noted);
        assert!(contents.take_due().is_empty() && contents.next_round().is_none());
    }
}
