//! Leaves the names of other hosts in each container's `/etc/hosts` when this agent stops.
//!
//! Without the agent, a container asks Docker's resolver. That knows only this host, and would lead the name of a
//! database to its replica here. The addresses of services stay in the kernel, so the file is all that is missing.
//! The next agent removes the lines when it has read the names itself. Docker writes the file anew at each start.
//!
//! The file gets at most 500 names, and those of services come first.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::time;
use client::Record as _;
use tokio::task::spawn_blocking;

use super::answer::{Holder, Rank, answer, balanced};
use super::containers::Connection;
use super::lookup::holder;
use super::order::{Step, steps};
use super::reader::NetworkNames;
use super::records::{host_in, is_short_id, service_in};
use crate::balance::View;
use crate::host::Overlay;
use crate::plugin::rewrite_hosts_file;

/// How each line ends that this module has written.
const MARK: &str = " # while the agent of Portolan is stopped";
/// Maximum number of names for a container, and of addresses for a name.
const NAMES_MAX: usize = 500;
const ADDRESSES_MAX: usize = 8;
/// How long the files may delay the end of the agent.
const WRITING_MAX: Duration = Duration::from_secs(2);

/// What this host knows of one network.
struct Network<'a> {
    view: &'a View,
    names: &'a NetworkNames,
    /// The names that Docker's resolver would miss or get wrong, the most useful first.
    needed: Vec<&'a str>,
}

impl<'a> Network<'a> {
    fn new(own_host: &str, view: &'a View, names: &'a NetworkNames) -> Self {
        let elsewhere = names.iter().filter(|(name, holders)| {
            !is_short_id(name) && holders.keys().any(|holder| host_in(holder) != own_host)
        });
        let mut of_containers: Vec<_> = elsewhere.map(|(name, _)| name.as_str()).collect();
        of_containers.sort_by_key(|name| name.len());

        let of_services = view.services.values().flat_map(|service| &service.names);
        let needed = of_services.map(String::as_str).chain(of_containers).take(NAMES_MAX).collect();
        Self { view, names, needed }
    }

    fn addresses(&self, name: &str, asker: &Holder) -> Option<Vec<IpAddr>> {
        let published = self.names.get(name).into_iter().flatten().map(|(key, stored)| Holder {
            addresses: Vec::<IpAddr>::decode(&stored.value.0).unwrap_or_default(),
            service: service_in(key).map(str::to_owned),
            is_silent: false,
        });
        let holders: Vec<_> = published.collect();
        let (rank, addresses) = answer(self.view, &balanced(self.view, name), asker, &holders)?;
        (rank != Rank::Unserved).then_some(addresses)
    }
}

impl Overlay {
    /// Removes the lines of the last agent, and at the shutdown writes those of this one.
    pub(crate) async fn stand_in_for_names(self, mut shutdown: Shutdown) {
        tokio::select! {
            () = self.until_names_are_known() => {
                let files = self.inner.names.descriptions.lock().hosts_files();
                let work = move || files.into_keys().for_each(|path| write(&path, &BTreeMap::new()));
                drop(spawn_blocking(work).await);
                shutdown.wait().await;
            }
            () = shutdown.wait() => {}
        }
        drop(spawn_blocking(move || self.write_names()).await);
    }

    async fn until_names_are_known(&self) {
        let names = &self.inner.names;
        let mut kept = names.reader.kept.subscribe();
        let mut views = self.inner.balancing.views.subscribe();
        loop {
            let described = names.described.notified();
            let changed = self.inner.changed.notified();
            let is_known = |network: &u32| {
                kept.borrow().contains_key(network) && views.borrow().contains_key(network)
            };
            let is_complete = names.descriptions.lock().is_complete();
            if is_complete && self.connected_networks().iter().all(is_known) {
                return;
            }
            tokio::select! {
                () = described => {}
                () = changed => {}
                _ = kept.changed() => {}
                _ = views.changed() => {}
            }
        }
    }

    fn connected_networks(&self) -> BTreeSet<u32> {
        let state = self.inner.state.lock();
        let connected = state.endpoints.values().filter(|endpoint| endpoint.sandbox.is_some());
        connected.map(|endpoint| endpoint.network).collect()
    }

