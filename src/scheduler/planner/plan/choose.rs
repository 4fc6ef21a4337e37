//! Chooses the best hosts for the new containers of a service.
//!
//! The hosts wait in a heap, so a choice costs the logarithm of their number. Hosts with the same values
//! for the attributes of `spread_over` share a heap.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use fleet_types::Service;

use super::copy_pins::ServicePins;
use super::gathering::Gathering;
use super::loads::Loads;
use super::peers::PeerHosts;
use super::view::{PlanningView, mix};
use crate::fit::Zone;
use crate::reasons::{NoHostFits, Preference, UnfitHost, WhyHere};

/// How good a host is. The lowest rank wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'a> {
    copies: u32,
    peers: usize,
    /// Only for a service with fixed ports.
    is_away_from_home: bool,
    /// Only for the first copy: the place of the host in the project's [`Gathering`].
    distance: usize,
    fullness: u64,
    luck: u64,
    host: &'a str,
}

/// The hosts that may still get a container of one service.
pub(super) struct Chooser<'s, 'a> {
    view: &'s PlanningView<'a>,
    name: &'a str,
    service: &'a Service,
    seed: u64,
    /// `None` if the service has a copy already, or doesn't follow its project.
    gathering: Option<&'s Gathering<'a>>,
    peers: Option<PeerHosts<'a>>,
    heaps: BTreeMap<Zone<'a>, BinaryHeap<Reverse<Rank<'a>>>>,
    copies_by_host: BTreeMap<&'a str, u32>,
    copies_by_values: BTreeMap<Zone<'a>, u32>,
    refusals: Vec<UnfitHost<'a>>,
}

impl<'s, 'a> Chooser<'s, 'a> {
    pub(super) fn new(
        view: &'s PlanningView<'a>,
        (name, service): (&'a str, &'a Service),
        loads: &mut Loads<'a>,
        seed: u64,
        pins: &ServicePins<'_, 'a>,
    ) -> Self {
        let mut chooser = Self {
            view,
            name,
            service,
            seed,
            gathering: None,
            peers: pins.peers.clone(),
            heaps: BTreeMap::new(),
            copies_by_host: BTreeMap::new(),
            copies_by_values: BTreeMap::new(),
            refusals: Vec::new(),
        };

        let counted = view
            .copies(name)
            .iter()
            .filter(|copy| !view.may_abandon(copy) && copy.instance.run.is_none());
        for placed in counted {
            chooser.count(placed.host);
        }

        // These copies have data, and get their containers there.
        let returning = pins.own.iter().filter(|(number, _)| view.copy(name, **number).is_none());
        for host in returning.filter_map(|(_, pin)| pin.host) {
            chooser.count(host);
        }

        if service.placement.gathers() && chooser.copies_by_host.is_empty() {
            chooser.gathering = Some(Gathering::of(view, loads, seed));
        }

        for host in view.state.hosts.keys() {
            match view.rules(service).admits(host) {
                Ok(()) => chooser.offer(host, loads),
                Err(unfit) => chooser.refusals.push(unfit.of(host)),
            }
        }
        chooser
    }

    /// Whether [`Self::take`] would find a host.
    pub(super) fn has_host(&self) -> bool {
        !self.heaps.is_empty()
    }

    /// Why no host is left.
    pub(super) fn why_none(&self) -> NoHostFits<'a> {
        self.refusals.iter().copied().collect()
    }

    /// Takes a place on the best host, and returns it with the reason.
    pub(super) fn take(&mut self, loads: &mut Loads<'a>) -> Option<(&'a str, WhyHere<'a>)> {
        let best = self.heaps.iter().min_by_key(|(values, heap)| {
            (self.crowding(values), heap.peek().map(|Reverse(rank)| *rank))
        });
        let values = best?.0.clone();

        let heap = self.heaps.get_mut(&values)?;
        let Reverse(rank) = heap.pop()?;
        if heap.is_empty() {
            self.heaps.remove(&values);
        }

        let reason = self.reason(rank, loads);
        loads.of(rank.host).add(self.name, self.service);
        self.count(rank.host);
        self.offer(rank.host, loads);
        Some((rank.host, reason))
    }

    /// How many copies share the first value of a zone, its first two values, and so on.
    fn crowding(&self, values: &Zone<'a>) -> Vec<u32> {
        (1..=values.len())
            .map(|length| self.copies_by_values.get(&values[..length]).copied().unwrap_or(0))
            .collect()
    }

    fn reason(&self, rank: Rank<'_>, loads: &mut Loads<'a>) -> WhyHere<'a> {
        if let Some(peers) = &self.peers {
            return WhyHere::Peers(peers.reason.clone());
        }

        let (placement, home) = (&self.service.placement, self.view.project.home.as_str());
        let gathering = self.gathering.filter(|_| self.service.replicas <= 1);
        let why = if !placement.ports.is_empty() && !rank.is_away_from_home {
            Preference::Ports
        } else if gathering.is_some() && rank.host == home {
            Preference::Home
        } else if let Some(gathering) = gathering {
            let why = gathering.why_away(self.view, self.service, loads.of(home));
            if let Some(constraint) = why.constraint() {
                return WhyHere::Constraint(constraint);
            }
            Preference::AwayFromHome(why)
        } else if let Some(attribute) = placement.spread_over.first() {
            Preference::SpreadOver(attribute)
        } else if placement.packs {
            Preference::Fullest
        } else if self.service.replicas > 1 {
            Preference::Spread
        } else {
            Preference::Emptiest
        };
        match placement.constraints.as_slice() {
            [] => WhyHere::Preferred(why),
            [first, ..] => WhyHere::Constrained(first, why),
        }
    }

    fn count(&mut self, host: &'a str) {
        *self.copies_by_host.entry(host).or_default() += 1;
        let values = self.view.rules(self.service).zone(host);
        for length in 1..=values.len() {
            *self.copies_by_values.entry(values[..length].to_vec()).or_default() += 1;
        }
    }

    /// Puts a host into its heap if it has room.
    fn offer(&mut self, host: &'a str, loads: &mut Loads<'a>) {
        let (placement, load) = (&self.service.placement, loads.of(host));
        let copies = self.copies_by_host.get(host).copied().unwrap_or(0);

        let rules = self.view.rules(self.service);
        let room =
            rules.allows_replicas(copies as usize, 1).and_then(|()| rules.has_room(host, load));
        if let Err(unfit) = room {
            return self.refusals.push(unfit.of(host));
        }

        let fullness = load.fullness(self.view.state, host);
        // Of several copies, only one is drawn to the project. The others go to the emptiest hosts.
        let farthest = if self.service.replicas > 1 { 1 } else { usize::MAX };
        let distance = self.gathering.map_or(0, |gathering| gathering.place(host).min(farthest));
        let rank = Rank {
            copies: if placement.packs && !self.service.has_copy_volumes() { 0 } else { copies },
            peers: self.peers.as_ref().map_or(0, |peers| peers.on(host)),
            is_away_from_home: !placement.ports.is_empty() && host != self.view.project.home,
            distance: if copies == 0 { distance } else { 0 },
            fullness: if placement.packs { u64::MAX - fullness } else { fullness },
            luck: mix(self.seed, host),
            host,
        };
        self.heaps.entry(rules.zone(host)).or_default().push(Reverse(rank));
    }
}
