//! The messages that two members exchange over TCP, and how each member merges them into its own
//! state.
//!
//! An exchange has three messages: the caller sends a request, the called member replies, and the
//! caller sends the profiles that the called member lacks. With [`Scope::Everything`], both send
//! all that they know, which makes up for lost packets and brings new members up to date. With
//! [`Scope::Liveness`], they only send how they see each other, which is enough for a TCP check.
//! [`super::exchange`] transports the messages. memberlist calls this "push/pull".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::limits::{EXCHANGE_BYTES_MAX, MEMBERS_MAX, PROFILE_BYTES_MAX};
use base::model::Event;
use foca::{Member as Seen, State};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::identity::Identity;
use super::member_table::{ForcedLeave, Profile, ProfileVersion};
use super::membership::Membership;
use super::rumors::Rumor;

/// The version of the messages. Both members must use the same.
pub(super) const PROTOCOL: u16 = 1;
/// Maximum number of items from an exchange that this member passes on as rumors. If there are more
/// items, none of them is passed on, because such an exchange contains mainly what all other
/// members know.
const FORWARDED_MAX: usize = 256;

/// How one member sees another: identity, incarnation, and 0 for alive, 1 for suspect, 2 for down.
type View = (Identity, u16, u8);

/// The third part of a [`View`] for a dead member.
const DOWN: u8 = 2;

/// How much is exchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Scope {
    /// Everything that both members know.
    Everything,
    /// How the two members see each other.
    Liveness,
}

/// The first message of the caller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ExchangeRequest {
    pub(super) protocol: u16,
    pub(super) datacenter: String,
    /// The name of the caller, for log messages.
    pub(super) name: String,
    from: Identity,
    scope: Scope,
    views: Vec<View>,
    /// The versions of all profiles that the caller has.
    profile_versions: Vec<(Uuid, ProfileVersion)>,
    /// The profile of the caller, which the other member may lack, and that of a server that
    /// announces the id of the caller's cluster.
    profiles: Vec<Arc<Profile>>,
    forced_leaves: Vec<ForcedLeave>,
    events: Vec<Event>,
    event_clock: u64,
}

/// The reply of the called member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ExchangeReply {
    /// The called member refuses the exchange, for this reason.
    Refused(String),
    /// The called member has merged the request.
    Accepted(Box<ExchangeAnswer>),
}

/// What the called member knows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ExchangeAnswer {
    from: Identity,
    views: Vec<View>,
    /// Profiles that the caller lacks.
    profiles: Vec<Arc<Profile>>,
    /// The members whose profiles the called member lacks.
    wanted: Vec<Uuid>,
    forced_leaves: Vec<ForcedLeave>,
    events: Vec<Event>,
    event_clock: u64,
}

/// The last message of the caller: the wanted profiles.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WantedProfiles(pub(super) Vec<Arc<Profile>>);

impl ExchangeRequest {
    /// Creates a request that only asks how the other member sees the id of `me`. It contains
    /// neither a profile nor the current generation, so that it doesn't announce the sender to the
    /// cluster.
    pub(super) fn id_query(me: Identity, name: String, datacenter: String) -> Self {
        Self {
            protocol: PROTOCOL,
            datacenter,
            name,
            from: Identity { generation: 0, ..me },
            scope: Scope::Liveness,
            views: Vec::new(),
            profile_versions: Vec::new(),
            profiles: Vec::new(),
            forced_leaves: Vec::new(),
            events: Vec::new(),
            event_clock: 0,
        }
    }

    /// The caller.
    pub(super) fn from(&self) -> Identity {
        self.from
    }

    /// The profile of the caller. An [`ExchangeRequest::id_query`] has none.
    pub(super) fn own_profile(&self) -> Option<&Profile> {
        profile_of(self.from.id, &self.profiles)
    }

    /// The id of the caller's cluster, if the request contains it.
    pub(super) fn cluster(&self) -> Option<Uuid> {
        self.profiles.iter().find_map(|profile| profile.member.cluster())
    }
}

impl ExchangeAnswer {
    /// The called member.
    pub(super) fn from(&self) -> Identity {
        self.from
    }

    /// The profile of the called member.
    pub(super) fn own_profile(&self) -> Option<&Profile> {
        profile_of(self.from.id, &self.profiles)
    }

    /// A server that announces the id of the called member's cluster, if the answer contains one.
    pub(super) fn server_with_cluster(&self) -> Option<&Arc<Profile>> {
        self.profiles.iter().find(|profile| profile.member.cluster().is_some())
    }

    /// Size limit for the message with the wanted profiles, in bytes. It includes some bytes for
    /// the number of profiles.
    pub(super) fn wanted_bytes_max(&self) -> u32 {
        let bytes = self.wanted.len().saturating_mul(PROFILE_BYTES_MAX).saturating_add(16);
        u32::try_from(bytes).unwrap_or(u32::MAX).min(EXCHANGE_BYTES_MAX)
    }

