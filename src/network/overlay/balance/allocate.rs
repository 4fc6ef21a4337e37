//! Makes the services in the store equal to those of all projects, and gives them their addresses.
//!
//! Addresses count down from the end of the subnet's first sixteenth. In a subnet smaller than a /20, or with
//! `--ip-range`, they count down from the end of the range. Services get at most a quarter of the range. `--ip` can't
//! take a service's address, but if the project's file later assigns that address to a container, the service gets
//! another one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use base::limits::TXN_OPS_MAX;
use client::{Operation, Stored};

use super::records::{OWNER, PORTS, PortRecord, SERVICES, ServiceRecord};
use crate::directory::{Directory, Result, refused};
use crate::ipv6;
use crate::layout::Layout;
use crate::records::NetworkRecord;

/// How often the work begins anew if hosts take the same addresses at the same moment.
const ATTEMPTS_MAX: usize = 5;

/// What a service needs in one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedService {
    /// Its name and its aliases.
    pub names: BTreeSet<String>,
    /// Whether it has only one copy.
    pub is_single: bool,
    /// Whether it gets an address, if the network has room for one.
    pub is_balanced: bool,
    /// The addresses that its container chooses. No service gets them.
    pub fixed: BTreeSet<IpAddr>,
}

/// The services of all projects. Each is named by its [`service_id`](crate::service_id).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WantedServices {
    /// By the name of the network, and then by service.
    pub networks: BTreeMap<String, BTreeMap<String, WantedService>>,
    /// By service.
    pub ports: BTreeMap<String, PortRecord>,
}

/// Operations that belong into one transaction.
type Group = Vec<Operation>;
type Present = BTreeMap<String, Stored<ServiceRecord>>;

impl Directory {
    /// Stores these services, and removes all others. Each transaction has the condition `guard`. Returns
    /// the networks that don't exist.
    ///
    /// # Errors
    ///
    /// If the store can't be reached, or keeps refusing.
    pub async fn keep_services(
        &self,
        wanted: &WantedServices,
        guard: &Operation,
    ) -> Result<BTreeSet<String>> {
        for _ in 0..ATTEMPTS_MAX {
            let networks = self.networks().await?;
            let mut groups = self.plan_services(wanted, &networks).await?;
            groups.extend(self.plan_ports(&wanted.ports).await?);
            if self.write_groups(groups, guard).await? {
                let is_missing = |name: &&String| !networks.iter().any(|it| it.name == **name);
                return Ok(wanted.networks.keys().filter(is_missing).cloned().collect());
            }
        }
        Err(refused("the store refuses the addresses of services"))
    }

