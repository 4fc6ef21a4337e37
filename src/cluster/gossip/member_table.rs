//! All members that this member knows, with the current status of each.
//!
//! The table merges data from two sources. Liveness comes from the failure detector. The profile
//! (name, addresses, tags) comes from the member itself. Liveness and profiles are sent separately,
//! so that packets of the failure detector need only a few dozen bytes per member, and a changed
//! tag doesn't look like news about liveness. If the profile of a member is missing, this member
//! asks that member for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::codec;
use base::limits::{MEMBERS_MAX, PROFILE_BYTES_MAX};
use base::model::{Member, MemberList, MemberStatus};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use super::identity::Identity;

/// What a member publishes about itself. A newer profile replaces an older one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Profile {
    /// Grows with each change within a generation.
    pub(super) revision: u32,
    /// The member as it describes itself. Its status is `Left` after it left, otherwise `Alive`.
    /// Member lists share this value and copy it only if the current status or generation differs,
    /// because a cluster may have thousands of members.
    pub(super) member: Arc<Member>,
}

/// The generation of the member and the revision of its profile.
pub(super) type ProfileVersion = (u64, u32);

/// A message that declares that a failed member has left, like Consul's `force-leave`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ForcedLeave {
    pub(super) id: Uuid,
    /// The newest generation that this message applies to. If the agent starts again later, it is a
    /// member again.
    pub(super) generation: u64,
    /// Whether the member is hidden from lists.
    pub(super) prune: bool,
}

/// All known members by id, including this one.
pub(super) struct MemberTable {
    me: Uuid,
    entries: BTreeMap<Uuid, Entry>,
}

/// What is known about one member.
#[derive(Default)]
struct Entry {
    profile: Option<Arc<Profile>>,
    liveness: Option<Liveness>,
    /// Boxed, because few members were forced to leave, and the table has thousands of entries.
    forced_leave: Option<Box<ForcedLeave>>,
    /// When the member failed or left.
    gone_since: Option<Instant>,
    /// The member with its current status, as readers see it.
    member: Option<Arc<Member>>,
}

/// What the failure detector reports about a member.
#[derive(Clone, Copy)]
struct Liveness {
    identity: Identity,
    alive: bool,
}

impl Profile {
    pub(super) fn version(&self) -> ProfileVersion {
        (self.member.generation, self.revision)
    }

    /// The id of the member; `None` if it is not a UUID.
    pub(super) fn id(&self) -> Option<Uuid> {
        Uuid::parse_str(&self.member.id).ok()
    }

    /// Whether the profile is short enough for a packet.
    pub(super) fn fits(&self) -> bool {
        codec::encode(self).len() <= PROFILE_BYTES_MAX
    }
}

impl MemberTable {
    /// Creates a table that holds only this member.
    pub(super) fn new(me: Identity, profile: Profile, now: Instant) -> Self {
        let mut table = Self { me: me.id, entries: BTreeMap::new() };
        table.update_profile(Arc::new(profile), now);
        table.set_liveness(me, true, now);
        table
    }

    /// The profile of this member.
    pub(super) fn own_profile(&self) -> &Arc<Profile> {
        let own = self.entries.get(&self.me).and_then(|entry| entry.profile.as_ref());
        own.expect("the table always holds the profile of this member")
    }

    /// The profile of a server that announces the id of its cluster: this member, or else any
    /// living one that is not `excluded`.
    pub(super) fn server_with_cluster(
        &self,
        excluded: impl Fn(&Identity) -> bool,
    ) -> Option<&Arc<Profile>> {
        let others = self.entries.values().filter(|entry| {
            entry.liveness.is_some_and(|known| known.alive && !excluded(&known.identity))
        });
        let others = others.filter_map(|entry| entry.profile.as_ref());
        let mut all = std::iter::once(self.own_profile()).chain(others);
        all.find(|profile| profile.member.is_server() && profile.member.cluster().is_some())
    }

    /// Whether this member knows no other member.
    pub(super) fn is_alone(&self) -> bool {
        self.entries.len() < 2
    }

