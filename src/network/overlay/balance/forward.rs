//! Keeps the published ports of a service open on a host that has no ready copy of it.
//!
//! Copies publish their ports through Docker. While another host has a better copy than this one, the
//! kernel forwards the port there. A port that something else uses on this host is never forwarded.
//! Neither is one that the Engine of either host limits to its default address.
//!
//! A balanced port is also forwarded to the replicas that are only as good as the own one. That is not the default,
//! because a forwarded connection has this host's address. Keeping the client's would take a tunnel of its own, since
//! WireGuard accepts only the addresses of hosts. And a rule in `DOCKER-USER` that names the container's port or the
//! public interface would not match such a connection on both hosts, so an upgrade could open a restricted port.
//!
//! The ports of a service with roles lead only to its primary, also on the hosts of its replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::sockets::{tcp_listeners, udp_listeners};
use base::telemetry::LastProblem;
use base::time;
use client::Watcher;
use futures::future::OptionFuture;
pub use netspec::PortProblems;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use super::choose::best;
use super::ipv6_entrance;
use super::records::{
    Bindings, CopyRole, CopyState, OFFERS, OfferRecord, PORTS, PortRecord, split_service_id,
};
use crate::firewall::{Traffic, find_problems};
use crate::host::Overlay;
use crate::kernel::{Forwarder, Forwards, HostPort, Primaries, PrimaryAt, Sharing, Transport};
use crate::traffic::Stage;

/// How often this host looks whether another program has opened a port that it forwards.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How often it looks whether the reload of a firewall has removed its rules.
const COMPARE_INTERVAL: Duration = Duration::from_secs(10);
/// Docker opens the port of a copy before it reports the start. So a port that was free counts as the
/// copy's own for this long.
const START_MAX: Duration = Duration::from_secs(5);
/// Maximum number of problems that are reported for a service.
const PROBLEMS_MAX: usize = 3;

/// What others need to know of the published ports.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PortView {
    /// The hosts to which ports of this one may lead.
    pub(super) hosts: BTreeSet<String>,
    /// The services that have a copy on another host which could take over.
    pub(super) staying: BTreeSet<String>,
    report: PortReport,
}

/// What this host reports of the published ports that it shall have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortReport {
    /// The ports that it has looked at, by [`service_id`](crate::service_id).
    pub checked: BTreeMap<String, BTreeSet<HostPort>>,
    /// Why some of them are not open.
    pub problems: PortProblems,
}

/// A copy of this host that has ports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OwnCopy {
    service: String,
    /// `None` if it doesn't run.
    state: Option<CopyState>,
    /// `None` if it has no check of its role.
    role: Option<CopyRole>,
    ports: BTreeSet<HostPort>,
}

/// Where the ports of this host lead, and why others are not open.
#[derive(Default)]
struct Plan {
    forwards: Forwards,
    primaries: Primaries,
    /// The forwarded ports of which the own replica gets a share.
    shared: BTreeSet<HostPort>,
    problems: PortProblems,
}

/// All that decides where the ports of this host lead.
#[derive(Default)]
struct Facts<'a> {
    /// The ports that this host shall have. Of two services with the same port, the first gets it.
    wanted: Vec<(&'a str, &'a PortRecord)>,
    /// The copies on other hosts by service, each with whether its host is silent or has no agent.
    offers: BTreeMap<&'a str, Vec<(&'a OfferRecord, bool)>>,
    /// The copies of this host that have ports.
    own: &'a [OwnCopy],
    /// The ports on which a program of this host listens.
    used: BTreeSet<HostPort>,
    /// Whether this host's Engine limits ports that name no address to a single one.
    has_default_address: bool,
    detours: Detours,
}

/// Where connections go in place of tunnel addresses, while they are not encrypted.
type Detours = BTreeMap<Ipv4Addr, Ipv4Addr>;

/// Whether the host of a replica is silent or has no agent, and the replica's state. The lowest rank is the best.
type Rank = (bool, CopyState);

/// When each port was last seen to be free, or to belong to its service.
type LastFree = BTreeMap<HostPort, Instant>;

