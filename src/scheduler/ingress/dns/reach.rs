//! Finds out at which addresses of entry hosts a site works.
//!
//! The leader tests each address, and so do the two entry hosts that follow its host in the alphabet. One success is enough,
//! because a failure may be the tester's. A host's test of its own address passes no firewall, so it counts only if no other
//! host can test that address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use engines::proxy::{OwnCluster, reach};
use fleet_types::State;
use fleet_types::ingress::Reach;
use futures::FutureExt as _;
use parking_lot::Mutex;

use super::listing::Test;
use crate::choice::addresses;
use crate::entries::{Site, Sites, is_kept};
use crate::tasks::{Kind, Tasks};

/// The number of other entry hosts that test the addresses of one.
const WITNESSES: usize = 2;
/// The pause after a test of an address that works, and of one that doesn't.
const INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The entry hosts whose addresses may be published, if these are tested at all.
fn tested_hosts<'a>(state: &State, sites: &'a Sites) -> BTreeSet<&'a String> {
    if state.ingress.settings.as_ref().is_none_or(|settings| !settings.probes) {
        return BTreeSet::new();
    }
    sites
        .iter()
        .filter(|(name, _)| is_kept(state, name))
        .flat_map(|(_, site)| site.hosts())
        .collect()
}

/// The addresses that each entry host tests (pure). They don't depend on the leader, so an election changes no record.
pub(crate) fn tested_addresses<'a>(
    state: &State,
    sites: &'a Sites,
) -> BTreeMap<&'a String, BTreeSet<IpAddr>> {
    let tested = tested_hosts(state, sites);
    let all: BTreeSet<_> = sites.values().flat_map(Site::hosts).collect();
    let mut by_witness = BTreeMap::<_, BTreeSet<_>>::new();
    for (at, host) in all.iter().enumerate().filter(|(_, host)| tested.contains(*host)) {
        for witness in all.iter().cycle().skip(at).take(WITNESSES + 1) {
            by_witness.entry(*witness).or_default().extend(addresses(state, host));
        }
    }
    by_witness
}

/// The results of the leader's own tests.
#[derive(Default)]
pub(super) struct Tester(Arc<Mutex<BTreeMap<IpAddr, Reach>>>);

impl Tester {
    /// Starts the tests that are due, and returns what all hosts have seen at the addresses of each entry host.
    pub(super) fn review(
        &self,
        state: &State,
        sites: &Sites,
        leader: &str,
        tasks: &mut Tasks,
    ) -> BTreeMap<IpAddr, Reach> {
        let hosts = tested_hosts(state, sites);
        let all: BTreeMap<_, _> = hosts
            .iter()
            .flat_map(|host| {
                addresses(state, host).into_iter().map(move |address| (address, *host))
            })
            .collect();
        for address in all.keys().copied() {
            tasks.start(Kind::Reach, &address.to_string(), || {
                let id = state.ingress.cluster().to_owned();
                test(address, OwnCluster { id, is_named_by_all: false }, Arc::clone(&self.0))
                    .map(Ok)
                    .boxed()
            });
        }

        let mut own_results = self.0.lock();
        own_results.retain(|address, _| all.contains_key(address));
        let witnesses = tested_addresses(state, sites);
        let mut combined = BTreeMap::new();
        for (address, host) in all {
            let mut results = reports(state, &witnesses, address);
            results.push((leader, own_results.get(&address).copied()));
            combined.insert(address, combine(host, &results));
        }
        combined
    }
}

async fn test(
    address: IpAddr,
    cluster: OwnCluster,
    results: Arc<Mutex<BTreeMap<IpAddr, Reach>>>,
) -> Duration {
    let found = reach(address, &cluster).await;
    results.lock().insert(address, found);
    if found == Reach::Open { INTERVAL } else { RETRY_INTERVAL }
}

/// The running hosts that test an address, each with its result if it has one.
fn reports<'a>(
    state: &State,
    witnesses: &BTreeMap<&'a String, BTreeSet<IpAddr>>,
    address: IpAddr,
) -> Vec<(&'a str, Option<Reach>)> {
    let mut results = Vec::new();
    for (witness, addresses) in witnesses {
        if !addresses.contains(&address) || !state.live.contains(*witness) {
            continue;
        }
        match state.ingress.served.get(*witness).map(|served| &served.reach) {
            // An agent of an earlier release tests nothing.
            Some(None) => {}
            Some(Some(seen)) => results.push((witness.as_str(), seen.get(&address).copied())),
            None => results.push((witness.as_str(), None)),
        }
    }
    results
}

/// Combines the results for an address of `host` (pure).
pub(super) fn combine(host: &str, results: &[(&str, Option<Reach>)]) -> Reach {
    let of_others =
        || results.iter().filter(|(tester, _)| *tester != host).map(|(_, result)| *result);
    let best = of_others().flatten().min().unwrap_or(Reach::Untested);
    if best != Reach::Untested || of_others().any(|result| result.is_none()) {
        return best;
    }
    results.iter().filter_map(|(_, result)| *result).min().unwrap_or(Reach::Untested)
}

/// The ports that the visitors of a site need.
#[derive(Clone, Copy)]
pub(super) struct Needs {
    pub http: bool,
    pub https: bool,
}

impl Needs {
    pub(super) fn judge(self, reach: Reach) -> Test {
        match reach {
            Reach::Open => Test::Passes,
            Reach::OnlyHttp if !self.https => Test::Passes,
            Reach::OnlyHttps if !self.http => Test::Passes,
            Reach::Untested => Test::Unknown,
            _ => Test::Fails(reach),
        }
    }
}
