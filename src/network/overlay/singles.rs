//! Takes single addresses: those that users choose, and those of networks without free blocks.
//!
//! The owner of a block gives out its addresses without the store, so only the owner knows whether one
//! is free. Another host that needs such an address writes a request. The owner gives the address up if
//! no container has it, and then deletes the request.
//!
//! Without the store, a container gets the address that it asks for if it has had that address on this host before. If
//! another host has taken the address in the meantime, `status` reports the conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use base::lifecycle::Shutdown;
use client::{Collection, Operation, Raw, Stored};
use futures::future::join_all;
use ipnet::Ipv4Net;
use tokio::time::{sleep, timeout};

use super::balance::{service_of_owner, split_service_id};
use super::blocks::Owners;
use super::directory::{ATTEMPTS_MAX, Directory, Result, refused};
use super::host::{Overlay, text};
use super::layout::{Layout, is_single};
use super::records::NetworkRecord;

/// How long a host may take to answer a request. Its agent may just be restarting.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How many hosts are asked at once for any free address.
const ASKED_MAX: usize = 16;
/// What a request has in the place of an address if any will do.
const ANY: &str = "any";
const FORCE_LEAVE: &str =
    "a host that is gone for good gives its own back with \"portolan force-leave";

/// A host that wants an address.
#[derive(Clone, Copy)]
struct Claim<'a> {
    owners: &'a Owners<'a>,
    layout: &'a Layout,
    host: &'a str,
}

impl<'a> Claim<'a> {
    /// The block whose owner decides about an address: the address itself if it has a key.
    fn deciding(self, address: Ipv4Addr) -> Ipv4Net {
        let block = self.layout.block_of(address).filter(|_| !self.owners.has_key(address.into()));
        block.unwrap_or(address.into())
    }

    /// The other host that has an address, or may give it to a container.
    fn holder(self, address: Ipv4Addr) -> Option<&'a str> {
        self.owners.owner(self.deciding(address)).filter(|owner| *owner != self.host)
    }

    /// The transaction that takes an address if its holder is still the same.
    fn take(self, address: Ipv4Addr) -> Vec<Operation> {
        vec![self.owners.is_unchanged(self.deciding(address)), self.owners.take(address.into())]
    }
}

impl Directory {
    /// Makes a host the owner of an address that a user has chosen. Returns the block that it has got.
    ///
    /// # Errors
    ///
    /// If another host keeps the address, or if the store can't be reached.
    pub(super) async fn claim_chosen(
        &self,
        network: &NetworkRecord,
        host: &str,
        address: Ipv4Addr,
    ) -> Result<Ipv4Net> {
        let (layout, mut asked) = (Layout::of(network), BTreeSet::new());
        let concerned: Vec<_> =
            layout.block_of(address).into_iter().chain([address.into()]).collect();
        for _ in 0..ATTEMPTS_MAX {
            let owners = self.owners_of(network.number, host, &concerned).await?;
            let claim = Claim { owners: &owners, layout: &layout, host };
            let block = claim.deciding(address);
            if let Some(service) = claim.holder(address).and_then(service_of_owner) {
                let (project, name) = split_service_id(service);
                return Err(refused(format!(
                    "service {name} of project {project} has this address"
                )));
            }
            if let Some(holder) = claim.holder(address)
                && self.nodes().await?.contains(holder)
            {
                if !asked.insert(holder.to_owned()) {
                    return Err(refused(format!(
                        "a container on {holder} has this address already"
                    )));
                }
                if !self.ask(holder, network.number, &address.to_string()).await? {
                    return Err(refused(format!(
                        "{holder} may have given this address to a container, and does not answer or \
                         runs an earlier version; {FORCE_LEAVE} {holder}\""
                    )));
                }
            } else if !is_single(block) && !self.outdated_hosts().is_empty() {
                // Earlier versions don't look for single addresses in the blocks that they take.
                if owners.owner(block) == Some(host) && self.transact(claim.take(address)).await? {
                    return Ok(address.into());
                }
                if self.transact(vec![owners.take(block)]).await? {
                    return Ok(block);
                }
            } else if self.transact(claim.take(address)).await? {
                return Ok(address.into());
            }
        }
        Err(refused("too many hosts take addresses at the same time; try again"))
    }