impl Facts<'_> {
    fn plan(&self, last_free: &mut LastFree, now: Instant) -> Plan {
        let Plan { mut forwards, mut primaries, mut shared, mut problems } = Plan::default();
        let mut owners = BTreeMap::new();
        for copy in self.own.iter().filter(|copy| copy.state.is_some()) {
            owners.extend(copy.ports.iter().map(|port| (*port, copy.service.as_str())));
        }
        let all = self.wanted.iter().flat_map(|&(service, record)| {
            record.ports.iter().map(move |port| (service, record, *port))
        });
        for (service, record, port) in all {
            let own =
                self.own.iter().filter(|it| it.service == service && it.ports.contains(&port));
            let state = own.clone().filter_map(|copy| copy.state).min();
            let owner = *owners.entry(port).or_insert(service);
            if owner == service && (state.is_some() || !self.used.contains(&port)) {
                last_free.insert(port, now);
            }
            let has_copy = own.clone().count() > 0;
            let patience = if has_copy { START_MAX } else { Duration::ZERO };
            let why = if owner != service {
                let (project, name) = split_service_id(owner);
                format!("port {port} belongs to {name} of project {project}")
            } else if last_free.get(&port).is_none_or(|at| now > *at + patience) {
                format!("port {port} is in use by another program")
            } else if !has_copy && self.is_limited(service, port) {
                format!(
                    "port {port} is not forwarded, because Docker's default host_binding_ipv4 limits it to one \
                     address; name an address in the file, such as 127.0.0.1 or 0.0.0.0"
                )
            } else {
                let primary = self.primary(service, port);
                let plain =
                    own.filter(|copy| copy.role.is_none()).filter_map(|copy| copy.state).min();
                let peers = self.peers(service, port, plain);
                let hosts = match primary {
                    None if record.is_balanced && !peers.is_empty() => {
                        shared.insert(port);
                        peers
                    }
                    None => self.targets(service, port, plain),
                    Some(PrimaryAt::Host(host)) => [host].into(),
                    Some(PrimaryAt::Here | PrimaryAt::Nowhere(_)) => BTreeSet::new(),
                };
                forwards.insert(port, hosts);
                primaries.extend(primary.map(|at| (port, at)));
                continue;
            };
            let of_service = problems.entry(service.to_owned()).or_default();
            of_service.extend((of_service.len() < PROBLEMS_MAX).then_some(why));
        }
        last_free.retain(|port, _| forwards.contains_key(port));
        Plan { forwards, primaries, shared, problems }
    }

    /// `None` if the port leads to copies without a check of their role.
    fn primary(&self, service: &str, port: HostPort) -> Option<PrimaryAt> {
        let own =
            self.own.iter().filter(|copy| copy.service == service && copy.ports.contains(&port));
        let running = own.clone().filter(|copy| copy.state.is_some());
        let own_term = running.clone().filter_map(|copy| copy.role?.term()).max();
        let offers = || self.offers_of(service, port).map(|(offer, _)| *offer);
        let term = |offer: &OfferRecord| offer.role.and_then(CopyRole::term);
        let latest =
            offers().filter(|offer| term(offer) > own_term).max_by_key(|offer| term(offer));
        let has_plain = running.clone().any(|copy| copy.role.is_none())
            || offers().any(|offer| offer.role.is_none());
        let has_roles = own.clone().any(|copy| copy.role.is_some())
            || offers().any(|offer| offer.role.is_some());
        match latest {
            Some(offer) if self.may_forward(offer, port) => {
                Some(PrimaryAt::Host(self.address_of(offer)))
            }
            None if own_term.is_some() => Some(PrimaryAt::Here),
            None if has_plain || !has_roles => None,
            _ => {
                let replicas = offers().filter(|offer| offer.role == Some(CopyRole::Replica));
                Some(PrimaryAt::Nowhere(replicas.map(|offer| self.address_of(offer)).collect()))
            }
        }
    }

    fn address_of(&self, offer: &OfferRecord) -> Ipv4Addr {
        self.detours.get(&offer.address).copied().unwrap_or(offer.address)
    }

    fn offers_of(
        &self,
        service: &str,
        port: HostPort,
    ) -> impl Iterator<Item = &(&OfferRecord, bool)> {
        let offers = self.offers.get(service).into_iter().flatten();
        offers.filter(move |(offer, _)| offer.ports.contains(&port))
    }

    fn may_forward(&self, offer: &OfferRecord, port: HostPort) -> bool {
        let Bindings { public, limited } = &offer.bindings;
        !limited.contains(&port) && (!self.has_default_address || public.contains(&port))
    }

    /// Whether other hosts have copies, and the port may lead to none of them.
    fn is_limited(&self, service: &str, port: HostPort) -> bool {
        let mut offers = self.offers_of(service, port).peekable();
        offers.peek().is_some() && !offers.any(|(offer, _)| self.may_forward(offer, port))
    }

    /// The hosts with the best copies, unless the `own` copy is as good.
    fn targets(&self, service: &str, port: HostPort, own: Option<CopyState>) -> BTreeSet<Ipv4Addr> {
        let best = self.best_hosts(service, port).into_iter();
        let better = best.filter(|(rank, _)| own.is_none_or(|own| *rank < (false, own)));
        better.map(|(_, address)| address).collect()
    }

    /// The hosts with the best replicas, if the `own` replica is exactly as good.
    fn peers(&self, service: &str, port: HostPort, own: Option<CopyState>) -> BTreeSet<Ipv4Addr> {
        // Replicas that are all about to stop gain nothing from each other.
        let Some(own @ (CopyState::Ready | CopyState::Running)) = own else {
            return BTreeSet::new();
        };

        let best = self.best_hosts(service, port).into_iter();
        best.filter(|(rank, _)| *rank == (false, own)).map(|(_, address)| address).collect()
    }

    /// The other hosts with the best replicas.
    fn best_hosts(&self, service: &str, port: HostPort) -> Vec<(Rank, Ipv4Addr)> {
        let offers = self
            .offers_of(service, port)
            .filter(|(offer, _)| offer.role.is_none() && self.may_forward(offer, port));
        let ranked: Vec<_> =
            offers.map(|(it, is_silent)| ((*is_silent, it.state), self.address_of(it))).collect();
        best(&ranked, |(rank, _)| *rank).copied().collect()
    }
}