    /// The identity and the description of a member. `None` if the member's profile is missing, or
    /// if the member is not alive according to the failure detector.
    pub(super) fn alive(&self, id: Uuid) -> Option<(Identity, &Arc<Member>)> {
        let entry = self.entries.get(&id)?;
        let liveness = entry.liveness.filter(|liveness| liveness.alive)?;
        Some((liveness.identity, entry.member.as_ref()?))
    }

    /// The living members with this name, ignoring case. This function copies no member, because
    /// thousands of new members may call at the same time.
    pub(super) fn alive_named(&self, name: &str) -> Vec<Identity> {
        let alive = self.entries.values().filter(|entry| {
            let member = entry.member.as_ref();
            member.is_some_and(|member| {
                member.status == MemberStatus::Alive && member.name.eq_ignore_ascii_case(name)
            })
        });
        alive.filter_map(|entry| entry.liveness).map(|liveness| liveness.identity).collect()
    }

    /// Whether a profile has the id of this member.
    pub(super) fn is_own_profile(&self, profile: &Profile) -> bool {
        profile.id() == Some(self.me)
    }

    /// Stores a profile if it is valid and newer than the known one. Returns whether it was stored.
    pub(super) fn update_profile(&mut self, profile: Arc<Profile>, now: Instant) -> bool {
        let Some(id) = profile.id() else { return false };
        if !profile.fits() || self.is_full_for(id) {
            return false;
        }
        let entry = self.entries.entry(id).or_default();
        if entry.profile.as_ref().is_some_and(|known| known.version() >= profile.version()) {
            return false;
        }
        entry.profile = Some(profile);
        entry.refresh(now);
        true
    }

    /// Stores what the failure detector reports about a member.
    pub(super) fn set_liveness(&mut self, identity: Identity, alive: bool, now: Instant) {
        if self.is_full_for(identity.id) {
            return;
        }
        let entry = self.entries.entry(identity.id).or_default();
        if entry.liveness.is_none_or(|known| known.identity <= identity) {
            entry.liveness = Some(Liveness { identity, alive });
            entry.refresh(now);
        }
    }

    /// Notes that a member has a new identity. Its liveness doesn't change.
    pub(super) fn change_identity(&mut self, identity: Identity, now: Instant) {
        let known = self.entries.get(&identity.id).and_then(|entry| entry.liveness);
        self.set_liveness(identity, known.is_some_and(|liveness| liveness.alive), now);
    }

    /// Stores that a member was forced to leave. Returns whether this information is new.
    pub(super) fn force_leave(&mut self, forced: ForcedLeave, now: Instant) -> bool {
        if forced.id == self.me {
            return false; // this member is alive, which others learn from its packets
        }
        let Some(entry) = self.entries.get_mut(&forced.id) else { return false };
        let is_new = entry.forced_leave.as_ref().is_none_or(|known| {
            (known.generation, known.prune) < (forced.generation, forced.prune)
        });
        if is_new {
            entry.forced_leave = Some(Box::new(forced));
            entry.refresh(now);
        }
        is_new
    }

    /// Creates the messages for a forced leave: one for each member with this name that is not
    /// alive.
    pub(super) fn force_leave_by_name(&self, name: &str, prune: bool) -> Vec<ForcedLeave> {
        let gone = self.entries.iter().filter(|(id, entry)| {
            let member = entry.member.as_ref();
            **id != self.me
                && member.is_some_and(|member| {
                    member.name == name && member.status != MemberStatus::Alive
                })
        });
        gone.map(|(id, entry)| ForcedLeave { id: *id, generation: entry.generation(), prune })
            .collect()
    }

