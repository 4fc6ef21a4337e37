//! Takes a copy out of the balancer, and gives its requests time to finish before it is stopped.
//!
//! Hosts don't acknowledge that they have followed the store, which would cost a write of each. Instead the
//! copy's own kernel shows when no more connections arrive, and which of them wait for an answer.
//!
//! The host waits up to 10 s for the servers, and then up to 2 s for the other hosts, or up to 6 s if the servers were slow. A host
//! that is slower than that can lose a request. If a request has followed the last answer within milliseconds, the kernel doesn't
//! show whether the connection is idle, so that connection delays the stop by 2 s.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use base::netlink::{Connection, Subsystem};
use base::netns::run_inside;
use base::sockets::{TcpConnection, accepted_connections, tcp_connections, tcp_listeners};
use base::time;
use fleet_types::Phase;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::observe::Observed;
use super::runtime::Docker;

/// How long the store may take to note that a copy leaves. Until then, other hosts still send requests to it.
/// An election of the servers fits into this time.
const STORE_MAX: Duration = Duration::from_secs(10);
/// The least time for the other hosts to follow the store.
const FOLLOW_MIN: Duration = Duration::from_millis(400);
/// In an overloaded fleet they need longer. They get this many times as long as the store has taken.
const FOLLOW_FACTOR: u32 = 8;
/// The most time that they get so.
const OVERLOADED_FOLLOW_MAX: Duration = Duration::from_secs(6);
/// For how long new connections prolong the wait. Clients that know the copy's own address never stop connecting.
const FOLLOW_MAX: Duration = Duration::from_secs(2);
/// After this time without a new connection, no more is expected.
const QUIET: Duration = Duration::from_millis(250);
/// The longest pause within an answer.
const ANSWER_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A client that has spoken last, but longer ago than this and the grace period, expects no answer.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The kernel's clock ticks every few milliseconds. If both sides have last spoken within one tick, the
/// connection may be idle or not, and gets this time.
const UNDECIDED_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(50);

/// Keeps a copy out of the balancer as long as it exists, and then until the container is inspected again. So a
/// copy returns if its stop fails.
pub(super) struct Absence<'a> {
    docker: &'a Docker,
    id: String,
}

impl Drop for Absence<'_> {
    fn drop(&mut self) {
        self.docker.cache.lock().end_absence(&self.id);
        self.docker.touch(Some(&self.id));
    }
}

impl Docker {
    /// Returns when a container may be stopped. That is at once if no other copy could take over.
    pub(super) async fn leave(&self, observed: &Observed, grace: Duration) -> Option<Absence<'_>> {
        let (overlay, copy) = (self.options.overlay.as_ref()?, observed.wiring.copy.as_ref()?);
        let (container, id) = (&observed.container, observed.container.report.id.clone());
        {
            let mut cache = self.cache.lock();
            if !cache.is_complete || !cache.containers.contains_key(&id) {
                return None;
            }
            cache.serving.leaving.insert(id.clone());
            self.announce(&cache);
        }
        let absence = Absence { docker: self, id };
        // A singleton has no other copy, and its lease may be about to end.
        if container.is_singleton || container.report.phase != Phase::Running || grace.is_zero() {
            return Some(absence);
        }
        let finished = async {
            let (ids, began) = (std::slice::from_ref(&absence.id), time::now());
            if timeout(STORE_MAX, overlay.copy_stored(ids)).await.is_err() {
                return;
            }
            let sockets = &observed.wiring.sockets;
            let least = (began.elapsed() * FOLLOW_FACTOR).clamp(FOLLOW_MIN, OVERLOADED_FOLLOW_MAX);
            drop(timeout(FOLLOW_MAX.max(least), no_more_connections(sockets, least)).await);
            let Some(sandbox) = &copy.sandbox else { return };
            if let Ok(Err(error)) = timeout(grace, finish(sandbox, sockets, grace)).await {
                tracing::debug!(%error, container.instance, "cannot wait for open requests");
            }
        };
        tokio::select! {
            () = finished => {}
            () = overlay.irreplaceable(&absence.id) => {}
        }
        Some(absence)
    }
}

async fn no_more_connections(sockets: &Path, least: Duration) {
    let (mut count, mut until) = (accepted_connections(sockets), time::now() + least);
    while time::now() < until {
        sleep(PAUSE).await;
        let before = std::mem::replace(&mut count, accepted_connections(sockets));
        if count != before {
            until = until.max(time::now() + QUIET);
        }
    }
}

/// Returns when the requests that are open now have their answers.
async fn finish(sandbox: &Path, sockets: &Path, grace: Duration) -> io::Result<()> {
    let open = async { Connection::open(Subsystem::Sockets) };
    let (mut kernel, sockets) = (run_inside(sandbox.to_owned(), open).await??, sockets.to_owned());
    let ports = spawn_blocking(move || tcp_listeners(&sockets)).await?;
    let mut first = None::<BTreeMap<_, _>>;
    loop {
        let read = move || tcp_connections(&mut kernel).map(|all| (kernel, all));
        let all;
        (kernel, all) = spawn_blocking(read).await??;
        let first = first.get_or_insert_with(|| {
            all.iter()
                .filter(|connection| ports.contains(&connection.port))
                .map(|connection| (connection.id, *connection))
                .collect()
        });
        if !all.iter().any(|now| first.get(&now.id).is_some_and(|first| is_busy(first, now, grace)))
        {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

/// Whether a connection still works on the request that it had at the `first` look. This knows no protocol:
/// a client that has spoken last waits for an answer.
fn is_busy(first: &TcpConnection, now: &TcpConnection, grace: Duration) -> bool {
    // A connection that goes on with further requests would never be free.
    let has_moved_on = now.sent > first.sent && now.received > first.received;
    let waits = now.received > 0 && (now.since_received < now.since_sent || now.sent == 0);
    let is_answering = now.unsent > 0 || now.sent > 0 && now.since_sent < ANSWER_PAUSE_MAX;
    let may_wait = now.received > 0
        && now.since_received == now.since_sent
        && now.since_received < UNDECIDED_MAX;
    !has_moved_on && (is_answering || may_wait || waits && now.since_received < grace.max(WAIT_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_with_an_open_request_is_busy() {
        let connection = |(received, sent, since_received, since_sent)| TcpConnection {
            received,
            sent,
            since_received: Duration::from_millis(since_received),
            since_sent: Duration::from_millis(since_sent),
            ..TcpConnection::default()
        };
        for (case, now, expected) in [
            ("a slow request", (100, 500, 900, 4000), true),
            ("an upload", (9000, 500, 1, 4000), true),
            ("a download", (100, 9000, 900, 1), true),
            ("kept alive after its answer", (100, 900, 1900, 1400), false),
            ("a stream", (100, 900, 5000, 500), true),
            ("a request right after an answer", (100, 500, 1900, 1900), true),
            ("an answer right after a request", (100, 500, 2000, 2000), false),
            ("opened in advance", (0, 0, 900, 900), false),
            ("further requests", (200, 900, 1, 5), false),
            ("a client that never expects an answer", (100, 500, 60_000, 90_000), false),
        ] {
            assert_eq!(
                is_busy(&connection((100, 500, 0, 0)), &connection(now), Duration::from_secs(10)),
                expected,
                "{case}"
            );
        }
    }
}