/// Whether this host decides where the ports of a service lead. On another host with a replica, Docker alone would answer
/// them, which is wrong for a balanced port and for a service with roles.
fn is_entrance(host: &str, (service, record): (&str, &PortRecord), own: &[OwnCopy]) -> bool {
    let mut replicas = own.iter().filter(|replica| replica.service == service);
    record.host.as_ref().is_none_or(|chosen| chosen == host)
        || record.former_hosts.contains(host)
        || replicas.any(|replica| record.is_balanced || replica.role.is_some())
}

/// The work on the ports of this host.
struct Ports {
    overlay: Overlay,
    wanted: Watcher<PortRecord>,
    /// Only hosts with published ports follow these.
    offers: Option<Watcher<OfferRecord>>,
    last_free: LastFree,
    forwarder: Arc<Mutex<Forwarder>>,
    traffic: watch::Sender<Traffic>,
    compare_at: Instant,
    last_problem: LastProblem,
}

impl Overlay {
    /// Which ports are open on this host, and why others are not.
    pub fn port_report(&self) -> PortReport {
        self.inner.balancing.ports.borrow().report.clone()
    }

    /// Returns when the report differs from this one.
    pub async fn port_report_changed(&self, known: &PortReport) {
        drop(self.inner.balancing.ports.subscribe().wait_for(|it| it.report != *known).await);
    }

    pub(super) async fn forward_ports(self) {
        let (sender, receiver) = watch::channel(Traffic::default());
        let entrance = ipv6_entrance::open(&self.inner.position.reach).await;
        let forwarder = Forwarder::new(entrance.as_ref().and_then(|open| open.local_addr().ok()));
        let entrance = entrance.map(|open| ipv6_entrance::serve(open, self.inner.options.address));
        tokio::join!(
            self.keep_ports(forwarder, sender),
            self.read_firewall(receiver),
            OptionFuture::from(entrance)
        );
    }