    /// How the called member sees the member with this id, which may be the called member itself.
    /// `None` if the answer doesn't mention the id.
    pub(super) fn view_of(&self, id: Uuid) -> Option<Seen<Identity>> {
        self.views.iter().find(|(identity, _, _)| identity.id == id).map(|view| from_view(*view))
    }
}

/// The profile of a member, and that of a server of its cluster, unless they are the same.
fn with_server(own: Arc<Profile>, server: Option<Arc<Profile>>) -> Vec<Arc<Profile>> {
    let server = server.filter(|server| server.id() != own.id());
    std::iter::once(own).chain(server).collect()
}

fn profile_of(id: Uuid, profiles: &[Arc<Profile>]) -> Option<&Profile> {
    profiles.iter().map(Arc::as_ref).find(|profile| profile.id() == Some(id))
}

impl Membership {
    /// Creates the request for a call to another member. `target` is the id of that member, if it
    /// is known. In this case the request also contains how this member sees the target.
    pub(super) fn exchange_request(
        &self,
        scope: Scope,
        target: Option<Uuid>,
        now: Instant,
    ) -> ExchangeRequest {
        let views = self.views(scope, target);
        let server = self.announced_server(|server| Some(server.id) == target);
        let mut shared = self.shared.lock();
        let everything = scope == Scope::Everything;
        let own = Arc::clone(shared.table.own_profile());
        ExchangeRequest {
            protocol: PROTOCOL,
            datacenter: own.member.datacenter.clone(),
            name: own.member.name.clone(),
            from: self.identity(),
            scope,
            views,
            profile_versions: if everything { shared.table.profile_versions() } else { Vec::new() },
            profiles: with_server(own, server),
            forced_leaves: if everything { shared.table.forced_leaves() } else { Vec::new() },
            events: shared.events.recent(now),
            event_clock: shared.events.clock(),
        }
    }

    /// Merges the request of a caller and answers it.
    pub(super) fn answer_exchange(
        &mut self,
        request: ExchangeRequest,
        now: Instant,
    ) -> ExchangeReply {
        if let Err(why) = self.check_request(&request) {
            return ExchangeReply::Refused(why);
        }
        if let Some(refusal) = self.resolve_duplicate(&request, now) {
            return ExchangeReply::Refused(refusal.to_owned());
        }
        let caller = request.from;
        self.merge_profiles(request.profiles, now);
        self.merge_messages(&request.forced_leaves, &request.events, request.event_clock, now);
        self.merge_views(&request.views, true, now);
        self.gossip_now(now);
        let views = self.views(request.scope, Some(caller.id));
        let server = self.announced_server(|_| false);
        let mut shared = self.shared.lock();
        let theirs: BTreeMap<Uuid, ProfileVersion> = request.profile_versions.into_iter().collect();
        let ours: BTreeMap<Uuid, ProfileVersion> =
            shared.table.profile_versions().into_iter().collect();
        let newer =
            theirs.iter().filter(|(id, version)| ours.get(id).is_none_or(|it| it < version));
        let everything = request.scope == Scope::Everything;
        let profiles = if everything {
            shared.table.newer_than(&theirs)
        } else {
            with_server(Arc::clone(shared.table.own_profile()), server)
        };
        ExchangeReply::Accepted(Box::new(ExchangeAnswer {
            from: self.identity(),
            views,
            profiles,
            wanted: newer.map(|(id, _)| *id).collect(),
            forced_leaves: if everything { shared.table.forced_leaves() } else { Vec::new() },
            events: shared.events.recent(now),
            event_clock: shared.events.clock(),
        }))
    }

    /// Merges the answer of a called member. Returns the profiles that the called member wants.
    pub(super) fn merge_answer(&mut self, answer: ExchangeAnswer, now: Instant) -> WantedProfiles {
        if self.yielded {
            return WantedProfiles(Vec::new());
        }
        self.merge_profiles(answer.profiles, now);
        self.merge_messages(&answer.forced_leaves, &answer.events, answer.event_clock, now);
        let forward = answer.views.len() <= FORWARDED_MAX;
        self.merge_views(&answer.views, forward, now);
        self.gossip_now(now);
        let shared = self.shared.lock();
        let wanted = answer.wanted.iter().filter_map(|id| shared.table.profile(*id));
        WantedProfiles(wanted.take(MEMBERS_MAX).cloned().collect())
    }

    /// Merges the profiles that this member wanted from a caller.
    pub(super) fn merge_wanted(&mut self, wanted: WantedProfiles, now: Instant) {
        if self.yielded {
            return;
        }
        self.merge_profiles(wanted.0, now);
        self.gossip_now(now);
    }

