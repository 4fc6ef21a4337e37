//! Rumors: messages that each member passes on to a few others when it receives them for the first
//! time, until all members have them. Profiles, forced leaves, user events and keyring requests are
//! sent in this way.
//!
//! foca transports rumors in packets of the failure detector ("custom broadcasts").
//! [`RumorHandler`] stores each rumor in the [`SharedState`] and returns to foca whether the rumor
//! is new. [`super::membership`] reads the rumors from the shared state.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use base::codec;
use base::limits::KEYRING_REQUESTS_SEEN_MAX;
use base::model::Event;
use foca::{BroadcastHandler, Invalidates};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::events::Events;
use super::identity::Identity;
use super::keyring::KeyringRequest;
use super::member_table::{ForcedLeave, MemberTable, Profile};

/// A message for all members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Rumor {
    /// A member published a new profile.
    Profile(Arc<Profile>),
    /// A failed member was forced to leave.
    ForcedLeave(ForcedLeave),
    /// A user event, with the Lamport clock of its sender.
    Event(u64, Box<Event>),
    /// A request that every member answers.
    KeyringRequest(KeyringRequest),
}

/// Identifies the subject of a rumor. A newer rumor replaces an unsent one with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RumorKey {
    Profile(Uuid),
    ForcedLeave(Uuid),
    Event(Uuid),
    KeyringRequest(u64),
}

impl Invalidates for RumorKey {
    fn invalidates(&self, other: &Self) -> bool {
        self == other
    }
}

/// What this member has received from others. [`RumorHandler`] updates this state while foca
/// handles a packet.
pub(super) struct SharedState {
    pub(super) table: MemberTable,
    pub(super) events: Events,
    /// Events that the agent has not taken yet.
    pub(super) new_events: Vec<Event>,
    /// Keyring requests that this member has not answered yet.
    pub(super) new_requests: Vec<KeyringRequest>,
    /// Whether the table changed.
    pub(super) changed: bool,
    /// The time of the current call. It is stored here because foca doesn't pass it to
    /// [`RumorHandler`].
    pub(super) now: Instant,
    /// The ids of the last keyring requests, oldest first.
    seen_requests: VecDeque<u64>,
    /// Whether an unreadable rumor was logged.
    logged_unreadable: bool,
}

impl SharedState {
    pub(super) fn new(table: MemberTable, now: Instant) -> Self {
        Self {
            table,
            events: Events::default(),
            new_events: Vec::new(),
            new_requests: Vec::new(),
            changed: true,
            now,
            seen_requests: VecDeque::new(),
            logged_unreadable: false,
        }
    }

    /// Stores events of another member, whose Lamport clock is `clock`.
    pub(super) fn receive_events(&mut self, events: &[Event], clock: u64) {
        let new = self.events.receive(events, clock, self.now);
        self.new_events.extend(new);
    }

    /// Stores a profile. Returns whether it is new.
    pub(super) fn update_profile(&mut self, profile: Arc<Profile>) -> bool {
        let is_new = self.table.update_profile(profile, self.now);
        self.changed |= is_new;
        is_new
    }

    /// Stores a forced leave. Returns whether it is new.
    pub(super) fn force_leave(&mut self, forced: ForcedLeave) -> bool {
        let is_new = self.table.force_leave(forced, self.now);
        self.changed |= is_new;
        is_new
    }

    /// Stores a rumor. If the rumor is new, returns its key, so that foca passes the rumor on.
    /// Otherwise returns `None`.
    fn receive(&mut self, rumor: Rumor) -> Option<RumorKey> {
        match rumor {
            Rumor::Profile(profile) => {
                let id = profile.id()?;
                self.update_profile(profile).then_some(RumorKey::Profile(id))
            }
            Rumor::ForcedLeave(forced) => {
                self.force_leave(forced).then_some(RumorKey::ForcedLeave(forced.id))
            }
            Rumor::Event(clock, event) => {
                let before = self.new_events.len();
                self.receive_events(std::slice::from_ref(&event), clock);
                (self.new_events.len() > before).then_some(RumorKey::Event(event.id))
            }
            Rumor::KeyringRequest(request) => {
                if self.seen_requests.contains(&request.id) {
                    return None;
                }
                if self.seen_requests.len() >= KEYRING_REQUESTS_SEEN_MAX {
                    self.seen_requests.pop_front();
                }
                self.seen_requests.push_back(request.id);
                let id = request.id;
                self.new_requests.push(request);
                Some(RumorKey::KeyringRequest(id))
            }
        }
    }
}

/// Handles the rumors that foca finds in packets, and those that this member adds.
pub(super) struct RumorHandler(pub(super) Arc<Mutex<SharedState>>);

impl BroadcastHandler<Identity> for RumorHandler {
    type Key = RumorKey;
    type Error = Infallible;

    fn receive_item(
        &mut self,
        data: &[u8],
        sender: Option<&Identity>,
    ) -> Result<Option<RumorKey>, Infallible> {
        let mut shared = self.0.lock();
        let is_received = sender.is_some();
        match codec::decode::<Rumor>(data) {
            // Only this member itself may change its profile.
            Ok(Rumor::Profile(it)) if is_received && shared.table.is_own_profile(&it) => Ok(None),
            Ok(rumor) => Ok(shared.receive(rumor)),
            Err(error) => {
                // A later version of this program may send rumors that this version can't decode.
                // Such rumors are not passed on.
                if !std::mem::replace(&mut shared.logged_unreadable, true) {
                    tracing::warn!(%error, "cannot read a message of another member; is it newer?");
                }
                Ok(None)
            }
        }
    }
}