    /// Whether a known member has this name.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.entries.values().filter_map(|entry| entry.member.as_ref()).any(|m| m.name == name)
    }

    /// Whether the failure detector has reported anything about a member.
    pub(super) fn has_liveness(&self, id: Uuid) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.liveness.is_some())
    }

    /// Whether a member is alive according to the failure detector.
    #[cfg(test)]
    pub(super) fn is_alive(&self, id: Uuid) -> Option<bool> {
        self.entries.get(&id).and_then(|entry| entry.liveness).map(|liveness| liveness.alive)
    }

    /// Living members whose profile has not arrived.
    pub(super) fn without_profile(&self) -> Vec<Identity> {
        let entries = self.entries.values().filter(|entry| entry.profile.is_none());
        let alive = entries.filter_map(|entry| entry.liveness).filter(|liveness| liveness.alive);
        alive.map(|liveness| liveness.identity).collect()
    }

    /// Whether there is no space for this member: the table is full and doesn't contain it yet.
    pub(super) fn is_full_for(&self, id: Uuid) -> bool {
        self.entries.len() >= MEMBERS_MAX && !self.entries.contains_key(&id)
    }

    /// The newest known profile of a member.
    pub(super) fn profile(&self, id: Uuid) -> Option<&Arc<Profile>> {
        self.entries.get(&id).and_then(|entry| entry.profile.as_ref())
    }

    /// The versions of all known profiles.
    pub(super) fn profile_versions(&self) -> Vec<(Uuid, ProfileVersion)> {
        let entries = self.entries.iter();
        entries.filter_map(|(id, entry)| Some((*id, entry.profile.as_ref()?.version()))).collect()
    }

    /// The known profiles that are newer than their version in `versions`, or missing there.
    pub(super) fn newer_than(
        &self,
        versions: &BTreeMap<Uuid, ProfileVersion>,
    ) -> Vec<Arc<Profile>> {
        let known =
            self.entries.iter().filter_map(|(id, entry)| Some((id, entry.profile.as_ref()?)));
        let newer = known.filter(|(id, profile)| {
            versions.get(id).is_none_or(|version| *version < profile.version())
        });
        newer.map(|(_, profile)| Arc::clone(profile)).collect()
    }

    /// All known messages about forced leaves.
    pub(super) fn forced_leaves(&self) -> Vec<ForcedLeave> {
        self.entries.values().filter_map(|entry| entry.forced_leave.as_deref().copied()).collect()
    }

    /// All members with a known status, sorted by name. Members that were forced to leave have the
    /// status `Left`.
    pub(super) fn all(&self) -> MemberList {
        let members = self.entries.values().filter_map(|entry| entry.member.clone());
        sorted_by_name(members.collect())
    }

    /// Like [`MemberTable::all`], but without pruned members.
    pub(super) fn visible(&self) -> MemberList {
        let entries = self.entries.values().filter(|entry| !entry.is_pruned());
        sorted_by_name(entries.filter_map(|entry| entry.member.clone()).collect())
    }

    /// Removes members that failed at least `failed` ago, and members that left at least `left`
    /// ago. Returns the ids of the removed members.
    pub(super) fn reap(&mut self, failed: Duration, left: Duration, now: Instant) -> Vec<Uuid> {
        let is_over = |entry: &Entry| {
            let status = entry.member.as_ref().map(|member| member.status);
            let after = if status == Some(MemberStatus::Failed) { failed } else { left };
            entry.gone_since.is_some_and(|since| now.duration_since(since) >= after)
        };
        let gone = self.entries.iter().filter(|(id, entry)| **id != self.me && is_over(entry));
        let gone: Vec<Uuid> = gone.map(|(id, _)| *id).collect();
        for id in &gone {
            self.entries.remove(id);
        }
        gone
    }
}

impl Entry {
    /// The newest known generation of the member.
    fn generation(&self) -> u64 {
        let profile = self.profile.as_ref().map_or(0, |profile| profile.member.generation);
        self.liveness.map_or(0, |liveness| liveness.identity.generation).max(profile)
    }

    /// The status that follows from the profile and the liveness; `None` if they are not known yet.
    fn status(&self) -> Option<MemberStatus> {
        let profile = self.profile.as_ref()?;
        let newer = self.liveness.filter(|it| it.identity.generation > profile.member.generation);
        if profile.member.status == MemberStatus::Left && !newer.is_some_and(|it| it.alive) {
            return Some(MemberStatus::Left);
        }
        match self.liveness? {
            Liveness { alive: true, .. } => Some(MemberStatus::Alive),
            Liveness { alive: false, .. } if self.was_forced_to_leave() => Some(MemberStatus::Left),
            Liveness { alive: false, .. } => Some(MemberStatus::Failed),
        }
    }

