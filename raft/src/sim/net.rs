//! A simulated network: connections in memory that can be slow or cut, and that end when the
//! process on one side ends.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::options::NodeId;
use crate::peer::{Halves, ReadHalf as In, WriteHalf as Out};

/// Number of bytes that a connection buffers in each direction.
const BUFFER: usize = 256 * 1024;
/// Number of bytes that one connection sends before the others of its link get their turn.
const PIECE: usize = 16 * 1024;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: usize = 64;

/// The speed of the network.
#[derive(Clone, Copy, Debug)]
pub struct LinkSpeed {
    /// Minimum time that a message takes in one direction.
    pub latency: Duration,
    /// Maximum random time that is added to `latency`.
    pub jitter: Duration,
    /// How many of a thousand messages take a hundred times as long, as if they were lost and sent
    /// again.
    pub stalls: u32,
    /// The bytes a second that pass from one node to another, over all their connections together.
    /// `None` is no limit.
    pub rate: Option<u32>,
}

/// The network between the nodes.
#[derive(Debug)]
pub struct Net {
    state: Mutex<State>,
    /// How often `cuts` or `lives` in `state` have changed. Open connections wait for the next
    /// change.
    changed: watch::Sender<u64>,
}

#[derive(Debug)]
struct State {
    rng: StdRng,
    /// The speed of all connections.
    lane: LinkSpeed,
    /// The node that accepts connections at each address, and its queue.
    ports: BTreeMap<String, (NodeId, mpsc::Sender<(Halves, String)>)>,
    /// For each of these pairs, no message passes from the first node to the second.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// How often each node's process has ended.
    lives: BTreeMap<NodeId, u64>,
    /// Until when the link from the first node to the second is busy.
    busy: BTreeMap<(NodeId, NodeId), Instant>,
}

/// Accepts the connections to one address.
#[derive(Debug)]
pub struct Listener {
    queue: mpsc::Receiver<(Halves, String)>,
}

impl Listener {
    pub(crate) async fn accept(&mut self) -> (Halves, String) {
        match self.queue.recv().await {
            Some(connection) => connection,
            None => std::future::pending().await, // the node has restarted and has another listener
        }
    }
}

/// One direction of a connection. The number with each node is the node's value in [`State::lives`]
/// when the connection was opened. If that value has changed since, the node's process has ended.
#[derive(Clone, Copy)]
struct Direction {
    from: (NodeId, u64),
    to: (NodeId, u64),
}

/// What happens to messages in transit when their sender drops the connection.
#[derive(Clone, Copy)]
enum End {
    /// The messages arrive.
    Closed,
    /// The messages are lost. This is how the side that opened a connection closes it (see
    /// `peer::listener`).
    Reset,
}

impl Net {
    pub(super) fn new(seed: u64) -> Net {
        let lane = LinkSpeed {
            latency: Duration::from_micros(200),
            jitter: Duration::from_micros(300),
            stalls: 0,
            rate: None,
        };
        let rng = StdRng::seed_from_u64(seed ^ 0x0e17);
        let (ports, cuts, lives) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        let state = Mutex::new(State { rng, lane, ports, cuts, lives, busy: BTreeMap::new() });
        Net { state, changed: watch::Sender::new(0) }
    }

    /// Accepts connections to `address` for a node.
    pub fn listen(&self, node: NodeId, address: &str) -> Listener {
        let (sender, queue) = mpsc::channel(BACKLOG);
        self.state.lock().ports.insert(address.to_owned(), (node, sender));
        Listener { queue }
    }

    /// Sets the speed of all messages that are sent after this call.
    pub fn set_speed(&self, lane: LinkSpeed) {
        self.state.lock().lane = lane;
    }

    /// For each of these pairs, cuts the network from the first node to the second. Repairs all
    /// other cuts.
    pub fn set_cuts(&self, cuts: BTreeSet<(NodeId, NodeId)>) {
        self.state.lock().cuts = cuts;
        self.changed.send_modify(|count| *count += 1);
    }

    /// Closes all connections of a node, as the end of its process does.
    pub fn end(&self, node: NodeId) {
        let mut state = self.state.lock();
        *state.lives.entry(node).or_default() += 1;
        state.ports.retain(|_, (owner, _)| *owner != node);
        drop(state);
        self.changed.send_modify(|count| *count += 1);
    }

