//! Tests whether a host name leads to an entry host, as the leader sees it.
//!
//! A failed test goes to `status` and to the alerts, and holds no order back: behind NAT, the authority may reach a
//! host that the leader can't reach by its public address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use base::reach::is_private;
use base::time;
use engines::proxy::{ANSWER_MAX, Answer, OwnCluster, Seen, has_route, look};
use fleet_types::State;
use fleet_types::ingress::Addresses;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::choice::addresses;
use super::entries::Site;
use super::zones::Resolver;

/// Maximum number of addresses of a name that are tested.
const ADDRESSES_MAX: usize = 8;
/// For how long the answer of an entry host counts for its other names too.
const SHARING_MAX: Duration = Duration::from_secs(5);

/// The latest answers of the entry hosts. Without them, a dead host would hold up the test of each name.
#[derive(Clone, Default)]
pub(crate) struct Answers(Arc<Mutex<BTreeMap<IpAddr, Shared>>>);

type Shared = (Instant, Arc<OnceCell<Seen>>);

impl Answers {
    fn slot(&self, address: IpAddr) -> Arc<OnceCell<Seen>> {
        let mut all = self.0.lock();
        all.retain(|_, (asked_at, _)| asked_at.elapsed() < SHARING_MAX);
        Arc::clone(&all.entry(address).or_insert_with(|| (time::now(), Arc::default())).1)
    }
}

/// The test of one name.
#[derive(Default)]
pub(crate) struct Probe {
    pub name: String,
    pub has_tls: bool,
    /// Whether a route or the authority depends on port 80.
    pub needs_http: bool,
    /// The entry hosts of the name.
    pub hosts: Addresses,
    /// The former ones that still serve it.
    pub leaving: Addresses,
    /// The entry hosts of other names. They answer the test, but no visitor of this name.
    pub strangers: Addresses,
    /// The addresses of the leader's host.
    pub own: Vec<IpAddr>,
    pub cluster: OwnCluster,
    pub answers: Answers,
}

impl Probe {
    pub(crate) fn new(
        state: &State,
        (name, site): (&str, &Site),
        leader: &str,
        answers: Answers,
    ) -> Self {
        let with_addresses = |host: &String| (host.clone(), addresses(state, host));
        let strangers = state
            .ingress
            .served
            .keys()
            .filter(|host| !site.chosen.contains(*host) && !site.leaving.contains(*host));
        Self {
            name: name.to_owned(),
            has_tls: site.has_tls(),
            needs_http: site.needs_http(state, name),
            hosts: site.addresses(state),
            leaving: site.leaving.iter().map(with_addresses).collect(),
            strangers: strangers.map(with_addresses).collect(),
            own: addresses(state, leader),
            cluster: OwnCluster {
                id: state.ingress.cluster().to_owned(),
                is_named_by_all: site
                    .hosts()
                    .iter()
                    .all(|host| state.ingress.served.contains_key(*host))
                    && state.ingress.served.values().all(|served| served.names_cluster),
            },
            answers,
        }
    }

    /// Returns what is wrong with the name.
    pub(crate) async fn run(&self) -> Option<String> {
        self.finding(&self.visit().await?)
    }

    /// Whether an authority would reach an entry host at port 80. A public one asks no private address.
    pub(crate) async fn passes_challenge(&self, is_public: bool) -> bool {
        let answers = self.visit().await.unwrap_or_default();
        let is_reached = answers.iter().all(|(address, seen)| {
            seen.http == Answer::EntryHost && !(is_public && is_private(*address))
        });
        is_reached && !answers.is_empty()
    }

    /// What answers at the addresses of the name. `None` if the leader can't test them.
    async fn visit(&self) -> Option<Vec<(IpAddr, Seen)>> {
        let resolver = Resolver::of_host().await;
        let in_zone = resolver.ask_zone(&self.name).await;
        let answers = self.look_at_all(&in_zone.clone().unwrap_or_default()).await?;
        if self.finding(&answers).is_none()
            || answers.iter().any(|(_, seen)| seen.http == Answer::OtherCluster)
        {
            return Some(answers);
        }

        // The hosts and their visitors may know the name from /etc/hosts or from a private resolver.
        let lookup = tokio::net::lookup_host(format!("{}.:80", self.name));
        let found = timeout(ANSWER_MAX * 3, lookup).await.into_iter().flatten().flatten();
        let mut found: BTreeSet<_> = found.map(|address| address.ip()).collect();
        match in_zone {
            Some(in_zone) if found.is_empty() || found == in_zone => return Some(answers),
            None if found.is_empty() => match resolver.look_past_cache(&self.name).await {
                // The name exists now, and the test of its addresses has to wait for the resolver.
                Some(hidden) if hidden.is_empty() => return None,
                hidden => found = hidden.unwrap_or_default(),
            },
            _ => {}
        }
        self.look_at_all(&found).await
    }

