//! Chooses the way to a datacenter among the connections of all servers. No I/O.
//!
//! Requests for a datacenter that was linked by invitation never take a detour, even while that link is down. If
//! several invited neighbours reach a datacenter, its requests stay with the neighbour that reached it first, so that
//! no other neighbour can attract them and read their tokens. Only datacenters that were joined with `join --wan` stand
//! in for each other.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::announcement::Path;
use crate::records::LinkKind;
use crate::sites::Topology;

/// How much faster another relay must be, besides a fifth. Each change moves all blocking reads.
const SWITCH_GAIN: Duration = Duration::from_millis(10);

/// Identifies a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Way {
    /// The server of this datacenter that holds it.
    pub(crate) holder: String,
    /// The datacenter at its other end.
    pub(crate) link: String,
    /// Both sides know this number, and prefer the highest.
    pub(crate) number: u64,
}

/// A connection that answers, as its holder reports it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Offer {
    pub(crate) way: Way,
    /// Whether the holder at one of its ends wants another server to take over.
    pub(crate) is_yielding: bool,
    pub(crate) round_trip: Duration,
    pub(crate) is_outbound: bool,
    pub(crate) address: String,
    /// What the other end reaches.
    pub(crate) paths: BTreeMap<String, Path>,
}

/// How requests get to a datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) way: Way,
    pub(crate) path: Path,
}

/// The connection that each link uses.
pub(crate) fn choose_connections(
    topology: &Topology,
    mut offers: Vec<Offer>,
) -> BTreeMap<String, Offer> {
    offers.retain(|offer| topology.links.get(&offer.way.link).is_some_and(|link| !link.is_refused));
    offers.sort_by_key(|offer| (!offer.is_yielding, offer.way.number));
    offers.into_iter().map(|offer| (offer.way.link.clone(), offer)).collect()
}

/// The link to `name` itself, or else the fastest of the paths with the fewest hops. `used` is the link that
/// its requests have taken so far.
pub(crate) fn choose_route(
    topology: &Topology,
    connections: &BTreeMap<String, Offer>,
    name: &str,
    used: Option<&str>,
) -> Option<Route> {
    if let Some(offer) = connections.get(name) {
        let path = Path { via: Vec::new(), round_trip: offer.round_trip };
        return Some(Route { way: offer.way.clone(), path });
    }
    let relays = connections.iter().filter(|(relay, _)| may_relay(topology, relay, name));
    let routes = relays.filter_map(|(relay, offer)| {
        let rest = offer.paths.get(name)?;
        let via = [std::slice::from_ref(relay), &rest.via].concat();
        let path = Path { via, round_trip: offer.round_trip.saturating_add(rest.round_trip) };
        topology.allows(&path.via, name).then(|| Route { way: offer.way.clone(), path })
    });
    routes.min_by_key(|Route { way, path }| {
        let is_used = used == Some(way.link.as_str());
        let penalty = if is_used { Duration::ZERO } else { path.round_trip / 5 + SWITCH_GAIN };
        (path.via.len(), path.round_trip.saturating_add(penalty))
    })
}

/// A relay sees the tokens in requests. So it must be on the way by which the datacenter is known. Only joined
/// datacenters, which share their secrets anyway, stand in for each other and for a link that is down.
fn may_relay(topology: &Topology, relay: &str, name: &str) -> bool {
    let (Some(link), Some(site)) = (topology.links.get(relay), topology.sites.get(name)) else {
        return false;
    };
    link.directory.sites.get(name).is_some_and(|announced| {
        let are_joined = site.is_joined && announced.is_joined && link.kind == LinkKind::Joined;
        announced.key == site.key
            && !topology.is_refused(name)
            && (are_joined || site.via.iter().any(|hop| hop == relay))
    })
}
