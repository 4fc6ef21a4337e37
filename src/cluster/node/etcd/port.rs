//! Opens `ports.etcd` when every server has etcd's keyspaces, and reports who can use it.
//!
//! Until then connections are refused, so that a client with several addresses tries the next one.
//!
//! The port has its own TLS options, because otherwise every certificate for Consul's API would give access to etcd's keys. If
//! a changed TLS file is damaged, the previous files stay in use, and the agent warns. Open connections are not checked again.
//!
//! A web page whose own name resolves to the server sends no `Origin` when it reads v2 keys. So `etcd.cors` can't stop it, but
//! `etcd.host_whitelist` refuses such names. The log, like `status`, warns while other machines can read and write anonymously.

use std::collections::BTreeMap;
use std::sync::Arc;

use acl::Resolver;
use base::lifecycle::Tasks;
use base::limits::LATE_ENDPOINTS_MAX;
use base::telemetry::Metrics;
use config::{Config, EtcdOptions, ListenAddress, UnixSockets};
use etcd_api::{Etcd, Serves};
use http_server::{GrpcListener, GrpcOptions};
use server::replica::Replica;
use tls::Credentials;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{serve, start_api};
use crate::etcd_cluster::ServerCluster;
use crate::local::LocalNode;
use crate::space_port::{PERIOD, ip_addresses, is_loopback};
use crate::start::Core;
use crate::unix_socket::SocketFile;
use crate::{NodeError, endpoints, space_port};

/// Fails at the start if the port could not be opened later.
pub(crate) fn check_addresses(config: &Config) -> Result<(), NodeError> {
    let options = config.etcd.as_ref().filter(|_| config.server);
    options.map_or(Ok(()), |options| space_port::check_free("etcd", &options.addresses))
}

/// Where clients reach this server, separated by commas. `None` if it has no port for them.
pub(crate) fn client_urls(local: &LocalNode) -> Option<String> {
    let options = local.config.etcd.as_ref().filter(|_| local.config.server)?;
    if !options.advertise_urls.is_empty() {
        return Some(options.advertise_urls.join(","));
    }
    let own = local.address.parse().ok();
    let mut at = ip_addresses(&options.addresses)
        .min_by_key(|at| (Some(at.ip()) != own, is_loopback(at)))?;
    if at.ip().is_unspecified() {
        at.set_ip(own?);
    }
    Some(format!("{}://{at}", if options.tls.is_some() { "https" } else { "http" }))
}

/// Serves the port if it is configured. `warning` gets what `status` shall show about it.
pub(crate) fn start(
    local: &LocalNode,
    core: &Core,
    warning: watch::Sender<Option<String>>,
    tasks: &Tasks,
) {
    let Some(options) = local.config.etcd.clone() else { return };
    let Some(replica) = core.role.replica() else {
        return tracing::warn!("ports.etcd stays closed, because only a server serves etcd's API");
    };
    let port = Port {
        options,
        unix_sockets: local.config.addresses.unix_sockets.clone(),
        credentials: local.certificates.etcd.clone(),
        acl: core.acl.clone(),
        metrics: core.metrics.clone(),
        tasks: tasks.clone(),
        open: BTreeMap::new(),
    };
    tasks.spawn_until_shutdown(Box::pin(port.run(replica.clone(), warning)));
}

struct Port {
    options: Box<EtcdOptions>,
    unix_sockets: UnixSockets,
    credentials: Option<Credentials>,
    acl: Resolver,
    metrics: Metrics,
    tasks: Tasks,
    open: BTreeMap<ListenAddress, Option<SocketFile>>,
}

impl Port {
    async fn run(mut self, replica: Replica, warning: watch::Sender<Option<String>>) {
        tracing::info!(
            "ports.etcd opens as soon as there is a leader and all servers can serve etcd's API"
        );
        space_port::wait_until_current::<etcd_v3::Keyspace>(&replica, &self.acl).await;
        let cluster = ServerCluster::start(replica.clone(), &self.tasks).await;
        let etcd = start_api(
            &replica,
            cluster,
            self.options.api.clone(),
            self.metrics.clone(),
            &self.tasks,
        );
        loop {
            let changed = self.acl.changed();
            etcd.refuse_anonymous(self.acl.mode().denies && !self.options.allow_anonymous);
            let failure = self.open_missing(&etcd).await.err();
            let text = failure.map(|error| error.to_string()).or_else(|| self.exposure(&etcd));
            if *warning.borrow() != text {
                warning.send_replace(text);
            }
            timeout(PERIOD, changed).await.unwrap_or_default();
        }
    }

    /// An address that can't be opened doesn't hold up the others.
    async fn open_missing(&mut self, etcd: &Arc<Etcd>) -> Result<(), NodeError> {
        let mut outcome = Ok(());
        for address in space_port::resolve(self.options.addresses.clone()).await? {
            if !self.open.contains_key(&address) {
                outcome = outcome.and(self.listen(etcd, address));
            }
        }
        outcome
    }

    fn listen(&mut self, etcd: &Arc<Etcd>, address: ListenAddress) -> Result<(), NodeError> {
        if self.open.len() >= LATE_ENDPOINTS_MAX {
            return Err(NodeError::Config("addresses.etcd selects too many addresses".to_owned()));
        }
        let (socket, file) =
            endpoints::open_stream("etcd", &address, &self.unix_sockets, endpoints::client_port)?;
        let listener = GrpcListener {
            socket,
            credentials: self.credentials.clone(),
            accepts_plain: false,
            options: GrpcOptions::default(),
            metrics: self.metrics.clone(),
        };
        serve(etcd, listener, Serves::All, &self.tasks);
        tracing::info!("serving etcd's API on {address}");
        self.open.insert(address, file);
        Ok(())
    }

    fn exposure(&self, etcd: &Etcd) -> Option<String> {
        let verifies_clients = self.options.tls.as_ref().is_some_and(|tls| tls.verify_incoming);
        if verifies_clients || (self.acl.mode().denies && !self.options.allow_anonymous) {
            return None;
        }
        let at = self
            .open
            .keys()
            .find(|address| matches!(address, ListenAddress::Ip(at) if !is_loopback(at)))?;
        let (what, cure) = match (etcd.has_authentication(), etcd.has_v2_guests()) {
            (false, _) => ("read and write etcd's keys", "run \"etcdctl auth enable\""),
            (true, true) => ("use etcd's v2 keys", "take all rights from the role guest"),
            (true, false) => return None,
        };
        Some(format!(
            "anyone who reaches {at} may {what}. Require certificates with \
             etcd.tls.ca_file, {cure}, or listen only on 127.0.0.1"
        ))
    }
}
