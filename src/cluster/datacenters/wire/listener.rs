//! Accepts connections, and bounds what callers can use before they have proved anything.
//!
//! A new connection is never turned away. If there are too many, one of the address with the most is closed.
//! All handshakes share one task, so they use at most one processor.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use base::seal::RefusalLog;
use futures::StreamExt as _;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::error::WireError;
use super::handshake::Incoming;
use super::session::{Session, acceptor};
use super::shared::Shared;

/// Maximum number of handshakes at a time.
pub(super) const HANDSHAKES_MAX: usize = 256;
/// How long a handshake may take, with the decisions of both sides.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(15);
/// The pause after the system has refused a connection, usually because it has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The port for links.
pub(crate) struct Listener {
    socket: TcpListener,
    shared: Shared,
    tls: TlsAcceptor,
    /// By the order of their arrival.
    handshakes: Mutex<BTreeMap<u64, Handshake>>,
    refusals: RefusalLog<String>,
}

struct Handshake {
    source: IpAddr,
    has_spoken: bool,
    abort: AbortHandle,
}

impl Listener {
    pub(crate) fn new(socket: TcpListener, shared: Shared) -> Self {
        let tls = acceptor().expect("ring has Ed25519, and the system has randomness");
        Self { socket, shared, tls, handshakes: Mutex::default(), refusals: RefusalLog::default() }
    }

    /// Passes each caller to `decide`, whose future may be dropped at any time. Never returns.
    pub(crate) async fn run<F: Future<Output = ()>>(self, decide: impl Fn(Incoming) -> F) {
        let (listener, mut running) = (&self, FuturesUnordered::new());
        for number in 0..u64::MAX {
            // Both branches are cancel safe.
            let accepted = tokio::select! {
                biased;
                Some(()) = running.next() => continue,
                accepted = self.socket.accept() => accepted,
            };
            let Ok((socket, from)) = accepted else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            self.make_room();
            let (work, abort) = abortable(Box::pin(self.greet(number, socket, from.ip(), &decide)));
            let handshake = Handshake { source: source(from.ip()), has_spoken: false, abort };
            self.handshakes.lock().insert(number, handshake);
            running.push(async move {
                if timeout(HANDSHAKE_TIME_MAX, work).await.is_err() {
                    tracing::debug!(%from, "the handshake of a link has taken too long");
                }
                listener.handshakes.lock().remove(&number);
            });
        }
    }

    fn make_room(&self) {
        let mut handshakes = self.handshakes.lock();
        if handshakes.len() < HANDSHAKES_MAX {
            return;
        }
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        for handshake in handshakes.values() {
            *counts.entry(handshake.source).or_default() += 1;
        }
        let ranks = handshakes.iter().map(|(number, handshake)| {
            (Reverse(counts[&handshake.source]), handshake.has_spoken, *number)
        });
        if let Some(handshake) = ranks.min().and_then(|(.., number)| handshakes.remove(&number)) {
            handshake.abort.abort();
        }
    }

    async fn greet<F: Future<Output = ()>>(
        &self,
        number: u64,
        socket: TcpStream,
        from: IpAddr,
        decide: &impl Fn(Incoming) -> F,
    ) {
        match self.receive(number, socket).await {
            Ok(incoming) => decide(incoming).await,
            Err(WireError::Rejected(refusal)) => {
                if self.refusals.should_log(&from.to_string(), refusal.to_string()) {
                    tracing::warn!(%from, "refused a link from another datacenter: {refusal}");
                }
            }
            Err(error) => tracing::debug!(%from, %error, "the handshake of a link has failed"),
        }
    }

    async fn receive(&self, number: u64, socket: TcpStream) -> Result<Incoming, WireError> {
        socket.peek(&mut [0]).await?;
        self.handshakes.lock().entry(number).and_modify(|handshake| handshake.has_spoken = true);
        Incoming::receive(Session::accept(socket, &self.tls).await?, &self.shared).await
    }
}

/// With IPv6, one host usually has a whole network of 64 bits.
fn source(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}
