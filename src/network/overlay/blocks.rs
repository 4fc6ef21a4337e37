//! Which host owns which block of a network's addresses, in the store.
//!
//! A single address is a block too, which may lie inside a larger one of another host. Its key stays
//! when it is given back, with no owner, so the owner of the larger block never uses it again.
//!
//! The blocks of a host that has left the cluster go to other hosts only when no block is free. If there is still none,
//! a host takes single addresses, which needs the servers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use base::model::{Answer, Query, ReadOptions};
use client::{Collection, Operation, Raw, StoreError, Stored};
use futures::future::try_join_all;
use ipnet::Ipv4Net;

use super::balance::service_of_owner;
use super::directory::{ATTEMPTS_MAX, Directory, Result};
use super::layout::{Layout, is_single};
use super::records::NetworkRecord;

/// The owners of a network's blocks, as one host sees them.
pub(super) struct Owners<'a> {
    entries: BTreeMap<Ipv4Net, Stored<Raw>>,
    blocks: Collection<Raw>,
    host: &'a str,
}

impl Owners<'_> {
    pub(super) fn has_key(&self, block: Ipv4Net) -> bool {
        self.entries.contains_key(&block)
    }

    pub(super) fn owner(&self, block: Ipv4Net) -> Option<&str> {
        let owner = str::from_utf8(&self.entries.get(&block)?.value.0).ok();
        owner.filter(|owner| !owner.is_empty())
    }

    fn is_own(&self, block: Ipv4Net) -> bool {
        self.owner(block) == Some(self.host)
    }

    /// The blocks of this host, with their records.
    pub(super) fn own(&self) -> impl Iterator<Item = (Ipv4Net, &Stored<Raw>)> {
        let all = self.entries.iter().map(|(block, record)| (*block, record));
        all.filter(|(block, _)| self.is_own(*block))
    }

    fn singles_in(&self, block: Ipv4Net) -> impl Iterator<Item = Ipv4Addr> {
        let inside = self.entries.keys().filter(move |it| is_single(**it) && block.contains(*it));
        inside.map(Ipv4Net::addr)
    }

    /// The other hosts that own anything.
    pub(super) fn others(&self) -> BTreeSet<&str> {
        let owners = self.entries.keys().filter_map(|block| self.owner(*block));
        owners.filter(|owner| *owner != self.host && service_of_owner(owner).is_none()).collect()
    }

    /// The change that makes this host the owner, if the block still has the same owner by then.
    pub(super) fn take(&self, block: Ipv4Net) -> Operation {
        let owner = Raw(self.host.to_owned().into());
        // A deletion by this host that is still on its way must not find the old version.
        self.blocks.save(&block.to_string(), self.entries.get(&block), &owner).with_new_version()
    }

    /// The changes that give a free address to a service.
    pub(super) fn assign(&self, address: Ipv4Addr, owner: &str, layout: &Layout) -> Vec<Operation> {
        let (single, owner) = (Ipv4Net::from(address), Raw(owner.to_owned().into()));
        let block = layout.block_of(address).filter(|_| !self.has_key(single));
        let take = self.blocks.save(&single.to_string(), self.entries.get(&single), &owner);
        block.map(|block| self.is_unchanged(block)).into_iter().chain([take]).collect()
    }

    /// The changes that free the address of a service. Its key stays only inside the block of a host.
    pub(super) fn release(
        &self,
        address: Ipv4Addr,
        owner: &str,
        layout: &Layout,
    ) -> Vec<Operation> {
        let (single, block) = (Ipv4Net::from(address), layout.block_of(address));
        let Some(own) = self.entries.get(&single).filter(|it| it.value.0 == owner) else {
            return Vec::new();
        };
        if block.is_some_and(|block| self.has_key(block)) {
            return vec![self.blocks.save(&single.to_string(), Some(own), &Raw::default())];
        }
        let remove = self.blocks.remove_unchanged(&single.to_string(), own);
        block.map(|block| self.is_unchanged(block)).into_iter().chain([remove]).collect()
    }

    /// The condition that a block still has the same owner.
    pub(super) fn is_unchanged(&self, block: Ipv4Net) -> Operation {
        self.blocks.expect(&block.to_string(), self.entries.get(&block))
    }

    /// The blocks among `all` that this host tries to take, in this order. A host that has lost its
    /// journal still has its blocks, so those come first.
    fn candidates(&self, all: &[Ipv4Net]) -> Vec<Ipv4Net> {
        let own = all.iter().copied().filter(|block| self.is_own(*block));
        let mut free: Vec<_> = all.iter().copied().filter(|block| !self.has_key(*block)).collect();
        // Hosts that start at the same time begin at different places.
        if !free.is_empty() {
            let mix = |sum: usize, byte| sum * 31 % 9_973 + usize::from(byte);
            let middle = self.host.bytes().fold(7, mix) % free.len();
            free.rotate_left(middle);
        }
        own.chain(free).take(ATTEMPTS_MAX).collect()
    }

    /// The blocks among `all` whose owners are no `members` any more.
    fn abandoned(&self, all: &[Ipv4Net], members: &BTreeSet<String>) -> Vec<Ipv4Net> {
        let has_left = |block: &Ipv4Net| self.owner(*block).is_some_and(|it| !members.contains(it));
        all.iter().copied().filter(has_left).take(ATTEMPTS_MAX).collect()
    }
}