    fn was_forced_to_leave(&self) -> bool {
        self.forced_leave.as_ref().is_some_and(|forced| forced.generation >= self.generation())
    }

    fn is_pruned(&self) -> bool {
        let left = self.member.as_ref().is_some_and(|member| member.status == MemberStatus::Left);
        left && self.was_forced_to_leave() && self.forced_leave.as_ref().is_some_and(|it| it.prune)
    }

    /// Updates `gone_since` and `member` after a change of the other fields.
    fn refresh(&mut self, now: Instant) {
        let status = self.status();
        let is_gone = matches!(status, Some(MemberStatus::Left | MemberStatus::Failed));
        self.gone_since = is_gone.then(|| self.gone_since.unwrap_or(now));
        self.member = status.zip(self.profile.as_ref()).map(|(status, profile)| {
            let (published, generation) = (&profile.member, self.generation());
            if (published.status, published.generation) == (status, generation) {
                return Arc::clone(published);
            }
            Arc::new(Member { status, generation, ..Member::clone(published) })
        });
    }
}

/// Removes each member that is gone if a living or a newer member has its name.
pub(super) fn without_replaced(mut members: Vec<Arc<Member>>) -> Vec<Arc<Member>> {
    let lives = |one: &Member| matches!(one.status, MemberStatus::Alive | MemberStatus::Leaving);
    let rank = |one: &Member| (lives(one), one.generation);
    let mut best = BTreeMap::new();
    for member in &members {
        let best = best.entry(member.name.to_lowercase()).or_default();
        *best = rank(member).max(*best);
    }
    members.retain(|one| lives(one) || best[&one.name.to_lowercase()] == rank(one));
    members
}

fn sorted_by_name(mut members: Vec<Arc<Member>>) -> MemberList {
    members.sort_by(|one, two| one.name.cmp(&two.name).then_with(|| one.id.cmp(&two.id)));
    members.into()
}

#[cfg(test)]
mod tests {
    use base::time;

    use super::*;

