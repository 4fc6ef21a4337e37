//! Runs a member from its options to its end.

use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::MemberList;
use base::telemetry::Metrics;
use etcd_api::{Cluster, Serves};
use etcd_v3::Keyspace;
use http_server::GrpcListener;
use memory::release_after_bursts;
use node::etcd_cluster::ServerCluster;
use node::signals::Signals;
use node::{NodeError, etcd, systemd};
use server::replica;
use server::replica::ExplicitReplica;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::certificates::sign_own;
use super::cluster::RosterCluster;
use super::corruption::CorruptionChecker;
use super::error::MemberError;
use super::first_start::{Beginning, begin, check_origin};
use super::folder::Folder;
use super::hashes::Hasher;
use super::local::{DATACENTER, LocalMember, versions, wanted_servers};
use super::options::Options;
use super::peer_client::{PeerClient, dialler};
use super::peer_server::PeerServer;
use super::ports::{Port, Ports};
use super::recovery::{check_place, force_new_cluster};
use super::takeover::lock_out_etcd;
use super::traffic::probe_peers;
use crate::member;

/// How long running requests get when the member stops.
const STOP_TIME: Duration = Duration::from_secs(2);
/// How long a removed member goes on, so that the client which has removed it gets the answer.
const REMOVAL_TIME: Duration = Duration::from_millis(300);
/// Maximum number of connections that wait for Raft.
const CONNECTIONS_WAITING_MAX: usize = 64;

/// Runs a member until a signal stops it, or it is removed.
pub fn run(options: Options) -> Result<(), MemberError> {
    let ended = member::block_on(|raft_runtime| run_until_stopped(options, raft_runtime))?;
    match ended {
        // As in etcd this is no failure, so a service manager does not start the member again.
        Err(removed @ (MemberError::Removed | MemberError::Replaced)) => {
            tracing::warn!("{removed}");
        }
        other => other?,
    }
    tracing::info!("closed etcd server");
    Ok(())
}

/// The parts of a member that exist before its replica.
struct Process {
    options: Arc<Options>,
    folder: Folder,
    local: Arc<LocalMember>,
    client: PeerClient,
    hasher: Arc<Hasher>,
    metrics: Metrics,
    raft_runtime: Handle,
    tasks: Tasks,
    /// The tasks of the peer ports, on Raft's runtime.
    peer_tasks: Tasks,
}

fn make_certificates(options: &mut Options, folder: &Folder) -> Result<(), MemberError> {
    let client_urls =
        [&options.listen.clients[..], &options.listen.http, &options.client_urls].concat();
    sign_own(&mut options.client_security, &folder.path.join("fixtures/client"), &client_urls)?;
    sign_own(&mut options.peer_security, &folder.path.join("fixtures/peer"), &options.listen.peers)
}

async fn run_until_stopped(mut options: Options, raft_runtime: Handle) -> Result<(), MemberError> {
    let mut signals = Signals::new().map_err(NodeError::Runtime)?;
    let folder = Folder::open(&options.data_dir)?;
    make_certificates(&mut options, &folder)?;
    let client = PeerClient::new(&options.peer_security, member::AddressBook::open(&folder.path))?;
    let Beginning { mut file, rows } = begin(&options, folder.load(&options)?, &client).await?;
    check_place(&options, &mut file, &client).await?;
    // A start that fails here leaves no member behind, so that the next one can have other flags.
    let mut ports = Ports::open(&options, &raft_runtime)?;
    lock_out_etcd(&options)?;
    if options.forces_new_cluster {
        force_new_cluster(&options, &folder, &mut file, &client).await?;
    }
    file.was_forced = options.forces_new_cluster;
    folder.save(&file)?;
    let (member, cluster) = (format!("{:x}", file.id), format!("{:x}", file.roster.cluster.id));
    tracing::info!(
        name = options.name,
        "local-member-id" = member,
        "cluster-id" = cluster,
        "starting etcd server"
    );
    let peer_tasks = {
        let _entered = raft_runtime.enter();
        Tasks::new()
    };
    let (options, local) = (Arc::new(options), Arc::new(LocalMember::new(&file)));
    let (metrics, tasks) = (Metrics::new(), Tasks::new());
    let hasher = Arc::new(Hasher::new(Arc::clone(&local)));
    let process = Process {
        options,
        folder,
        local,
        client,
        hasher,
        metrics,
        raft_runtime,
        tasks,
        peer_tasks,
    };
    let gate = watch::Sender::new(versions(&file.roster));
    let cluster = process.start(take(&mut ports.peers), gate.subscribe()).await?;
    process.tasks.spawn_until_shutdown(Arc::clone(&cluster).lead(rows));
    let tasks = [&process.tasks, &process.peer_tasks];
    let ended = tokio::select! {
        Err(error) = process.serve_clients(&cluster, &mut ports) => Err(error),
        Err(error) = check_origin(&process.local, &process.client) => Err(error),
        ended = cluster.apply_rosters(&process.folder, file, gate, &process.client) => ended,
        ended = member::wait_for_end(&cluster.server.replica, &mut signals, tasks) => ended.map_err(Into::into),
    };
    systemd::report_stopping();
    if matches!(ended, Err(MemberError::Removed)) {
        tokio::time::sleep(REMOVAL_TIME).await;
    }
    if !process.local.is_replaced() && !process.local.is_emptied() {
        cluster.server.hand_over().await;
    }
    process.tasks.stop(STOP_TIME).await;
    cluster.server.stop().await;
    process.peer_tasks.stop_tasks().await;
    if ended.is_err() {
        member::restart_if_healing(&cluster.server.replica)?;
    }
    ended
}

