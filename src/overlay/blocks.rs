//! Which host owns which block of a network's addresses, in the store.
//!
//! A single address is a block too, which may lie inside a larger one of another host. Its key stays
//! when it is given back, with no owner, so the owner of the larger block never uses it again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::Bytes;
use ipnet::Ipv4Net;

use super::directory::{ATTEMPTS_MAX, Directory, Result};
use super::layout::{Layout, is_single};
use super::records::{NetworkRecord, block_key, blocks_prefix};
use crate::model::{Answer, Index, KvEntry, KvOp, KvVerb, Query, ReadOptions};

/// The owners of a network's blocks, as one host sees them.
pub(super) struct Owners<'a> {
    entries: BTreeMap<Ipv4Net, Arc<KvEntry>>,
    network: u32,
    host: &'a str,
}

impl Owners<'_> {
    pub(super) fn has_key(&self, block: Ipv4Net) -> bool {
        self.entries.contains_key(&block)
    }

    pub(super) fn owner(&self, block: Ipv4Net) -> Option<&str> {
        let owner = str::from_utf8(&self.entries.get(&block)?.value).ok();
        owner.filter(|owner| !owner.is_empty())
    }

    fn is_own(&self, block: Ipv4Net) -> bool {
        self.owner(block) == Some(self.host)
    }

    fn singles_in(&self, block: Ipv4Net) -> impl Iterator<Item = Ipv4Addr> {
        let inside = self.entries.keys().filter(move |it| is_single(**it) && block.contains(*it));
        inside.map(Ipv4Net::addr)
    }

    /// The other hosts that own anything.
    pub(super) fn others(&self) -> BTreeSet<&str> {
        let owners = self.entries.keys().filter_map(|block| self.owner(*block));
        owners.filter(|owner| *owner != self.host).collect()
    }

    /// The change that makes this host the owner, if the block still has the same owner by then.
    pub(super) fn take(&self, block: Ipv4Net) -> KvOp {
        let value = Bytes::from(self.host.to_owned());
        // Other flags make a new entry: a deletion by this host that is still on its way must not
        // find the old one.
        let verb = match self.entries.get(&block) {
            Some(entry) => KvVerb::Cas { value, flags: entry.flags + 1, index: entry.modify },
            None => KvVerb::Cas { value, flags: 0, index: Index(0) },
        };
        KvOp { key: block_key(self.network, block), verb }
    }

    /// The condition that a block still has the same owner.
    pub(super) fn is_unchanged(&self, block: Ipv4Net) -> KvOp {
        let verb = match self.entries.get(&block) {
            Some(entry) => KvVerb::CheckIndex { index: entry.modify },
            None => KvVerb::CheckNotExists,
        };
        KvOp { key: block_key(self.network, block), verb }
    }
}

impl Directory {
    pub(super) async fn owners<'a>(&self, network: u32, host: &'a str) -> Result<Owners<'a>> {
        let prefix = blocks_prefix(network);
        let entries = self.read(Query::KvTree(prefix.clone())).await?.into_iter();
        let block = |entry: &KvEntry| entry.key.strip_prefix(&prefix)?.parse().ok();
        let entries = entries.filter_map(|entry| Some((block(&entry)?, entry))).collect();
        Ok(Owners { entries, network, host })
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
        // A host that has lost its journal still has its blocks.
        let own = all.iter().copied().filter(|block| owners.is_own(*block));
        let mut free: Vec<_> =
            all.iter().copied().filter(|block| !owners.has_key(*block)).collect();
        // Hosts that start at the same time begin at different places.
        if !free.is_empty() {
            let start =
                host.bytes().fold(7_usize, |sum, byte| sum * 31 % 9_973 + usize::from(byte));
            let middle = start % free.len();
            free.rotate_left(middle);
        }
        let candidates: Vec<_> = own.chain(free).take(ATTEMPTS_MAX).collect();
        if let Some(block) = self.take_one(&owners, &candidates).await? {
            return Ok(Some(block));
        }
        let members = self.nodes().await?;
        let has_left =
            |block: &Ipv4Net| owners.owner(*block).is_some_and(|it| !members.contains(it));
        let left: Vec<_> = all.iter().copied().filter(has_left).take(ATTEMPTS_MAX).collect();
        self.take_one(&owners, &left).await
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
                        || self.owned_since(network, *block, host).await?.is_some()
                }
            };
            if !is_own {
                lost.push(*block);
            }
        }
        Ok((lost, blocks.iter().flat_map(|block| owners.singles_in(*block)).collect()))
    }

    /// The index at which this host took a block. `None` if the block isn't its own.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn owned_since(
        &self,
        network: u32,
        block: Ipv4Net,
        host: &str,
    ) -> Result<Option<Index>> {
        let found = self.read(Query::Kv(block_key(network, block))).await?;
        Ok(found.first().filter(|entry| entry.value == host).map(|entry| entry.modify))
    }

    /// Gives a block back, if it is still the one that this host took at `index`.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub(super) async fn give_back(&self, network: u32, block: Ipv4Net, index: Index) -> Result<()> {
        let verb =
            if is_single(block) { without_owner(index) } else { KvVerb::DeleteCas { index } };
        self.transact(vec![KvOp { key: block_key(network, block), verb }]).await.map(drop)
    }
}

/// The change that leaves a single address to whichever host asks next.
pub(super) fn without_owner(index: Index) -> KvVerb {
    KvVerb::Cas { value: Bytes::new(), flags: 0, index }
}
