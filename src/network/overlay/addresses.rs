//! Gives addresses to the containers of this host, from the blocks that it owns.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ipnet::Ipv4Net;
use tokio::time::{Instant, timeout};

use super::check::Problem;
use super::directory::DirectoryError;
use super::host::{Overlay, text};
use super::ipv6;
use super::journal::State;
use super::layout::{Layout, is_single};
use super::records::NetworkRecord;

/// How long the store may take to take back a fixed address. The container engine waits meanwhile.
const GIVE_BACK_MAX: Duration = Duration::from_secs(1);
/// How long the store may take to confirm an address that a container of this host has had before.
/// This is longer than another host may take to give it up.
const CONFIRM_MAX: Duration = Duration::from_secs(6);
/// How long it may take to ask the Engine whether a container still has its address.
const DOUBT_MAX: Duration = Duration::from_secs(2);
/// How long a block without containers is kept. With a block, a container starts also while the store
/// can't be reached.
const KEPT_FOR: Duration = Duration::from_mins(10);
/// The same for a fixed address that the store didn't take back at once. Another host may be waiting for it.
const FIXED_KEPT_FOR: Duration = Duration::from_secs(2);

/// The two kinds of addresses. A container may have one of each in a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    Ipv4,
    Ipv6,
}

/// The blocks without containers, with the time since when they have none.
#[derive(Default)]
pub(super) struct IdleBlocks(BTreeMap<(u32, Ipv4Net), Instant>);

impl Overlay {
    /// Gives a container an address, which may be chosen by the user. An IPv6 address is named by the
    /// IPv4 address at its end.
    pub(super) async fn take_address(
        &self,
        network: &NetworkRecord,
        family: Family,
        fixed: Option<Ipv4Addr>,
    ) -> Result<Ipv4Addr, String> {
        self.take_address_and(network, family, fixed, |_, _| {}).await
    }

    /// The same. `then` changes the state in the same step, so that no address is taken for nothing if
    /// this program ends in between.
    pub(super) async fn take_address_and(
        &self,
        network: &NetworkRecord,
        family: Family,
        fixed: Option<Ipv4Addr>,
        then: impl Fn(&mut State, Ipv4Addr),
    ) -> Result<Ipv4Addr, String> {
        if let Some(address) = fixed {
            if family == Family::Ipv4 {
                Layout::of(network).check(address)?;
            }
            // A container that is ending gives its address back after its connection.
            let is_free =
                || !taken(&mut self.inner.state.lock(), network.number, family).contains(&address);
            if !is_free() {
                self.doubt_endpoints();
                self.wait_until(DOUBT_MAX, is_free).await;
            }
        }
        loop {
            let avoided = self.proxied_addresses(network.number);
            let found = self.change(|state| {
                let chosen =
                    fixed.or_else(|| free_address_besides(state, network, family, &avoided));
                let taken = take(state, network, family, chosen);
                if let Ok(Some(address)) = taken {
                    then(state, address);
                }
                taken
            })?;
            if let Some(address) = found? {
                return Ok(address);
            }
            let _claiming = self.inner.claiming.read().await;
            match fixed {
                Some(address) => self.claim_fixed(network, address).await.map_err(|why| {
                    format!("{} can't be used: {why}", show(network, family, address))
                })?,
                None => self.claim_more(network).await?,
            }
        }
    }

    /// Takes one more block, or one more address if no block is free.
    async fn claim_more(&self, network: &NetworkRecord) -> Result<(), String> {
        let (directory, host) = (self.directory(), self.host());
        let known = self.state().blocks.remove(&network.number).unwrap_or_default();
        let claimed = match directory.claim_block(network, host, &known).await.transpose() {
            Some(claimed) => claimed,
            None => directory.claim_any(network, host, &known).await,
        };
        let block = claimed.map_err(|error| text(&error))?;
        self.add_block(network.number, block, |state| {
            state.chosen.remove(&(network.number, block.addr()));
        })
        .await
    }

    /// Takes an address that a user has chosen. If a container of this host has had it before, it gets it
    /// again also without the store: the host may have started before the servers.
    async fn claim_fixed(&self, network: &NetworkRecord, address: Ipv4Addr) -> Result<(), String> {
        let key = (network.number, address);
        let claimed = self.directory().claim_chosen(network, self.host(), address);
        let claimed = if self.state().chosen.contains(&key) {
            let claimed = timeout(CONFIRM_MAX, claimed).await.ok();
            claimed.filter(|claimed| !matches!(claimed, Err(DirectoryError::Unavailable(_))))
        } else {
            Some(claimed.await)
        };
        let claimed = claimed.transpose().map_err(|error| text(&error))?;
        let block = claimed.unwrap_or(address.into());
        self.add_block(network.number, block, |state| {
            state.chosen.extend(is_single(block).then_some(key));
            state.unconfirmed.extend(claimed.is_none().then_some(key));
        })
        .await
    }