    /// This has a loop of its own, so that a large firewall delays no change of a port.
    async fn read_firewall(&self, mut traffic: watch::Receiver<Traffic>) {
        loop {
            drop(timeout(time::until_tick(COMPARE_INTERVAL), traffic.changed()).await);
            let (host, traffic) = (self.host().to_owned(), *traffic.borrow());
            let found =
                spawn_blocking(move || find_problems(&host, traffic)).await.unwrap_or_default();
            let mut known = self.inner.balancing.firewall_problems.lock();
            if *known != found {
                *known = found;
                self.compare_networks(); // this publishes them
            }
        }
    }

    async fn keep_ports(&self, forwarder: Forwarder, traffic: watch::Sender<Traffic>) {
        // Until then, the rules of the last process are better than any that this one could write.
        drop(self.inner.balancing.is_listed.subscribe().wait_for(|it| *it).await);
        self.await_stage().await;
        let mut ports = Ports {
            wanted: self.directory().collection(PORTS).watch(),
            overlay: self.clone(),
            offers: None,
            last_free: LastFree::new(),
            forwarder: Arc::new(Mutex::new(forwarder)),
            traffic,
            compare_at: time::now(),
            last_problem: LastProblem::default(),
        };
        let mut silent = self.inner.balancing.silent.subscribe();
        let mut unattended = self.inner.balancing.unattended.subscribe();
        ports.wanted.next().await;
        loop {
            let own = self.copies_with_ports();
            let detours = self.plain_detours();
            let look_at = ports.round(&own, &detours).await;
            let others = async {
                tokio::select! {
                    _ = ports.wanted.next() => {}
                    Some(_) = OptionFuture::from(ports.offers.as_mut().map(Watcher::next)) => {}
                    Ok(()) = silent.changed() => {}
                    Ok(()) = unattended.changed() => {}
                    Some(()) = OptionFuture::from(look_at.map(sleep_until)) => {}
                }
            };
            tokio::select! {
                () = others => {}
                () = self.own_ports_changed(&own, &detours) => {}
            }
        }
    }

    fn copies_with_ports(&self) -> Vec<OwnCopy> {
        let state = self.inner.state.lock();
        let copies = state.copies.iter().filter(|(_, copy)| !copy.ports.is_empty());
        let copies = copies.map(|(id, copy)| OwnCopy {
            service: copy.service.clone(),
            state: copy.present_state(),
            role: state.role_of(id),
            ports: copy.ports.clone(),
        });
        copies.collect()
    }

    fn plain_detours(&self) -> Detours {
        let state = self.inner.state.lock();
        if state.traffic < Stage::Sending { state.detours.clone() } else { Detours::new() }
    }

    /// Adds the hosts from which a forwarded connection may arrive unencrypted. A new host is noticed only in the next
    /// round, which costs its connections a further hop until then.
    fn sharing(&self, ports: BTreeSet<HostPort>) -> Sharing {
        let mut plain_hosts = BTreeSet::new();
        let state = self.inner.state.lock();
        if state.traffic != Stage::On && !ports.is_empty() {
            let hosts = self.inner.hosts.borrow();
            plain_hosts.extend(hosts.iter().flatten().map(|(_, host)| host.address));
            plain_hosts.extend(state.detours.values());
            plain_hosts.remove(&self.inner.options.address);
        }
        Sharing { ports, plain_hosts }
    }

    async fn own_ports_changed(&self, known: &[OwnCopy], detours: &Detours) {
        loop {
            let changed = self.inner.changed.notified();
            if self.copies_with_ports() != known || self.plain_detours() != *detours {
                return;
            }
            changed.await;
        }
    }
}

