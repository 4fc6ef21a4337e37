//! Decides whether this cluster may change the records of a name, and in which steps (pure).
//!
//! A leader may die after any step. So the name resolves after each one, and the next leader recognizes what was done.

use std::collections::BTreeSet;
use std::net::IpAddr;

use fleet_types::ingress::{Conflict, Entrance, wildcard_of};

use super::listing::Listing;
use super::mark::{Claimant, Mark, Owner};
use crate::zones::{Data, Record};

/// What the zone has for a name.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    pub records: Vec<Record>,
    /// The wildcard that would answer if the name had no records. It is looked for only if that matters.
    pub wildcard: Option<Wildcard>,
}

#[derive(Clone, Debug)]
pub(super) struct Wildcard {
    pub name: String,
    /// The name whose records it leads to: its own, or the target of its CNAME.
    pub target: String,
    /// These records. There are none if the target is in another zone.
    pub records: Vec<Record>,
}

/// What the cluster wants for a name.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Wish {
    pub name: String,
    pub has_route: bool,
    /// The addresses that it should have, and those of them that were seen to work.
    pub wanted: BTreeSet<IpAddr>,
    pub working: BTreeSet<IpAddr>,
    /// The addresses that the listing has just taken out.
    pub dropped: BTreeSet<IpAddr>,
    /// The addresses of all hosts of the cluster.
    pub hosts: BTreeSet<IpAddr>,
    /// Whether an address that is not among these leaves even as the last one.
    pub drops_strangers: bool,
    /// The addresses that an earlier attempt may have left without a mark.
    pub unconfirmed: BTreeSet<IpAddr>,
    pub consent: Option<Conflict>,
    pub may_hide_wildcard: bool,
    pub is_pruned: bool,
    pub was_proxied: bool,
}

