//! Network partitions as plain data, and the bridge filter that enforces them.
//!
//! A cut is silent, like a broken cable: the bridge drops the packets, and the sender gets no
//! error. Only ARP still passes, so that a host that can't receive is still able to send.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::LabError;
use super::namespace::Namespace;
use super::tools::run_with;

/// One end of a link through the switch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// The host with this index, starting at 0.
    Host(usize),
    /// The clients' host.
    Client,
}

/// A set of directed links that are cut. Packets from the first endpoint don't reach the second.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cut(BTreeSet<(Endpoint, Endpoint)>);

impl Cut {
    /// Returns an empty cut.
    pub fn none() -> Self {
        Self::default()
    }

    /// Cuts all links from the endpoints in `from` to those in `to`.
    pub fn one_way(from: &[Endpoint], to: &[Endpoint]) -> Self {
        let links = from.iter().flat_map(|from| to.iter().map(|to| (*from, *to)));
        Self(links.filter(|(from, to)| from != to).collect())
    }

    /// Cuts all links between two groups, in both directions.
    pub fn two_way(these: &[Endpoint], those: &[Endpoint]) -> Self {
        Self::one_way(these, those).and(&Self::one_way(those, these))
    }

    /// Returns the union of two cuts.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        Self(self.0.union(&other.0).copied().collect())
    }

    /// Whether nothing is cut.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the links that are cut, in sorted order.
    pub fn links(&self) -> impl Iterator<Item = (Endpoint, Endpoint)> + '_ {
        self.0.iter().copied()
    }
}

/// The nftables filter that cuts links on a bridge.
#[derive(Debug)]
pub(crate) struct Filter {
    bridge: Namespace,
    ports: Vec<String>,
    client: String,
    /// The number of packets dropped by earlier cuts.
    dropped_before: Mutex<u64>,
}

impl Filter {
    /// Creates the filter for a bridge, given the ports of the hosts and the port of the clients.
    pub(crate) fn new(bridge: Namespace, ports: Vec<String>, client: String) -> Self {
        Self { bridge, ports, client, dropped_before: Mutex::new(0) }
    }

    /// Replaces the current cut.
    pub(crate) fn set(&self, cut: &Cut) -> Result<(), LabError> {
        let mut before = self.dropped_before.lock();
        // The script is one transaction, so either the old or the new cut is always in effect.
        let mut script = vec![
            "add table bridge lab".to_owned(),
            "delete table bridge lab".to_owned(),
            "add table bridge lab".to_owned(),
            "add counter bridge lab dropped".to_owned(),
            "add chain bridge lab ways { type filter hook forward priority 0; }".to_owned(),
        ];
        for (from, to) in cut.links() {
            let link = format!("iifname \"{}\" oifname \"{}\"", self.port(from)?, self.port(to)?);
            let drop = "ether type != arp counter name dropped drop";
            script.push(format!("add rule bridge lab ways {link} {drop}"));
        }
        let dropped = self.dropped_by_current_cut()?;
        run_with(self.bridge.command("nft").args(["-f", "-"]), &(script.join("\n") + "\n"))?;
        *before += dropped;
        Ok(())
    }

    /// Returns the number of packets that all cuts have dropped so far.
    pub(crate) fn dropped(&self) -> Result<u64, LabError> {
        let before = self.dropped_before.lock();
        Ok(*before + self.dropped_by_current_cut()?)
    }

    /// Returns the number of packets that the current cut has dropped.
    fn dropped_by_current_cut(&self) -> Result<u64, LabError> {
        let listed = run_with(self.bridge.command("nft").args(["list", "counters"]), "")?;
        let mut words = listed.split_whitespace().skip_while(|word| *word != "packets").skip(1);
        let Some(count) = words.next() else { return Ok(0) };
        count.parse().map_err(|error| LabError::new(format!("a counter of {count}"), error))
    }

    fn port(&self, end: Endpoint) -> Result<&str, LabError> {
        match end {
            Endpoint::Client => Ok(&self.client),
            Endpoint::Host(number) => {
                let port = self.ports.get(number).map(String::as_str);
                port.ok_or_else(|| LabError::new("a link", format!("there is no host {number}")))
            }
        }
    }
}
