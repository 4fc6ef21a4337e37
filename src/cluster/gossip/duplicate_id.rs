//! What a member does when others report its own node id with a different [`Identity`].
//!
//! There are two cases:
//!
//! - The identity belongs to an earlier start of this member. Then this member takes a newer
//!   generation, which replaces that identity.
//! - The identity belongs to another living agent with the same id, for example after a machine was
//!   cloned. Then one of the two agents yields: it gives up the id and takes no part in the cluster
//!   until the other agent has stopped.
//!
//! A new member checks before it joins that no other agent has its id ([`super::admission`]). Two
//! agents with the same id can therefore only become members if they join at the same moment or on
//! two sides of a network partition, or if one of them was suspended for so long that it was
//! declared dead. The agent that joined first keeps the id. When one of the two agents calls the
//! other, the called agent decides, because the request contains the time at which the caller
//! joined.

use foca::{Header, Member as Seen, Message, State};
use tokio::time::Instant;

use super::identity::Identity;
use super::member_table::Profile;
use super::membership::Membership;
use super::merge::{ExchangeAnswer, ExchangeRequest};
use super::runtime::Output;
use super::suspicion::CheckResult;

/// The refusal that makes the caller yield. It is part of the protocol: [`is_joined_before`] compares this text.
pub(super) const JOINED_BEFORE: &str =
    "this node id is in use here, by an agent that joined before";
/// The refusal for a caller that keeps the id, because this agent yields.
const YIELDED: &str = "this agent leaves its node id to another one";

/// Whether a refusal of an exchange makes the caller yield. Members of all versions send only its text.
pub(super) fn is_joined_before(refusal: &str) -> bool {
    refusal == JOINED_BEFORE
}

/// A known member that has the same name or the same id as a new caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Duplicate {
    pub(super) identity: Identity,
    /// Why the caller is refused if this member is alive.
    pub(super) why: String,
}

impl Membership {
    /// Handles what the header of a packet says about the id of this member. Returns true if foca
    /// must not receive the packet.
    pub(super) fn is_about_own_id(&mut self, header: &Header<Identity>, now: Instant) -> bool {
        let me = self.identity();
        let of_id = header.src.id == me.id;
        if of_id {
            self.add_reports(&[Seen::alive(header.src)], now);
        } else if header.dst.id == me.id && header.dst.address == me.address && header.dst > me {
            // The clock of this host was set back: others still know a newer generation of this
            // member.
            self.add_reports(&[Seen::alive(header.dst)], now);
        } else if header.message == Message::TurnUndead {
            // The sender knows a newer identity with this id, or considers this member dead. A TCP
            // check finds out which of the two is true.
            if header.dst == me && self.reports.may_check(now) {
                self.runtime.outputs.push(Output::Check(header.src));
            }
            return true;
        }
        of_id
    }

    /// Stores what others report about the id of this member, and answers the reports that are due.
    pub(super) fn add_reports(&mut self, reports: &[Seen<Identity>], now: Instant) {
        let me = self.identity();
        for seen in reports {
            self.reports.add(seen, me);
        }
        self.answer_reports(now);
    }

    /// Answers the stored reports that are due.
    pub(super) fn answer_reports(&mut self, now: Instant) {
        if self.has_left() || self.yielded {
            return;
        }
        let me = self.identity();
        if let Some(incarnation) = self.reports.take_due_suspicion(now) {
            let suspicion = Seen::new(me, incarnation, State::Suspect);
            self.run_foca(now, |foca, runtime| {
                foca.apply_many(std::iter::once(suspicion), false, runtime)
            });
            if self.identity() == me {
                // This incarnation refutes the suspicion. It is also sent in the next exchanges,
                // because foca may have had no member to send it to.
                let above = incarnation.saturating_add(1);
                self.runtime.incarnation = self.runtime.incarnation.max(above);
            }
        }
        if let Some(report) = self.reports.take_due_report(now) {
            if report.down || report.identity.address == me.address {
                self.supersede(report.identity, now);
            } else {
                self.runtime.outputs.push(Output::Check(report.identity));
            }
        }
    }

    /// Gives this member a newer generation than that of a reported identity.
    fn supersede(&mut self, reported: Identity, now: Instant) {
        let me = self.identity();
        if reported < me {
            return; // this member already has a newer generation
        }
        let Some(generation) = reported.generation.checked_add(1) else {
            tracing::error!(%reported.address, "others report the highest possible generation");
            return;
        };
        if reported == me {
            tracing::warn!("others declared this member dead; it joins again");
        } else {
            let address = reported.address;
            tracing::warn!(%address, "others report a later start of this member; it joins again");
        }
        self.renew(generation, now);
        if reported.generation > me.generation {
            // Others may have a profile with the reported generation, and would treat that profile
            // as newer than the current one.
            self.change_profile(|me| me.generation = generation, now);
        }
    }