    async fn write_groups(&self, groups: Vec<Group>, guard: &Operation) -> Result<bool> {
        let mut groups = groups.into_iter().peekable();
        while groups.peek().is_some() {
            let mut operations = vec![guard.clone()];
            while let Some(group) = groups.next_if(|it| operations.len() + it.len() <= TXN_OPS_MAX)
            {
                operations.extend(group);
            }
            if !self.transact(operations).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn plan_ports(&self, wanted: &BTreeMap<String, PortRecord>) -> Result<Vec<Group>> {
        let records = self.collection::<PortRecord>(PORTS);
        let present = records.list().await?;
        let old = present.keys().filter(|id| !wanted.contains_key(*id));
        let new = wanted.iter().filter(|(id, it)| present.get(*id).map(|it| &it.value) != Some(it));
        let all = old.map(|id| records.remove(id)).chain(new.map(|(id, it)| records.set(id, it)));
        Ok(all.map(|operation| vec![operation]).collect())
    }

    async fn plan_services(
        &self,
        wanted: &WantedServices,
        networks: &[NetworkRecord],
    ) -> Result<Vec<Group>> {
        let records = self.collection::<ServiceRecord>(SERVICES);
        let (mut present, mut groups) = (BTreeMap::<u32, Present>::new(), Vec::new());
        for (name, stored) in records.list().await? {
            let (number, id) = name.split_once('/').unwrap_or_default();
            match networks.iter().find(|network| number.parse() == Ok(network.number)) {
                Some(it) => drop(present.entry(it.number).or_default().insert(id.into(), stored)),
                // The address has ended with its network.
                None => groups.push(vec![records.remove(&name)]),
            }
        }
        let none = BTreeMap::new();
        for network in networks {
            let wanted = wanted.networks.get(&network.name).unwrap_or(&none);
            let present = present.remove(&network.number).unwrap_or_default();
            groups.extend(self.plan_network(network, wanted, &present).await?);
        }
        Ok(groups)
    }

    async fn plan_network(
        &self,
        network: &NetworkRecord,
        wanted: &BTreeMap<String, WantedService>,
        present: &Present,
    ) -> Result<Vec<Group>> {
        let fixed = wanted.values().flat_map(|service| &service.fixed).map(|it| match it {
            IpAddr::V4(address) => *address,
            IpAddr::V6(address) => ipv6::last_part(*address),
        });
        let mut avoided: BTreeSet<Ipv4Addr> = fixed.collect();
        let before = |id: &str| present.get(id).map(|stored| &stored.value);
        let record = |(id, service): (&String, &WantedService)| {
            let address = before(id).and_then(|record| record.address);
            let address = address.filter(|it| service.is_balanced && !avoided.contains(it));
            let names = service.names.iter().map(|name| name.to_ascii_lowercase()).collect();
            (id.clone(), ServiceRecord { address, names, is_single: service.is_single })
        };
        let mut after: BTreeMap<_, _> = wanted.iter().map(record).collect();
        let layout = Layout::of(network);
        let kept = after.values().filter(|record| record.address.is_some()).count();
        let lacking =
            after.iter().filter(|(id, it)| it.address.is_none() && wanted[*id].is_balanced);
        let room = layout.services_max().saturating_sub(kept);
        let lacking: Vec<_> = lacking.map(|(id, _)| id.clone()).take(room).collect();
        let is_same = after.iter().eq(present.iter().map(|(id, stored)| (id, &stored.value)));
        if is_same && lacking.is_empty() {
            return Ok(Vec::new());
        }
        let owners = self.owners(network.number, "").await?;
        // Earlier versions don't look for single addresses in the blocks that they take.
        let may_use_blocks = self.outdated_hosts().is_empty();
        let is_free = |address: &Ipv4Addr, has_key: bool| {
            let block = layout.block_of(*address).filter(|_| !has_key);
            owners.has_key((*address).into()) == has_key
                && owners.owner((*address).into()).is_none()
                && block.is_none_or(|block| may_use_blocks && !owners.has_key(block))
        };
        // An address that has a key may be one that a stopped container has chosen.
        let unused = layout.for_services().filter(|it| is_free(it, false));
        let free = unused.chain(layout.for_services().filter(|it| is_free(it, true)));
        for (id, address) in lacking.iter().zip(free.filter(|it| avoided.insert(*it))) {
            after.entry(id.clone()).or_default().address = Some(address);
        }
        let records = self.collection::<ServiceRecord>(&format!("{SERVICES}{}/", network.number));
        let ids: BTreeSet<_> = present.keys().chain(after.keys()).collect();
        let changed = ids.into_iter().filter(|id| before(id) != after.get(*id));
        let group = |id: &String| {
            let new = after.get(id);
            let mut group = vec![new.map_or_else(|| records.remove(id), |it| records.set(id, it))];
            let [old, new] = [before(id), new].map(|record| record.and_then(|it| it.address));
            if old != new {
                let owner = format!("{OWNER}{id}");
                group.extend(old.into_iter().flat_map(|it| owners.release(it, &owner, &layout)));
                group.extend(new.into_iter().flat_map(|it| owners.assign(it, &owner, &layout)));
            }
            group
        };
        Ok(changed.map(group).collect())
    }
}