    fn id(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn identity(number: u128, generation: u64) -> Identity {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], 8301));
        Identity { generation, address, id: id(number) }
    }

    fn profile(number: u128, generation: u64, revision: u32, status: MemberStatus) -> Arc<Profile> {
        let member = Member {
            id: id(number).to_string(),
            name: format!("n{number}"),
            address: "127.0.0.1".to_owned(),
            port: 8301,
            server_port: 0,
            datacenter: "dc1".to_owned(),
            expect: 0,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status,
            generation,
            raft: 0,
        };
        Arc::new(Profile { revision, member: Arc::new(member) })
    }

    fn table(now: Instant) -> MemberTable {
        MemberTable::new(
            identity(1, 1),
            Profile::clone(&profile(1, 1, 1, MemberStatus::Alive)),
            now,
        )
    }

    fn status(table: &MemberTable, number: u128) -> Option<MemberStatus> {
        let all = table.all();
        all.iter().find(|member| member.id == id(number).to_string()).map(|m| m.status)
    }

    #[test]
    fn a_member_has_a_status_once_its_profile_and_liveness_are_known() {
        let now = time::now();
        let mut table = table(now);
        table.set_liveness(identity(2, 1), true, now);
        assert_eq!(status(&table, 2), None);
        assert_eq!(table.without_profile(), [identity(2, 1)]);
        assert!(table.update_profile(profile(2, 1, 1, MemberStatus::Alive), now));
        assert_eq!(status(&table, 2), Some(MemberStatus::Alive));
        let (entry, all) = (&table.entries[&id(2)], table.all());
        let published = &entry.profile.as_ref().unwrap().member;
        assert!(all.iter().any(|it| Arc::ptr_eq(it, published)), "the profile is not copied");
        assert!(table.without_profile().is_empty());
        assert!(
            !table.update_profile(profile(2, 1, 1, MemberStatus::Left), now),
            "the version is the same"
        );
        table.set_liveness(identity(2, 1), false, now);
        assert_eq!(status(&table, 2), Some(MemberStatus::Failed));
        table.set_liveness(identity(2, 2), true, now);
        assert_eq!(status(&table, 2), Some(MemberStatus::Alive));
        table.set_liveness(identity(2, 1), false, now);
        assert_eq!(
            status(&table, 2),
            Some(MemberStatus::Alive),
            "the report is about an older generation"
        );
    }

    #[test]
    fn a_member_that_left_returns_only_with_a_later_generation() {
        let now = time::now();
        let mut table = table(now);
        table.set_liveness(identity(2, 5), true, now);
        table.update_profile(profile(2, 5, 1, MemberStatus::Alive), now);
        assert!(table.update_profile(profile(2, 5, 2, MemberStatus::Left), now));
        assert_eq!(status(&table, 2), Some(MemberStatus::Left), "even before it is declared dead");
        table.set_liveness(identity(2, 5), false, now);
        assert_eq!(status(&table, 2), Some(MemberStatus::Left));
        table.set_liveness(identity(2, 6), true, now);
        assert_eq!(status(&table, 2), Some(MemberStatus::Alive));
    }

    #[test]
    fn a_forced_leave_concerns_only_failed_members() {
        let now = time::now();
        let mut table = table(now);
        table.set_liveness(identity(2, 1), true, now);
        table.update_profile(profile(2, 1, 1, MemberStatus::Alive), now);
        assert!(table.force_leave_by_name("n2", false).is_empty(), "it is alive");
        table.set_liveness(identity(2, 1), false, now);
        let forced = table.force_leave_by_name("n2", false).pop().unwrap();
        assert!(
            table.force_leave(forced, now) && !table.force_leave(forced, now),
            "it is new once"
        );
        assert_eq!(status(&table, 2), Some(MemberStatus::Left));
        let prune = ForcedLeave { prune: true, ..forced };
        assert!(table.force_leave(prune, now));
        assert_eq!((table.visible().len(), table.all().len()), (1, 2));
        assert!(!table.force_leave(ForcedLeave { id: id(1), ..forced }, now), "never this member");
        table.set_liveness(identity(2, 2), true, now);
        assert_eq!(status(&table, 2), Some(MemberStatus::Alive));
        table.set_liveness(identity(2, 2), false, now);
        assert_eq!(
            status(&table, 2),
            Some(MemberStatus::Failed),
            "the message is about an older generation"
        );
    }

    #[test]
    fn missing_profiles_are_found_and_old_members_removed() {
        let now = time::now();
        let mut table = table(now);
        for number in [2, 3] {
            table.set_liveness(identity(number, 1), true, now);
            table.update_profile(profile(number, 1, 4, MemberStatus::Alive), now);
        }
        let theirs = BTreeMap::from([(id(1), (1, 1)), (id(2), (1, 3)), (id(3), (2, 0))]);
        let newer: Vec<_> =
            table.newer_than(&theirs).into_iter().map(|profile| profile.id()).collect();
        assert_eq!(newer, [Some(id(2))]);
        table.set_liveness(identity(2, 1), false, now);
        table.update_profile(profile(3, 1, 5, MemberStatus::Left), now);
        let (hour, day) = (Duration::from_hours(1), Duration::from_hours(24));
        assert!(table.reap(day, hour, now).is_empty());
        assert_eq!(table.reap(day, hour, now + hour), [id(3)]);
        assert_eq!(table.reap(day, hour, now + day), [id(2)]);
        assert_eq!(table.all().len(), 1);
    }

    #[test]
    fn a_profile_too_long_for_a_packet_is_refused() {
        let now = time::now();
        let mut table = table(now);
        let mut long = Profile::clone(&profile(2, 1, 1, MemberStatus::Alive));
        Arc::make_mut(&mut long.member).tags.insert("t".to_owned(), "x".repeat(PROFILE_BYTES_MAX));
        assert!(!table.update_profile(Arc::new(long), now));
    }
}