    /// Notes that this host owns a block. `then` changes the state in the same step.
    async fn add_block(
        &self,
        network: u32,
        block: Ipv4Net,
        then: impl FnOnce(&mut State),
    ) -> Result<(), String> {
        let singles = if is_single(block) {
            vec![block.addr()]
        } else {
            self.directory().singles_in(network, block).await.map_err(|error| text(&error))?
        };
        self.change(|state| {
            state.singles.extend(singles.into_iter().map(|address| (network, address)));
            let blocks = state.blocks.entry(network).or_default();
            if !blocks.contains(&block) {
                blocks.push(block);
            }
            then(state);
        })
    }

    /// Takes an address back from a container. Other hosts may then use a fixed one.
    pub(super) async fn release(&self, network: u32, family: Family, address: Ipv4Addr) {
        self.note(|state| {
            taken(state, network, family).remove(&address);
            if family == Family::Ipv4 {
                state.reserved.remove(&(network, address));
            }
        });
        self.give_back_fixed(network, address).await;
    }

    /// Lets other hosts use an address that no container of this host has any more, if it is a fixed one.
    pub(super) async fn give_back_fixed(&self, network: u32, address: Ipv4Addr) {
        let (block, state) = (Ipv4Net::from(address), self.state());
        if state.chosen.contains(&(network, address)) && state.owns(network, address) {
            let given_back = self.give_back(network, block);
            if !timeout(GIVE_BACK_MAX, given_back).await.is_ok_and(|done| done.is_ok()) {
                tracing::debug!(%address, "other hosts can use this address later");
            }
        }
    }

    /// Gives a block back if no container of this host has an address there. After an error, its turn
    /// comes again when it has been idle for long enough, or when another host asks for it.
    pub(super) async fn give_back(&self, network: u32, block: Ipv4Net) -> Result<(), String> {
        let directory = self.directory();
        // First, so that the deletion can't find an entry that this host adds meanwhile.
        let own = directory.ownership(network, block, self.host()).await;
        let own = own.map_err(|error| text(&error))?;
        let is_idle = self.note(|state| {
            let is_idle = idle_blocks(state).contains(&(network, block));
            if is_idle && let Some(blocks) = state.blocks.get_mut(&network) {
                blocks.retain(|it| *it != block);
            }
            is_idle
        });
        if is_idle && let Some(own) = own {
            directory.give_back(network, block, &own).await.map_err(|error| text(&error))?;
        }
        Ok(())
    }

    /// Gives back what this host has not needed for a while, so that others can use it.
    pub(super) async fn give_back_idle(&self, idle: &mut IdleBlocks) -> Result<(), String> {
        let state = self.state();
        if !state.unconfirmed.is_empty() {
            self.confirm_blocks().await?;
        }
        for (network, block) in idle.expired(&state, Instant::now()) {
            self.give_back(network, block).await?;
            idle.0.remove(&(network, block));
        }
        Ok(())
    }

    /// Stops using the blocks that belong to another host, which an old backup can cause, or a container
    /// that has started with a fixed address while the store could not be reached.
    pub(super) async fn confirm_blocks(&self) -> Result<(), String> {
        let before = self.state();
        for (network, blocks) in before.blocks {
            let lost = self.directory().lost_blocks(network, self.host(), &blocks).await;
            let (lost, singles) = lost.map_err(|error| text(&error))?;
            // An earlier version that has run here in between has dropped them from the journal.
            self.note(|state| state.singles.extend(singles.iter().map(|it| (network, *it))));
            if !lost.is_empty() {
                tracing::warn!(network, ?lost, "another host has these addresses of this host");
                self.note(|state| {
                    let blocks = state.blocks.entry(network).or_default();
                    blocks.retain(|block| !lost.contains(block));
                });
            }
        }
        self.note(|state| state.unconfirmed.retain(|it| !before.unconfirmed.contains(it)));
        Ok(())
    }

