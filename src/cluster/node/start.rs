//! Starts the modules of a node and connects them, in the order in which they depend on each other.

use std::io;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use access::Follower;
use agent::{Agent, Watches, publish_coordinates};
use base::lifecycle::Tasks;
use base::limits::{
    EVENTS_WAITING_MAX, LEAVES_WAITING_MAX, METRIC_STREAMS_MAX, RELOADS_WAITING_MAX,
    REMOVALS_WAITING_MAX,
};
use base::model::{MemberList, MemberStatus};
use base::telemetry::{LogMonitor, Metrics};
use client::Client;
use controller::overview::Mirror;
use dns::DnsServer;
use gossip::Gossip;
use http_api::{Backends, LeaveRequest, ReloadRequest};
use memory::release_after_bursts;
use overlay::{Directory, Overlay};
use server::replica;
use server::replica::ServerClient;
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, mpsc, watch};

use super::certificates::Certificates;
use super::datacenters::Wan;
use super::definitions::Definitions;
use super::endpoints::{self, Endpoint, Servers, Sockets};
use super::local::LocalNode;
use super::role::{Remote, Role};
use super::tunnels::Tunnels;
use super::{
    NodeError, admin_socket, gauges, late_endpoints, listen, names, options, relay, scheduling,
    systemd, tokens,
};

/// The modules that the HTTP API and the DNS server depend on.
pub(super) struct Core {
    pub(super) role: Role,
    pub(super) client: Client,
    pub(super) acl: acl::Resolver,
    pub(super) gossip: Gossip,
    pub(super) members: watch::Receiver<MemberList>,
    pub(super) agent: Agent,
    pub(super) metrics: Metrics,
    pub(super) tasks: Tasks,
}

/// A running node.
pub(super) struct Node {
    pub(super) core: Core,
    /// The links to other datacenters, on a server.
    pub(super) wan: Option<Wan>,
    pub(super) watches: Watches,
    pub(super) dns: DnsServer,
    /// The tasks of the HTTP API, the DNS server and the watches. They are stopped before the
    /// modules in `core`.
    pub(super) api_tasks: Tasks,
    /// The task that runs the containers of projects. It is stopped together with `api_tasks`, but gets more time.
    pub(super) host_tasks: Tasks,
    /// Requests from the HTTP API to leave the cluster.
    pub(super) leave_requests: mpsc::Receiver<LeaveRequest>,
    /// Requests from the HTTP API to reload the configuration.
    pub(super) reload_requests: mpsc::Receiver<ReloadRequest>,
    /// Whether this node leaves the cluster when SIGTERM stops it.
    pub(super) leave_on_terminate: bool,
    /// Whether this node leaves the cluster when SIGINT stops it.
    pub(super) leave_on_interrupt: bool,
    /// How long this node continues to serve requests after it has left gossip.
    pub(super) drain: Duration,
    /// How many connections the HTTP API accepts from one client address.
    pub(super) connections_per_client: Arc<AtomicUsize>,
    pub(super) data_dir: PathBuf,
    pub(super) certificates: Certificates,
}

