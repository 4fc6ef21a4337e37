//! The templates that a host needs at the moment, each with its image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::{Client, Record};
use fleet_types::template::{Credentials, Template};
use fleet_types::{Instance, keys};
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use crate::runtime::{Runtime, RuntimeError};
use crate::store;

/// Maximum number of images that a host pulls at the same time.
const PULLS_MAX: usize = 3;
/// How often a host looks whether an image that it lacks has arrived.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// The pauses between pulls that fail. Registries limit the number of requests.
const PULL_PAUSE_MIN: Duration = Duration::from_secs(2);
const PULL_PAUSE_MAX: Duration = Duration::from_mins(5);

/// How far a template is.
#[derive(Clone, Debug)]
pub(super) enum Readiness {
    Loading,
    Pulling,
    /// The host keeps trying.
    Failing(RuntimeError),
    Ready(Arc<Template>),
}

/// A project, the id of a template, and that of credentials.
type Key = (String, String, Option<String>);
type All = BTreeMap<Key, Readiness>;

pub(super) struct Templates<R> {
    runtime: Arc<R>,
    client: Client,
    all: Arc<watch::Sender<All>>,
    changes: watch::Receiver<All>,
    tasks: JoinSet<()>,
    /// Each task with the newest revision of its project that has asked for the template.
    loading: BTreeMap<Key, (AbortHandle, u64)>,
    /// Those that were asked for since the last [`Self::forget_unused`].
    used: BTreeSet<Key>,
    pulls: Arc<Semaphore>,
}

impl<R: Runtime> Templates<R> {
    pub(super) fn new(runtime: Arc<R>, client: Client) -> Self {
        let (all, changes) = watch::channel(All::new());
        Self {
            runtime,
            client,
            all: Arc::new(all),
            changes,
            tasks: JoinSet::new(),
            loading: BTreeMap::new(),
            used: BTreeSet::new(),
            pulls: Arc::new(Semaphore::new(PULLS_MAX)),
        }
    }

    /// How far the template of an instance is. The first call begins to get it.
    pub(super) fn get(&mut self, project: &str, instance: &Instance) -> Readiness {
        let key = key(project, instance);
        self.used.insert(key.clone());
        let revision = instance.basis.revision;
        if let Some((_, asked)) = self.loading.get_mut(&key).filter(|(_, asked)| *asked < revision)
        {
            *asked = revision;
            // A new command doesn't wait for the pause after a failed pull, and doesn't get its error.
            if matches!(self.all.borrow().get(&key), Some(Readiness::Failing(_))) {
                self.drop_key(&key);
            }
        }
        if !self.loading.contains_key(&key) {
            let loader = Loader {
                runtime: Arc::clone(&self.runtime),
                client: self.client.clone(),
                all: Arc::clone(&self.all),
                pulls: Arc::clone(&self.pulls),
                key: key.clone(),
            };
            self.loading.insert(key.clone(), (self.tasks.spawn(loader.run()), revision));
        }
        self.all.borrow().get(&key).cloned().unwrap_or(Readiness::Loading)
    }

    /// Keeps a template that was loaded, for a later step.
    pub(super) fn keep(&mut self, project: &str, instance: &Instance) {
        self.used.insert(key(project, instance));
    }

    /// Makes the next [`Self::get`] begin anew, as after somebody has deleted the image.
    pub(super) fn forget(&mut self, project: &str, instance: &Instance) {
        self.drop_key(&key(project, instance));
    }

    /// Whether a project has asked for a template since the last [`Self::forget_unused`].
    pub(super) fn are_used_by(&self, project: &str) -> bool {
        self.used.iter().any(|(user, ..)| user == project)
    }

    /// Frees the memory of the templates that nobody has asked for since the last call.
    pub(super) fn forget_unused(&mut self) {
        let used = std::mem::take(&mut self.used);
        let unused: Vec<_> =
            self.loading.keys().filter(|key| !used.contains(*key)).cloned().collect();
        for key in &unused {
            self.drop_key(key);
        }
        while self.tasks.try_join_next().is_some() {}
    }

    fn drop_key(&mut self, key: &Key) {
        if let Some((task, _)) = self.loading.remove(key) {
            task.abort();
        }
        self.all.send_if_modified(|all| {
            all.remove(key);
            false
        });
    }

    /// Returns when a template has got further. Cancel safe.
    pub(super) async fn changed(&mut self) {
        drop(self.changes.changed().await); // `self` holds the sender
    }
}

fn key(project: &str, instance: &Instance) -> Key {
    (project.to_owned(), instance.spec.template.clone(), instance.spec.credentials.clone())
}

struct Loader<R> {
    runtime: Arc<R>,
    client: Client,
    all: Arc<watch::Sender<All>>,
    pulls: Arc<Semaphore>,
    key: Key,
}

impl<R: Runtime> Loader<R> {
    fn set(&self, readiness: Readiness) {
        self.all.send_modify(|all| drop(all.insert(self.key.clone(), readiness)));
    }

    async fn run(self) {
        let template: Template = self.blob(&self.key.1).await;
        let (mut pause, mut pull_at) = (PULL_PAUSE_MIN, time::now());
        while self.runtime.has_image(&template).await != Ok(true) {
            if time::now() < pull_at {
                sleep(LOOK_INTERVAL).await;
                continue;
            }
            if pause == PULL_PAUSE_MIN {
                self.set(Readiness::Pulling);
            }
            let credentials: Option<Credentials> = match &self.key.2 {
                Some(id) => Some(self.blob(id).await),
                None => None,
            };
            let _permit = self.pulls.acquire().await;
            match self.runtime.pull(&template, credentials.as_ref()).await {
                Ok(()) => break,
                Err(error) => self.set(Readiness::Failing(error)),
            }
            (pull_at, pause) = (time::now() + pause, (pause * 2).min(PULL_PAUSE_MAX));
        }
        self.set(Readiness::Ready(Arc::new(template)));
    }

    async fn blob<T: Record>(&self, id: &str) -> T {
        let blobs = store::records_of::<T>(&self.client, keys::BLOB, &self.key.0);
        loop {
            let why = match blobs.get(id).await {
                Ok(Some(stored)) => return stored.value,
                Ok(None) => {
                    "the store has lost its description; run \"compose up\" again".to_owned()
                }
                Err(client::StoreError::Unavailable(_)) => {
                    sleep(fleet_types::limits::RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => format!("{error}; upgrade this host"),
            };
            self.set(Readiness::Failing(RuntimeError::Failed(why)));
            sleep(PULL_PAUSE_MIN).await;
        }
    }
}
