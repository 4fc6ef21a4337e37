//! Finds the peers that share a host, and what would separate them. `up` and `status` show that as a warning.
//!
//! A move is only advised if its new host fits. If there are more members than hosts, some have to share one. That is reported
//! only if the loss of that host would leave no majority of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{Standing, peers};

use super::anonymous::movable_volumes;
use super::draft::Draft;
use super::loads::Loads;
use super::peers::{PeerSet, Peers};
use super::pins::{Group, groups, volumes};
use super::view::PlanningView;
use crate::reasons::{PeerMove, PeersTogether, Separation, UnfitHost};

/// Maximum number of sets of a project that are reported, of the moves for one, and of the members that are tried for a move.
const SETS_MAX: usize = 3;
const MOVES_MAX: usize = 4;
const TRIES_MAX: usize = 9;

/// Writes the warnings of a project into its progress.
pub(super) fn report<'a>(view: &PlanningView<'a>, loads: &mut Loads<'a>, draft: &mut Draft<'a>) {
    let peers = &draft.peers;
    let sets = peers.sets().iter().filter_map(|set| Crowd::of(view, peers, set));
    let mut sets = sets.filter(Crowd::is_at_risk).take(SETS_MAX).peekable();
    if sets.peek().is_none() {
        return;
    }

    let groups = groups(view);
    for crowd in sets {
        let first = crowd.set.members[0];
        let host = crowd.host;
        let services = peers::listed(&crowd.members_on(host));
        let warning = PeersTogether { services, host, remedy: crowd.remedy(&groups, loads) };
        draft.plan.progress.peers_together.insert(first.to_owned(), warning.to_string());
    }
}

/// A set of peers of which some share a host.
struct Crowd<'s, 'a> {
    view: &'s PlanningView<'a>,
    set: &'s PeerSet<'a>,
    /// The host with the most members.
    host: &'a str,
    /// The host of each member, and the members of each host, after the moves that are advised so far.
    hosts: BTreeMap<&'a str, &'a str>,
    counts: BTreeMap<&'a str, usize>,
}

impl<'s, 'a> Crowd<'s, 'a> {
    fn of(view: &'s PlanningView<'a>, peers: &Peers<'a>, set: &'s PeerSet<'a>) -> Option<Self> {
        let host = fullest(view, &set.counts)?;
        let hosts = set.members.iter().filter_map(|member| Some((*member, peers.host(member)?)));
        Some(Self { view, set, host, hosts: hosts.collect(), counts: set.counts.clone() })
    }

    fn is_at_risk(&self) -> bool {
        let is_uneven = self.count(self.host) * 2 >= self.set.members.len()
            || !self.emptier(self.host).is_empty();
        is_uneven && self.members_on(self.host).into_iter().any(|member| self.has_data(member))
    }

    /// Services whose only volumes are anonymous and empty fail over by themselves.
    fn has_data(&self, member: &str) -> bool {
        let view = self.view;
        view.project.services.get(member).is_some_and(|service| {
            service.has_volumes()
                || service.placement.home.is_some()
                || view.copies(member).iter().any(|copy| view.own_data(service, copy).is_some())
        })
    }

    fn count(&self, host: &str) -> usize {
        self.counts.get(host).copied().unwrap_or(0)
    }