impl Core {
    /// Starts the replica (on a client agent, the connections to the servers), then gossip, then
    /// the local agent. `peers` is the port for other servers and for agents; only a server has
    /// this port.
    async fn start(
        local: &LocalNode,
        peers: Option<TcpListener>,
        gossip_sockets: gossip::Sockets,
    ) -> Result<Self, NodeError> {
        let config = &local.config;
        let (tasks, metrics) = (Tasks::new(), Metrics::new());
        let (members_sender, members) = watch::channel(Arc::from([]));

        let (expired_sender, expired) = mpsc::channel(REMOVALS_WAITING_MAX);
        let identity = &local.identity;
        let remote = Remote::connecting(options::remote(local), members.clone(), |options| {
            ServerClient::with_identity(options, identity)
        });
        let role = if let Some(peers) = peers {
            let options = options::replica(local, expired_sender, metrics.clone());
            let (own, members) = (Some((identity.clone(), config.acl.clone())), members.clone());
            Role::Server(replica::start_as(own, options, peers.into(), members, &tasks).await?)
        } else {
            Role::Client(remote.clone())
        };
        let client = role.client().with_identity(identity.flag());
        let acl = tokens::start(local, &client, &tasks)?;

        let (event_sender, events) = mpsc::channel(EVENTS_WAITING_MAX);
        let options = options::gossip(local, role.replica().cloned(), event_sender);
        tasks.spawn_until_shutdown(super::reach::follow_members(
            local.reach.clone(),
            local.detours.clone(),
            local.data_dir.clone(),
            members.clone(),
        ));
        let detours = local.detours.clone();
        let gossip = Gossip::launch(options, gossip_sockets, members_sender, detours, &tasks)
            .map_err(|error| NodeError::Config(error.to_string()))?;
        tasks.spawn(relay::expired_members(expired, gossip.clone(), tasks.shutdown()));
        if let Some(replica) = role.replica() {
            let file = super::identity::versions_file(&local.data_dir);
            tasks.spawn_until_shutdown(replica.remember_versions(file));
            if local.restores_tokens {
                tasks.spawn_until_shutdown(tokens::restore(replica.clone()));
            }
        }

        let (wake, own) = (Arc::new(Notify::new()), role.replica().map(|_| client.clone()));
        let follower =
            Follower { identity: identity.clone(), local: own, remote, wake: Arc::clone(&wake) };
        tasks.spawn_until_shutdown(follower.run());

        let options = options::agent(local);
        let tls = local.certificates.for_checks(config);
        let agent = Agent::start_with(options, tls, client.clone(), size(members.clone()), &tasks)
            .map_err(|error| NodeError::Config(error.to_string()))?;
        tokens::guard_check_outputs(acl.clone(), agent.clone(), &tasks);
        tasks.spawn_until_shutdown(super::secure::publish_problem(identity.clone(), agent.clone()));
        if !config.disable_coordinates {
            let (name, size, source) =
                (config.node_name.clone(), size(members.clone()), gossip.clone());
            let coordinate = move || source.coordinate();
            tasks.spawn(publish_coordinates(
                client.clone(),
                name,
                size,
                coordinate,
                tasks.shutdown(),
            ));
        }
        tasks.spawn(relay::events(events, members.clone(), agent.clone(), wake, tasks.shutdown()));
        gauges::register(&metrics, role.replica(), gossip.clone());
        Ok(Self { role, client, acl, gossip, members, agent, metrics, tasks })
    }
}

impl Node {
    /// Opens all ports, starts every module, and registers the services and checks of the
    /// configuration.
    ///
    /// # Errors
    ///
    /// The [`NodeError`] of the first module that cannot start.
    pub(super) async fn start(
        local: &LocalNode,
        definitions: Definitions,
        monitor: LogMonitor,
    ) -> Result<Self, NodeError> {
        let config = &local.config;
        let recursors = options::recursors(config).await?;
        let ports =
            super::zookeeper::check(local).and_then(|()| listen::open(config, &local.reach))?;
        let admin = admin_socket::open(config, &local.data_dir)?;
        let core = Core::start(local, ports.peers, ports.gossip).await?;
        definitions.register(&core.agent, &local.data_dir).await?;

        let (client, networks, api_tasks) = (core.client.clone(), directory(&core), Tasks::new());
        choose_traffic(local, &core);
        let (leave, leave_requests) = mpsc::channel(LEAVES_WAITING_MAX);
        let (reload, reload_requests) = mpsc::channel(RELOADS_WAITING_MAX);
        let backends = Backends {
            client: client.clone(),
            networks: networks.clone(),
            agent: core.agent.clone(),
            gossip: core.gossip.clone(),
            metrics: core.metrics.clone(),
            leave,
            reload,
            stopping: api_tasks.shutdown(),
            cache: http_api::Cache::new(client.clone(), &api_tasks),
            tasks: api_tasks.clone(),
            monitor,
            streams: Arc::new(Semaphore::new(METRIC_STREAMS_MAX)),
        };
        let http = Arc::new(options::http(local));
        let connections_per_client = Arc::clone(&http.connections_a_client);
        let dns = DnsServer::new(options::dns(config, recursors, core.metrics.clone()), client)
            .with_translation(config.wan.translates_addresses);
        let mut guards = options::guards(local, core.role.replica());
        let wan = Wan::start(local, &core, ports.wan, &api_tasks);
        guards.datacenters = wan.as_ref().map(|wan| wan.links.clone());
        guards.acl = Some(core.acl.clone());
        tokens::guard_dns(core.acl.clone(), dns.clone(), core.client.clone(), &api_tasks);
        let tunnels = Tunnels::start(local, &core);
        guards.scheduler =
            scheduling::start_server(local, &core, (&networks, &tunnels), &api_tasks);
        let server = guards.scheduler.as_ref().zip(core.role.replica());
        guards.backups = super::backups::start(local, server, &api_tasks);
        guards.engines = Some(tunnels.relay());
        guards.mirror = guards.scheduler.clone().map(|it| Mirror::new(it, api_tasks.clone()));
        let servers = Servers::new(local, (http, guards, backends), dns.clone());
        let watches = Watches::new(servers.own_api.for_watches(), api_tasks.clone());
        if let Some(admin) = admin {
            servers.serve_admin(admin, &api_tasks);
        }
        let answering = names::Answering::new(&servers, ports.containers);
        serve_clients(local, &core, servers, ports.clients, &api_tasks);
        watches.replace(options::watches(config));
        let host_tasks =
            register_containers(local, &core, (networks, ports.networks), answering, &tunnels);
        finish_start(local, &core.tasks);
        Ok(Self {
            core,
            wan,
            watches,
            dns,
            api_tasks,
            host_tasks,
            leave_requests,
            reload_requests,
            leave_on_terminate: config.leave_on_terminate,
            leave_on_interrupt: !config.skip_leave_on_interrupt,
            drain: options::drain(config),
            connections_per_client,
            data_dir: local.data_dir.clone(),
            certificates: local.certificates.clone(),
        })
    }
}

