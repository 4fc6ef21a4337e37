//! Finds the containers of this host, and serves each of them in a task of its own.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use base::lifecycle::Tasks;
use base::limits::INSPECTIONS_MAX;
use base::netns::Found;
use dns::LocalNames;
use futures::FutureExt as _;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::container::{Channels, Shared, serve};
use super::folder::FolderWatch;
use super::handover::Handover;
use super::redirect::STAND_BY_MAX;
use super::relay::ContainerNames;

/// How often the folder is compared with the known containers. Its events are only a hint.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the start of a container waits for the redirection of its questions.
const PREPARE_MAX: Duration = Duration::from_secs(5);

/// Answers the DNS questions of this host's containers until the shutdown of its tasks. Cheap to
/// clone.
#[derive(Clone, Debug)]
pub struct ContainerDns {
    sandboxes: mpsc::Sender<Report>,
}

/// What this module learns from others about a running container.
#[derive(Debug)]
enum Report {
    /// Its engine has described it.
    Described(Sandbox),
    /// It has no such engine, and only its network namespace is known.
    Found(PathBuf),
    /// Its start waits for the flag that is sent back.
    Starting(PathBuf, oneshot::Sender<watch::Receiver<bool>>),
}

/// The network of a container, as its engine describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sandbox {
    /// Where the network namespace is mounted.
    pub namespace: PathBuf,
    /// The container's `resolv.conf`, as this host sees it.
    pub resolv_conf: PathBuf,
}

impl ContainerDns {
    /// `containers` knows the names of other containers. `folder` is where the container engine keeps
    /// the network namespaces, if that is known.
    ///
    /// # Errors
    ///
    /// If this system has no network namespaces, or no space for another thread.
    pub fn start(
        names: LocalNames,
        containers: Option<Arc<dyn ContainerNames>>,
        folder: Option<PathBuf>,
        tasks: &Tasks,
    ) -> io::Result<Self> {
        Self::start_with(Handover::default(), names, containers, folder, tasks)
    }

    /// Like [`Self::start`], but takes the listeners of the previous process over, and hands its own over
    /// to the next one at the shutdown.
    ///
    /// # Errors
    ///
    /// As with [`Self::start`].
    pub fn start_with(
        handover: Handover,
        names: LocalNames,
        containers: Option<Arc<dyn ContainerNames>>,
        folder: Option<PathBuf>,
        tasks: &Tasks,
    ) -> io::Result<Self> {
        let (sandboxes, received) = mpsc::channel(INSPECTIONS_MAX);
        let containers = Containers {
            folder: folder.map(|folder| fs::canonicalize(&folder).unwrap_or(folder)),
            events: FolderWatch::new()?,
            is_watched: false,
            known: BTreeMap::new(),
            shared: Shared::new(names, containers, handover, tasks.shutdown())?,
            tasks: tasks.clone(),
        };
        tasks.spawn(containers.follow(received));
        Ok(Self { sandboxes })
    }

    /// Reports a running container. Without this, it may take until the next comparison to find the
    /// container, and only resolvers that most containers use are redirected.
    pub async fn describe(&self, sandbox: Sandbox) {
        drop(self.sandboxes.send(Report::Described(sandbox)).await); // nobody receives it during the shutdown
    }

    /// Reports a running container that no engine describes. Its network namespace may be anywhere, and
    /// it is expected to have the resolvers of the host.
    pub async fn add(&self, namespace: PathBuf) {
        drop(self.sandboxes.send(Report::Found(namespace)).await); // nobody receives it during the shutdown
    }

    /// Returns when a container that has not started yet can ask its first question. Returns at once if its network
    /// namespace doesn't exist yet, as with Engines before 28.
    pub async fn prepare(&self, namespace: PathBuf) {
        if !matches!(Found::at(&namespace), Ok(Found::Container)) {
            return;
        }
        let prepared = async {
            let (sender, flag) = oneshot::channel();
            self.sandboxes.send(Report::Starting(namespace, sender)).await.ok()?;
            flag.await.ok()?.wait_for(|is_prepared| *is_prepared).await.ok().map(drop)
        };
        if timeout(PREPARE_MAX, prepared).await.is_err() {
            tracing::warn!("a container starts before the agent can answer its DNS questions");
        }
    }
}

