//! Answers the requests for the files of projects, and provides the copies that new containers mount.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::time;
use engines::files::{
    Arrival, Channel, CopyName, Destination, Offer, Reply, Request, Source, Tree, delivery_key,
    folder_name,
};
use engines::volumes::{Result, VolumeError, on_thread, send};
use fleet_types::HostFiles;
use fleet_types::template::Delivery;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};

use super::copy::{Writer, hash_of_file, present};
use super::originals::Originals;
use super::receive::receive;
use super::store::{Store, names};
use super::{data, edits};

/// The folders with the copies of each container, and with the writable files of earlier releases.
pub const READ_ONLY: &str = "delivered-read-only";
/// The folder for the copies that containers may write to.
pub const WRITABLE: &str = "delivered-writable";
const TREES: &str = "delivered-trees";
/// How long a sender may be silent in the middle of a tree. Other transfers of the project wait meanwhile.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// Maximum number of new copies that are remembered. Some containers never start.
const NEW_COPIES_MAX: usize = 256;

/// A host's part for the files of projects. Cheap to clone.
#[derive(Clone, Default)]
pub struct FileKeeper(Arc<Inner>);

#[derive(Default)]
struct Inner {
    root: PathBuf,
    originals: Originals,
    projects: Mutex<BTreeMap<String, Weak<Project>>>,
    /// The id of the tree in each copy that was made for a new container, until that starts. The start needn't
    /// compare the files then. This is not stored, because a crash can leave a copy incomplete.
    new_copies: Mutex<BTreeMap<PathBuf, String>>,
}

/// The files of one project, while something works on them.
struct Project {
    name: String,
    store: Store,
    /// The number of transfers that are under way or announced.
    arriving: AtomicUsize,
    /// It is held while the store changes. A thread takes it before `copying`.
    storing: Mutex<()>,
    /// It is held while copies are written, and while the store loses something.
    copying: Mutex<()>,
}

/// What a host has of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Something is missing, and a transfer of the project is under way.
    Arriving,
    /// It lacks the files.
    Absent,
    /// It has what was deployed, but doesn't know whether the original has changed since.
    Deployed,
    /// It has the latest state.
    Latest,
}

impl FileKeeper {
    /// `root` is the folder for all files of projects. The Engine must see it at the same path.
    pub fn new(root: PathBuf) -> Self {
        Self(Arc::new(Inner { root, ..Inner::default() }))
    }

    /// The folder below which all files are kept.
    pub fn root(&self) -> &Path {
        &self.0.root
    }

    /// What the host's record says of its files.
    pub fn inventory(&self) -> HostFiles {
        let list = |name| names(&self.root().join(name)).unwrap_or_default();
        HostFiles { projects: list(TREES), writable: list(WRITABLE), ..HostFiles::default() }
    }

