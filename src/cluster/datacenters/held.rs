//! A connection that this server holds, and the announcements on it.

use std::sync::Arc;
use std::time::Duration;

use base::model::Unavailable;
use base::{codec, time};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::announcement::{Announcement, Directory, Reachability};
use crate::bounds::Bounds;
use crate::handshake::Contact;
use crate::limits::{CONNECTIONS_MAX, REQUEST_TIME_MAX};
use crate::messages::{Failure, LinkMessage, Outcome, decode_answer, to_json};
use crate::records::Link;
use crate::routes::{Offer, Way};
use crate::state::Inner;
use crate::takeover;
use crate::wire::{CallError, Connection, Driver, Refusal, WireError};

/// The shortest time between two announcements of one kind. It also limits the writes that they cause here.
const ANNOUNCE_PAUSE: Duration = Duration::from_millis(200);
/// How often the round trips to other datacenters are announced.
const ROUND_TRIP_PERIOD: Duration = Duration::from_secs(2);
/// How often an unchanged directory is announced. Another connection may have overwritten it.
const DIRECTORY_PERIOD: Duration = Duration::from_secs(15);
/// How long a replaced connection stays open, so that all servers of both sides have stopped using it.
const DRAIN: Duration = Duration::from_secs(2);
/// Maximum number of announcements that are handled at the same time.
const ANNOUNCEMENTS_MAX: usize = 8;

pub(crate) struct Held {
    pub(crate) way: Way,
    pub(crate) key: String,
    pub(crate) connection: Connection,
    pub(crate) sent: Bounds,
    pub(crate) received: Bounds,
    pub(crate) announcements: Bounds,
    is_outbound: bool,
    address: String,
    /// `None` until the other side has stored the link, and answers calls.
    reachability: Mutex<Option<Reachability>>,
    surplus_since: Mutex<Option<Instant>>,
    /// When the next directory may be stored. It is locked while one is.
    next_directory: tokio::sync::Mutex<Instant>,
}

impl Held {
    /// `None` if the other side doesn't answer.
    pub(crate) fn offer(&self, is_yielding: bool) -> Option<Offer> {
        if self.connection.is_suspect() {
            return None;
        }
        let theirs = self.reachability.lock().clone()?;
        Some(Offer {
            way: self.way.clone(),
            is_yielding: is_yielding || theirs.is_yielding,
            round_trip: self.connection.round_trip(),
            is_outbound: self.is_outbound,
            address: self.address.clone(),
            paths: theirs.paths,
        })
    }

    /// Whether closing could leave the outcome of a write unknown.
    pub(crate) fn is_busy(&self) -> bool {
        self.sent.is_busy() || self.received.is_busy()
    }

    pub(crate) fn close_if_replaced(&self, used: Option<&Offer>, is_yielding: bool) {
        let both = self.offer(is_yielding).zip(used);
        let is_surplus = both.is_some_and(|(own, used)| takeover::is_surplus(&own, used));
        let mut since = self.surplus_since.lock();
        *since = since.or(Some(time::now())).filter(|_| is_surplus);
        if since.is_some_and(|since| since.elapsed() >= DRAIN) && !self.is_busy() {
            self.connection.close(Some(Refusal::Duplicate));
        }
    }

    pub(crate) async fn send(&self, message: &LinkMessage) -> Outcome {
        let error = match self.connection.call(codec::to_bytes(message)).await {
            Ok(answer) => return decode_answer(&answer)?,
            Err(error) => error,
        };
        Err(match error {
            CallError::NotSent => Failure::NotSent,
            CallError::Unknown => Failure::Lost,
            CallError::Busy => {
                Unavailable::TooMany("requests between datacenters".to_owned()).into()
            }
            CallError::TooLarge => {
                Unavailable::NotApplied("the request is too large for a link".to_owned()).into()
            }
        })
    }

    /// Returns whether the other side has taken it.
    pub(crate) async fn announce(&self, announcement: &Announcement) -> bool {
        let message = LinkMessage::Announce(to_json(announcement));
        matches!(timeout(REQUEST_TIME_MAX, self.send(&message)).await, Ok(Ok(_)))
    }
}

