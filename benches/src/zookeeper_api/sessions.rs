//! Many sessions that lose their server at the same moment.
//!
//! The server is the leader, so the time includes an election. Each client owns an ephemeral node.
//! It tries another server at once, and after a failure it waits for up to a second, as the Java
//! client does.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;
use crate::deadline::with_timeout;
use crate::generator::Random;
use crate::zookeeper::{self, Connection, SESSION_TIMEOUT, Session};

/// Sessions that are opened at the same time.
const OPENERS: usize = 100;
/// A client that has found no server for this long fails the measurement.
const RECONNECT_TIMEOUT: Duration = Duration::from_mins(1);

/// What became of the sessions.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Seconds from the kill until the last surviving session had its final connection.
    pub(super) seconds: f64,
    /// The number of sessions that have ended.
    pub(super) ended: u32,
}

/// Opens `count` sessions at the leader, kills it, and follows them for twice their timeout.
pub(super) async fn kill_leader(cluster: &mut Cluster, count: u32) -> anyhow::Result<Outcome> {
    let leader = cluster.leader().await?;
    let others: Arc<[_]> = cluster.apis().into_iter().filter(|api| *api != leader).collect();
    let end = Arc::new(OnceLock::new());
    let mut clients = JoinSet::new();
    for first in (0..count).step_by(OPENERS) {
        let opening: JoinSet<_> =
            (first..count).take(OPENERS).map(|number| with_timeout(open(leader, number))).collect();
        for client in opening.join_all().await {
            let client = client.context("cannot open a session; is `ulimit -n` high enough?")?;
            clients.spawn(client.hold(Arc::clone(&others), Arc::clone(&end)));
        }
    }
    let killed = Instant::now();
    end.get_or_init(|| killed + SESSION_TIMEOUT * 2);
    cluster.kill(leader)?;
    let mut outcome = Outcome::default();
    for connected in clients.join_all().await {
        match connected? {
            Some(moment) => outcome.seconds = outcome.seconds.max((moment - killed).as_secs_f64()),
            None => outcome.ended += 1,
        }
    }
    Ok(outcome)
}

struct Client {
    connection: Connection,
    node: String,
    random: Random,
}

async fn open(api: SocketAddr, number: u32) -> anyhow::Result<Client> {
    let (mut connection, node) = (Connection::open(api).await?, format!("session-{number}"));
    connection.call(&zookeeper::create_ephemeral(&node)).await?;
    Ok(Client { connection, node, random: Random::new(number.into()) })
}

impl Client {
    /// Pings until `end`, and then reads its node. Returns the moment of its last connection, or
    /// `None` if the session has ended.
    async fn hold(
        mut self,
        others: Arc<[SocketAddr]>,
        end: Arc<OnceLock<Instant>>,
    ) -> anyhow::Result<Option<Instant>> {
        let mut connected = Instant::now();
        while end.get().is_none_or(|end| Instant::now() < *end) {
            if self.stays_connected().await {
                continue;
            }
            anyhow::ensure!(end.get().is_some(), "a connection was lost before the kill");
            let session = self.connection.session;
            drop(self.connection);
            let resumed =
                timeout(RECONNECT_TIMEOUT, reconnect(session, &others, &mut self.random)).await;
            let Some(connection) = resumed.context("a client finds no server")? else {
                return Ok(None);
            };
            (self.connection, connected) = (connection, Instant::now());
        }
        let read = async { Ok(self.connection.call(&zookeeper::get(&self.node)).await?) };
        Ok(with_timeout(read).await.is_ok().then_some(connected))
    }

    /// Waits for the time of the next ping, and returns whether it was answered.
    async fn stays_connected(&mut self) -> bool {
        let (third, ping) = (SESSION_TIMEOUT / 3, zookeeper::ping());
        timeout(third, self.connection.closed()).await.is_err()
            && matches!(timeout(third, self.connection.call(&ping)).await, Ok(Ok(_)))
    }
}

async fn reconnect(
    session: Session,
    others: &[SocketAddr],
    random: &mut Random,
) -> Option<Connection> {
    let mut turn = random.below(2) as usize;
    loop {
        let attempt = Connection::resume(others[turn % others.len()], session);
        if let Ok(Ok(resumed)) = timeout(SESSION_TIMEOUT / 3, attempt).await {
            return resumed;
        }
        turn += 1;
        sleep(Duration::from_millis(random.below(1_000).into())).await;
    }
}