    /// The containers of this host whose addresses belong to another host.
    pub(super) fn address_problems(&self) -> Vec<Problem> {
        let (state, host) = (self.state(), self.host());
        let connected = state.endpoints.values().filter(|it| it.sandbox.is_some());
        let lost = connected.filter(|it| !state.owns(it.network, it.address));
        lost.map(|endpoint| Problem {
            problem: format!(
                "A container on {host} has the address {}, which belongs to another host.",
                endpoint.address
            ),
            cure: "Restart it, after giving it another address if it has a fixed one.".to_owned(),
        })
        .collect()
    }
}

impl IdleBlocks {
    /// Returns the blocks that have been idle for long enough.
    fn expired(&mut self, state: &State, now: Instant) -> Vec<(u32, Ipv4Net)> {
        let idle = idle_blocks(state);
        self.0.retain(|block, _| idle.contains(block));
        for block in idle {
            self.0.entry(block).or_insert(now);
        }
        let is_old = |&(&(network, block), since): &(&(u32, Ipv4Net), &Instant)| {
            let is_fixed = is_single(block) && state.chosen.contains(&(network, block.addr()));
            now.duration_since(*since) >= if is_fixed { FIXED_KEPT_FOR } else { KEPT_FOR }
        };
        self.0.iter().filter(is_old).map(|(block, _)| *block).collect()
    }
}

fn idle_blocks(state: &State) -> BTreeSet<(u32, Ipv4Net)> {
    let is_used = |network: u32, block: Ipv4Net| {
        state.given_out(network).any(|address| block.contains(&address))
    };
    let blocks = state.blocks.iter();
    let blocks = blocks.flat_map(|(network, blocks)| blocks.iter().map(|block| (*network, *block)));
    blocks.filter(|(network, block)| !is_used(*network, *block)).collect()
}

fn taken(state: &mut State, network: u32, family: Family) -> &mut BTreeSet<Ipv4Addr> {
    let taken = match family {
        Family::Ipv4 => &mut state.taken,
        Family::Ipv6 => &mut state.taken_ipv6,
    };
    taken.entry(network).or_default()
}

/// Whether a container has this address. A connection whose address was given back has ended, even if
/// this host has not learned it.
fn is_in_use(state: &State, network: &NetworkRecord, family: Family, address: Ipv4Addr) -> bool {
    let taken = if family == Family::Ipv4 { &state.taken } else { &state.taken_ipv6 };
    taken.get(&network.number).is_some_and(|taken| taken.contains(&address))
        && state.is_used(network.number, show(network, family, address))
}

/// Takes an address from the blocks of this host. `Ok(None)` if it needs another block.
fn take(
    state: &mut State,
    network: &NetworkRecord,
    family: Family,
    fixed: Option<Ipv4Addr>,
) -> Result<Option<Ipv4Addr>, String> {
    let number = network.number;
    let address = match fixed {
        Some(address) if family == Family::Ipv4 && state.reserved.contains(&(number, address)) => {
            return Err(format!("{address} is reserved on this host with --aux-address"));
        }
        Some(address) if is_in_use(state, network, family, address) => {
            return Err(format!("{} is in use on this host", show(network, family, address)));
        }
        Some(address) => state.owns(number, address).then_some(address),
        None => {
            let taken = taken(state, number, family).clone();
            free_address(state, network, family, &taken)
        }
    };
    taken(state, number, family).extend(address);
    Ok(address)
}

/// A free address to which no proxy may still send the requests for another container. `None` if any free one has to do.
fn free_address_besides(
    state: &mut State,
    network: &NetworkRecord,
    family: Family,
    avoided: &BTreeSet<Ipv4Addr>,
) -> Option<Ipv4Addr> {
    if avoided.is_empty() {
        return None;
    }
    let excluded = &*taken(state, network.number, family) | avoided;
    free_address(state, network, family, &excluded)
}

/// An address of this host for a container that chooses none.
fn free_address(
    state: &State,
    network: &NetworkRecord,
    family: Family,
    taken: &BTreeSet<Ipv4Addr>,
) -> Option<Ipv4Addr> {
    let (number, layout) = (network.number, Layout::of(network));
    let blocks = state.blocks.get(&number)?;
    // The Engine may give an address back late, when another container has it.
    let is_free = |address| {
        !taken.contains(&address)
            && !state.is_used(number, show(network, family, address))
            && !state.chosen.contains(&(number, address))
            && state.owns(number, address)
    };
    let mut singles = blocks.iter().filter(|block| is_single(**block)).map(Ipv4Net::addr);
    let single = singles.find(|address| layout.is_automatic(*address) && is_free(*address));
    single.or_else(|| layout.free_address(blocks, is_free))
}