/// Lets a server store what the option `secure.traffic` says, or else turn the encryption on.
fn choose_traffic(local: &LocalNode, core: &Core) {
    let Role::Server(replica) = &core.role else { return };
    if let Some(is_encrypted) = local.config.secure.traffic {
        core.tasks
            .spawn_until_shutdown(super::secure::begin_traffic(directory(core), is_encrypted));
    }
    if local.config.secure.traffic == Some(false) {
        return;
    }

    let (replica, identity) = (replica.clone(), local.identity.clone());
    let may_begin = move || {
        replica.conditions_if_leader().is_some()
            && identity.stage() == access::Stage::Secure
            && overlay::kernel::has_wireguard()
    };
    core.tasks.spawn_until_shutdown(super::secure::encrypt_by_default(directory(core), may_begin));
}

/// Registers the host's containers from now on if the configuration asks for it, and answers their
/// DNS questions. Otherwise removes those that were registered before the last restart. Returns
/// [`Node::host_tasks`].
fn register_containers(
    local: &LocalNode,
    core: &Core,
    networks: (Directory, Option<UnixListener>),
    dns: names::Answering,
    tunnels: &Tunnels,
) -> Tasks {
    let host_tasks = Tasks::new();
    let agent = core.agent.clone();
    agent.allow_container_commands(local.config.docker_command_checks);
    if local.config.docker.register {
        let api_tasks = dns.tasks.clone();
        let stores = dns.stores.clone();
        let networking = start_networking(local, core, networks, dns);
        scheduling::start_host(
            local,
            core,
            (networking.overlay.clone(), tunnels),
            stores,
            (&api_tasks, &host_tasks),
        );
        let (options, shutdown) = (options::docker(local), core.tasks.shutdown());
        core.tasks.spawn(docker::follow_engine(agent, options, networking, shutdown));
    } else {
        if let Some(socket) = networks.1 {
            core.tasks.spawn(overlay::refuse_plugin(socket, core.tasks.shutdown()));
        }
        core.tasks.spawn(docker::forget_containers(agent, core.tasks.shutdown()));
    }
    host_tasks
}