    /// Lets this member join again with a new generation.
    fn renew(&mut self, generation: u64, now: Instant) {
        let identity = Identity { generation, ..self.identity() };
        self.run_foca(now, |foca, runtime| {
            foca.change_identity(identity, &mut *runtime)?;
            runtime.rejoined(&identity);
            // This makes foca start probing again.
            foca.apply_many(std::iter::empty(), false, runtime)
        });
    }

    /// Handles the result of a TCP check of another agent with this member's id.
    pub(super) fn duplicate_checked(
        &mut self,
        duplicate: Identity,
        result: CheckResult,
        now: Instant,
    ) {
        if result == CheckResult::JoinedBefore {
            self.yield_id(duplicate, now);
        } else {
            self.supersede(duplicate, now);
        }
    }

    /// Decides whether this member or a caller with the same id keeps the id. Returns the refusal
    /// for the caller, or `None` if the caller is not another agent with this id.
    pub(super) fn resolve_duplicate(
        &mut self,
        request: &ExchangeRequest,
        now: Instant,
    ) -> Option<&'static str> {
        let (me, caller) = (self.identity(), request.from());
        let profile = request.own_profile()?;
        if caller.id != me.id || caller.address == me.address {
            return None;
        }
        if self.joined_before(profile, caller) {
            return Some(JOINED_BEFORE);
        }
        self.yield_id(caller, now);
        Some(YIELDED)
    }

    /// Whether this member must yield to a called agent that has the same id but accepted the call,
    /// as older versions do. `None` if the called agent is not another agent with this id.
    pub(super) fn must_yield_to(&self, answer: &ExchangeAnswer) -> Option<bool> {
        let (me, other) = (self.identity(), answer.from());
        if other.id != me.id || other.address == me.address {
            return None;
        }
        Some(answer.own_profile().is_some_and(|profile| !self.joined_before(profile, other)))
    }

    /// Whether this member joined before the agent `other`, which has the profile `profile`.
    fn joined_before(&self, profile: &Profile, other: Identity) -> bool {
        (self.joined_generation, self.identity().address)
            < (profile.member.generation, other.address)
    }

    /// Gives up the id to the other agent. This member then takes no part in the protocol until the
    /// other agent has stopped. This member doesn't announce that it leaves, because all members
    /// would apply the announcement to the other agent, which has the same id.
    fn yield_id(&mut self, other: Identity, now: Instant) {
        if self.yielded {
            return;
        }
        let address = other.address;
        tracing::warn!(%address, "another agent with this node id joined before: this one yields to it");
        let me = self.identity();
        let profile = Profile::clone(self.shared.lock().table.own_profile());
        *self = Self::new(me, profile, now, me.generation);
        self.yielded = true;
        self.runtime.outputs.push(Output::JoinAfter(other));
    }

    /// Lets this member join after it has waited for its id. The new generation is the current
    /// time, `millis`, and not the start time of the process, because generations show which agent
    /// joined first.
    pub(super) fn join_with_new_generation(&mut self, millis: u64, now: Instant) {
        tracing::info!("no other agent has this node id any more; this one joins");
        self.yielded = false;
        let generation = self.identity().generation.saturating_add(1).max(millis);
        self.renew(generation, now);
        self.change_profile(|me| me.generation = generation, now);
        self.joined_generation = generation;
    }

    /// The members that prevent a caller from joining if a check shows that they are alive: members
    /// with the caller's name, or a member with the caller's id that has another address and joined
    /// earlier.
    pub(super) fn possible_duplicates(&self, request: &ExchangeRequest) -> Vec<Duplicate> {
        let Some(profile) = request.own_profile() else { return Vec::new() };
        let caller = request.from();
        if caller.id == self.identity().id {
            return Vec::new(); // see `resolve_duplicate`
        }
        let shared = self.shared.lock();
        let known = shared.table.alive(caller.id);
        if let Some((identity, member)) = known {
            let elsewhere = identity.address != caller.address && caller > identity;
            let why = format!("its node id is that of {} at {}", member.name, identity.address);
            let joined_before = elsewhere && profile.member.generation > member.generation;
            return joined_before.then_some(Duplicate { identity, why }).into_iter().collect();
        }
        let named = shared.table.alive_named(&profile.member.name).into_iter();
        let duplicate = |identity: Identity| {
            let why = format!(
                "its name is that of another node, at {}; give it another node_name",
                identity.address
            );
            Duplicate { identity, why }
        };
        named.filter(|identity| identity.address != caller.address).map(duplicate).collect()
    }
}
