//! The networks on this host: gives addresses to containers and connects them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use base::model::MemberList;
use base::netns::{Found, Visitor};
use base::reach::Reach;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};

use super::admission::Standing;
use super::balance::Balancing;
use super::cni;
use super::directory::{Directory, DirectoryError};
use super::engine::EngineState;
use super::journal::{Journal, LocalEndpoint, State};
use super::kernel::{Endpoint, Kernel, Network};
use super::names::Names;
use super::plan::in_network;
use super::records::{HostRecord, NetworkRecord};

/// How this host takes part in networks.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name of this host in the cluster.
    pub name: String,
    /// How other hosts reach it.
    pub address: Ipv4Addr,
    /// The file for what must survive a restart. `None` keeps nothing.
    pub journal: Option<PathBuf>,
    /// Where the network namespaces are mounted.
    pub folder: PathBuf,
}

/// Where this host stands among the others.
#[derive(Clone, Debug)]
pub struct Position {
    /// Its addresses.
    pub reach: Reach,
    /// A server passes packets on between hosts that can't reach each other.
    pub is_server: bool,
    /// The members of the cluster.
    pub members: watch::Receiver<MemberList>,
}

/// The networks on this host. Cheap to clone.
#[derive(Clone)]
pub struct Overlay {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) options: Options,
    pub(super) position: Position,
    /// Whether this host is to blame for lost probes.
    pub(super) is_cut_off: AtomicBool,
    pub(super) directory: Directory,
    pub(super) kernel: Kernel,
    journal: Journal,
    pub(super) state: Mutex<State>,
    /// Whether the journal lacks a change of `state`.
    is_unwritten: AtomicBool,
    pub(super) engine: EngineState,
    /// All hosts, as this host last saw them. `None` until it has read them: what an earlier process
    /// has set up for them must stay until then.
    pub(super) hosts: watch::Sender<Option<BTreeMap<String, HostRecord>>>,
    /// Locked from reading `state` until the kernel is equal to it.
    pub(super) kernel_lock: tokio::sync::Mutex<()>,
    /// Shared by all who take a block in the store, until `state` has that block too.
    pub(super) claiming: tokio::sync::RwLock<()>,
    /// Notified when the list of networks changes.
    pub(super) networks_changed: Notify,
    /// Whether the networks in `state` were read from the store since the start.
    pub(super) has_read: AtomicBool,
    /// The same for the stage of the encryption.
    pub(super) knows_stage: watch::Sender<bool>,
    /// Whether it has come from the store. Servers of early versions have none.
    pub(super) has_read_stage: AtomicBool,
    pub(super) standing: watch::Sender<Standing>,
    pub(super) is_booting: AtomicBool,
    /// Notified after each change of `state`.
    pub(super) changed: Notify,
    pub(super) names: Names,
    pub(super) balancing: Balancing,
    /// The connections whose names are in the store, by id.
    pub(super) named: watch::Sender<BTreeSet<String>>,
    prepare: OnceLock<Box<Prepare>>,
}

/// What the start of a container waits for. It gets the path of the container's network namespace.
type Prepare = dyn Fn(PathBuf) -> BoxFuture<'static, ()> + Send + Sync;

impl Overlay {
    /// # Errors
    ///
    /// If this program may not change the host's network.
    pub fn new(options: Options, directory: Directory) -> io::Result<Self> {
        let (_, members) = watch::channel(MemberList::default());
        let reach = Reach::at(options.address.into());
        Self::at(Position { reach, is_server: false, members }, options, directory)
    }

    /// Like [`Self::new`], for a host that may share no network with the others.
    ///
    /// # Errors
    ///
    /// Those of [`Self::new`].
    pub fn at(position: Position, options: Options, directory: Directory) -> io::Result<Self> {
        let (journal, state) = Journal::open(options.journal.clone());
        let kernel = Kernel::at(
            options.address,
            position.reach.clone(),
            options.folder.clone(),
            Visitor::start()?,
        )?;
        let inner = Inner {
            options,
            position,
            is_cut_off: AtomicBool::new(false),
            directory,
            kernel,
            journal,
            state: Mutex::new(state),
            is_unwritten: AtomicBool::new(false),
            engine: EngineState::default(),
            hosts: watch::Sender::new(None),
            kernel_lock: tokio::sync::Mutex::default(),
            claiming: tokio::sync::RwLock::default(),
            networks_changed: Notify::new(),
            has_read: AtomicBool::new(false),
            knows_stage: watch::Sender::new(false),
            has_read_stage: AtomicBool::new(false),
            standing: watch::Sender::new(Standing::Member),
            is_booting: false.into(),
            changed: Notify::new(),
            names: Names::default(),
            balancing: Balancing::default(),
            named: watch::Sender::default(),
            prepare: OnceLock::new(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Makes the start of each container in a network wait for `prepare`, which gets the path of the container's
    /// network namespace. Only the first call counts.
    pub fn before_start(
        &self,
        prepare: impl Fn(PathBuf) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        self.inner.prepare.get_or_init(|| Box::new(prepare));
    }

    pub(super) async fn prepare(&self, sandbox: PathBuf) {
        if let Some(prepare) = self.inner.prepare.get() {
            prepare(sandbox).await;
        }
    }

    /// The networks of the cluster, for all callers.
    pub fn directory(&self) -> &Directory {
        &self.inner.directory
    }

    /// The networks of the cluster, or `None` if this agent has not read them since its start.
    pub fn networks(&self) -> Option<Vec<NetworkRecord>> {
        let is_current = self.inner.has_read.load(Ordering::Relaxed);
        is_current.then(|| self.inner.state.lock().networks.clone())
    }

    /// Returns when the list of networks changes after this call.
    pub fn networks_changed(&self) -> Notified<'_> {
        self.inner.networks_changed.notified()
    }

    /// The number of each network that the container engine has, by the engine's id.
    pub fn engine_networks(&self) -> BTreeMap<String, u32> {
        self.inner.state.lock().engine_networks.clone()
    }

    /// Whether the container engine's network with this id belongs to the cluster.
    pub fn has_engine_network(&self, id: &str) -> bool {
        self.inner.state.lock().engine_networks.contains_key(id)
    }

    /// The name of this host.
    pub fn host(&self) -> &str {
        &self.inner.options.name
    }

    pub(super) fn state(&self) -> State {
        self.inner.state.lock().clone()
    }

    /// Changes the state and writes it to the disk. If that fails, nothing has changed.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T, String> {
        let mut state = self.inner.state.lock();
        let before = state.clone();
        let result = change(&mut state);
        if *state != before {
            if let Err(error) = self.inner.journal.write(&state) {
                *state = before;
                return Err(format!("cannot write {:?}: {error}", self.inner.options.journal));
            }
            self.inner.changed.notify_waiters();
        }
        Ok(result)
    }

    /// Changes the state also if the disk is full, and writes it as soon as that is possible. This is for
    /// what has happened already. After a crash, the Engine and the store tell it again.
    pub(super) fn note<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.inner.state.lock();
        let before = state.clone();
        let result = change(&mut state);
        let is_changed = *state != before;
        if is_changed || self.inner.is_unwritten.load(Ordering::Relaxed) {
            let written = self.inner.journal.write(&state);
            let was_unwritten = self.inner.is_unwritten.swap(written.is_err(), Ordering::Relaxed);
            if let (Err(error), false) = (written, was_unwritten) {
                let file = &self.inner.options.journal;
                tracing::warn!(?file, %error, "cannot write the networks of this host; will try again");
            }
        }
        if is_changed {
            self.inner.changed.notify_waiters();
        }
        result
    }