    /// `None` if the leader has a route to none of these addresses.
    async fn look_at_all(&self, found: &BTreeSet<IpAddr>) -> Option<Vec<(IpAddr, Seen)>> {
        // A leader that lacks one version of IP must not blame the name.
        let asked: Vec<_> = found.iter().copied().filter(|address| has_route(*address)).collect();
        if asked.is_empty() && !found.is_empty() {
            return None;
        }
        let has_ipv4 = asked.iter().any(IpAddr::is_ipv4);
        let asks = asked
            .into_iter()
            .take(ADDRESSES_MAX)
            .map(|address| async move { (address, self.look_at(address).await) });
        let mut answers = join_all(asks).await;

        // Many hosts have a route for IPv6 that leads nowhere.
        answers.retain(|(address, seen)| {
            address.is_ipv4() || !has_ipv4 || seen.http != Answer::Nothing
        });
        Some(answers)
    }

    async fn look_at(&self, address: IpAddr) -> Seen {
        let look = async {
            let seen = look(address, &self.name, &self.cluster).await;
            // Not every NAT lets a host reach its own public address.
            let is_behind_nat =
                self.own.contains(&address) && UdpSocket::bind((address, 0)).is_err();
            if seen.http == Answer::Nothing && is_behind_nat {
                return look(Ipv4Addr::LOCALHOST.into(), &self.name, &self.cluster).await;
            }
            seen
        };

        // The answer of a CDN depends on the name.
        if host_at(&self.hosts, address).is_none() {
            return look.await;
        }
        *self.answers.slot(address).get_or_init(|| look).await
    }

    pub(crate) fn finding(&self, answers: &[(IpAddr, Seen)]) -> Option<String> {
        let name = &self.name;
        let listed = self.hosts.iter().take(5).map(|(host, addresses)| match addresses.first() {
            Some(address) => format!("{host} ({address})"),
            None => host.clone(),
        });
        let listed = listed.collect::<Vec<_>>().join(", ");
        let cure = if listed.is_empty() { "an entry host" } else { &listed };
        if answers.is_empty() {
            return Some(format!("DNS has no address for {name}; point it at {cure}"));
        }

        answers.iter().find_map(|&(address, seen)| {
            let host = host_at(&self.hosts, address).or(host_at(&self.leaving, address));
            let is_stranger = host.is_none() && host_at(&self.strangers, address).is_some();
            Some(match (host, seen.http) {
                (_, Answer::EntryHost) if !is_stranger && (seen.has_https || !self.has_tls) => return None,
                (Some(_), Answer::Nothing) if seen.has_https && !self.needs_http => return None,
                (_, Answer::EntryHost) if !is_stranger => {
                    format!("DNS points {name} at {address}, where port 443 is closed")
                }
                (Some(host), Answer::OtherCluster) => {
                    format!("another cluster answers for {name} at {address}, which should be the address of {host}")
                }
                (None, Answer::OtherCluster) => {
                    format!("DNS points {name} at {address}, where another cluster answers")
                }
                (Some(host), Answer::Nothing) => {
                    format!("port 80 of {host} ({address}) is closed, and DNS points {name} at it")
                }
                (Some(host), _) => format!("another program answers for {name} on port 80 or 443 of {host}"),
                (None, Answer::Nothing) => format!(
                    "DNS points {name} at {address}, where port 80 is closed; open it, or point the name at {cure}"
                ),
                (None, _) => {
                    format!("DNS points {name} at {address}, which is no entry host; point it at {cure}")
                }
            })
        })
    }
}

fn host_at(hosts: &Addresses, address: IpAddr) -> Option<&String> {
    hosts.iter().find(|(_, addresses)| addresses.contains(&address)).map(|(host, _)| host)
}