impl Inner {
    /// Runs a connection until it closes.
    pub(crate) fn hold(
        self: &Arc<Self>,
        contact: Contact,
        connection: Connection,
        driver: Driver,
    ) -> Arc<Held> {
        let holder = self.options.node.clone();
        let held = Arc::new(Held {
            way: Way { holder, link: contact.name, number: contact.greeting.number },
            key: contact.key,
            connection,
            sent: Bounds::default(),
            received: Bounds::default(),
            announcements: Bounds::new(ANNOUNCEMENTS_MAX, 0),
            is_outbound: contact.dialled.is_some(),
            address: contact.address,
            reachability: Mutex::default(),
            surplus_since: Mutex::default(),
            next_directory: tokio::sync::Mutex::new(time::now()),
        });
        let mut state = self.state.lock();
        state.held.push(Arc::clone(&held));
        let same_link = state.held.iter().filter(|other| other.way.link == held.way.link);
        for oldest in same_link.rev().skip(CONNECTIONS_MAX) {
            oldest.connection.close(Some(Refusal::Duplicate));
        }
        drop(state);
        self.update();
        self.tasks.spawn_until_shutdown(Box::pin(Arc::clone(self).run(Arc::clone(&held), driver)));
        held
    }

    async fn run(self: Arc<Self>, held: Arc<Held>, driver: Driver) {
        let answer = |message: Bytes| {
            let (inner, held) = (Arc::clone(&self), Arc::clone(&held));
            async move { codec::to_bytes(&inner.serve(&held, message).await) }
        };
        let cause = tokio::select! {
            cause = driver.run(answer) => cause,
            () = self.announce_reachability(&held) => return,
            () = self.announce_directory(&held) => return,
        };
        self.update();
        let name = &held.way.link;
        self.note_problem(name, format!("{}: {cause}", held.address));
        if matches!(cause, WireError::Refused(Refusal::Unlinked))
            && let Err(error) = self.edit_link(name, &held.key, |link| link.is_refused = true).await
        {
            tracing::warn!(datacenter = name, %error, "cannot store that the other side has unlinked");
        }
    }

    /// Never returns.
    async fn announce_reachability(&self, held: &Held) {
        let (mut sent, mut due) = (Reachability::default(), time::now());
        loop {
            let current = self.reachability(&held.way.link);
            if !current.is_like(&sent) || time::now() >= due {
                let reachability = Some(current.clone());
                if held.announce(&Announcement { reachability, directory: None }).await {
                    (sent, due) = (current, time::now() + ROUND_TRIP_PERIOD);
                }
            }
            sleep(ANNOUNCE_PAUSE).await;
        }
    }

    /// Never returns. The other side may wait for a leader here, which must not delay the reachability.
    async fn announce_directory(&self, held: &Held) {
        let (mut sent, mut due) = (None, time::now());
        loop {
            sleep(ANNOUNCE_PAUSE).await;
            let sources = Some((self.records().index, self.wan_servers()));
            if sources != sent || time::now() >= due {
                let directory = Some(self.directory(&held.way.link));
                if held.announce(&Announcement { directory, reachability: None }).await {
                    (sent, due) = (sources, time::now() + DIRECTORY_PERIOD);
                }
            }
        }
    }

    pub(crate) fn announcement(&self, receiver: &str) -> Announcement {
        Announcement {
            directory: Some(self.directory(receiver)),
            reachability: Some(self.reachability(receiver)),
        }
    }

    fn directory(&self, receiver: &str) -> Directory {
        self.records().topology.directory(receiver, self.wan_servers())
    }

    fn reachability(&self, receiver: &str) -> Reachability {
        let state = self.state.lock();
        let paths = state.sites.iter().filter_map(|(name, site)| {
            let path = &site.route.as_ref().filter(|_| site.lost.is_none())?.path;
            let is_useful = name != receiver && path.via.iter().all(|hop| hop != receiver);
            is_useful.then(|| (name.clone(), path.clone()))
        });
        Reachability { is_yielding: state.is_yielding, paths: paths.collect() }
    }

    pub(crate) async fn receive_announcement(
        &self,
        held: &Held,
        json: &[u8],
    ) -> Result<(), Failure> {
        let name = &held.way.link;
        let announcement = Announcement::parse(name, json).ok_or(Failure::NotSent)?;
        if let Some(reachability) = announcement.reachability {
            let is_first = held.reachability.lock().replace(reachability).is_none();
            if is_first {
                self.update();
            }
        }
        let Some(directory) = announcement.directory else { return Ok(()) };
        let mut next = held.next_directory.lock().await;
        sleep_until(*next).await;
        *next = time::now() + ANNOUNCE_PAUSE;
        // A server that is cut off reports all others as failed, so it counts only if there is no other.
        let is_yielding = held.offer(false).is_some_and(|offer| offer.is_yielding);
        if is_yielding && self.state.lock().used.get(name).is_some_and(|used| used.way != held.way)
        {
            return Ok(());
        }
        let edit =
            |link: &mut Link| link.set_directory(&directory, self.records().topology.next_rank());
        self.edit_link(name, &held.key, edit).await.map_err(|_unavailable| Failure::NotSent)
    }
}