    /// Forgets the connections of containers that ended together with this host. Only for the start:
    /// some Engines connect a container before they create its network namespace.
    pub(super) fn forget_ended(&self) {
        let has_ended = |id: &str, endpoint: &LocalEndpoint| {
            if cni::is_attachment(id) {
                return endpoint.sandbox.is_none(); // `forget_lost` finds all others
            }
            let sandbox = endpoint.sandbox.as_deref();
            sandbox.is_some_and(|sandbox| matches!(Found::at(sandbox), Ok(Found::Nothing)))
        };
        self.note(|state| {
            let ended = state.endpoints.iter().filter(|(id, endpoint)| has_ended(id, endpoint));
            let ended: Vec<_> = ended.map(|(id, _)| id.clone()).collect();
            for id in ended {
                state.remove_endpoint(&id);
            }
        });
    }

    /// Finds a network, and asks the store if this host doesn't know it yet.
    pub(super) async fn find(
        &self,
        matches: impl Fn(&NetworkRecord) -> bool,
    ) -> Result<Option<NetworkRecord>, String> {
        let known = self.inner.state.lock().networks.iter().find(|it| matches(it)).cloned();
        if known.is_some() {
            return Ok(known);
        }
        let networks = self.inner.directory.networks().await.map_err(|error| text(&error))?;
        let found = networks.into_iter().find(|it| matches(it));
        if let Some(found) = &found {
            self.add_network(found)?;
        }
        Ok(found)
    }

    /// Adds a network that this host does not know yet. The follower of the store removes old ones.
    pub(super) fn add_network(&self, network: &NetworkRecord) -> Result<(), String> {
        self.change(|state| {
            if state.network(network.number).is_none() {
                state.networks.push(network.clone());
            }
        })
    }

    /// The networks in which this host has containers.
    pub(super) fn used_networks(&self) -> BTreeSet<u32> {
        self.inner.state.lock().endpoints.values().map(|endpoint| endpoint.network).collect()
    }

    /// What the kernel of this host should have. `mtu` is the longest packet that this host can send.
    pub(super) fn wanted(&self, mtu: u32) -> Vec<Network> {
        let (state, hosts) = (self.inner.state.lock(), self.inner.hosts.borrow());
        let others = hosts.iter().flatten().filter(|(name, _)| *name != self.host());
        let others: Vec<_> = others.map(|(_, host)| host).collect();
        let mtu = hosts.iter().flatten().map(|(_, host)| host.mtu).fold(mtu, u32::min);
        let mtu = state.traffic.mtu(mtu);
        let used: BTreeSet<u32> = state.endpoints.values().map(|it| it.network).collect();
        let networks = used.iter().filter_map(|number| state.network(*number));
        networks
            .map(|network| Network {
                number: network.number,
                subnet: network.subnet,
                ipv6: network.ipv6,
                mtu: network.options().mtu().map_or(mtu, |chosen| chosen.min(mtu)),
                endpoints: endpoints(&state, network.number),
                hosts: others.iter().filter_map(|host| in_network(host, network.number)).collect(),
            })
            .collect()
    }
}

pub(super) fn text(error: &DirectoryError) -> String {
    error.to_string()
}

/// The Engine takes an interface out of its container after it has disconnected the container, so the
/// interface has to stay until the connection is deleted.
fn endpoints(state: &State, network: u32) -> Vec<Endpoint> {
    let connected = state.endpoints.iter().filter(|(id, it)| {
        it.network == network && (it.sandbox.is_some() || !cni::is_attachment(id))
    });
    connected.map(|(id, endpoint)| kernel_endpoint(id, endpoint)).collect()
}

pub(super) fn kernel_endpoint(id: &str, endpoint: &LocalEndpoint) -> Endpoint {
    Endpoint {
        id: id.to_owned(),
        address: endpoint.address,
        ipv6: endpoint.ipv6,
        mac: endpoint.mac,
    }
}
