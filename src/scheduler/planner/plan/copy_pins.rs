//! The hosts of copies that have volumes of their own.
//!
//! A copy whose volumes are new has no pin, and gets a host as any other copy does. The same plan records that host
//! for its volumes. From then on they pin the copy with that number, also after its container was removed.

use std::collections::BTreeMap;

use fleet_types::{Service, Standing};

use super::draft::Draft;
use super::peers::{PeerHosts, Peers};
use super::pins::{Claims, Pin, volume_host};
use super::planner::claim;
use super::view::PlanningView;
use crate::reasons::PinReason;

/// The pins of one service.
pub(super) struct ServicePins<'p, 'a> {
    /// That of its group.
    pub shared: Option<&'p Pin<'a>>,
    /// Those of single copies, by their numbers.
    pub own: BTreeMap<u32, Pin<'a>>,
    /// The hosts that it avoids, if it is the member of a cluster.
    pub peers: Option<PeerHosts<'a>>,
}

impl<'p, 'a> ServicePins<'p, 'a> {
    pub(super) fn new(
        view: &PlanningView<'a>,
        (name, service): (&'a str, &'a Service),
        shared: Option<&'p Pin<'a>>,
        claims: &Claims<'a>,
        peers: &Peers<'a>,
    ) -> Self {
        let mut own = BTreeMap::new();
        let last = if service.has_copy_volumes() { service.replicas } else { 0 };
        for number in 1..=last {
            let mut pins = volumes(view, service, number).filter_map(|volume| {
                let found = match claims.get(volume) {
                    Some(host) => Ok(*host),
                    None => volume_host(view, &vec![(name, service)], volume).transpose()?,
                };
                Some(match found {
                    Ok(host) => Pin {
                        host: Some(host),
                        reason: PinReason::Volume { volume, host },
                        is_fixed: true,
                    },
                    Err(reason) => Pin { host: None, reason, is_fixed: true },
                })
            });
            if let Some(first) = pins.next() {
                own.insert(number, pins.chain(shared.cloned()).fold(first, join));
            }
        }
        Self { shared, own, peers: peers.around(&[(name, service)]) }
    }

    pub(super) fn of(&self, number: u32) -> Option<&Pin<'a>> {
        self.own.get(&number).or(self.shared)
    }

    /// Whether copies have data, and none of them can run. An empty copy could then found a new database.
    pub(super) fn is_all_data_away(&self, view: &PlanningView<'_>) -> bool {
        let mut hosts = self.own.values().filter_map(|pin| pin.host);
        !self.own.is_empty() && hosts.all(|host| view.state.standing(host) != Standing::Up)
    }

    /// Records the host of the volumes of each copy that the plan leaves or puts where it belongs.
    pub(super) fn claim_volumes(
        &self,
        view: &PlanningView<'a>,
        (name, service): (&str, &'a Service),
        claims: &mut Claims<'a>,
        draft: &mut Draft<'a>,
    ) {
        if !service.has_copy_volumes() {
            return;
        }
        let state = view.state;
        let mut found = Vec::new();
        for (host, record) in &state.hosts {
            let is_up = state.standing(host) == Standing::Up;
            let stored = || state.assignments.get(view.name)?.get(host);
            let Some(assignment) = draft.plan.assignments.get(host).or_else(stored) else {
                continue;
            };
            let copies = assignment.instances.values().filter(|copy| {
                copy.service == name
                    && !copy.wanted.is_leaving()
                    && !copy.is_of_other_machine(&record.id)
                    && copy.number <= service.replicas
                    && self.of(copy.number).map_or(is_up, |pin| pin.host == Some(host))
                    && old_volume(view, service, copy.number, host).is_none()
            });
            found.extend(copies.map(|copy| (copy.number, host)));
        }
        for (number, host) in found {
            for volume in volumes(view, service, number) {
                claim(view, volume, host, claims, draft);
            }
        }
    }
}

/// The pin of a copy that has to follow both.
fn join<'a>(one: Pin<'a>, other: Pin<'a>) -> Pin<'a> {
    let reason = match (one.host, other.host) {
        (Some(own), Some(others)) if own != others => {
            PinReason::Conflict(Box::new(one.reason), Box::new(other.reason))
        }
        (Some(_), None) => other.reason,
        _ => return one,
    };
    Pin { host: None, reason, is_fixed: true }
}

/// The volumes that only this copy has.
pub(super) fn volumes<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    number: u32,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let known = &view.project.volumes;
    service.volumes_of_copy(number).filter_map(|name| Some(known.get_key_value(&name)?.0.as_str()))
}

/// A volume of this copy of which a host may have only old data.
pub(super) fn old_volume<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    number: u32,
    host: &str,
) -> Option<&'a str> {
    volumes(view, service, number).find(|volume| view.state.transfers.is_leftover(host, volume))
}
