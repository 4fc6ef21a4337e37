//! The server: its shared state, its tasks and its listeners.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::lifecycle::Tasks;
use base::space::Replicated;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;
use zookeeper_tree::Tree;

use crate::admission::{Admitted, Connections};
use crate::cluster::{Barriers, Connects, Renewals, Writes};
use crate::config_node::ConfigNode;
use crate::connection::{self, Budget, Peer};
use crate::ending::ClientLog;
use crate::limits::LEADERLESS_MAX;
use crate::watches::Hub;
use crate::words::Statistics;
use crate::{ConnectionStats, Ensemble, Mode, Options, Tls};

/// How often the server reviews its sessions and the ensemble. Connections have no timers of their own.
const ROUND: Duration = Duration::from_millis(250);

/// Serves ZooKeeper's clients on one server of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    pub(crate) shared: Arc<Shared>,
    tasks: Tasks,
}

pub(crate) struct Shared {
    pub(crate) tree: Arc<dyn Replicated<Tree>>,
    pub(crate) ensemble: Arc<dyn Ensemble>,
    pub(crate) options: Options,
    pub(crate) hub: Hub,
    pub(crate) budget: Budget,
    pub(crate) barriers: Barriers,
    pub(crate) writes: Writes,
    pub(crate) connects: Connects,
    pub(crate) renewals: Renewals,
    pub(crate) config: ConfigNode,
    pub(crate) statistics: Statistics,
    pub(crate) log: ClientLog,
    connections: Connections,
    has_lost_leader: AtomicBool,
}

/// What the clients of one server use at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The open connections.
    pub connections: usize,
    /// Their watches.
    pub watches: usize,
    /// Their unanswered requests.
    pub outstanding: usize,
}

impl fmt::Debug for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    /// Starts a server that runs until `tasks` stop. It writes nothing before its first client.
    pub fn start(
        tree: Arc<dyn Replicated<Tree>>,
        ensemble: Arc<dyn Ensemble>,
        options: Options,
        tasks: &Tasks,
    ) -> Self {
        let shared = Arc::new(Shared {
            config: ConfigNode::new(ensemble.config()),
            tree,
            ensemble,
            options,
            hub: Hub::default(),
            budget: Budget::default(),
            barriers: Barriers::default(),
            writes: Writes::default(),
            connects: Connects::default(),
            renewals: Renewals::default(),
            statistics: Statistics::default(),
            log: ClientLog::default(),
            connections: Connections::default(),
            has_lost_leader: AtomicBool::new(false),
        });
        let server = Self { shared, tasks: tasks.clone() };
        server.spawn(|shared| async move { shared.hub.run(&*shared.tree).await });
        server.spawn(|shared| async move { shared.barriers.run(&*shared.tree).await });
        server.spawn(|shared| async move {
            shared.writes.run(&*shared.tree, shared.options.policy).await;
        });
        server.spawn(|shared| async move { shared.connects.run(&*shared.tree).await });
        server.spawn(|shared| async move { shared.renewals.run(&*shared.tree).await });
        server.spawn(|shared| async move { shared.supervise().await });
        server
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(&self, work: impl FnOnce(Arc<Shared>) -> F) {
        self.tasks.spawn_until_shutdown(work(Arc::clone(&self.shared)));
    }

    /// Serves the clients of `listener` in the background.
    pub fn listen(&self, listener: TcpListener, tls: Option<Tls>) {
        if let Some(tls) = tls.clone() {
            self.tasks.spawn_until_shutdown(tls.follow_files());
        }
        self.tasks.spawn_until_shutdown(self.clone().accept(listener, tls));
    }

    async fn accept(self, listener: TcpListener, tls: Option<Tls>) {
        loop {
            match listener.accept().await {
                Ok((stream, client)) => {
                    let Some(admitted) = self.admit(client) else { continue };
                    // Without the box, the task would hold the future twice.
                    self.tasks.spawn_until_shutdown(Box::pin(self.clone().serve_socket(
                        stream,
                        admitted,
                        tls.clone(),
                    )));
                }
                Err(error) => {
                    if self.shared.log.may_warn() {
                        tracing::warn!(%error, "cannot accept a ZooKeeper client");
                    }
                    sleep(ROUND).await;
                }
            }
        }
    }

    async fn serve_socket(self, mut stream: TcpStream, admitted: Admitted, tls: Option<Tls>) {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        let Some(tls) = tls else {
            return connection::serve(&self, &mut stream, Peer::new(&self, &admitted, None)).await;
        };
        if let Some(mut secured) = Box::pin(tls.accept(stream, admitted.client)).await {
            let peer = Peer::new(&self, &admitted, secured.tls.take());
            connection::serve(&self, &mut secured.stream, peer).await;
        }
    }

    /// Serves one connection without TLS until it ends.
    pub async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        client: SocketAddr,
    ) {
        if let Some(admitted) = self.admit(client) {
            connection::serve(self, &mut stream, Peer::new(self, &admitted, None)).await;
        }
    }

    fn admit(&self, client: SocketAddr) -> Option<Admitted> {
        let admitted = self.shared.connections.admit(client, self.options());
        if let Err(ending) = &admitted {
            self.statistics().rejected();
            self.shared.log.closed(client, ending);
        }
        admitted.ok()
    }

    /// What the clients use at the moment.
    pub fn load(&self) -> Load {
        let connections = self.connections();
        let outstanding = connections.iter().map(|stats| stats.outstanding()).sum();
        Load { connections: connections.len(), watches: self.shared.hub.count(), outstanding }
    }

    /// The open connections, the oldest first.
    pub fn connections(&self) -> Vec<Arc<ConnectionStats>> {
        self.shared.connections.list()
    }

    /// The settings.
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    pub(crate) fn tree(&self) -> &dyn Replicated<Tree> {
        &*self.shared.tree
    }

    pub(crate) fn ensemble(&self) -> &dyn Ensemble {
        &*self.shared.ensemble
    }

    pub(crate) fn statistics(&self) -> &Statistics {
        &self.shared.statistics
    }

    /// The session and the path of each watch of data.
    pub(crate) fn watches(&self) -> Vec<(i64, Arc<str>)> {
        self.shared.hub.list()
    }
}

impl Shared {
    /// Whether this server has had no leader for longer than an election takes.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.has_lost_leader.load(Ordering::Relaxed) && self.ensemble.mode() == Mode::Looking
    }

    async fn supervise(&self) {
        let mut leaderless = Duration::ZERO;
        loop {
            sleep(ROUND).await;
            leaderless = if self.ensemble.mode() == Mode::Looking {
                leaderless + ROUND
            } else {
                Duration::ZERO
            };
            self.has_lost_leader.store(leaderless >= LEADERLESS_MAX, Ordering::Relaxed);
            if self.is_cut_off() {
                self.renewals.disconnect_all();
            }
            self.renewals.review();
            self.config.update(self.ensemble.config(), &*self.tree, &self.hub);
        }
    }
}