impl Wish {
    /// `listing` is `None` for a name without routes.
    pub(super) fn new(
        name: &str,
        entrance: &Entrance,
        listing: Option<&Listing>,
        hosts: BTreeSet<IpAddr>,
    ) -> Self {
        let published: BTreeSet<_> = entrance.published.values().flatten().copied().collect();
        let mut wish = Self {
            name: name.to_owned(),
            hosts,
            drops_strangers: listing.is_none(),
            unconfirmed: entrance
                .made
                .keys()
                .copied()
                .filter(|made| !published.contains(made))
                .collect(),
            was_proxied: entrance.is_proxied,
            may_hide_wildcard: entrance.may_hide_wildcard,
            is_pruned: entrance.is_pruned && listing.is_none(),
            ..Self::default()
        };
        if let Some(listing) = listing {
            wish.has_route = true;
            wish.wanted = listing.published.values().flatten().copied().collect();
            wish.working.clone_from(&listing.working);
            wish.dropped = &published - &wish.wanted;
            wish.consent.clone_from(&entrance.consent);
        }
        wish
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Add(Record),
    Remove(Record),
    /// Gives a TXT record another text.
    Replace(Record, Data),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    /// The addresses that belong to this cluster afterwards.
    pub addresses: BTreeSet<IpAddr>,
    /// The addresses of others that stay beside them.
    pub foreign: BTreeSet<IpAddr>,
    pub conflict: Option<Conflict>,
    /// The target of the name's CNAME, which is never changed.
    pub alias: Option<String>,
    /// Whether a change of the owner waits until the site works here.
    pub waits: bool,
    /// Whether the name's records take its visitors from somebody else's wildcard, or have done so until now.
    pub hides_wildcard: bool,
    /// Whether its addresses are behind Cloudflare's proxy.
    pub is_proxied: bool,
}

impl Plan {
    fn blocked(conflict: Conflict) -> Self {
        Self { conflict: Some(conflict), ..Self::default() }
    }
}

/// The marks of a name, by what they mean to this cluster.
#[derive(Default)]
struct Marks<'a> {
    /// Those that it has written, and those that it inherits from its source.
    own: Vec<(&'a Record, Mark)>,
    rivals: Vec<(&'a Record, Mark)>,
    /// The hand-overs to this cluster, each with the owner that it names.
    hand_overs: Vec<(&'a Record, Option<String>)>,
    /// This cluster's rank for the name. A hand-over raises it above that of the former owner.
    rank: u64,
    /// Whether all of `own` are those of the source.
    are_inherited: bool,
}

impl<'a> Marks<'a> {
    fn of(records: &'a [Record], claimant: &Claimant, wish: &Wish) -> Self {
        let us = &claimant.owner;
        let all: Vec<_> =
            records.iter().filter_map(|record| Some((record, Mark::read(record)?))).collect();
        let owners = all.iter().filter_map(|(_, mark)| mark.owner());
        let ours =
            owners.filter(|owner| owner.account == us.account && owner.cluster == us.cluster);
        let rank = ours.map(|owner| owner.rank).fold(us.rank, u64::max);

        let mut marks = Self { rank, ..Self::default() };
        let mut has_written = false;
        for (record, mark) in all {
            match &mark {
                Mark::HandOver { account, cluster, from } => {
                    if *account == us.account && *cluster == us.cluster {
                        marks.hand_overs.push((record, from.clone()));
                    }
                }
                Mark::Address { account, address } if *account == us.account => {
                    // Format 1 names no cluster, so only the address tells our mark from that of the source.
                    has_written |= wish.hosts.contains(address);
                    marks.own.push((record, mark));
                }
                Mark::Claim { owner, .. } if owner.account == us.account => {
                    let is_ours = owner.cluster == us.cluster;
                    let is_superseded = owner.rank < rank;
                    has_written |= is_ours;
                    if is_ours || is_superseded {
                        marks.own.push((record, mark));
                    } else {
                        marks.rivals.push((record, mark));
                    }
                }
                _ => marks.rivals.push((record, mark)),
            }
        }
        marks.are_inherited = !has_written && !marks.own.is_empty();
        marks
    }

    fn strongest_rival(&self) -> Option<Owner> {
        self.rivals.iter().filter_map(|(_, mark)| mark.owner()).max()
    }

    fn is_handed_over(&self, conflict: &Conflict, wish: &Wish) -> bool {
        let from = if let Conflict::Cluster { owner, .. } = conflict { Some(owner) } else { None };
        wish.consent.as_ref().is_some_and(|consent| consent.covers(conflict))
            || wish.has_route && self.hand_overs.iter().any(|(_, named)| named.as_ref() == from)
    }
}

fn has_claim(marks: &[(&Record, Mark)]) -> bool {
    marks.iter().any(|(_, mark)| matches!(mark, Mark::Claim { .. }))
}

pub(super) fn plan(found: &Found, claimant: &Claimant, wish: &Wish) -> Plan {
    if let Some(target) = found.records.iter().find_map(Record::alias) {
        return Plan { alias: Some(target.to_owned()), ..Plan::default() };
    }

    let mut marks = Marks::of(&found.records, claimant, wish);
    let listed: BTreeSet<_> = found.records.iter().filter_map(Record::address).collect();
    let mut own = listed.clone();
    if marks.own.is_empty() && marks.rivals.is_empty() {
        own.retain(|address| wish.unconfirmed.contains(address));
    } else {
        own.retain(|address| {
            marks.own.iter().any(|(_, mark)| claimant.covers(mark, &wish.name, *address))
        });
    }

    // A restored cluster leaves the name with its source until it can serve the visitors itself. The source may still
    // run, and may have a route that the backup lacks.
    let can_serve = !wish.working.is_empty();
    if marks.are_inherited && marks.rivals.is_empty() && !can_serve && !wish.is_pruned {
        return Plan { addresses: own, waits: true, ..Plan::default() };
    }

    let mut conflict = find_conflict(found, claimant, &marks, &(&listed - &own), wish);
    let hides_wildcard = !wish.is_pruned && foreign_wildcard(found, claimant, wish).is_some();
    let mut waits = false;
    if let Some(present) = conflict.clone() {
        let is_handed_over = !claimant.has_old_servers && marks.is_handed_over(&present, wish)
            || matches!(present, Conflict::Wildcard { .. }) && wish.may_hide_wildcard;
        if is_handed_over && can_serve {
            conflict = None;
            own.clone_from(&listed);
            marks.rank = marks
                .strongest_rival()
                .map_or(0, |rival| rival.rank.saturating_add(1))
                .max(marks.rank);
            marks.own.splice(..0, std::mem::take(&mut marks.rivals));
        } else if is_handed_over && marks.own.is_empty() {
            return Plan { waits: true, ..Plan::default() };
        } else if let Some(plan) = stand_back(found, claimant, (&marks, &own), present) {
            return plan;
        } else {
            // A hand-over stays in the zone until it is used.
            marks.hand_overs.clear();
            waits = is_handed_over;
        }
    }

    let is_proxied = is_proxied(found, wish);
    let draft = Draft { found, claimant, name: &wish.name, marks: &marks, own: &own, is_proxied };
    let mut addresses = choose_addresses(&own, &listed, wish);
    if wish.is_pruned || !wish.has_route && found.wildcard.is_some() {
        addresses.clear();
    }
    Plan {
        steps: draft.steps(&addresses),
        addresses,
        foreign: &listed - &own,
        conflict,
        alias: None,
        waits,
        hides_wildcard,
        is_proxied,
    }
}

/// A new address must not reveal what the CDN has hidden so far.
fn is_proxied(found: &Found, wish: &Wish) -> bool {
    if found.records.iter().any(|record| record.address().is_some()) {
        return found.records.iter().any(|record| record.is_proxied);
    }
    wish.was_proxied
        || found
            .wildcard
            .iter()
            .flat_map(|wildcard| &wildcard.records)
            .any(|record| record.is_proxied)
}

/// `foreign` has the listed addresses that this cluster has neither made nor inherited.
fn find_conflict(
    found: &Found,
    claimant: &Claimant,
    marks: &Marks<'_>,
    foreign: &BTreeSet<IpAddr>,
    wish: &Wish,
) -> Option<Conflict> {
    if let Some(rival) = marks.strongest_rival() {
        let is_related = rival.account == claimant.owner.account;
        return Some(Conflict::Cluster { owner: rival.cluster, is_related });
    }

    // Beside a mark, a record that was added by hand is in the way only if it would stay when one of our hosts dies.
    let is_unwanted =
        matches!(wish.consent, Some(Conflict::Records(_))) || !foreign.is_disjoint(&wish.hosts);
    if !foreign.is_empty() && (marks.own.is_empty() || is_unwanted) {
        return Some(Conflict::Records(foreign.clone()));
    }

    if found.records.is_empty() { foreign_wildcard(found, claimant, wish) } else { None }
}

/// The wildcard of a name, unless records for the name would change nothing for its visitors.
fn foreign_wildcard(found: &Found, claimant: &Claimant, wish: &Wish) -> Option<Conflict> {
    let wildcard = found.wildcard.as_ref()?;
    let addresses: Vec<_> = wildcard.records.iter().filter_map(Record::address).collect();
    let of_wildcard = Marks::of(&wildcard.records, claimant, wish);
    let is_kept_here = !of_wildcard.own.is_empty() && of_wildcard.rivals.is_empty();
    let leads_here =
        !addresses.is_empty() && addresses.iter().all(|address| wish.hosts.contains(address));

    // A record makes the parents of its name exist, so that no wildcard answers for them (RFC 4592, section 2.2.2). If the
    // wildcard is that of a route, this takes a site of ours down.
    let is_deeper = wildcard.name != wildcard_of(&wish.name);
    let is_harmless = if is_kept_here { !is_deeper } else { leads_here };
    if is_harmless {
        return None;
    }

    let hidden = is_deeper.then(|| wildcard_of(&wish.name).replace("*.", ""));
    let target = if wildcard.target == wildcard.name {
        BTreeSet::from_iter(addresses).iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
    } else {
        wildcard.target.clone()
    };
    Some(Conflict::Wildcard { name: wildcard.name.clone(), target, hidden })
}

/// The plan of a cluster that has to leave the name to others. `None` if it goes on with its own records beside theirs.
fn stand_back(
    found: &Found,
    claimant: &Claimant,
    (marks, own): (&Marks<'_>, &BTreeSet<IpAddr>),
    conflict: Conflict,
) -> Option<Plan> {
    // A successor removes its source's records itself.
    let rival = marks.strongest_rival();
    let is_related = rival.as_ref().is_some_and(|rival| rival.account == claimant.owner.account);
    if marks.own.is_empty() || marks.are_inherited && rival.is_some() || is_related {
        return Some(Plan::blocked(conflict));
    }

    // Two clusters have claimed the name at the same moment, and both come to the same result here.
    let us = Owner { rank: marks.rank, ..claimant.owner.clone() };
    if !has_claim(&marks.own) || !has_claim(&marks.rivals) || rival? < us {
        return None;
    }
    let mut plan = Plan::blocked(conflict);
    if found.records.iter().filter_map(Record::address).all(|address| own.contains(&address))
        && !own.is_empty()
    {
        // The name would have no address until the other cluster has added one.
        plan.addresses.clone_from(own);
        return Some(plan);
    }
    let records =
        addresses_among(&found.records, own).chain(marks.own.iter().map(|(record, _)| *record));
    plan.steps = records.cloned().map(Step::Remove).collect();
    Some(plan)
}

/// The addresses that this cluster should have in the zone. `own` are those that it has, and `listed` those of anybody.
fn choose_addresses(
    own: &BTreeSet<IpAddr>,
    listed: &BTreeSet<IpAddr>,
    wish: &Wish,
) -> BTreeSet<IpAddr> {
    if !wish.working.is_empty() {
        let new = &wish.working - listed;
        return &(own & &wish.wanted) | &new;
    }

    // The zone may have addresses that the listing doesn't know, as after a restore. They may be the ones that work.
    let last = if wish.drops_strangers { own & &wish.hosts } else { own.clone() };
    let rest = &(&last - &wish.dropped) & &wish.hosts;
    if rest.is_empty() { last } else { rest }
}

fn addresses_among<'a>(
    records: &'a [Record],
    addresses: &BTreeSet<IpAddr>,
) -> impl Iterator<Item = &'a Record> {
    records
        .iter()
        .filter(move |record| record.address().is_some_and(|address| addresses.contains(&address)))
}

/// A name that this cluster may change.
struct Draft<'a> {
    found: &'a Found,
    claimant: &'a Claimant,
    name: &'a str,
    marks: &'a Marks<'a>,
    own: &'a BTreeSet<IpAddr>,
    is_proxied: bool,
}

impl Draft<'_> {
    /// The steps after which the cluster has these addresses. Additions come before removals.
    fn steps(&self, addresses: &BTreeSet<IpAddr>) -> Vec<Step> {
        let Self { found, own, marks, claimant, is_proxied, .. } = *self;
        let new = addresses
            .difference(own)
            .map(|address| Record { is_proxied, ..Data::Address(*address).into() });
        let additions: Vec<_> = new.map(Step::Add).collect();
        let removals: Vec<_> = addresses_among(&found.records, &(own - addresses))
            .cloned()
            .map(Step::Remove)
            .collect();

        // Clusters of an earlier release may share a name. Turning their marks into claims would pick the owner by chance.
        let is_shared = !marks.rivals.is_empty();
        let keeps_format_1 = (claimant.has_old_servers || is_shared) && !has_claim(&marks.own);
        let (marking, unmarking) =
            if keeps_format_1 { self.address_marks(addresses) } else { self.claims(addresses) };

        // A name that has only a TXT record hides the wildcard, and resolvers would remember that it has no address.
        match (&found.wildcard, addresses.is_empty()) {
            (Some(_), true) => [unmarking, removals].concat(),
            (Some(_), false) if found.records.is_empty() => [additions, marking].concat(),
            _ => [marking, additions, removals, unmarking].concat(),
        }
    }