    /// Opens a connection from a node to `address`.
    #[expect(clippy::disallowed_methods, reason = "a network outlives the nodes on it")]
    pub(super) async fn dial(&'static self, from: NodeId, address: &str) -> io::Result<Halves> {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let to = self.state.lock().ports.get(address).map(|(node, _)| *node).ok_or_else(refused)?;
        let (there, back) = {
            let state = self.state.lock();
            let life = |node| (node, state.lives.get(&node).copied().unwrap_or_default());
            (
                Direction { from: life(from), to: life(to) },
                Direction { from: life(to), to: life(from) },
            )
        };
        for direction in [there, back] {
            tokio::time::sleep_until(self.arrival()).await;
            self.open(direction).await?;
        }
        let port = self.state.lock().ports.get(address).cloned();
        let (_, port) = port.ok_or_else(refused)?;
        let (near, out_near) = tokio::io::duplex(BUFFER);
        let (far, out_far) = tokio::io::duplex(BUFFER);
        let (near_in, near_out) = tokio::io::split(out_near);
        let (far_in, far_out) = tokio::io::split(out_far);
        tokio::spawn(self.carry(there, (near_in, far_out), End::Reset));
        tokio::spawn(self.carry(back, (far_in, near_out), End::Closed));
        port.try_send((halves(far), format!("node {from}"))).map_err(|_full| refused())?;
        Ok(halves(near))
    }

    /// Transports the messages of one direction until one side has closed the connection.
    async fn carry(
        &'static self,
        direction: Direction,
        (mut from, mut to): (ReadHalf<DuplexStream>, WriteHalf<DuplexStream>),
        end: End,
    ) {
        let (pieces, mut queue) = mpsc::channel::<(Instant, Vec<u8>)>(256);
        let take = async {
            let mut piece = vec![0; PIECE];
            let mut last = Instant::now();
            while let Ok(size @ 1..) = from.read(&mut piece).await {
                self.transmit(direction, size).await;
                last = last.max(self.arrival());
                if pieces.send((last, piece[..size].to_vec())).await.is_err() {
                    return;
                }
            }
            drop(pieces);
        };
        let give = async {
            while let Some((at, piece)) = queue.recv().await {
                tokio::time::sleep_until(at).await;
                if self.open(direction).await.is_err() || to.write_all(&piece).await.is_err() {
                    return;
                }
            }
        };
        let carried = async {
            match end {
                End::Closed => drop(tokio::join!(take, give)),
                End::Reset => tokio::select! {
                    biased;
                    () = take => {}
                    () = give => {}
                },
            }
        };
        tokio::select! {
            biased;
            () = self.ended(direction) => {}
            () = carried => {}
        }
        // The notification that the connection is closed takes as long as a message.
        tokio::time::sleep_until(self.arrival()).await;
        self.uncut(direction).await;
    }

    /// Waits until the link has taken this many bytes.
    async fn transmit(&self, direction: Direction, bytes: usize) {
        let now = Instant::now();
        let until = {
            let mut state = self.state.lock();
            let Some(rate) = state.lane.rate else { return };
            let busy = state.busy.entry((direction.from.0, direction.to.0)).or_insert(now);
            *busy = now.max(*busy) + Duration::from_secs(bytes as u64) / rate;
            *busy
        };
        tokio::time::sleep_until(until).await;
    }

    /// The arrival time of a message that is sent at the time of this call.
    fn arrival(&self) -> Instant {
        let State { rng, lane, .. } = &mut *self.state.lock();
        let mut time = lane.latency + lane.jitter.mul_f64(rng.random_range(0.0..1.0));
        if lane.stalls > 0 && rng.random_range(0..1000) < lane.stalls {
            time *= 100;
        }
        Instant::now() + time
    }

    /// Waits until messages pass in this direction. Fails when the process on one of the sides has
    /// ended.
    async fn open(&self, direction: Direction) -> io::Result<()> {
        tokio::select! {
            biased;
            () = self.ended(direction) => Err(io::Error::from(io::ErrorKind::ConnectionReset)),
            () = self.uncut(direction) => Ok(()),
        }
    }

    /// Waits until the process on one of the sides has ended.
    async fn ended(&self, direction: Direction) {
        self.until(|state| {
            let gone = |(node, life): (NodeId, u64)| {
                state.lives.get(&node).copied().unwrap_or_default() != life
            };
            gone(direction.from) || gone(direction.to)
        })
        .await;
    }

    /// Waits until the network is not cut in this direction.
    async fn uncut(&self, direction: Direction) {
        self.until(|state| !state.cuts.contains(&(direction.from.0, direction.to.0))).await;
    }

    /// Waits until `so` returns true for the state.
    async fn until(&self, so: impl Fn(&State) -> bool) {
        let mut changed = self.changed.subscribe();
        // The sender belongs to this network, so it is never gone.
        drop(changed.wait_for(|_| so(&self.state.lock())).await);
    }
}

fn halves(stream: DuplexStream) -> Halves {
    let (reader, writer) = tokio::io::split(stream);
    Halves { reader: In::Wrapped(Box::new(reader)), writer: Out::Wrapped(Box::new(writer)) }
}
