//! The streams between two hosts that `x-standby` needs. They work without a server.
//!
//! Every host has a gossip port that the others can reach, so the streams share it. They begin with the handshake of
//! TLS, which no exchange of gossip does. An agent of an older release refuses that as a wrong message.
//!
//! A standby host has to probe the active one long after that has failed, and also after its own restart, when
//! gossip may no longer know that member. So the addresses of all peers are kept in a file.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use access::Identity;
use base::atomic_file::AtomicFile;
use base::lifecycle::Tasks;
use base::limits::{PEER_ADDRESSES_MAX, PEER_HANDSHAKE_MAX, PEER_STREAMS_WAITING_MAX};
use base::model::{MemberList, MemberStatus};
use base::reach::Detours;
use base::seal::Halves;
use engines::standby::{Caller, Peers, Probe};
use engines::tunnel::Socket;
use fleet_types::standby::Machine;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use gossip::Gossip;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The file with the [`Known`] addresses, as JSON.
const FILE: &str = "peer-addresses.json";

/// How long a probe waits. The kernel repeats a lost SYN after one second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1800);

/// Ends an idle connection half a minute after its other end has vanished.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(10))
    .with_interval(Duration::from_secs(5))
    .with_retries(4);

/// The node ids of peers with the addresses at which this host reaches them. The latest change is first.
type Known = Vec<(String, SocketAddr)>;

/// Where this host reaches the gossip ports of its peers.
pub(super) struct Addresses {
    members: watch::Receiver<MemberList>,
    detours: Detours,
    known: watch::Sender<Known>,
}

impl Addresses {
    /// Reads the addresses of the last run, and saves all changes from now on.
    pub(super) fn start(
        members: watch::Receiver<MemberList>,
        detours: Detours,
        data_dir: &Path,
        tasks: &Tasks,
    ) -> Self {
        let file = data_dir.join(FILE);
        let text = std::fs::read(&file).unwrap_or_default();
        let (known, changes) = watch::channel(serde_json::from_slice(&text).unwrap_or_default());
        tasks.spawn_until_shutdown(save_changes(changes, file));
        Self { members, detours, known }
    }

    /// Returns the address of the host with this node id, and remembers it.
    fn resolve(&self, id: &str) -> Option<SocketAddr> {
        let saved = self.known.borrow().iter().find(|peer| peer.0 == id).map(|peer| peer.1);
        let members = self.members.borrow().clone();
        let Some(member) = members.iter().find(|member| member.id == id) else { return saved };

        // A member that has left has no detour any more, although its machine is where it was.
        if member.status == MemberStatus::Left && saved.is_some() {
            return saved;
        }

        let Ok(advertised) = member.address.parse() else { return saved };
        let address = self.detours.apply(SocketAddr::new(advertised, member.port));
        if saved != Some(address) {
            self.known.send_modify(|known| {
                known.retain(|peer| peer.0 != id);
                known.insert(0, (id.to_owned(), address));
                known.truncate(PEER_ADDRESSES_MAX);
            });
        }
        Some(address)
    }
}

async fn save_changes(mut known: watch::Receiver<Known>, file: PathBuf) {
    while known.changed().await.is_ok() {
        let text = serde_json::json!(*known.borrow_and_update()).to_string();
        let file = file.clone();
        if let Ok(Err(error)) = spawn_blocking(move || AtomicFile::new(&file).write(text)).await {
            tracing::warn!(%error, "cannot save the addresses of the hosts that share a standby with this one");
        }
    }
}

/// The [`Peers`] of a real agent.
pub(super) struct DirectPeers {
    identity: Identity,
    addresses: Addresses,
    callers: Mutex<mpsc::Receiver<Caller>>,
}

impl DirectPeers {
    /// Accepts streams on the gossip port from now on.
    pub(super) fn start(identity: Identity, gossip: &Gossip, addresses: Addresses) -> Self {
        let (sender, callers) = mpsc::channel(PEER_STREAMS_WAITING_MAX);
        let own = identity.clone();
        gossip.divert_tls(move |stream| answer(own.clone(), stream, sender.clone()));
        Self { identity, addresses, callers: Mutex::new(callers) }
    }