    /// Makes a host the owner of any free address. `known` are the blocks that it knows to have.
    ///
    /// # Errors
    ///
    /// If no address is free, or if the store can't be reached.
    pub(super) async fn claim_any(
        &self,
        network: &NetworkRecord,
        host: &str,
        known: &[Ipv4Net],
    ) -> Result<Ipv4Net> {
        let (layout, members) = (Layout::of(network), self.nodes().await?);
        let mut asked = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let owners = self.owners(network.number, host).await?;
            let claim = Claim { owners: &owners, layout: &layout, host };
            let is_free = |address: &Ipv4Addr| {
                !known.contains(&claim.deciding(*address))
                    && claim.holder(*address).is_none_or(|holder| {
                        !members.contains(holder) && service_of_owner(holder).is_none()
                    })
            };
            // An address that has a key may be one that a stopped container has chosen.
            let unused =
                layout.automatic().filter(|it| !owners.has_key((*it).into())).find(is_free);
            if let Some(address) = unused.or_else(|| layout.automatic().find(is_free)) {
                if self.transact(claim.take(address)).await? {
                    return Ok(address.into());
                }
                continue;
            }
            let others = owners.others().into_iter().filter(|other| !asked.contains(*other));
            let others: Vec<_> = others.take(ASKED_MAX).map(str::to_owned).collect();
            if others.is_empty() {
                break;
            }
            let answers = join_all(others.iter().map(|it| self.ask(it, network.number, ANY))).await;
            answers.into_iter().collect::<Result<Vec<_>>>()?;
            asked.extend(others);
        }
        Err(refused(format!(
            "network {} has no free addresses; {FORCE_LEAVE} HOST\"",
            network.name
        )))
    }

    /// Asks a host to give up an address. Returns whether it has answered.
    async fn ask(&self, host: &str, network: u32, address: &str) -> Result<bool> {
        let (requests, name) = (self.requests(host), format!("{network}/{address}"));
        self.transact(vec![requests.set(&name, &Raw::default()).with_new_version()]).await?;
        let answered = async {
            let mut watcher = requests.watch();
            watcher.next().await;
            while watcher.records().contains_key(&name) {
                watcher.next().await;
            }
        };
        Ok(timeout(ANSWER_MAX, answered).await.is_ok())
    }
}

impl Overlay {
    /// Answers the requests of other hosts for addresses, until the shutdown.
    pub(super) async fn answer_requests(self, mut shutdown: Shutdown) {
        let requests = self.directory().requests(self.host());
        let mut watcher = requests.watch();
        let answer = async {
            loop {
                watcher.next().await;
                if let Err(why) = self.answer_waiting(&requests, watcher.records()).await {
                    tracing::debug!(why, "cannot answer requests for addresses; trying again");
                    sleep(RETRY_PAUSE).await;
                    watcher = requests.watch();
                }
            }
        };
        // Dropping the work is safe: a request stays until it is answered.
        tokio::select! {
            () = answer => {}
            () = shutdown.wait() => {}
        }
    }

    async fn answer_waiting(
        &self,
        requests: &Collection<Raw>,
        waiting: &BTreeMap<String, Stored<Raw>>,
    ) -> std::result::Result<(), String> {
        for (name, request) in waiting {
            if let Some((network, address)) = name.split_once('/')
                && let Ok(network) = network.parse()
            {
                self.give_up(network, address.parse().ok()).await?;
            }
            let done = requests.remove_unchanged(name, request);
            self.directory().transact(vec![done]).await.map_err(|error| text(&error))?;
        }
        Ok(())
    }

    /// Gives up this address, or any, unless a container has it.
    async fn give_up(
        &self,
        network: u32,
        wanted: Option<Ipv4Addr>,
    ) -> std::result::Result<(), String> {
        let Some(address) = self.change(|state| state.spare(network, wanted))? else {
            return self.give_up_forgotten(network, wanted).await.map_err(|error| text(&error));
        };
        let blocks = self.state().blocks.remove(&network).unwrap_or_default();
        if blocks.contains(&address.into()) {
            return self.give_back(network, address.into()).await;
        }
        let Some(block) = blocks.into_iter().find(|block| block.contains(&address)) else {
            return Ok(());
        };
        let directory = self.directory();
        let cut_out = async {
            let Some(own) = directory.ownership(network, block, self.host()).await? else {
                return Ok(false);
            };
            let blocks = directory.blocks(network);
            let is_own = blocks.expect(&block.to_string(), Some(&own));
            let single = blocks.save(&Ipv4Net::from(address).to_string(), None, &Raw::default());
            directory.transact(vec![is_own, single]).await
        };
        cut_out.await.map(drop).map_err(|error| text(&error))
    }

    /// Gives up this single address, or all of them, if only the store still counts it as this host's.
    ///
    /// A host forgets an address before it tells the store, and that step may fail or be undone by
    /// [`confirm_blocks`](Self::confirm_blocks).
    async fn give_up_forgotten(&self, network: u32, wanted: Option<Ipv4Addr>) -> Result<()> {
        // The store is read first. A later claim changes the version, so that its block stays.
        let owners = self.directory().owners(network, self.host()).await?;
        let Ok(state) = self.inner.claiming.try_write().map(|_alone| self.state()) else {
            return Ok(());
        };
        for (block, record) in owners.own() {
            let is_needed = state.blocks.get(&network).is_some_and(|known| known.contains(&block))
                || state.given_out(network).any(|address| block.contains(&address));
            // A host that has lost its journal may have containers that it does not know of.
            let was_known = is_single(block) && state.singles.contains(&(network, block.addr()));
            if was_known && !is_needed && wanted.is_none_or(|address| block.contains(&address)) {
                self.directory().give_back(network, block, record).await?;
            }
        }
        Ok(())
    }
}