/// The address as the container has it.
fn show(network: &NetworkRecord, family: Family, address: Ipv4Addr) -> IpAddr {
    match (family, network.ipv6) {
        (Family::Ipv6, Some(prefix)) => ipv6::address(prefix, address).into(),
        _ => address.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network() -> NetworkRecord {
        serde_json::from_str(
            r#"{"name": "shop", "number": 7, "subnet": "10.128.0.0/16", "ipv6": "fd00:1::/64"}"#,
        )
        .unwrap()
    }

    #[test]
    fn an_address_that_a_proxy_may_still_use_is_avoided_while_another_is_free() {
        let mut state = State::default();
        state.blocks.insert(7, vec!["10.128.16.64/31".parse().unwrap()]);
        let [first, second] = [64, 65].map(|last| Ipv4Addr::new(10, 128, 16, last));
        for (avoided, expected) in [(vec![first], Some(second)), (vec![first, second], None)] {
            let avoided = avoided.into_iter().collect();
            let found = free_address_besides(&mut state, &network(), Family::Ipv4, &avoided);
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn both_kinds_of_addresses_come_from_the_same_block() {
        let (mut state, network) = (State::default(), network());
        assert_eq!(take(&mut state, &network, Family::Ipv4, None), Ok(None), "no block yet");
        state.blocks.insert(7, vec!["10.128.16.64/26".parse().unwrap()]);
        let first = Ipv4Addr::new(10, 128, 16, 64);
        for family in [Family::Ipv4, Family::Ipv6] {
            assert_eq!(take(&mut state, &network, family, None), Ok(Some(first)));
        }
        let second = Ipv4Addr::new(10, 128, 16, 65);
        assert_eq!(take(&mut state, &network, Family::Ipv6, None), Ok(Some(second)));
        let elsewhere = Some(Ipv4Addr::new(10, 128, 0, 10));
        assert_eq!(take(&mut state, &network, Family::Ipv4, elsewhere), Ok(None));
        state.reserved.insert((7, second));
        assert!(take(&mut state, &network, Family::Ipv4, Some(second)).is_err());
        assert_eq!(take(&mut state, &network, Family::Ipv6, Some(second)), Ok(Some(second)));
    }

    #[test]
    fn an_address_that_was_given_up_stays_out_of_its_block() {
        let (mut state, network) = (State::default(), network());
        state.networks.push(network.clone());
        state.blocks.insert(7, vec!["10.128.16.64/26".parse().unwrap()]);
        let [first, second, third] = [64, 65, 66].map(|last| Ipv4Addr::new(10, 128, 16, last));
        assert_eq!(take(&mut state, &network, Family::Ipv4, None), Ok(Some(first)));
        assert_eq!(state.spare(7, Some(first)), None, "a container has it");
        assert_eq!(state.spare(7, Some(second)), Some(second));
        assert_eq!(take(&mut state, &network, Family::Ipv4, Some(second)), Ok(None));
        assert_eq!(take(&mut state, &network, Family::Ipv4, None), Ok(Some(third)));
    }

    #[test]
    fn a_fixed_address_without_a_container_expires_soon() {
        let (mut state, mut idle, now) = (State::default(), IdleBlocks::default(), Instant::now());
        let [usual, fixed]: [Ipv4Net; 2] =
            ["10.128.16.0/26", "10.128.17.5/32"].map(|it| it.parse().unwrap());
        state.blocks.insert(7, vec![usual, fixed]);
        state.chosen.insert((7, fixed.addr()));
        assert!(idle.expired(&state, now).is_empty());
        assert_eq!(idle.expired(&state, now + FIXED_KEPT_FOR), [(7, fixed)]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_blocks_without_containers_expire() {
        let (mut state, network) = (State::default(), network());
        let [one, other] = ["10.128.16.0/26", "10.128.16.64/26"].map(|it| it.parse().unwrap());
        state.blocks.insert(7, vec![one, other]);
        let mut idle = IdleBlocks::default();
        assert!(idle.expired(&state, Instant::now()).is_empty());
        let address = take(&mut state, &network, Family::Ipv6, None).unwrap().unwrap();
        tokio::time::advance(KEPT_FOR).await;
        assert_eq!(idle.expired(&state, Instant::now()), [(7, other)]);
        taken(&mut state, 7, Family::Ipv6).remove(&address);
        assert_eq!(idle.expired(&state, Instant::now()), [(7, other)]);
        tokio::time::advance(KEPT_FOR).await;
        assert_eq!(idle.expired(&state, Instant::now()), [(7, one), (7, other)]);
    }
}
