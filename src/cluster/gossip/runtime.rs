//! The environment of foca, which sends packets, sets timers and reports changes through
//! [`Runtime`].
//!
//! foca calls these functions while it handles a message or a timer. The functions collect
//! [`Output`]s for the caller. They also store what foca doesn't store: the current probe, the
//! suspects, and the round-trip times.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::model::Coordinate;
use foca::{Header, Message, Notification, Timer};
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::identity::{ACK, Identity};
use super::local_health::LocalHealth;
use super::packet;
use super::rumors::SharedState;
use super::suspicion::REFUSED_SUSPICION;
use super::timers::Timers;
use super::vivaldi::Vivaldi;

/// What the caller has to do.
#[derive(Debug)]
pub(super) enum Output {
    /// Send a packet.
    Packet(SocketAddr, Vec<u8>),
    /// Contact a member over TCP and pass the result to [`super::membership::Membership::checked`].
    /// There are three possible reasons: the member doesn't answer packets, it declared this member
    /// dead, or it has the same id as this member.
    Check(Identity),
    /// Wait until this other agent has stopped, then join again. The other agent has the same id as
    /// this member, and this member has yielded to it.
    JoinAfter(Identity),
}

/// The environment of foca.
pub(super) struct Runtime {
    shared: Arc<Mutex<SharedState>>,
    pub(super) timers: Timers,
    pub(super) health: LocalHealth,
    pub(super) vivaldi: Vivaldi,
    /// The hash that marks packets of this datacenter.
    pub(super) datacenter: u32,
    pub(super) now: Instant,
    /// The incarnation in the last packet of this member.
    pub(super) incarnation: u16,
    pub(super) probe: Option<Probe>,
    /// The sender's coordinate in the packet that foca handles at the moment.
    pub(super) coordinate: Option<Coordinate>,
    pub(super) suspects: BTreeMap<Uuid, Suspect>,
    pub(super) outputs: Vec<Output>,
}

/// The current probe, until it is answered.
pub(super) struct Probe {
    pub(super) target: Identity,
    pub(super) number: u8,
    sent: Instant,
    /// When the probe timed out and the TCP check began.
    pub(super) check_started: Option<Instant>,
    /// When the host of the target refused the TCP connection.
    pub(super) refused: Option<Instant>,
}

/// A member that foca suspects.
pub(super) struct Suspect {
    pub(super) identity: Identity,
    pub(super) incarnation: u16,
    /// When the last TCP check ended.
    pub(super) checked: Option<Instant>,
    /// Whether the end of the suspicion was postponed for a last TCP check.
    pub(super) last_check_started: bool,
}

impl Suspect {
    /// Whether this is the suspicion of the given identity and incarnation.
    pub(super) fn is(&self, identity: Identity, incarnation: u16) -> bool {
        self.identity == identity && self.incarnation == incarnation
    }
}

impl Runtime {
    pub(super) fn new(
        shared: Arc<Mutex<SharedState>>,
        datacenter: u32,
        now: Instant,
        seed: u64,
    ) -> Self {
        Self {
            shared,
            timers: Timers::default(),
            health: LocalHealth::default(),
            vivaldi: Vivaldi::new(seed),
            datacenter,
            now,
            incarnation: 0,
            probe: None,
            coordinate: None,
            suspects: BTreeMap::new(),
            outputs: Vec::new(),
        }
    }

    fn set_liveness(&self, identity: &Identity, alive: bool) {
        let mut shared = self.shared.lock();
        shared.table.set_liveness(*identity, alive, self.now);
        shared.changed = true;
    }

    /// Notes that this member took a new identity, because others no longer accept the old one.
    pub(super) fn rejoined(&mut self, identity: &Identity) {
        self.incarnation = 0;
        self.health.worsen();
        self.forget_probe();
        self.set_liveness(identity, true);
    }

    fn forget_probe(&mut self) {
        self.probe = None;
        self.timers.remove_probe();
    }

    /// Handles the answer to a probe. A direct answer also measures the round-trip time. An answer
    /// that another member forwarded only proves that the target is alive.
    fn acknowledged(&mut self, header: &Header<Identity>) {
        let (target, number) = match &header.message {
            Message::Ack(number) => (header.src, *number),
            Message::ForwardedAck { origin, probe_number } => (*origin, *probe_number),
            _ => return,
        };
        let is_answered = |probe: &mut Probe| probe.target == target && probe.number == number;
        let Some(probe) = self.probe.take_if(is_answered) else { return };
        self.timers.end_probe_timeout(self.now);
        if probe.check_started.is_some() {
            self.timers.end_probe(self.now);
        }
        if target != header.src {
            return;
        }
        self.health.improve();
        if let Some(coordinate) = self.coordinate.take() {
            self.vivaldi.update(target.id, &coordinate, self.now.duration_since(probe.sent));
        }
    }

    /// Handles the notification that foca has sent a packet.
    fn sent(&mut self, header: &Header<Identity>) {
        if header.src_incarnation > self.incarnation {
            self.health.worsen(); // others suspected this member, so it may be slow
        }
        self.incarnation = header.src_incarnation;
        if let Message::Ping(number) = header.message {
            let (target, sent) = (header.dst, self.now);
            self.probe = Some(Probe { target, number, sent, check_started: None, refused: None });
        }
    }

    /// Stores a suspicion and returns the time at which it will end. The suspicion starts with the
    /// timeout of the probe. The suspicion is short if the host refused the TCP connection.
    fn suspected(&mut self, identity: Identity, incarnation: u16, length: Duration) -> Instant {
        let probe = self.probe.take_if(|probe| probe.target == identity);
        let refused = probe.as_ref().and_then(|probe| probe.refused);
        let suspect =
            Suspect { identity, incarnation, checked: refused, last_check_started: false };
        self.suspects.insert(identity.id, suspect);
        if refused.is_some() {
            return self.now + self.health.scale(REFUSED_SUSPICION);
        }
        let start = probe.and_then(|probe| probe.check_started).unwrap_or(self.now);
        start + self.health.scale(length)
    }
}

impl foca::Runtime<Identity> for &mut Runtime {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        match notification {
            Notification::MemberUp(identity) => self.set_liveness(identity, true),
            Notification::MemberDown(identity) => self.set_liveness(identity, false),
            Notification::Rename(_, identity) => {
                let mut shared = self.shared.lock();
                shared.table.change_identity(*identity, self.now);
                shared.changed = true;
            }
            Notification::Rejoin(identity) => self.rejoined(identity),
            Notification::DataReceived(header) => self.acknowledged(header),
            Notification::DataSent(header) => self.sent(header),
            Notification::Idle | Notification::Defunct => self.forget_probe(),
            Notification::Active | Notification::ProbeFailed(..) => {}
        }
    }

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        let coordinate = (data.first() == Some(&ACK)).then(|| self.vivaldi.coordinate());
        let bytes = packet::swim(self.datacenter, data, coordinate.as_ref());
        self.outputs.push(Output::Packet(to.address, bytes));
    }

    fn submit_after(&mut self, timer: Timer<Identity>, after: Duration) {
        let due = match &timer {
            Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. } => {
                self.now + self.health.scale(after)
            }
            Timer::ChangeSuspectToDown { member_id, incarnation, .. } => {
                self.suspected(*member_id, *incarnation, after)
            }
            _ => self.now + after,
        };
        self.timers.push(due, timer);
    }
}