    fn merge_profiles(&mut self, profiles: Vec<Arc<Profile>>, now: Instant) {
        let forward = profiles.len() <= FORWARDED_MAX;
        let me = self.identity().id;
        for profile in profiles.into_iter().filter(|profile| profile.id() != Some(me)) {
            if forward {
                self.add_rumor(&Rumor::Profile(profile), now);
            } else {
                let mut shared = self.shared.lock();
                shared.now = now;
                shared.update_profile(profile);
            }
        }
    }

    /// Merges the forced leaves and the user events of another member, whose Lamport clock is
    /// `clock`.
    fn merge_messages(
        &mut self,
        forced_leaves: &[ForcedLeave],
        events: &[Event],
        clock: u64,
        now: Instant,
    ) {
        let forward = forced_leaves.len() <= FORWARDED_MAX;
        for forced in forced_leaves.iter().filter(|_| forward) {
            self.add_rumor(&Rumor::ForcedLeave(*forced), now);
        }
        let mut shared = self.shared.lock();
        shared.now = now;
        for forced in forced_leaves.iter().take(MEMBERS_MAX).filter(|_| !forward) {
            shared.force_leave(*forced);
        }
        shared.receive_events(events, clock);
    }

    /// Merges how another member sees the cluster. If `forward` is true, changes are passed on.
    fn merge_views(&mut self, views: &[View], forward: bool, now: Instant) {
        let me = self.identity();
        let seen: Vec<Seen<Identity>> = {
            let shared = self.shared.lock();
            let fitting = views.iter().filter(|(who, _, _)| !shared.table.is_full_for(who.id));
            fitting.map(|view| from_view(*view)).collect()
        };
        let (own, seen): (Vec<_>, Vec<_>) = seen.into_iter().partition(|one| one.id().id == me.id);
        let down: Vec<Identity> =
            seen.iter().filter(|one| one.state() == State::Down).map(|one| *one.id()).collect();
        // A packet sent after leaving would announce this member as alive again.
        if !self.has_left() {
            // foca searches its whole list for each member that it receives. If there are many
            // members, foca therefore receives only the members that changed.
            let many = seen.len() > FORWARDED_MAX;
            let known = self.foca.iter_membership_state().filter(|_| many).map(to_view);
            let known: BTreeSet<View> = known.collect();
            let changed = seen.into_iter().filter(|seen| !known.contains(&to_view(seen)));
            self.run_foca(now, |foca, runtime| foca.apply_many(changed, forward, runtime));
        }
        let mut shared = self.shared.lock();
        for identity in down {
            // foca doesn't report members that died before this member joined.
            if !shared.table.has_liveness(identity.id) {
                shared.table.set_liveness(identity, false, now);
                shared.changed = true;
            }
        }
        drop(shared);
        self.add_reports(&own, now);
    }

    /// Checks whether this member may exchange anything with the caller.
    fn check_request(&self, request: &ExchangeRequest) -> Result<(), String> {
        if request.protocol != PROTOCOL {
            let theirs = request.protocol;
            return Err(format!(
                "gossip protocol {theirs} is not {PROTOCOL}: update the older one"
            ));
        }
        let (me, shared) = (self.identity(), self.shared.lock());
        // The caller knows another agent with the id of this member, at another address. It would
        // treat this member, which has not joined yet, as a restart of that agent.
        let in_use = |(seen, _, state): &View| {
            seen.id == me.id && seen.address != me.address && *state != DOWN
        };
        if self.yielded || (shared.table.is_alone() && request.views.iter().any(in_use)) {
            return Err("this agent has not joined: another one has its node id".to_owned());
        }
        let ours = &shared.table.own_profile().member.datacenter;
        if request.datacenter != *ours {
            return Err(format!(
                "the cluster is in datacenter {ours:?}, the joining agent in {:?}. Set datacenter = \
                 {ours:?} in that agent's configuration, and restart it",
                request.datacenter
            ));
        }
        if shared.table.is_full_for(request.from.id) {
            return Err(format!("this cluster has its maximum of {MEMBERS_MAX} members"));
        }
        Ok(())
    }

    /// How this member sees itself and the others. With the scope `Liveness`, the result contains
    /// only this member and `target`.
    fn views(&self, scope: Scope, target: Option<Uuid>) -> Vec<View> {
        let own = if self.has_left() { State::Down } else { State::Alive };
        let me = Seen::new(self.identity(), self.runtime.incarnation, own);
        let others = self.foca.iter_membership_state().filter(|seen| {
            scope == Scope::Everything || target.is_some_and(|target| seen.id().id == target)
        });
        std::iter::once(&me).chain(others).map(to_view).collect()
    }
}

fn to_view(seen: &Seen<Identity>) -> View {
    let state = match seen.state() {
        State::Alive => 0,
        State::Suspect => 1,
        State::Down => DOWN,
    };
    (*seen.id(), seen.incarnation(), state)
}

fn from_view((identity, incarnation, state): View) -> Seen<Identity> {
    let state = match state {
        0 => State::Alive,
        1 => State::Suspect,
        _ => State::Down,
    };
    Seen::new(identity, incarnation, state)
}