impl Directory {
    pub(super) async fn owners<'a>(&self, network: u32, host: &'a str) -> Result<Owners<'a>> {
        let blocks = self.blocks(network);
        let entries = blocks.list().await?.into_iter();
        let entries = entries.filter_map(|(name, owner)| Some((name.parse().ok()?, owner)));
        Ok(Owners { entries: entries.collect(), blocks, host })
    }

    /// The same for only these blocks, at a cost that does not depend on the size of the network.
    pub(super) async fn owners_of<'a>(
        &self,
        network: u32,
        host: &'a str,
        wanted: &[Ipv4Net],
    ) -> Result<Owners<'a>> {
        let blocks = self.blocks(network);
        let records = &blocks;
        let read = |block: Ipv4Net| async move {
            Ok::<_, StoreError>(records.get(&block.to_string()).await?.map(|owner| (block, owner)))
        };
        let entries = try_join_all(wanted.iter().copied().map(read)).await?;
        Ok(Owners { entries: entries.into_iter().flatten().collect(), blocks, host })
    }

    /// Makes a host the owner of one more block of a network. `known` are the blocks that it knows to
    /// have. `None` if no block is free.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn claim_block(
        &self,
        network: &NetworkRecord,
        host: &str,
        known: &[Ipv4Net],
    ) -> Result<Option<Ipv4Net>> {
        let all: Vec<_> = Layout::of(network).blocks().filter(|it| !known.contains(it)).collect();
        if all.is_empty() {
            return Ok(None);
        }
        let owners = self.owners(network.number, host).await?;
        if let Some(block) = self.take_one(&owners, &owners.candidates(&all)).await? {
            return Ok(Some(block));
        }
        self.take_one(&owners, &owners.abandoned(&all, &self.nodes().await?)).await
    }

    /// Takes the first of these blocks whose owner has not changed.
    async fn take_one(&self, owners: &Owners<'_>, blocks: &[Ipv4Net]) -> Result<Option<Ipv4Net>> {
        for block in blocks {
            if self.transact(vec![owners.take(*block)]).await? {
                return Ok(Some(*block));
            }
        }
        Ok(None)
    }

    /// The single addresses inside a block. Only its owner adds more, so it reads them once.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn singles_in(&self, network: u32, block: Ipv4Net) -> Result<Vec<Ipv4Addr>> {
        Ok(self.owners(network, "").await?.singles_in(block).collect())
    }

    /// The names of all hosts in the catalog, also of those that have failed.
    pub(super) async fn nodes(&self) -> Result<BTreeSet<String>> {
        let answer = self.client().read(Query::Nodes, ReadOptions::default()).await?.answer;
        Ok(match &*answer {
            Answer::Nodes(nodes) => nodes.iter().map(|node| node.name.clone()).collect(),
            _ => BTreeSet::new(),
        })
    }

    /// Returns those of the blocks that belong to another host, and the single addresses inside the
    /// others. A block that has no owner in the store,
    /// as with an old backup, belongs to `host` again.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn lost_blocks(
        &self,
        network: u32,
        host: &str,
        blocks: &[Ipv4Net],
    ) -> Result<(Vec<Ipv4Net>, Vec<Ipv4Addr>)> {
        let owners = self.owners(network, host).await?;
        let mut lost = Vec::new();
        for block in blocks {
            let is_own = match owners.owner(*block) {
                Some(owner) => owner == host,
                // An earlier request of this host may have arrived meanwhile.
                None => {
                    self.transact(vec![owners.take(*block)]).await?
                        || self.ownership(network, *block, host).await?.is_some()
                }
            };
            if !is_own {
                lost.push(*block);
            }
        }
        Ok((lost, blocks.iter().flat_map(|block| owners.singles_in(*block)).collect()))
    }

    /// The record that makes this host the owner of a block. `None` if the block isn't its own.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn ownership(
        &self,
        network: u32,
        block: Ipv4Net,
        host: &str,
    ) -> Result<Option<Stored<Raw>>> {
        let found = self.blocks(network).get(&block.to_string()).await?;
        Ok(found.filter(|owner| owner.value.0 == host))
    }

    /// Gives a block back, if its record is still the one that makes this host the owner.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn give_back(
        &self,
        network: u32,
        block: Ipv4Net,
        own: &Stored<Raw>,
    ) -> Result<()> {
        let (blocks, name) = (self.blocks(network), block.to_string());
        let operation = if is_single(block) {
            blocks.save(&name, Some(own), &Raw::default())
        } else {
            blocks.remove_unchanged(&name, own)
        };
        self.transact(vec![operation]).await.map(drop)
    }
}