    fn project(&self, name: &str) -> io::Result<Arc<Project>> {
        let store = Store(below(&self.root().join(TREES), name)?);
        let mut all = self.0.projects.lock();
        all.retain(|_, project| project.strong_count() > 0);
        Ok(all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (arriving, storing, copying) = Default::default();
            let project = Project { name: name.to_owned(), store, arriving, storing, copying };
            let project = Arc::new(project);
            all.insert(name.to_owned(), Arc::downgrade(&project));
            project
        }))
    }

    /// What this host has of the delivery with this key.
    pub fn readiness(&self, project: &str, delivery: &Delivery, key: &str) -> Readiness {
        let Ok(project) = self.project(project) else { return Readiness::Absent };
        let is_deployed = delivery.tree.as_ref().is_none_or(|id| project.store.has(id));
        let latest = project.store.latest(key).ok().flatten();
        if latest.is_some_and(|id| is_deployed || !id.is_empty()) {
            Readiness::Latest
        } else if is_deployed {
            Readiness::Deployed
        } else if project.arriving.load(Ordering::Relaxed) > 0 {
            Readiness::Arriving
        } else {
            Readiness::Absent
        }
    }

    /// Makes `path` the latest state of a read-only delivery that this host has. Returns false if the store has
    /// nothing for it.
    ///
    /// # Errors
    ///
    /// If the files are missing, or can't be copied.
    pub fn provide(&self, project: &str, delivery: &Delivery, path: &Path) -> io::Result<bool> {
        let project = self.project(project)?;
        let _copying = project.copying.lock();
        let latest = project.store.latest(&delivery_key(delivery))?.filter(|id| !id.is_empty());
        let is_new = !path.exists();
        let written = self.0.new_copies.lock().remove(path);
        let deployed = || delivery.tree.clone().filter(|_| is_new);
        let Some(id) = latest.or_else(deployed) else { return Ok(false) };
        if !is_new && written.as_ref() == Some(&id) {
            return Ok(true);
        }
        let Some(tree) = project.store.tree(&id)? else { return Ok(false) };
        project.writer(&tree, false).write(path)?;
        if is_new {
            let mut new_copies = self.0.new_copies.lock();
            if new_copies.len() >= NEW_COPIES_MAX {
                new_copies.clear();
            }
            new_copies.insert(path.to_owned(), id);
        }
        Ok(true)
    }

    /// Where the writable copy at `path` is kept, if its content was brought to the home host.
    pub fn brought_home(&self, path: &Path) -> Option<PathBuf> {
        Some(data::aside(self.root(), path.parent()?)).filter(|folder| folder.exists())
    }

    /// Answers one request.
    pub(crate) async fn serve(
        &self,
        (project, request): (&str, Request),
        mut input: impl AsyncRead + Send + Unpin + 'static,
        mut output: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Result {
        let (this, project) = (self.clone(), self.project(project)?);
        match request {
            Request::Watch(paths) => tokio::select! {
                broken = self.0.originals.watch(&paths, output) => broken,
                _closed = input.read_u8() => Ok(()),
            },
            Request::Send(source) => {
                let channel = Channel::new(input, output);
                on_thread(move || Ok(Offer::send(this.find(&project, source), channel)?)).await
            }
            Request::Receive(destination) => {
                let mut channel = Channel::new(input, output);
                on_thread(move || {
                    project.arriving.fetch_add(1, Ordering::Relaxed);
                    let arrival = this.take_in(&project, destination, &mut channel);
                    project.arriving.fetch_sub(1, Ordering::Relaxed);
                    Ok(channel.send(&Reply::Done(arrival))?)
                })
                .await
            }
            other => {
                let answer = on_thread(move || Ok(this.answer(&project, &other)?)).await;
                Ok(send(&mut output, &answer).await?)
            }
        }
    }

    fn answer(&self, project: &Project, request: &Request) -> io::Result<Value> {
        let (store, writable) = (&project.store, |name| below(&self.root().join(WRITABLE), name));
        Ok(match request {
            Request::UseDeployed(key) => {
                let _storing = project.storing.lock();
                store.create()?;
                json!(store.latest(key)?.is_none() && store.set_latest(key, "")?)
            }
            Request::Keep { trees, keys } => {
                let _both = (project.storing.lock(), project.copying.lock());
                json!(store.keep(trees, keys)?)
            }
            Request::Locate(search) => {
                let _storing = project.storing.lock();
                json!(data::locate(self.root(), &project.name, search)?)
            }
            Request::IsEmpty(path) => json!(data::is_unfilled(self.root(), path)?),
            Request::NoteSent(path) => json!(data::note_sent(self.root(), path)?),
            Request::IsWritten(path) => json!(data::is_written(self.root(), path)?),
            Request::Compare { path, content, tree } => {
                json!(edits::compare(self.root(), path, content, tree)?)
            }
            Request::NoteKnown { path, content } => {
                let _copying = project.copying.lock();
                json!(edits::note_known(self.root(), path, content)?)
            }
            Request::Hash(path) => json!(present(hash_of_file(Path::new(path)))?),
            Request::Changed(name) => json!(data::changed(&writable(name)?)?),
            Request::SetAside(name) => json!(data::set_aside(self.root(), &writable(name)?)?),
            Request::Send(_) | Request::Receive(_) | Request::Watch(_) => {
                return Err(io::Error::other("this request has more than one answer"));
            }
        })
    }

    fn find(&self, Project { store, .. }: &Project, source: Source) -> Result<Option<Offer>> {
        let id = match source {
            Source::Path(path) => {
                let (tree, _stamp) = self.0.originals.get(&path).scan(time::now());
                return Ok(tree?.map(|tree| Offer { tree, path: path.into(), is_store: false }));
            }
            Source::Tree(id) => Some(id),
            Source::Latest(key) => store.latest(&key)?.filter(|id| !id.is_empty()),
        };
        let tree = id.map(|id| store.tree(&id)).transpose()?.flatten();
        Ok(tree.map(|tree| Offer { tree: Arc::new(tree), path: store.objects(), is_store: true }))
    }

    fn take_in(
        &self,
        project: &Project,
        destination: Destination,
        channel: &mut Channel,
    ) -> Result<Arrival> {
        let Some(pages) = channel.receive::<Result<Option<Vec<String>>>>()?? else {
            return Ok(Arrival::Absent);
        };
        let (store, id) = (&project.store, Tree::id_of(pages.iter()));
        let _storing = project.storing.lock();
        channel.set_patience(SILENCE_MAX);
        store.create()?;
        let arrival = if store.has(&id) {
            Arrival::Complete { bytes: 0 }
        } else {
            receive(store, &pages, channel)?
        };
        if matches!(arrival, Arrival::Complete { .. }) {
            self.deliver(project, &id, destination)?;
        }
        Ok(arrival)
    }

    fn deliver(&self, project: &Project, id: &str, destination: Destination) -> Result {
        let (store, _copying) = (&project.store, project.copying.lock());
        let tree = || store.tree(id)?.ok_or_else(|| io::Error::other("the files are gone"));
        let (path, may_write) = match destination {
            Destination::Store => return Ok(store.offer(id)?),
            Destination::Latest { key, copies } => {
                store.set_latest(&key, id)?;
                let copies = copies.iter().map(|copy| self.path_of(&project.name, copy));
                // A container that is created later gets the latest state by itself.
                let copies: Vec<_> = copies.filter(|path| path.exists()).collect();
                if !copies.is_empty() {
                    self.0.new_copies.lock().retain(|path, _| !copies.contains(path));
                    let tree = tree()?;
                    copies.iter().try_for_each(|path| project.writer(&tree, false).write(path))?;
                }
                return Ok(store.collect()?);
            }
            Destination::Edit(path) => {
                if !edits::apply(self.root(), &path, &tree()?, &store.objects())? {
                    return Err(written_meanwhile(&path));
                }
                return Ok(store.collect()?);
            }
            Destination::Empty(path) => (path.clone(), data::is_empty(Path::new(&path))?),
            Destination::File { path, hash } => {
                (path.clone(), hash_of_file(Path::new(&path))? == hash)
            }
        };
        if !may_write {
            return Err(written_meanwhile(&path));
        }
        project.writer(&tree()?, true).write(Path::new(&path))?;
        Ok(store.collect()?)
    }

    fn path_of(&self, project: &str, copy: &CopyName) -> PathBuf {
        let container = folder_name([project, &copy.instance, &copy.incarnation]);
        self.root().join(READ_ONLY).join(container).join(copy.index.to_string())
    }
}

impl Project {
    fn writer<'a>(&self, tree: &'a Tree, is_writable: bool) -> Writer<'a> {
        Writer { tree, objects: self.store.objects(), is_writable }
    }
}

fn written_meanwhile(path: &str) -> VolumeError {
    VolumeError(format!("something has written {path} meanwhile"))
}

/// The path of a name that another machine has sent.
pub(crate) fn below(folder: &Path, name: &str) -> io::Result<PathBuf> {
    let is_name = !["", ".", ".."].contains(&name) && !name.contains('/');
    is_name.then(|| folder.join(name)).ok_or_else(|| io::Error::other("a name is not allowed"))
}
