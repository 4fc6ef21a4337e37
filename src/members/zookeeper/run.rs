//! Runs a server from its options to its end.

use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::Autopilot;
use base::telemetry::{LogHandle, Metrics};
use futures::future::try_join_all;
use memory::release_after_bursts;
use node::signals::Signals;
use node::{ELECTION, HEARTBEAT, NodeError, systemd};
use server::replica;
use server::replica::ExplicitReplica;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use zookeeper_api::Server;
use zookeeper_tree::Tree;

use super::admin;
use super::ensemble::RosterEnsemble;
use super::error::MemberError;
use super::local::{DATACENTER, LocalServer};
use super::options::Options;
use super::peer_client::RaftTransport;
use super::peer_server::PeerServer;
use super::ports::keep_open;
use crate::member;

/// How long running requests get when the server stops.
const STOP_TIME: Duration = Duration::from_secs(2);
/// Maximum number of connections that wait for Raft.
const CONNECTIONS_WAITING_MAX: usize = 64;

/// The log of the process, with its configured level.
pub struct Log {
    pub handle: LogHandle,
    pub level: String,
}

impl Log {
    /// While Raft stops, openraft logs each message that is still under way as an error. Faults of the
    /// disk and of the state machine stay visible, because `portolan_raft` logs them too.
    fn silence_openraft(&self) {
        drop(self.handle.set_level(&format!("{},openraft=off", self.level)));
    }
}

/// Runs a server until a signal stops it.
pub fn run(options: Options, log: &Log) -> Result<(), MemberError> {
    member::block_on(|raft_runtime| run_until_stopped(options, log, raft_runtime))?
}

async fn run_until_stopped(
    options: Options,
    log: &Log,
    raft_runtime: Handle,
) -> Result<(), MemberError> {
    let mut signals = Signals::new().map_err(NodeError::Runtime)?;
    let local = Arc::new(LocalServer::open(options)?);
    tracing::info!(myid = local.options.id, folder = %local.folder.path.display(), "starting");
    let (tasks, (raft, connections)) = (Tasks::new(), mpsc::channel(CONNECTIONS_WAITING_MAX));
    let peers = {
        let _entered = raft_runtime.enter();
        PeerServer { local: Arc::clone(&local), raft, tasks: Tasks::new() }
    };
    let options = replica_options(&local, raft_runtime.clone());
    let server = ExplicitReplica::start(options, connections, local.gate.subscribe(), &tasks)
        .await
        .map_err(NodeError::from)?;
    tasks.spawn_until_shutdown(admin::serve(local.folder.path.clone(), server.replica.clone()));
    tasks.spawn(release_after_bursts(tasks.shutdown()));
    tasks.spawn(systemd::feed_watchdog(tasks.shutdown()));
    let ensemble = Arc::new(RosterEnsemble { local, server, is_member: false.into() });
    let ended = tokio::select! {
        biased;
        ended = member::wait_for_end(&ensemble.server.replica, &mut signals, [&tasks, &peers.tasks]) => ended.map_err(Into::into),
        Err(error) = serve_clients(&ensemble, &tasks) => Err(error),
        Err(error) = serve_peers(&peers, &raft_runtime) => Err(error),
        Err(error) = Box::pin(ensemble.take_part()) => Err(error),
    };
    systemd::report_stopping();
    ensemble.server.hand_over().await;
    tasks.stop(STOP_TIME).await;
    log.silence_openraft();
    ensemble.server.stop().await;
    peers.tasks.stop_tasks().await;
    ended
}

/// The ports are open without a quorum, because an orchestrator may start the next server only after `ruok`.
async fn serve_clients(ensemble: &Arc<RosterEnsemble>, tasks: &Tasks) -> Result<(), MemberError> {
    let (local, runtime) = (&ensemble.local, Handle::current());
    let tree = Arc::new(ensemble.server.replica.space::<Tree>());
    let api = Server::start(
        tree,
        Arc::<RosterEnsemble>::clone(ensemble),
        local.options.api.clone(),
        tasks,
    );
    let ports = local.options.client_ports.iter();
    let opened = ports.map(|port| {
        keep_open(local, &port.endpoint, &runtime, |socket| api.listen(socket, port.tls.clone()))
    });
    try_join_all(opened).await.map(drop)
}

async fn serve_peers(peers: &PeerServer, runtime: &Handle) -> Result<(), MemberError> {
    let local = &peers.local;
    if local.is_standalone() {
        local.is_reachable.send_replace(true);
        return Ok(());
    }
    if let Some(quorum) = &local.options.quorum_tls {
        peers.tasks.spawn_until_shutdown(zookeeper_api::follow_files(
            quorum.credentials.clone(),
            "quorum",
        ));
    }
    let serve = |socket| {
        peers.tasks.spawn_until_shutdown(peers.clone().run(socket));
        local.is_reachable.send_replace(true);
    };
    try_join_all(
        local.options.peer_ports.iter().map(|endpoint| keep_open(local, endpoint, runtime, serve)),
    )
    .await
    .map(drop)
}

/// What `zoo.cfg` can't set is as on an agent with the default configuration.
fn replica_options(local: &Arc<LocalServer>, runtime: Handle) -> replica::Options {
    let silence = local.options.sync_limit.unwrap_or_default().max(ELECTION.0);
    replica::Options {
        dir: local.folder.path.clone(),
        number: local.disk,
        id: format!("{:x}", local.disk),
        name: format!("server.{}", local.options.id),
        datacenter: DATACENTER.to_owned(),
        heartbeat: HEARTBEAT,
        election: (silence, silence + ELECTION.1.saturating_sub(ELECTION.0)),
        leader_hold: Duration::from_secs(7),
        wait_default: Duration::from_mins(1),
        wait_max: Duration::from_mins(1),
        snapshot_every: local.options.snapshot_every,
        snapshot_pause: Duration::from_secs(30),
        keep_behind: 10_240,
        segment_bytes: replica::Options::SEGMENT_BYTES,
        runtime,
        sync: local.options.sync,
        wire: Some(Arc::new(RaftTransport(Arc::clone(local)))),
        metrics: Metrics::new(),
        // Only autopilot reads these.
        address: String::new(),
        expect: 0,
        autopilot: Autopilot::default(),
        reconnect_timeout: Duration::MAX,
        dismiss: mpsc::channel(1).0,
    }
}
