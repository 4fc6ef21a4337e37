//! Gives the members of one cluster different hosts. [`fleet_types::peers`] says which services these are.
//!
//! A member that needs a host takes one with the fewest of its peers, so more members than hosts are spread evenly. Members
//! whose data has a host are counted first, and the others choose in the order of how few hosts suit them. Nothing here moves a
//! container: `peers_together` tells the user how to separate those that are deployed.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{Service, peers};

use super::view::PlanningView;
use crate::reasons::SpreadPeers;

/// The peers of a project, with the hosts that they have in the plan so far.
#[derive(Default)]
pub(super) struct Peers<'a> {
    sets: Vec<PeerSet<'a>>,
    /// The index of each member's set.
    set_of: BTreeMap<&'a str, usize>,
    hosts: BTreeMap<&'a str, &'a str>,
    /// The members that a service outside of the deployment needs beside other data.
    tied: BTreeSet<&'a str>,
}

/// The members of one cluster.
pub(super) struct PeerSet<'a> {
    pub members: Vec<&'a str>,
    /// How many of them each host has.
    pub counts: BTreeMap<&'a str, usize>,
}

/// Where the peers of one service are.
#[derive(Clone)]
pub(super) struct PeerHosts<'a> {
    counts: BTreeMap<&'a str, usize>,
    pub reason: SpreadPeers,
}

impl PeerHosts<'_> {
    /// The number of its peers on a host.
    pub(super) fn on(&self, host: &str) -> usize {
        self.counts.get(host).copied().unwrap_or(0)
    }
}

impl<'a> Peers<'a> {
    /// There are none if they could not be apart: on a single host, and with `x-standby`, which keeps all data on one.
    pub(super) fn of(view: &PlanningView<'a>) -> Self {
        let mut all = Self::default();
        if view.state.hosts.len() < 2 || view.state.standby(view.name).is_some() {
            return all;
        }

        for (at, members) in peers::of(view.project).into_iter().enumerate() {
            all.sets.push(PeerSet { members: members.clone(), counts: BTreeMap::new() });
            for member in members {
                all.set_of.insert(member, at);
                if peers::absent_user(view.project, &view.project.services[member]).is_some() {
                    all.tied.insert(member);
                }
                if let Some(copy) = view.copies(member).iter().find(|copy| !view.may_abandon(copy))
                {
                    all.note(member, copy.host);
                }
            }
        }
        all
    }

    pub(super) fn sets(&self) -> &[PeerSet<'a>] {
        &self.sets
    }

    pub(super) fn host(&self, member: &str) -> Option<&'a str> {
        self.hosts.get(member).copied()
    }

    /// Notes the host that a service has or gets.
    pub(super) fn note(&mut self, service: &'a str, host: &'a str) {
        let Some(&at) = self.set_of.get(service) else { return };
        let counts = &mut self.sets[at].counts;
        if let Some(former) = self.hosts.insert(service, host) {
            counts.entry(former).and_modify(|count| *count -= 1);
        }
        *counts.entry(host).or_default() += 1;
    }

    /// The peers that services with one host have outside of their group. `None` if they have none, or are not spread.
    pub(super) fn around(&self, group: &[(&'a str, &'a Service)]) -> Option<PeerHosts<'a>> {
        let at = *group.iter().find_map(|(name, _)| self.set_of.get(name))?;
        let PeerSet { members, counts } = &self.sets[at];
        let own = group.iter().filter(|(name, _)| self.set_of.get(name) == Some(&at));
        let packs = group.iter().any(|(_, service)| service.placement.packs);
        if packs || self.is_tied(group) || own.clone().count() == members.len() {
            return None;
        }

        let mut counts = counts.clone();
        for host in own.filter_map(|(name, _)| self.host(name)) {
            counts.entry(host).and_modify(|count| *count -= 1);
        }
        Some(PeerHosts { counts, reason: SpreadPeers(peers::listed(members)) })
    }

    /// How many hosts suit a group, if it has a member without a host. The group with the fewest has to choose first.
    pub(super) fn choices(
        &self,
        view: &PlanningView<'a>,
        group: &[(&'a str, &'a Service)],
    ) -> Option<usize> {
        let needs_host = group
            .iter()
            .any(|(name, _)| self.set_of.contains_key(name) && self.host(name).is_none());
        let suitable = view.state.hosts.keys().filter(|host| {
            group.iter().all(|(_, service)| view.rules(service).suits(host).is_ok())
        });
        (needs_host && !self.is_tied(group)).then(|| suitable.count())
    }

    fn is_tied(&self, group: &[(&'a str, &'a Service)]) -> bool {
        group.iter().any(|(name, _)| self.tied.contains(name))
    }
}