impl Process {
    /// Starts the replica, the peer ports and the duties of every member.
    async fn start(
        &self,
        peers: Vec<Port>,
        gate: watch::Receiver<MemberList>,
    ) -> Result<Arc<RosterCluster>, NodeError> {
        let (tasks, roster) = (&self.tasks, self.local.roster());
        let (raft, connections) = mpsc::channel(CONNECTIONS_WAITING_MAX);
        for Port { socket, credentials, .. } in peers {
            let (local, checks_address) =
                (Arc::clone(&self.local), self.options.peer_security.checks_address);
            let hasher = Arc::clone(&self.hasher);
            let client = self.client.clone();
            let server = PeerServer {
                local,
                client,
                hasher,
                credentials,
                checks_address,
                raft: raft.clone(),
            };
            self.peer_tasks.spawn_until_shutdown(server.run(socket, self.peer_tasks.clone()));
        }
        let server =
            ExplicitReplica::start(self.replica_options(), connections, gate, tasks).await?;
        server.advise_for(replica::Program::Etcd);
        self.hasher.attach(Arc::new(server.replica.space::<Keyspace>()));
        if roster.serial == 0 {
            server.bootstrap(wanted_servers(&roster)).await;
        }
        let servers = ServerCluster::new(server.replica.clone(), roster.cluster.id, tasks);
        let (local, options) = (Arc::clone(&self.local), Arc::clone(&self.options));
        let cluster =
            Arc::new(RosterCluster { local, server, servers, options, has_joined: false.into() });
        tasks.spawn_until_shutdown(Arc::clone(&cluster).follow_store());
        tasks.spawn_until_shutdown(Arc::clone(&cluster).follow_peers(self.client.clone()));
        tasks.spawn_until_shutdown(probe_peers(Arc::clone(&self.local), self.client.clone()));
        tasks.spawn(release_after_bursts(tasks.shutdown()));
        tasks.spawn(systemd::feed_watchdog(tasks.shutdown()));
        Ok(cluster)
    }

    fn replica_options(&self) -> replica::Options {
        let raft = &self.options.raft;
        let dialler = dialler(self.client.clone(), Arc::clone(&self.local));
        let runtime = self.raft_runtime.clone();
        replica::Options {
            name: self.options.name.clone(),
            datacenter: DATACENTER.to_owned(),
            heartbeat: raft.heartbeat,
            election: raft.election,
            leader_hold: self.options.api.request_timeout(),
            snapshot_every: raft.snapshot_every,
            // Under a heavy load, a low count would cause many snapshots a second.
            snapshot_pause: Duration::from_millis(raft.snapshot_every).min(Duration::from_secs(30)),
            keep_behind: raft.keep_behind,
            sync: raft.sync,
            metrics: self.metrics.clone(),
            ..member::default_options(self.folder.path.clone(), self.local.id, dialler, runtime)
        }
    }

    /// Serves the metrics at once, and the clients when this member has caught up.
    async fn serve_clients(
        &self,
        cluster: &Arc<RosterCluster>,
        ports: &mut Ports,
    ) -> Result<(), MemberError> {
        let members = Arc::clone(cluster) as Arc<dyn Cluster>;
        let api = etcd::start_api(
            &cluster.server.replica,
            members,
            self.options.api.clone(),
            self.metrics.clone(),
            &self.tasks,
        );
        let serve = |Port { url, socket, credentials, accepts_plain }, serves| {
            let (options, metrics) = (self.options.listen.grpc, self.metrics.clone());
            etcd::serve(
                &api,
                GrpcListener { socket, credentials, accepts_plain, options, metrics },
                serves,
                &self.tasks,
            );
            tracing::info!(%url, ?serves, "serving client traffic");
        };
        for port in take(&mut ports.metrics) {
            serve(port, Serves::Metrics);
        }
        // Old members can be a majority, although another one has replaced their cluster.
        tokio::join!(cluster.ask_peers(&self.client), Box::pin(cluster.publish()));
        if self.local.is_replaced() {
            return Ok(()); // `apply_rosters` stores that, and ends the member
        }
        self.start_hash_checks(cluster).await?;
        for (port, serves) in take(&mut ports.clients) {
            serve(port, serves);
        }
        cluster.has_joined.store(true, Ordering::Relaxed);
        tracing::info!("published local member to cluster through raft");
        tracing::info!("ready to serve client requests");
        systemd::report_ready();
        Ok(())
    }

    /// Compares the data with that of the other members, and starts the leader's later comparisons.
    async fn start_hash_checks(&self, cluster: &Arc<RosterCluster>) -> Result<(), MemberError> {
        let (client, hasher) = (self.client.clone(), Arc::clone(&self.hasher));
        let checker = CorruptionChecker { cluster: Arc::clone(cluster), client, hasher };
        checker.check_at_start().await?;
        if let Some(interval) = self.options.hash_checks.periodic {
            self.tasks.spawn_until_shutdown(checker.clone().check_periodically(interval));
        }
        if let Some(interval) = self.options.hash_checks.after_compaction {
            self.tasks.spawn_until_shutdown(checker.check_after_compactions(interval));
        }
        Ok(())
    }
}
