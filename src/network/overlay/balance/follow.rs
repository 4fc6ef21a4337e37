//! Follows the services and their copies in each network that has containers on this host, and keeps the
//! kernel equal to them. Nothing is written before both have been read, so a starting agent leaves the
//! table of the last one alone until it knows better.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::telemetry::LastProblem;
use base::time;
use client::Watcher;
use ipnet::Ipv6Net;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::choose::{Candidate, View, choose};
use super::proxied::ProxiedAddresses;
use super::records::{COPIES, CopyRecord, SERVICES, ServiceRecord};
use crate::host::Overlay;
use crate::kernel::{Balancer, Redirects, Services};
use crate::names::{ANSWER_MAX, OUTAGE_WAIT_MAX, host_in};

/// How often the kernel is compared with what it should have.
const COMPARE_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after the first error. It doubles with each further one.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// After so many errors in a row, names no longer wait for the kernel.
const FAILURES_MAX: u32 = 5;

/// What this host has in one network. It knows its own copies sooner than the store, and also without it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Own {
    prefix: Option<Ipv6Net>,
    /// All connections. With others, the network may have another namespace.
    endpoints: BTreeSet<String>,
    copies: BTreeMap<String, CopyRecord>,
}

/// The work for one network.
struct Follower {
    overlay: Overlay,
    number: u32,
    services: Watcher<ServiceRecord>,
    copies: Watcher<CopyRecord>,
    own: watch::Receiver<Own>,
    silent: watch::Receiver<BTreeSet<String>>,
    unattended: watch::Receiver<BTreeSet<String>>,
    proxied: watch::Receiver<ProxiedAddresses>,
    balancer: Option<Balancer>,
    compare_at: Instant,
    last_problem: LastProblem,
}

impl Overlay {
    /// Starts the tasks that balance. They may be dropped: the next start writes everything anew.
    pub(crate) fn start_balancing(&self, tasks: &Tasks) {
        // The last process has stored them, and its lease goes on.
        self.inner.balancing.stored.send_replace(self.state().copies);
        tasks.spawn_until_shutdown(self.clone().follow_used_networks());
        tasks.spawn_until_shutdown(self.clone().forward_ports());
    }

    async fn follow_used_networks(self) {
        let (balancing, mut tasks) = (&self.inner.balancing, JoinSet::new());
        let mut followers = BTreeMap::<u32, (watch::Sender<Own>, AbortHandle)>::new();
        loop {
            let changed = self.inner.changed.notified();
            let used = self.own_by_network();
            for (_, (_, task)) in followers.extract_if(.., |number, _| !used.contains_key(number)) {
                task.abort();
                tasks.join_next().await; // it must not add its view again
            }
            balancing.followed.lock().retain(|number, _| used.contains_key(number));
            self.forget_names(|number| !used.contains_key(&number));
            balancing.views.send_if_modified(|views| {
                views.extract_if(.., |number, _| !used.contains_key(number)).count() > 0
            });
            for (number, own) in used {
                let (sender, _) = followers.entry(number).or_insert_with(|| {
                    balancing.followed.lock().entry(number).or_insert_with(time::now);
                    let (sender, own) = watch::channel(own.clone());
                    (sender, tasks.spawn(self.clone().follow_network(number, own)))
                });
                if *sender.borrow() != own {
                    sender.send_replace(own);
                }
            }
            changed.await;
        }
    }

    async fn follow_network(self, number: u32, own: watch::Receiver<Own>) {
        tokio::join!(Follower::new(self.clone(), number, own).run(), self.keep_names(number));
    }

    fn own_by_network(&self) -> BTreeMap<u32, Own> {
        let (state, mut used) = (self.inner.state.lock(), BTreeMap::<u32, Own>::new());
        for (id, endpoint) in state.endpoints.iter().filter(|(_, it)| it.sandbox.is_some()) {
            let own = used.entry(endpoint.network).or_default();
            own.prefix = state.network(endpoint.network).and_then(|network| network.ipv6);
            own.endpoints.insert(id.clone());
        }
        for (id, network, record) in state.copy_records() {
            used.entry(network).or_default().copies.insert(id.to_owned(), record);
        }
        used
    }

    /// The addresses that this host balances in a network, by the names that only one service has.
    pub fn service_addresses(&self, network: &str) -> BTreeMap<String, IpAddr> {
        let view = self.view_by_name(network);
        let mut found = BTreeMap::new();
        for service in view.iter().flat_map(|view| view.services.values()) {
            let address = service.addresses.iter().copied().find(IpAddr::is_ipv4);
            for name in &service.names {
                found.entry(name.clone()).and_modify(|it| *it = None).or_insert(address);
            }
        }
        found.into_iter().filter_map(|(name, address)| Some((name, address?))).collect()
    }

    /// The IPv4 addresses of the copies that get the new connections to a name in a network.
    pub fn copy_addresses(&self, network: &str, name: &str) -> BTreeSet<IpAddr> {
        let view = self.view_by_name(network).unwrap_or_default();
        let named = view.services.values().filter(|service| service.names.contains(name));
        named.flat_map(|service| &service.targets).copied().filter(IpAddr::is_ipv4).collect()
    }

    fn view_by_name(&self, network: &str) -> Option<Arc<View>> {
        let state = self.inner.state.lock();
        let number = state.networks.iter().find(|it| it.name == network).map(|it| it.number);
        drop(state);
        self.inner.balancing.views.borrow().get(&number?).cloned()
    }