    /// The changes of the marks in format 2: those before the addresses change, and those after that.
    fn claims(&self, addresses: &BTreeSet<IpAddr>) -> (Vec<Step>, Vec<Step>) {
        let Self { name, own, marks, claimant, .. } = *self;
        // A hand-over goes last, so that an attempt that is cut short can be repeated.
        let own_marks = marks.own.iter().map(|(record, _)| *record);
        let mut old: Vec<_> =
            own_marks.chain(marks.hand_overs.iter().map(|(record, _)| *record)).cloned().collect();
        if addresses.is_empty() {
            // Without an address to give, the cluster may still be waiting to use the hand-over.
            old.truncate(marks.own.len());
            return (Vec::new(), old.into_iter().map(Step::Remove).collect());
        }

        let interim = claimant.claim(name, marks.rank, &(own | addresses));
        let last = claimant.claim(name, marks.rank, addresses);
        let mut before = Vec::new();
        let claim = match old.iter().position(|record| record.data == interim) {
            Some(at) => old.remove(at),
            None if old.is_empty() => {
                before.push(Step::Add(interim.clone().into()));
                interim.clone().into()
            }
            None => {
                // This needs no further record, which a full zone would refuse.
                let first = old.remove(0);
                before.push(Step::Replace(first.clone(), interim.clone()));
                Record { data: interim.clone(), ..first }
            }
        };
        before.extend(old.into_iter().map(Step::Remove));
        (before, if last == interim { Vec::new() } else { vec![Step::Replace(claim, last)] })
    }

    /// The same in format 1.
    fn address_marks(&self, addresses: &BTreeSet<IpAddr>) -> (Vec<Step>, Vec<Step>) {
        let mut missing: Vec<_> =
            addresses.iter().map(|address| self.claimant.address_mark(*address)).collect();
        let mut after = Vec::new();
        for (record, _) in &self.marks.own {
            match missing.iter().position(|text| *text == record.data) {
                Some(at) => drop(missing.remove(at)),
                None => after.push(Step::Remove((*record).clone())),
            }
        }
        (missing.into_iter().map(|text| Step::Add(text.into())).collect(), after)
    }
}