impl Ports {
    /// Returns when the next round is due if nothing changes.
    async fn round(&mut self, own: &[OwnCopy], detours: &Detours) -> Option<Instant> {
        let (host, balancing) = (self.overlay.host(), &self.overlay.inner.balancing);
        let mut wanted: Vec<_> = self.wanted.records().iter().collect();
        wanted.retain(|(id, stored)| is_entrance(host, (id, &stored.value), own));
        wanted.sort_by_key(|(_, stored)| stored.version());
        if wanted.is_empty() && own.is_empty() {
            self.offers = None;
        } else if self.offers.is_none() {
            self.offers.insert(self.overlay.directory().collection(OFFERS).watch()).next().await;
        }
        let wanted = wanted.into_iter().map(|(id, stored)| (id.as_str(), &stored.value)).collect();
        let mut facts = Facts { wanted, own, detours: detours.clone(), ..Facts::default() };
        let mut view = PortView::default();
        facts.has_default_address = self.overlay.default_address().is_some();
        let silent = balancing.silent.borrow().clone();
        for (name, stored) in self.offers.iter().flat_map(Watcher::records) {
            let Some((service, at)) = name.split_once('/').filter(|it| it.1 != host) else {
                continue;
            };
            let is_doubtful = silent.contains(at) || balancing.unattended.borrow().contains(at);
            facts.offers.entry(service).or_default().push((&stored.value, is_doubtful));
            if facts.wanted.iter().any(|(id, _)| *id == service) {
                view.hosts.insert(at.to_owned());
            }
            if stored.value.state != CopyState::Leaving && !silent.contains(at) {
                view.staying.insert(service.to_owned());
            }
        }
        let is_held = |port| own.iter().any(|it| it.state.is_some() && it.ports.contains(port));
        let must_look = !facts.wanted.iter().flat_map(|(_, it)| &it.ports).all(is_held);
        if must_look {
            facts.used = spawn_blocking(used_ports).await.unwrap_or_default();
        }
        let Plan { forwards, primaries, shared, problems } =
            facts.plan(&mut self.last_free, time::now());
        let sharing = self.overlay.sharing(shared);
        view.report.problems = problems;
        let checked = facts.wanted.iter().map(|(id, own)| ((*id).to_owned(), own.ports.clone()));
        view.report.checked = checked.collect();
        let is_thorough = time::now() >= self.compare_at;
        if is_thorough {
            self.compare_at = time::now() + COMPARE_INTERVAL;
        }
        let traffic = Traffic {
            to_containers: own.iter().any(|copy| copy.state.is_some()),
            to_other_hosts: forwards.values().any(|hosts| !hosts.is_empty()),
        };
        let forwarder = Arc::clone(&self.forwarder);
        let kept = spawn_blocking(move || {
            forwarder.lock().keep(&forwards, &primaries, &sharing, is_thorough)
        });
        let error = kept.await.unwrap_or_else(|error| Err(error.into())).err();
        if let Some(why) = error.as_ref().map(|it| format!("ports can't be forwarded: {it}")) {
            if self.last_problem.is_new(&why) {
                tracing::warn!(why, "published ports are open only where their replicas run");
            }
            for (service, _) in &facts.wanted {
                view.report.problems.entry((*service).to_owned()).or_default().insert(why.clone());
            }
        }
        if *balancing.ports.borrow() != view {
            balancing.ports.send_replace(view);
        }
        self.traffic.send_if_modified(|known| std::mem::replace(known, traffic) != traffic);
        let soon = (must_look || error.is_some()).then(|| time::now() + LOOK_INTERVAL);
        soon.or((!facts.wanted.is_empty()).then_some(self.compare_at))
    }
}

