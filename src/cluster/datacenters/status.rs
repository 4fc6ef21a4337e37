//! The state of the links, for people and metrics.
//!
//! Unlike in Consul, `members --wan` shows a dead datacenter as failed after about 4 s instead of 40 s, and
//! `force-leave NODE.DATACENTER` marks a failed server as left. Datacenters are sorted by their measured round trip, in
//! steps of 5 ms, and then by name.
//!
//! `members --wan`, `rtt --wan`, `catalog datacenters`, `translate_wan_addrs` and `serf_wan_allowed_cidrs` apply both to invited and
//! to joined datacenters. Consul forgets a failed datacenter after 72 hours. Its version 1.8 fails on
//! `force-leave NODE.DATACENTER`, and ignores `?dc=` in `catalog/register`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::model::Member;
use client::Datacenter;
use serde::{Deserialize, Serialize};

use crate::handle::Datacenters;
use crate::records::LinkKind;
use crate::state::{SiteState, State};

/// Another datacenter and the link to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct LinkStatus {
    /// What agents learn too.
    pub datacenter: Datacenter,
    /// `None` if there is no link of its own.
    pub kind: Option<LinkKind>,
    /// Whether this side has dialled the connection, if there is one.
    pub is_outbound: Option<bool>,
    /// The other end of the connection.
    pub address: Option<String>,
    /// How many requests the callers of this server have sent there.
    pub requests: u64,
    /// How many of these have failed, except for a lack of rights.
    pub failures: u64,
    /// How many of these are blocking reads that still wait.
    pub waiting: usize,
}

impl Datacenters {
    /// All other datacenters, the nearest first. As in Consul, one that is down keeps its place, and a joined one
    /// whose servers have all left is missing.
    pub fn links(&self) -> Vec<LinkStatus> {
        // Right after a start, the records may have become readable since the supervisor has looked.
        if self.inner.records().index.is_none() {
            self.inner.update();
        }
        let state = self.inner.state.lock();
        let listed = state.sites.iter().filter(|(name, _)| self.inner.target(name).is_some());
        let mut all: Vec<_> = listed.map(|(name, site)| status(&state, name, site)).collect();
        all.sort_by_key(|link| {
            link.datacenter.round_trip.unwrap_or(Duration::MAX).as_millis() / NOISE_MILLIS
        });
        all
    }

    /// The servers of this datacenter, with their addresses and ports for links.
    pub fn own_servers(&self) -> Vec<Member> {
        self.inner.wan_servers()
    }

    /// The servers of all datacenters.
    pub fn wan_members(&self) -> Vec<Member> {
        let mut all = self.own_servers();
        let state = self.inner.state.lock();
        for (name, site) in &state.sites {
            all.extend(state.records.topology.servers(name, site.is_up));
        }
        all
    }
}

/// Round trips are compared in steps of this size, so that noise doesn't change the order of near datacenters.
const NOISE_MILLIS: u128 = 5;

fn status(state: &State, name: &str, site: &SiteState) -> LinkStatus {
    let topology = &state.records.topology;
    let (link, connection) = (topology.links.get(name), state.used.get(name));
    let route = site.route.as_ref().filter(|_| site.is_up);
    let next = route.map_or(topology.source(name), |route| &route.way.link);
    let problem = site.problem.as_ref().map(|problem| problem.text.clone());
    let last_error = match link {
        Some(link) if link.is_refused => Some(format!("{name} has unlinked this datacenter")),
        _ if site.is_up => problem,
        Some(_) => problem.or_else(|| Some("none of its servers answers".to_owned())),
        None if state.used.contains_key(next) => Some(format!("{next} does not reach it")),
        None => Some(format!("the link to {next} is down")),
    };
    LinkStatus {
        datacenter: Datacenter {
            name: name.to_owned(),
            is_up: site.is_up,
            since: site.since.elapsed(),
            is_linked: link.is_some(),
            via: (next != name).then(|| next.to_owned()),
            holder: route.map(|route| route.way.holder.clone()),
            round_trip: site.route.as_ref().map(|route| route.path.round_trip),
            last_error,
            servers: topology.servers(name, site.is_up),
        },
        kind: link.map(|link| link.kind),
        is_outbound: connection.map(|offer| offer.is_outbound),
        address: connection.map(|offer| offer.address.clone()),
        requests: site.traffic.requests.load(Ordering::Relaxed),
        failures: site.traffic.failures.load(Ordering::Relaxed),
        waiting: site.traffic.outbound.waiting(),
    }
}