    /// The services of a network. Just after the start of the agent or of the first container there, this
    /// waits for them: a program that resolves a name only once must not get the address of a copy.
    pub(crate) async fn services_in(&self, network: u32) -> Arc<View> {
        let balancing = &self.inner.balancing;
        let since = *balancing.followed.lock().entry(network).or_insert_with(time::now);
        let has_copies = !self.inner.state.lock().copies.is_empty();
        let until = since + if has_copies { OUTAGE_WAIT_MAX } else { ANSWER_MAX };
        let mut views = balancing.views.subscribe();
        drop(timeout_at(until, views.wait_for(|views| views.contains_key(&network))).await);
        views.borrow().get(&network).cloned().unwrap_or_default()
    }
}

impl Follower {
    fn new(overlay: Overlay, number: u32, own: watch::Receiver<Own>) -> Self {
        let directory = overlay.directory();
        Self {
            services: directory.collection(&format!("{SERVICES}{number}/")).watch(),
            copies: directory.collection(&format!("{COPIES}{number}/")).watch(),
            silent: overlay.inner.balancing.silent.subscribe(),
            unattended: overlay.inner.balancing.unattended.subscribe(),
            proxied: overlay.inner.balancing.proxied.subscribe(),
            overlay,
            number,
            own,
            balancer: None,
            compare_at: time::next_tick(COMPARE_INTERVAL),
            last_problem: LastProblem::default(),
        }
    }

    async fn run(mut self) {
        tokio::join!(self.services.next(), self.copies.next());
        let mut failures = 0;
        loop {
            let (table, mut view) = self.choose();
            self.proxied.mark_unchanged();
            let redirects = self.overlay.redirects(self.number, &view);
            let has_services = !table.is_empty();
            let outcome = if has_services { self.write(table).await } else { Ok(()) };
            failures = if outcome.is_ok() { 0 } else { failures + 1 };
            match outcome {
                Ok(()) => self.show(view),
                Err(error) if failures >= FAILURES_MAX => {
                    self.warn(&error, "cannot balance with nftables; names lead to the replicas");
                    view.services.values_mut().for_each(|service| service.addresses.clear());
                    self.show(view);
                }
                Err(error) => tracing::debug!(%error, "cannot balance; trying again"),
            }
            if let Err(error) = self.redirect(redirects).await {
                self.warn(&error, "a proxy's connections may lead to replicas that can't answer");
            }
            if let Err(error) = self.tidy(has_services).await {
                self.warn(
                    &error,
                    "connections or flows of datagrams may lead to former replicas of services",
                );
            }
            let wake_at = match failures {
                0 => self.compare_at,
                _ => time::now() + (RETRY_PAUSE * (1 << failures.min(12))).min(COMPARE_INTERVAL),
            };
            tokio::select! {
                _ = self.services.next() => {}
                _ = self.copies.next() => {}
                Ok(()) = self.own.changed() => {}
                Ok(()) = self.silent.changed() => {}
                Ok(()) = self.unattended.changed() => {}
                Ok(()) = self.proxied.changed() => {}
                () = sleep_until(wake_at) => {}
            }
        }
    }

    fn choose(&mut self) -> (Services, View) {
        let (own, host) = (self.own.borrow_and_update().clone(), self.overlay.host());
        let silent = self.silent.borrow_and_update().clone();
        let unattended = self.unattended.borrow_and_update().clone();
        let others = self.copies.records().iter().map(|(name, stored)| Candidate {
            host: host_in(name),
            endpoint: name.rsplit('/').next().unwrap_or_default(),
            record: &stored.value,
            is_silent: silent.contains(host_in(name)),
            is_unattended: unattended.contains(host_in(name)),
        });
        let local = own.copies.iter();
        let local = local.map(|(endpoint, record)| Candidate {
            host,
            endpoint,
            record,
            is_silent: false,
            is_unattended: false,
        });
        let services = self.services.records().iter().map(|(id, stored)| (id, &stored.value));
        choose(services, others.filter(|copy| copy.host != host).chain(local), own.prefix)
    }

    async fn write(&mut self, table: Services) -> io::Result<()> {
        let is_due = time::now() >= self.compare_at;
        if is_due {
            self.compare_at = time::next_tick(COMPARE_INTERVAL);
        }
        if self.balancer.is_none() {
            // The first container of the network may just be setting up its namespace.
            drop(self.overlay.inner.kernel_lock.lock().await);
        }
        let kernel = &self.overlay.inner.kernel;
        let mut balancer = kernel.balancer(self.number, self.balancer.take()).await?;
        if is_due {
            balancer.compare().await?;
        }
        balancer.keep(table).await?;
        self.balancer = Some(balancer);
        Ok(())
    }

    /// The redirects also change with time. Each comparison comes by here, which is soon enough for their end.
    async fn redirect(&mut self, redirects: Redirects) -> io::Result<()> {
        let Some(balancer) = &mut self.balancer else { return Ok(()) };
        balancer.redirect(redirects).await
    }

    /// Does what names need not wait for.
    async fn tidy(&mut self, has_services: bool) -> io::Result<()> {
        if !has_services {
            // An earlier process may have left a table. A kernel without nftables has none.
            drop(self.write(Services::new()).await);
        }
        let Some(balancer) = &mut self.balancer else { return Ok(()) };
        balancer.release_flows().await
    }

    fn show(&self, view: View) {
        let views = &self.overlay.inner.balancing.views;
        views.send_modify(|views| drop(views.insert(self.number, Arc::new(view))));
    }

    fn warn(&mut self, error: &io::Error, what: &str) {
        if self.last_problem.is_new(&error.to_string()) {
            tracing::warn!(network = self.number, %error, "{what}");
        }
    }
}