/// The other ends of the [`Channels`] of a container's task.
struct Known {
    resolv_conf: watch::Sender<Option<PathBuf>>,
    is_prepared: watch::Receiver<bool>,
    connecting: Arc<Notify>,
}

impl Known {
    fn has_ended(&self) -> bool {
        self.resolv_conf.is_closed()
    }
}

struct Containers {
    folder: Option<PathBuf>,
    events: FolderWatch,
    /// Whether the folder exists and is watched.
    is_watched: bool,
    /// By the path of the network namespace.
    known: BTreeMap<PathBuf, Known>,
    shared: Shared,
    tasks: Tasks,
}

impl Containers {
    async fn follow(mut self, mut sandboxes: mpsc::Receiver<Report>) {
        let mut shutdown = self.tasks.shutdown();
        let mut rules_expire = std::pin::pin!(sleep(STAND_BY_MAX).fuse());
        let mut ticks = interval(COMPARE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // Every branch is safe to cancel: what was not received stays in its queue.
            tokio::select! {
                names = self.events.new_files() => self.add_new(&names.unwrap_or_default()),
                Some(report) = sandboxes.recv() => match report {
                    Report::Described(sandbox) => self.describe(sandbox),
                    Report::Found(namespace) => {
                        self.add(&namespace);
                    }
                    Report::Starting(namespace, flag) => {
                        let known = self.add(&namespace);
                        known.connecting.notify_one();
                        drop(flag.send(known.is_prepared.clone())); // the start has gone on
                    }
                },
                _ = ticks.tick() => self.compare(),
                () = &mut rules_expire => self.shared.handover.lock().close_rest(),
                () = shutdown.wait() => return,
            }
        }
    }

    fn add_new(&mut self, names: &[PathBuf]) {
        let Some(folder) = self.folder.clone() else { return };
        for name in names {
            self.add(&folder.join(name));
        }
    }

    fn describe(&mut self, Sandbox { namespace, resolv_conf }: Sandbox) {
        // `/var/run` is a link, and a container must not be known under two paths.
        let Ok(namespace) = fs::canonicalize(namespace) else { return };
        let folder = namespace.parent();
        if !self.is_watched || self.folder.as_deref() != folder {
            self.folder = folder.map(Path::to_owned);
            self.compare();
        }
        if matches!(Found::at(&namespace), Ok(Found::Container)) {
            let file = Some(resolv_conf);
            self.add(&namespace).resolv_conf.send_if_modified(|known| {
                let is_new = *known != file;
                known.clone_from(&file);
                is_new
            });
        }
    }

    /// Adds all containers that are not known yet, and forgets those that have ended.
    fn compare(&mut self) {
        self.known.retain(|_, container| !container.has_ended());
        let Some(folder) = self.folder.clone() else { return };
        // The engine creates the folder with the first container, which would be found too late. It
        // may also create the folder anew, or start later than this program. Only root may look into it.
        drop(fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder)); // reported below
        let watching = self.events.add(&folder);
        self.is_watched = watching.is_ok();
        if let Err(error) = watching {
            tracing::debug!(folder = %folder.display(), %error, "cannot watch for new containers");
            return;
        }
        for file in fs::read_dir(&folder).into_iter().flatten().flatten() {
            if matches!(Found::at(&file.path()), Ok(Found::Container)) {
                self.add(&file.path());
            }
        }
    }

    /// Starts to serve the container whose network namespace is, or will be, mounted at this path.
    fn add(&mut self, namespace: &Path) -> &Known {
        let Self { known, shared, tasks, .. } = self;
        // An earlier container may have had the same path, or this one took too long to appear.
        if known.get(namespace).is_some_and(Known::has_ended) {
            known.remove(namespace);
        }
        known.entry(namespace.to_owned()).or_insert_with(|| {
            let (sender, resolv_conf) = watch::channel(None);
            let (is_prepared, receiver) = watch::channel(false);
            let (namespace, shared) = (namespace.to_owned(), shared.clone());
            let connecting = Arc::<Notify>::default();
            let channels =
                Channels { resolv_conf, is_prepared, connecting: Arc::clone(&connecting) };
            tasks.spawn(async move { serve(&namespace, channels, shared).await });
            Known { resolv_conf: sender, is_prepared: receiver, connecting }
        })
    }
}
