//! The streams between the agents of hosts. They behave as TCP does: over a cut link or to a host without power, bytes
//! wait and nothing reports an error.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::time;
use engines::standby::{Caller, Peers, Probe};
use engines::tunnel::Socket;
use fleet_types::standby::Machine;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::super::link::Boxed;

/// The size of a stream's buffer, in bytes.
const BUFFER_BYTES: usize = 4096;
/// Maximum number of streams that wait for one agent.
const BACKLOG_MAX: usize = 64;
const LATENCY: Duration = Duration::from_millis(2);
/// How long a probe or a new connection waits for an answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// The time between two attempts to get waiting bytes through.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// A connection breaks when its bytes have waited for this long.
const STALL_MAX: Duration = Duration::from_secs(40);

#[derive(Default)]
struct Station {
    has_power: bool,
    /// A machine has forgotten the connections of its earlier boots.
    boots: u32,
    /// The channel to an agent that has ended is closed.
    agent: Option<mpsc::Sender<Caller>>,
}

#[derive(Default)]
struct Wire {
    cut_until: Option<Instant>,
    /// Until then, each piece takes this long.
    slow: Option<(Instant, Duration)>,
}

#[derive(Default)]
struct State {
    stations: BTreeMap<String, Station>,
    /// By the names of its two hosts, in alphabetical order.
    wires: BTreeMap<[String; 2], Wire>,
}

impl State {
    fn station(&mut self, host: &str) -> &mut Station {
        self.stations.entry(host.to_owned()).or_default()
    }

    fn wire(&mut self, one: &str, other: &str) -> &mut Wire {
        self.wires.entry([one.min(other).to_owned(), one.max(other).to_owned()]).or_default()
    }
}

/// The links between all hosts. Cheap to clone.
#[derive(Clone)]
pub(super) struct Network {
    state: Arc<Mutex<State>>,
    tasks: Tasks,
}

impl Network {
    pub(super) fn new(tasks: Tasks) -> Self {
        Self { state: Arc::default(), tasks }
    }

    /// Gives a host power, and returns the endpoint for its next agent.
    pub(super) fn attach(&self, host: &str, id: &str) -> Endpoint {
        let (sender, callers) = mpsc::channel(BACKLOG_MAX);
        let mut state = self.state.lock();
        let station = state.station(host);
        station.boots += u32::from(!station.has_power);
        station.has_power = true;
        station.agent = Some(sender);
        Endpoint {
            network: self.clone(),
            name: host.to_owned(),
            id: id.to_owned(),
            callers: callers.into(),
        }
    }

    pub(super) fn cut_power(&self, host: &str) {
        self.state.lock().station(host).has_power = false;
    }

    pub(super) fn cut(&self, one: &str, other: &str, until: Instant) {
        let mut state = self.state.lock();
        let wire = state.wire(one, other);
        wire.cut_until = wire.cut_until.max(Some(until));
    }

    pub(super) fn slow_down(&self, one: &str, other: &str, until: Instant, delay: Duration) {
        self.state.lock().wire(one, other).slow = Some((until, delay));
    }

    /// Whether any link of this host is cut or slow.
    pub(super) fn is_impaired(&self, host: &str) -> bool {
        let state = self.state.lock();
        let mut own = state.wires.iter().filter(|(ends, _)| ends.iter().any(|end| end == host));
        own.any(|(_, wire)| wire.cut_until.max(wire.slow.map(|slow| slow.0)) > Some(time::now()))
    }

    pub(super) fn heal(&self) {
        self.state.lock().wires.clear();
    }

    /// How long a piece takes from one host to the other. `None` if it doesn't arrive.
    fn delay(&self, from: &str, to: &str) -> Option<Duration> {
        let mut state = self.state.lock();
        let have_power = state.station(from).has_power && state.station(to).has_power;
        let wire = state.wire(from, to);
        if !have_power || wire.cut_until > Some(time::now()) {
            return None;
        }
        let slow = wire.slow.filter(|(until, _)| time::now() < *until);
        Some(slow.map_or(LATENCY, |(_, delay)| delay))
    }

    fn boots(&self, one: &str, other: &str) -> u32 {
        let mut state = self.state.lock();
        state.station(one).boots + state.station(other).boots
    }
}

/// One stream between two hosts.
struct Connection {
    network: Network,
    from: String,
    to: String,
    /// The boots of both hosts when it was opened.
    boots: u32,
}

impl Connection {
    async fn carry(self, near: DuplexStream, far: DuplexStream) {
        let (from_near, to_near) = tokio::io::split(near);
        let (from_far, to_far) = tokio::io::split(far);
        drop(tokio::try_join!(self.forward(from_near, to_far), self.forward(from_far, to_near)));
    }

    /// Carries one direction. The end of the stream has to cross the link as well.
    async fn forward(
        &self,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
    ) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            self.cross().await?;
            if length == 0 {
                return to.shutdown().await;
            }
            to.write_all(&buffer[..length]).await?;
        }
    }

    /// Waits until a piece has crossed the link.
    async fn cross(&self) -> io::Result<()> {
        let deadline = time::now() + STALL_MAX;
        sleep(self.network.delay(&self.from, &self.to).unwrap_or_default()).await;
        while self.network.delay(&self.from, &self.to).is_none() {
            if time::now() > deadline {
                return Err(io::ErrorKind::TimedOut.into());
            }
            sleep(RETRANSMISSION).await;
        }

        if self.network.boots(&self.from, &self.to) != self.boots {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

/// The network as one agent sees it. Its host refuses streams when this is dropped.
pub(super) struct Endpoint {
    network: Network,
    name: String,
    id: String,
    callers: tokio::sync::Mutex<mpsc::Receiver<Caller>>,
}

impl Endpoint {
    /// Sends a packet to a machine, and returns whether its kernel has answered.
    async fn knock(&self, host: &str) -> bool {
        let delay = self.network.delay(&self.name, host).map(|delay| delay * 2);
        let in_time = delay.filter(|delay| *delay < PATIENCE);
        sleep(in_time.unwrap_or(PATIENCE)).await;
        in_time.is_some() && self.network.delay(&self.name, host).is_some()
    }
}

impl Peers for Endpoint {
    fn connect<'a>(&'a self, host: &'a Machine) -> Boxed<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            if !self.knock(&host.name).await {
                return Err(io::ErrorKind::TimedOut.into());
            }

            let (at_caller, near) = duplex(BUFFER_BYTES);
            let (far, at_callee) = duplex(BUFFER_BYTES);
            let caller = Caller { id: self.id.clone(), stream: Box::new(at_callee) };
            let agent = self.network.state.lock().station(&host.name).agent.clone();
            if agent.is_none_or(|agent| agent.try_send(caller).is_err()) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }

            let connection = Connection {
                network: self.network.clone(),
                from: self.name.clone(),
                to: host.name.clone(),
                boots: self.network.boots(&self.name, &host.name),
            };
            self.network.tasks.spawn_until_shutdown(connection.carry(near, far));
            Ok(Box::new(at_caller) as Box<dyn Socket>)
        })
    }

    fn accept(&self) -> Boxed<'_, Caller> {
        Box::pin(async {
            match self.callers.lock().await.recv().await {
                Some(caller) => caller,
                None => std::future::pending().await,
            }
        })
    }

    fn probe<'a>(&'a self, host: &'a Machine) -> Boxed<'a, Probe> {
        Box::pin(async {
            if self.knock(&host.name).await { Probe::Answers } else { Probe::Silent }
        })
    }
}