    async fn call(&self, host: &Machine) -> io::Result<Box<dyn Socket>> {
        let address = self.addresses.resolve(&host.id).ok_or_else(|| {
            io::Error::new(ErrorKind::NotFound, format!("the address of {} is unknown", host.name))
        })?;
        let stream = TcpStream::connect(address).await?;
        tune(&stream)?;
        self.identity.call_host(stream, &host.id).await.map(socket)
    }
}

impl Peers for DirectPeers {
    fn connect<'a>(&'a self, host: &'a Machine) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        async move { timeout(PEER_HANDSHAKE_MAX, self.call(host)).await? }.boxed()
    }

    fn accept(&self) -> BoxFuture<'_, Caller> {
        Box::pin(async move {
            let Some(caller) = self.callers.lock().await.recv().await else {
                return std::future::pending().await;
            };

            // A standby host never calls the active one, but needs its address for the probes.
            self.addresses.resolve(&caller.id);
            caller
        })
    }

    fn probe<'a>(&'a self, host: &'a Machine) -> BoxFuture<'a, Probe> {
        Box::pin(async move {
            // Silence permits a failover. A machine that can't be probed may still run the project.
            let Some(address) = self.addresses.resolve(&host.id) else { return Probe::Answers };

            let connected = timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await;
            match connected.unwrap_or_else(|late| Err(late.into())) {
                Ok(stream) => {
                    drop(stream.set_zero_linger()); // only spares both kernels the wait after a close
                    Probe::Answers
                }
                Err(error) => probe_result(error.kind()),
            }
        })
    }
}

/// A refusal comes from the other kernel. A fault of this host, such as a lack of file descriptors, proves no silence.
fn probe_result(failure: ErrorKind) -> Probe {
    match failure {
        ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            Probe::Silent
        }
        _ => Probe::Answers,
    }
}

/// Gossip limits how many of these run at once, also for each address.
async fn answer(identity: Identity, stream: TcpStream, callers: mpsc::Sender<Caller>) {
    let handshake = async {
        tune(&stream)?;
        timeout(PEER_HANDSHAKE_MAX, identity.answer_host(stream)).await?
    };
    match handshake.await {
        // If the queue is full, the stream is closed, and the other host calls again.
        Ok((halves, id)) => drop(callers.try_send(Caller { id, stream: socket(halves) })),
        Err(error) => tracing::debug!(%error, "refused a stream of another host"),
    }
}

fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)
}