    fn write_names(&self) {
        let deadline = time::now() + WRITING_MAX;
        let kept = self.inner.names.reader.kept.borrow().clone();
        let views: BTreeMap<u32, Arc<View>> = self.inner.balancing.views.borrow().clone();
        let networks = kept.iter().filter_map(|(number, names)| {
            Some((*number, Network::new(self.host(), views.get(number)?, names)))
        });
        let networks: BTreeMap<_, _> = networks.collect();

        let files = self.inner.names.descriptions.lock().hosts_files();
        for (path, connections) in files.into_iter().take_while(|_| time::now() < deadline) {
            if let Some(names) = self.names_for(&connections, &networks) {
                write(&path, &names);
            }
        }
    }

    /// What `lookup` would answer to a container. `None` if this agent has not read its networks, so that the lines
    /// of an earlier one are the best that there is.
    fn names_for(
        &self,
        connections: &[Connection],
        networks: &BTreeMap<u32, Network<'_>>,
    ) -> Option<BTreeMap<String, Vec<IpAddr>>> {
        let mut shared = BTreeMap::new();
        let state = self.inner.state.lock();
        for id in connections.iter().map(|connection| &connection.endpoint) {
            if let Some(endpoint) = state.endpoints.get(id) {
                shared.insert(id, (networks.get(&endpoint.network)?, holder(&state, id, endpoint)));
            }
        }
        drop(state);

        let links = connections.iter().flat_map(|connection| connection.links.keys());
        let needed = shared.values().flat_map(|(network, _)| &network.needed).copied();
        let mut found = BTreeMap::new();
        for asked in links.map(String::as_str).chain(needed).take(NAMES_MAX) {
            // Docker's resolver answers for a network of this host.
            let mut steps =
                steps(connections, asked).into_iter().take_while(|Step { connection, name }| {
                    shared.contains_key(&connection.endpoint)
                        || !self.inner.names.descriptions.lock().has_name(&connection.network, name)
                });
            let answer = steps.find_map(|Step { connection, name }| {
                let (network, asker) = shared.get(&connection.endpoint)?;
                network.addresses(&name, asker)
            });
            found.extend(answer.map(|addresses| (asked.to_owned(), addresses)));
        }
        Some(found)
    }
}

fn write(path: &Path, names: &BTreeMap<String, Vec<IpAddr>>) {
    if let Err(error) = rewrite_hosts_file(path, |content| with_names(content, names)) {
        tracing::debug!(path = %path.display(), %error, "cannot change the /etc/hosts of a container");
    }
}

/// Replaces the lines of this module. A name that the file has otherwise keeps its address.
fn with_names(content: &str, names: &BTreeMap<String, Vec<IpAddr>>) -> String {
    let foreign = content.split_inclusive('\n').filter(|line| !line.trim_end().ends_with(MARK));
    let mut text: String = foreign.collect();
    let uncommented = text.lines().filter_map(|line| line.split('#').next());
    let present: BTreeSet<_> =
        uncommented.flat_map(str::split_whitespace).map(str::to_ascii_lowercase).collect();

    // Other containers choose their aliases, which must not become lines of their own.
    let is_plain = |name: &str| {
        !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
    };
    for (name, addresses) in names {
        if !is_plain(name) || present.contains(name) {
            continue;
        }
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        for address in addresses.iter().take(ADDRESSES_MAX) {
            writeln!(text, "{address}\t{name}{MARK}").expect("writing to a string does not fail");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_and_plain_names_are_added_and_they_leave_without_a_trace() {
        let before = "127.0.0.1\tlocalhost\n10.0.0.9\tExtra # db\n";
        let names = ["db", "extra", "localhost", "a\n1.2.3.4 bank.example"];
        let names = names.map(|name| (name.to_owned(), vec![IpAddr::from([10, 0, 0, 2])])).into();

        let after = with_names(before, &names);
        assert_eq!(after, format!("{before}10.0.0.2\tdb{MARK}\n"));
        assert_eq!(with_names(&after, &names), after);
        assert_eq!(with_names(&after, &BTreeMap::new()), before);
    }
}
