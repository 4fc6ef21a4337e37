//! Opens `ports.zookeeper` when every server has the tree, and reports who can use it.
//!
//! Until then connections are refused, so that a client with several addresses tries the next one.
//!
//! An agent that is not a server refuses to start with this port. In a secure cluster it only warns, because hosts change roles
//! there.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use access::Stage;
use base::lifecycle::Tasks;
use base::limits::LATE_ENDPOINTS_MAX;
use config::{ListenAddress, ZooKeeperOptions};
use socket2::Type;
use tokio::sync::watch;
use tokio::time::timeout;
use zookeeper_api::{Ensemble as _, Server, Tls};
use zookeeper_tree::Tree;

use super::ensemble::ServerEnsemble;
use super::report;
use crate::endpoints::{Servers, client_port};
use crate::local::LocalNode;
use crate::space_port::{PERIOD, is_loopback};
use crate::start::Core;
use crate::{NodeError, listen, space_port};

/// The length of the queue of new connections. All clients of a server that has died arrive at once.
const BACKLOG: i32 = 4096;
const NEEDS_SERVER: &str =
    "ports.zookeeper needs a server, and this agent is none. Set it only on the servers";

/// Fails at the start if the port could not be opened later.
pub(crate) fn check(local: &LocalNode) -> Result<(), NodeError> {
    match &local.config.zookeeper {
        Some(options) if local.config.server => {
            space_port::check_free("zookeeper", &options.addresses)
        }
        // A host of a secure cluster is promoted and demoted with the same configuration, so it only warns.
        Some(_) if local.identity.stage() == Stage::Open => {
            Err(NodeError::Config(NEEDS_SERVER.to_owned()))
        }
        _ => Ok(()),
    }
}

/// Serves the port if it is configured, and reports about the tree.
pub(crate) fn start(local: &LocalNode, core: &Core, servers: &Servers, tasks: &Tasks) {
    let started = Arc::default();
    report::start(&local.config, servers, Arc::clone(&started), tasks);
    let Some(mut options) = local.config.zookeeper.clone() else { return };
    // The rest of the data folder may have many files of projects and backups, and the words need no login.
    options.api.words.data_dir = Some(local.data_dir.join("state"));
    options.api.words.log_dir = Some(local.data_dir.join("raft"));
    let Some(replica) = core.role.replica() else {
        servers.zookeeper_warning.send_replace(Some(NEEDS_SERVER.to_owned()));
        return;
    };
    let port_key = if options.tls.is_some() { "secureClientPort" } else { "clientPort" };
    let ensemble = Arc::new(ServerEnsemble {
        replica: replica.clone(),
        acl: core.acl.clone(),
        allow_anonymous: options.allow_anonymous,
        gossip_port: local.config.ports.serf_lan,
        settings: vec![(
            port_key.to_owned(),
            options.addresses.port().unwrap_or_default().to_string(),
        )],
    });
    let tls = local.certificates.zookeeper.clone();
    let port = Port { options, ensemble, tls, tasks: tasks.clone(), open: BTreeSet::new() };
    tasks.spawn_until_shutdown(Box::pin(port.run(started, servers.zookeeper_warning.clone())));
}

struct Port {
    options: Box<ZooKeeperOptions>,
    ensemble: Arc<ServerEnsemble>,
    tls: Option<Tls>,
    tasks: Tasks,
    open: BTreeSet<SocketAddr>,
}

impl Port {
    async fn run(mut self, started: Arc<OnceLock<Server>>, warning: watch::Sender<Option<String>>) {
        tracing::info!(
            "ports.zookeeper opens as soon as there is a leader and all servers can serve ZooKeeper's API"
        );
        let (ensemble, acl) = (Arc::clone(&self.ensemble), self.ensemble.acl.clone());
        space_port::wait_until_current::<Tree>(&ensemble.replica, &acl).await;
        let tree = Arc::new(ensemble.replica.space::<Tree>());
        let server = started
            .get_or_init(|| Server::start(tree, ensemble, self.options.api.clone(), &self.tasks));
        loop {
            let changed = acl.changed();
            let failure = self.open_missing(server).await.err();
            let text = failure.map(|error| error.to_string()).or_else(|| self.exposure());
            if *warning.borrow() != text {
                warning.send_replace(text);
            }
            timeout(PERIOD, changed).await.unwrap_or_default();
        }
    }

    /// An address that can't be opened doesn't hold up the others.
    async fn open_missing(&mut self, server: &Server) -> Result<(), NodeError> {
        let mut outcome = Ok(());
        for address in space_port::resolve(self.options.addresses.clone()).await? {
            if let ListenAddress::Ip(at) = address
                && !self.open.contains(&at)
            {
                outcome = outcome.and(self.listen(server, at));
            }
        }
        outcome
    }

    fn listen(&mut self, server: &Server, at: SocketAddr) -> Result<(), NodeError> {
        if self.open.len() >= LATE_ENDPOINTS_MAX {
            return Err(NodeError::Config(
                "addresses.zookeeper selects too many addresses".to_owned(),
            ));
        }
        let socket = client_port(Type::STREAM, at)
            .and_then(|socket| socket.listen(BACKLOG).map(|()| socket));
        server.listen(listen::tcp("zookeeper", at, socket)?, self.tls.clone());
        tracing::info!("serving ZooKeeper's API on {at}");
        self.open.insert(at);
        Ok(())
    }

    fn exposure(&self) -> Option<String> {
        let verifies_clients = self.options.tls.as_ref().is_some_and(|tls| tls.verify_incoming);
        if verifies_clients
            || !self.options.api.auth.required_schemes.is_empty()
            || self.ensemble.refuses_anonymous()
        {
            return None;
        }
        let at = self.open.iter().find(|at| !is_loopback(at))?;
        Some(format!(
            "anyone who reaches {at} may read and write ZooKeeper's nodes that no ACL protects. Set \
             zookeeper.tls.ca_file or zookeeper.require_sasl, or listen only on 127.0.0.1"
        ))
    }
}