    fn members_on(&self, host: &str) -> Vec<&'a str> {
        self.hosts.iter().filter(|(_, own)| **own == host).map(|(member, _)| *member).collect()
    }

    /// The hosts to which a move from this one would make the set more even, the best one first.
    fn emptier(&self, from: &str) -> Vec<&'a str> {
        let state = self.view.state;
        let mut hosts: Vec<_> = state.hosts.keys().map(String::as_str).collect();
        hosts.retain(|host| {
            self.count(host) + 1 < self.count(from)
                && state.standing(host) == Standing::Up
                && !state.is_drained(host)
        });
        hosts.sort_by_key(|host| self.count(host));
        hosts
    }

    /// The moves that make the set even, or what prevents the first one.
    fn remedy(mut self, groups: &[Group<'a>], loads: &mut Loads<'a>) -> Separation<'a> {
        let mut moves = Vec::new();
        while let Some(from) = fullest(self.view, &self.counts) {
            match self.next_move(from, groups, loads) {
                Ok(next) if moves.len() < MOVES_MAX => {
                    self.hosts.insert(next.service, next.to);
                    *self.counts.entry(from).or_default() -= 1;
                    *self.counts.entry(next.to).or_default() += 1;
                    moves.push(next);
                }
                Err(obstacle) if moves.is_empty() => return obstacle,
                _ => break,
            }
        }
        Separation::Moves(moves)
    }

    /// The first member is asked last, because it is usually the primary.
    fn next_move(
        &self,
        from: &str,
        groups: &[Group<'a>],
        loads: &mut Loads<'a>,
    ) -> Result<PeerMove<'a>, Separation<'a>> {
        let targets = self.emptier(from);
        if targets.is_empty() {
            return Err(self.why_no_host(from));
        }

        let mut obstacle = None;
        for member in self.members_on(from).into_iter().rev().take(TRIES_MAX) {
            let found = groups.iter().find(|group| group.iter().any(|(name, _)| *name == member));
            let Some(group) = found else { continue };
            match self.check_ties(member, group).and_then(|()| self.fit(group, &targets, loads)) {
                Ok(to) => return Ok(PeerMove { service: member, cargo: self.cargo(group), to }),
                Err(why) => obstacle = obstacle.or(Some(why)),
            }
        }
        Err(obstacle.unwrap_or(Separation::TooFewHosts))
    }

    /// A new host is only advised if the fleet has none that could take a member later.
    fn why_no_host(&self, from: &str) -> Separation<'a> {
        let state = self.view.state;
        let emptier = state.hosts.keys().filter(|host| self.count(host) + 1 < self.count(from));
        match emptier.min_by_key(|host| state.standing(host) != Standing::Up) {
            Some(host) if state.standing(host) == Standing::Up => Separation::Drained(host),
            Some(host) => Separation::Down(host),
            None => Separation::TooFewHosts,
        }
    }

    /// What `volume move` needs for a group: its named volumes, or else a container with anonymous ones.
    fn cargo(&self, group: &Group<'a>) -> BTreeSet<&'a str> {
        let view = self.view;
        let named: BTreeSet<_> =
            group.iter().flat_map(|(_, service)| volumes(view, service)).collect();
        if !named.is_empty() {
            return named;
        }

        let mut copies = group.iter().flat_map(|(name, _)| view.copies(name));
        let container = copies.find(|copy| !movable_volumes(view, copy).is_empty());
        container.map(|copy| copy.name).into_iter().collect()
    }

    /// Checks that nothing but volumes that can move keeps the group of a member on its host.
    fn check_ties(&self, member: &str, group: &Group<'a>) -> Result<(), Separation<'a>> {
        let view = self.view;
        for &(service, record) in group {
            match &record.placement.home {
                Some(why) if record.placement.is_home_for_mount() => {
                    return Err(Separation::BindMount { service, why });
                }
                Some(why) => return Err(Separation::Home { service, why }),
                None => {}
            }
            if let Some(user) = peers::absent_user(view.project, record) {
                return Err(Separation::AbsentUser { user, service });
            }
        }

        if group.iter().any(|(name, _)| *name != member && self.hosts.contains_key(name)) {
            let mut seen = BTreeSet::new();
            let mut all = group.iter().flat_map(|(_, service)| volumes(view, service));
            let shared = all.find(|volume| !seen.insert(*volume));
            return Err(shared.map_or(Separation::Linked, Separation::SharedVolume));
        }

        for &(service, record) in group {
            let mut copies =
                view.copies(service).iter().filter(|copy| movable_volumes(view, copy).is_empty());
            if let Some(why) = copies.find_map(|copy| view.own_data(record, copy)) {
                return Err(Separation::OwnData { service, why });
            }
        }
        Ok(())
    }

    /// The first of these hosts that would take a group.
    fn fit(
        &self,
        group: &Group<'a>,
        hosts: &[&'a str],
        loads: &mut Loads<'a>,
    ) -> Result<&'a str, Separation<'a>> {
        let view = self.view;
        let mut refusals: Vec<UnfitHost<'a>> = Vec::new();
        for &host in hosts {
            let mut load = loads.of(host).clone();
            let fits = group.iter().try_for_each(|&(name, service)| {
                view.rules(service).admits(host)?;
                (0..service.replicas).try_for_each(|_| {
                    view.rules(service).has_room(host, &load).map(|()| load.add(name, service))
                })
            });
            match fits {
                Ok(()) => return Ok(host),
                Err(unfit) => refusals.push(unfit.of(host)),
            }
        }
        Err(Separation::NoHostFits(refusals.into_iter().collect()))
    }
}

/// The host with the most members, if that is more than one. One that is down has a problem of its own, and can't give any.
fn fullest<'a>(view: &PlanningView<'a>, counts: &BTreeMap<&'a str, usize>) -> Option<&'a str> {
    let shared = counts.iter().filter(|(_, count)| **count > 1);
    let up = shared.filter(|(host, _)| view.state.standing(host) == Standing::Up);
    up.min_by_key(|(_, count)| Reverse(**count)).map(|(host, _)| *host)
}