fn socket(halves: Halves) -> Box<dyn Socket> {
    Box::new(tokio::io::join(halves.reader, halves.writer))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use base::model::Member;
    use base::seal::Keyring;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, UdpSocket};
    use uuid::Uuid;

    use super::*;

    fn member(address: SocketAddr) -> Member {
        Member {
            id: Uuid::new_v4().to_string(),
            name: format!("host-{}", address.port()),
            address: address.ip().to_string(),
            port: address.port(),
            server_port: 0,
            datacenter: "dc1".to_owned(),
            expect: 0,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status: MemberStatus::Alive,
            generation: 1,
            raft: 0,
        }
    }

    /// Real gossip with a real identity, and no server.
    struct Agent {
        machine: Machine,
        address: SocketAddr,
        gossip: Gossip,
        peers: DirectPeers,
        tasks: Tasks,
        _folder: tempfile::TempDir,
    }

    impl Agent {
        async fn start() -> Self {
            let (tcp, udp) = loop {
                let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
                if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
                    break (tcp, udp);
                }
            };
            let address = tcp.local_addr().unwrap();
            let me = member(address);
            let machine = Machine { name: me.name.clone(), id: me.id.clone() };
            let folder = tempfile::tempdir().unwrap();
            let identity = certified(&machine, folder.path());

            let options = gossip::Options {
                me,
                join: Vec::new(),
                join_once: Vec::new(),
                retry: Duration::from_secs(1),
                retry_max: 0,
                port: address.port(),
                cluster: Box::new(gossip::ClusterState::default),
                events: mpsc::channel(1).0,
                keyring: Keyring::off(),
                members_file: None,
                rejoin: false,
                generation_file: None,
                forget_after: (Duration::from_hours(1), Duration::from_hours(1)),
            };
            let tasks = Tasks::new();
            let (sender, members) = watch::channel(Arc::from([]));
            let gossip = Gossip::launch(
                options,
                gossip::Sockets { tcp, udp },
                sender,
                Detours::default(),
                &tasks,
            )
            .unwrap();
            let addresses = Addresses::start(members, Detours::default(), folder.path(), &tasks);
            let peers = DirectPeers::start(identity, &gossip, addresses);
            Self { machine, address, gossip, peers, tasks, _folder: folder }
        }
    }

    /// A host that has the secret of the authority issues its own certificate.
    fn certified(machine: &Machine, folder: &Path) -> Identity {
        let secret = folder.join("authority");
        std::fs::write(&secret, "x".repeat(access::SECRET_CHARS_MIN)).unwrap();
        let options = access::Options {
            id: machine.id.clone(),
            name: machine.name.clone(),
            data_dir: folder.to_owned(),
            keyring: Keyring::off(),
            keeps_keys: false,
            is_server: true,
            may_be_server: false,
            has_log: false,
            authority: None,
            join_file: None,
            authority_file: Some(secret),
        };
        Identity::load(options).unwrap()
    }

    #[tokio::test]
    async fn streams_share_the_port_with_gossip_and_a_stopped_agent_still_has_a_machine() {
        let (active, standby) = tokio::join!(Agent::start(), Agent::start());
        assert!(active.peers.connect(&standby.machine).await.is_err());
        assert_eq!(active.peers.probe(&standby.machine).await, Probe::Answers);

        active.gossip.join_addresses(&[standby.address.to_string()]).await.unwrap();
        for agent in [&active, &standby] {
            let mut members = agent.peers.addresses.members.clone();
            members.wait_for(|members| members.len() == 2).await.unwrap();
        }

        // This is more than the buffers hold, and the sender doesn't flush.
        let sent = vec![7; 8 << 20];
        let mut received = vec![0; sent.len()];
        let mut stream = active.peers.connect(&standby.machine).await.unwrap();
        let mut caller = standby.peers.accept().await;
        assert_eq!(caller.id, active.machine.id);
        tokio::try_join!(stream.write_all(&sent), caller.stream.read_exact(&mut received)).unwrap();
        assert!(received == sent);
        let known = standby.peers.addresses.known.borrow().clone();
        assert_eq!(known, [(active.machine.id.clone(), active.address)]);

        active.tasks.stop(Duration::from_secs(1)).await;
        assert_eq!(standby.peers.probe(&active.machine).await, Probe::Answers);
    }

    #[tokio::test]
    async fn a_detour_stays_known_after_its_member_has_left_and_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let failed = Member { status: MemberStatus::Failed, ..member(([127, 0, 0, 2], 1).into()) };
        let id = failed.id.clone();
        let detour = Some(([127, 0, 0, 3], 1).into());
        let detours = Detours::default();
        detours.replace(&[([127, 0, 0, 2].into(), [127, 0, 0, 3].into())].into());
        let (sender, members) = watch::channel(Arc::from([Arc::new(failed.clone())]));
        let tasks = Tasks::new();
        let addresses = Addresses::start(members.clone(), detours.clone(), folder.path(), &tasks);
        assert_eq!(addresses.resolve(&id), detour);

        sender.send_replace(Arc::from([Arc::new(Member { status: MemberStatus::Left, ..failed })]));
        detours.replace(&BTreeMap::new());
        assert_eq!(addresses.resolve(&id), detour);

        while !folder.path().join(FILE).exists() {
            tokio::task::yield_now().await;
        }
        sender.send_replace(Arc::from([]));
        assert_eq!(Addresses::start(members, detours, folder.path(), &tasks).resolve(&id), detour);
    }

    #[test]
    fn only_a_missing_answer_or_route_is_silence() {
        for (failure, expected) in [
            (ErrorKind::TimedOut, Probe::Silent),
            (ErrorKind::HostUnreachable, Probe::Silent),
            (ErrorKind::NetworkUnreachable, Probe::Silent),
            (ErrorKind::ConnectionRefused, Probe::Answers),
            (ErrorKind::PermissionDenied, Probe::Answers),
        ] {
            assert_eq!(probe_result(failure), expected, "{failure}");
        }
    }
}