fn used_ports() -> BTreeSet<HostPort> {
    let folder = Path::new("/proc/thread-self/net");
    let tcp = tcp_listeners(folder).into_iter().map(|port| HostPort(Transport::Tcp, port));
    tcp.chain(udp_listeners(folder).into_iter().map(|port| HostPort(Transport::Udp, port)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::CopyState::{Leaving, Ready, Running};
    use super::*;

    const PORT: HostPort = HostPort(Transport::Tcp, 80);

    fn copy(service: &str, state: Option<CopyState>) -> OwnCopy {
        OwnCopy { service: service.to_owned(), state, ports: [PORT].into(), ..OwnCopy::default() }
    }

    fn offer(bindings: Bindings) -> OfferRecord {
        OfferRecord {
            address: [10, 0, 0, 2].into(),
            ports: [PORT].into(),
            state: Ready,
            role: None,
            bindings,
        }
    }

    #[test]
    fn the_default_address_of_either_host_keeps_a_port_from_being_forwarded() {
        let wanted = PortRecord { ports: [PORT].into(), ..PortRecord::default() };
        for (has_default_address, bindings, is_forwarded) in [
            (true, Bindings::default(), false),
            (true, Bindings { public: [PORT].into(), ..Bindings::default() }, true),
            (false, Bindings { limited: [PORT].into(), ..Bindings::default() }, false),
        ] {
            let offer = offer(bindings);
            let facts = Facts {
                wanted: vec![("shop:web", &wanted)],
                offers: [("shop:web", vec![(&offer, false)])].into(),
                has_default_address,
                ..Facts::default()
            };
            let Plan { problems, .. } = facts.plan(&mut LastFree::new(), time::now());
            assert_eq!(problems.is_empty(), is_forwarded, "{offer:?}");
            assert_eq!(
                facts.targets("shop:web", PORT, Some(Leaving)).len(),
                usize::from(is_forwarded)
            );
        }
    }

    /// Plans for a service with a ready copy on another host. Returns the number of targets, or the problem.
    fn outcome(own: &[OwnCopy], is_used: bool, last_free: &mut LastFree, now: Instant) -> String {
        let wanted = PortRecord { ports: [PORT].into(), ..PortRecord::default() };
        let offer = offer(Bindings::default());
        let facts = Facts {
            wanted: vec![("shop:web", &wanted)],
            offers: [("shop:web", vec![(&offer, false)])].into(),
            own,
            used: is_used.then_some(PORT).into_iter().collect(),
            detours: Detours::new(),
            has_default_address: false,
        };
        let Plan { forwards, problems, .. } = facts.plan(last_free, now);
        let targets = forwards.values().map(|hosts| hosts.len().to_string());
        targets.chain(problems.into_values().flatten()).collect()
    }

    #[test]
    fn a_port_is_forwarded_unless_a_copy_here_is_ready_or_something_else_has_it() {
        let taken = "port 80/tcp is in use by another program";
        for (own, is_used, expected) in [
            (vec![], false, "1"),
            (vec![copy("shop:web", Some(Ready))], true, "0"),
            (vec![copy("shop:web", Some(Running))], true, "1"),
            (vec![copy("shop:web", Some(Leaving)), copy("shop:web", None)], true, "1"),
            (vec![], true, taken),
            (vec![copy("shop:web", None)], true, taken),
            (
                vec![copy("blog:www", Some(Ready))],
                false,
                "port 80/tcp belongs to www of project blog",
            ),
        ] {
            assert_eq!(
                outcome(&own, is_used, &mut LastFree::new(), time::now()),
                expected,
                "{own:?}"
            );
        }
    }

    #[test]
    fn a_balanced_port_leads_to_all_of_the_best_replicas() {
        // The own replica, the others with whether their hosts are silent, and who gets connections.
        for (is_balanced, here, others, expected) in [
            (true, Some(Ready), [(Ready, false), (Ready, false)], "2 3 shared"),
            (false, Some(Ready), [(Ready, false), (Ready, false)], ""),
            (true, Some(Ready), [(Ready, true), (Ready, false)], "3 shared"),
            (true, Some(Ready), [(Ready, false), (Leaving, false)], "2 shared"),
            (true, Some(Ready), [(Running, false), (Ready, true)], ""),
            (true, Some(Running), [(Running, false), (Ready, false)], "3"),
            // A replica that listens only for UDP is never known to be ready.
            (true, Some(Running), [(Running, false), (Running, false)], "2 3 shared"),
            (true, Some(Leaving), [(Ready, false), (Ready, false)], "2 3"),
            (true, Some(Leaving), [(Leaving, false), (Leaving, false)], ""),
            (true, None, [(Ready, false), (Ready, false)], "2 3"),
        ] {
            let wanted = PortRecord { ports: [PORT].into(), is_balanced, ..PortRecord::default() };
            let offers = (2..=3).zip(others).map(|(last, (state, is_silent))| {
                let address = [10, 0, 0, last].into();
                (OfferRecord { address, state, ..offer(Bindings::default()) }, is_silent)
            });
            let offers: Vec<_> = offers.collect();
            let offers: Vec<_> =
                offers.iter().map(|(offer, is_silent)| (offer, *is_silent)).collect();
            let facts = Facts {
                wanted: vec![("shop:web", &wanted)],
                offers: [("shop:web", offers)].into(),
                own: &[copy("shop:web", here)],
                ..Facts::default()
            };

            let plan = facts.plan(&mut LastFree::new(), time::now());
            let hosts = plan.forwards[&PORT].iter().map(|host| host.octets()[3].to_string());
            let words: Vec<_> = hosts.chain(plan.shared.iter().map(|_| "shared".into())).collect();
            assert_eq!(words.join(" "), expected, "{here:?} {others:?}");
        }
    }

    #[test]
    fn a_balanced_port_is_balanced_on_each_host_where_it_is_open() {
        for (host, is_balanced, replica_of, expected) in [
            ("home", false, "blog:www", true),
            ("other", false, "shop:web", false),
            ("other", true, "shop:web", true),
            ("other", true, "blog:www", false),
        ] {
            let record = PortRecord {
                ports: [PORT].into(),
                host: Some("home".to_owned()),
                is_balanced,
                ..PortRecord::default()
            };
            let own = [copy(replica_of, Some(Ready))];
            let found = is_entrance(host, ("shop:web", &record), &own);
            assert_eq!(found, expected, "{host} {is_balanced} {replica_of}");
        }
    }

    #[test]
    fn a_port_stays_forwarded_while_the_own_copy_starts() {
        let (own, mut last_free, now) = ([copy("shop:web", None)], LastFree::new(), time::now());
        assert_eq!(outcome(&own, false, &mut last_free, now), "1");
        assert_eq!(outcome(&own, true, &mut last_free, now + LOOK_INTERVAL), "1");
        assert!(outcome(&own, true, &mut last_free, now + START_MAX * 2).contains("in use"));
    }

    #[test]
    fn a_port_leads_to_the_latest_primary_or_nowhere() {
        use CopyRole::{Primary, Replica, Unchecked};
        let other = Ipv4Addr::new(10, 0, 0, 2);
        for (state, here, there, expected) in [
            (Some(Ready), Replica, Some(Primary(0)), Some(PrimaryAt::Host(other))),
            (Some(Ready), Primary(5), Some(Primary(7)), Some(PrimaryAt::Host(other))),
            (Some(Running), Primary(9), Some(Primary(7)), Some(PrimaryAt::Here)),
            (None, Primary(9), Some(Primary(7)), Some(PrimaryAt::Host(other))),
            (Some(Ready), Unchecked, Some(Replica), Some(PrimaryAt::Nowhere([other].into()))),
            (Some(Ready), Replica, None, None),
        ] {
            let wanted = PortRecord { ports: [PORT].into(), ..PortRecord::default() };
            let offer = OfferRecord { role: there, ..offer(Bindings::default()) };
            let facts = Facts {
                wanted: vec![("shop:db", &wanted)],
                offers: [("shop:db", vec![(&offer, false)])].into(),
                own: &[OwnCopy { role: Some(here), ..copy("shop:db", state) }],
                ..Facts::default()
            };
            let plan = facts.plan(&mut LastFree::new(), time::now());
            assert_eq!(plan.primaries.get(&PORT), expected.as_ref(), "{here:?} {there:?}");
            let is_forwarded = matches!(expected, None | Some(PrimaryAt::Host(_)));
            assert_eq!(plan.forwards[&PORT].contains(&other), is_forwarded, "{here:?} {there:?}");
        }
    }
}