/// Starts what connects the containers of this host with others. What can't start is left out, and
/// the log says why.
fn start_networking(
    local: &LocalNode,
    core: &Core,
    (networks, socket): (Directory, Option<UnixListener>),
    dns: names::Answering,
) -> docker::Networking {
    let (docker, tasks) = (&local.config.docker, &core.tasks);
    let position = overlay::Position {
        reach: local.reach.clone(),
        is_server: local.config.server,
        members: core.members.clone(),
    };
    let start = || Overlay::at(position, options::overlay(local)?, networks.clone());
    let overlay = docker.networks.then(start).map(|started: io::Result<_>| {
        let started = started.map_err(|error| error.to_string());
        let (name, directory) = (local.config.node_name.clone(), networks.clone());
        let checked = overlay::CheckedHost { name, directory, overlay: started.clone() };
        tasks.spawn(overlay::answer_checks(checked, tasks.shutdown()));
        started
    });
    let overlay = overlay.transpose().unwrap_or_else(|error| {
        tracing::warn!(error, "containers can't be connected to the networks of the cluster");
        None
    });
    let stores = dns.stores.clone();
    // This comes first, so that no container starts without it.
    let dns = docker.dns.then(|| dns.start(overlay.as_ref())).flatten();
    super::backups::hold_containers(local, overlay.as_ref(), tasks);
    if let Some(overlay) = &overlay {
        names::prepare_containers(overlay, dns.clone(), stores);
        overlay.start(tasks);
        overlay.encrypt_traffic(local.identity.for_traffic(), tasks);
        overlay
            .observe_hosts(names::gossip_ports(core.gossip.clone(), local.detours.clone()), tasks);
        tasks.spawn(docker::follow_networks(overlay.clone(), tasks.shutdown()));
        super::boot::start_containers(local, overlay, tasks);
        tasks.spawn(overlay::serve_plugin(overlay.clone(), socket, tasks.shutdown()));
    } else if let Some(socket) = socket {
        tasks.spawn(overlay::refuse_plugin(socket, tasks.shutdown()));
    }
    docker::Networking { dns, overlay }
}

fn directory(core: &Core) -> Directory {
    Directory::new(core.client.clone(), members(core.gossip.clone()))
        .with_outdated(outdated(core.gossip.clone()))
}

/// Returns a function that describes the members of the cluster for the networks.
fn members(gossip: Gossip) -> impl Fn() -> overlay::Members + Send + Sync + 'static {
    move || {
        let members = gossip.members();
        overlay::Members {
            are_ready: true,
            addresses: members.iter().filter_map(|member| member.address.parse().ok()).collect(),
        }
    }
}

/// Returns a function that names the living members whose version knows no options of networks.
fn outdated(gossip: Gossip) -> impl Fn() -> Vec<String> + Send + Sync + 'static {
    move || {
        let members = gossip.members();
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
        alive
            .filter(|it| !it.tags.contains_key(overlay::NETWORKS_TAG))
            .map(|it| it.name.clone())
            .collect()
    }
}

/// Serves etcd's and ZooKeeper's APIs, and HTTP and DNS at the open endpoints and at those that appear later.
fn serve_clients(
    local: &LocalNode,
    core: &Core,
    servers: Servers,
    open: Vec<(Endpoint, Sockets)>,
    tasks: &Tasks,
) {
    let mut endpoints = Vec::new();
    for (endpoint, sockets) in open {
        servers.serve(sockets, tasks);
        tracing::info!("serving {endpoint}");
        endpoints.push(endpoint);
    }
    super::etcd::start(local, core, servers.etcd_warning.clone(), tasks);
    super::zookeeper::start(local, core, &servers, tasks);
    super::exposure::start(&servers, tasks);
    super::etcd_report::start(&local.config, &servers, tasks);
    if let Some(sockets) = endpoints::for_watches(&local.config, &local.data_dir) {
        servers.serve(sockets, tasks);
    }
    tasks.spawn_until_shutdown(local.certificates.clone().follow(local.identity.clone()));
    let config = Arc::new(local.config.clone());
    tasks.spawn(late_endpoints::follow(config, servers, endpoints, tasks.shutdown()));
}

/// Returns a function that counts the members of the cluster.
fn size(members: watch::Receiver<MemberList>) -> impl Fn() -> usize + Send + Sync + 'static {
    move || members.borrow().len()
}

fn finish_start(local: &LocalNode, tasks: &Tasks) {
    tasks.spawn(release_after_bursts(tasks.shutdown()));
    tasks.spawn(systemd::feed_watchdog(tasks.shutdown()));
    let config = &local.config;
    tracing::info!(
        node = config.node_name,
        server = config.server,
        id = %local.id,
        raft = local.raft_id,
        address = local.address,
        http = config.ports.http,
        dns = config.ports.dns,
        data = %local.data_dir.display(),
        "portolan runs"
    );
}
