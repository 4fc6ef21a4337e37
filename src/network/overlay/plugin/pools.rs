//! The Engine's calls for subnets, which it calls pools, and for addresses in them.
//!
//! The id of a pool is the number of the network, or the prefix of its IPv6 addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use ipnet::{Ipv4Net, Ipv6Net};
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::{NETWORK_OPTION, Outcome, optional, parse};
use super::networks::has_other_options;
use crate::addresses::Family;
use crate::directory::NewNetwork;
use crate::host::{Overlay, text};
use crate::layout::Layout;
use crate::options::NetworkOptions;
use crate::records::NetworkRecord;
use crate::subnets::POOL;
use crate::{cni, ipv6};

const GATEWAY: &str = "com.docker.network.gateway";
/// How long a new network waits for those that the agent is creating in the Engine again.
const RETURN_WAIT: Duration = Duration::from_secs(2);
/// How long a new network waits for the removal of an earlier one. That is time enough for an election.
const REMOVAL_WAIT: Duration = Duration::from_secs(10);
/// How many subnets the Engine may hold without a network. Before version 28, it asks for another one
/// as long as a route of the host covers them.
const UNNAMED_MAX: usize = 16;
const OTHER_DRIVER: &str = "the addresses of portolan are only for its own networks; use \"docker \
                            network create -d portolan --ipam-driver portolan NAME\"";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PoolRequest {
    #[serde(default)]
    pool: String,
    /// That of `--ip-range`.
    #[serde(default)]
    sub_pool: String,
    options: Option<BTreeMap<String, String>>,
    #[serde(default)]
    v6: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AddressRequest {
    #[serde(rename = "PoolID")]
    pool: String,
    #[serde(default)]
    address: String,
    options: Option<BTreeMap<String, String>>,
}

fn granted(address: impl Into<IpAddr>, length: u8) -> Value {
    json!({"Address": format!("{}/{length}", address.into()), "Data": {}})
}

impl Overlay {
    /// Finds the network that this host's agent names, or creates one. Its name is not known here;
    /// the agent adds it when the Engine has created the network.
    pub(super) async fn request_pool(&self, body: &[u8]) -> Outcome {
        let request: PoolRequest = parse(body)?;
        if request.v6 {
            // The network gets these addresses when the Engine creates it.
            if !request.sub_pool.is_empty() {
                return Err(
                    "--ip-range is only for IPv4, which IPv6 addresses follow from".to_owned()
                );
            }
            let prefix = optional(&request.pool)?.map_or_else(ipv6::free_prefix, ipv6::choose);
            return Ok(json!({"PoolID": prefix, "Pool": prefix, "Data": {}}));
        }
        let mut ipam = request.options.unwrap_or_default();
        let subnet: Option<Ipv4Net> = optional(&request.pool)?;
        let network = if let Some(number) = ipam.remove(NETWORK_OPTION) {
            self.network_of_pool(&number).await?
        } else {
            let range = optional::<Ipv4Net>(&request.sub_pool)?.map(|range| range.trunc());
            let options =
                NetworkOptions { range, ipam, of_docker: true, ..NetworkOptions::default() };
            self.network_for_user(subnet, &options).await?
        };
        let id = network.number.to_string();
        Ok(json!({"PoolID": id, "Pool": network.subnet.to_string(), "Data": {}}))
    }

    /// A user may create a network of the cluster that this Engine lacks for a moment, as Compose does
    /// for `down` and `up`. The subnet tells which one. Or the agent can't create it again, because the
    /// Engine has locked its name for this very request. The name is compared before a container joins.
    async fn network_for_user(
        &self,
        subnet: Option<Ipv4Net>,
        options: &NetworkOptions,
    ) -> Result<NetworkRecord, String> {
        // A removal decides whether the name and the subnet of its network are free.
        self.wait_until(REMOVAL_WAIT, || self.removals().is_empty()).await;
        if !self.removals().is_empty() {
            return Err("the cluster's store has not answered the removal of another network yet; try again".to_owned());
        }
        self.wait_until(RETURN_WAIT, || self.returning().is_empty()).await;
        let networks = self.directory().networks().await.map_err(|error| text(&error))?;
        let unnamed = networks.iter().filter(|it| it.name.is_empty() && it.host == self.host());
        if subnet.is_none() && unnamed.count() >= UNNAMED_MAX {
            return Err(format!(
                "a route of this host covers {POOL}; choose a subnet with --subnet"
            ));
        }
        let (state, returning) = (self.state(), self.returning());
        let is_meant = |network: &NetworkRecord| match subnet {
            Some(subnet) => network.subnet == subnet && network.options().range == options.range,
            None => returning == [network.number],
        };
        let is_missing =
            |it: &NetworkRecord| !it.name.is_empty() && !state.has_in_engine(it.number);
        let network = if let Some(found) = networks.iter().find(|it| is_missing(it) && is_meant(it))
        {
            found.clone()
        } else if let Some(kept) = networks.iter().find(|it| returning.contains(&it.number)) {
            return Err(has_other_options(kept));
        } else {
            let new = NewNetwork { subnet, host: self.host().to_owned(), ..NewNetwork::default() };
            self.directory().create_with(&new, options).await.map_err(|error| text(&error))?
        };
        self.add_network(&network)?;
        Ok(network)
    }

    /// A network stays in the cluster, because other hosts may use it. But one without a name was
    /// never created, because the Engine has refused it.
    pub(super) async fn release_pool(&self, body: &[u8]) -> Outcome {
        let request: AddressRequest = parse(body)?;
        let is_it =
            |it: &NetworkRecord| it.name.is_empty() && it.number.to_string() == request.pool;
        if let Some(network) = self.state().networks.into_iter().find(is_it) {
            self.directory().forget_unnamed(network.number).await.map_err(|error| text(&error))?;
        }
        Ok(json!({}))
    }

    pub(super) async fn network_of_pool(&self, id: &str) -> Result<NetworkRecord, String> {
        let prefix: Option<Ipv6Net> = id.parse().ok();
        let is_it = |network: &NetworkRecord| match prefix {
            Some(_) => network.ipv6 == prefix,
            None => network.number.to_string() == id,
        };
        self.find(is_it).await?.ok_or_else(|| match prefix {
            Some(_) => {
                "the cluster has no such network, or --aux-address has an IPv6 address".to_owned()
            }
            None => format!("the cluster has this network no longer; {OTHER_DRIVER}"),
        })
    }

    pub(super) async fn request_address(&self, body: &[u8]) -> Outcome {
        let request: AddressRequest = parse(body)?;
        let options = request.options.unwrap_or_default();
        let is_gateway = options.get("RequestAddressType").is_some_and(|kind| kind == GATEWAY);
        if let Ok(prefix) = request.pool.parse::<Ipv6Net>() {
            let fixed = optional(&request.address)?;
            if is_gateway {
                return Ok(granted(fixed.unwrap_or(ipv6::gateway(prefix)), prefix.prefix_len()));
            }
            let network = self.network_of_pool(&request.pool).await?;
            let fixed = fixed.map(|it| self.end_of(&network, prefix, it)).transpose()?;
            let address = self.take_address(&network, Family::Ipv6, fixed).await?;
            // All others are behind the gateway, so that it need not answer for each of them.
            return Ok(granted(ipv6::address(prefix, address), 128));
        }
        let network = self.network_of_pool(&request.pool).await?;
        let layout = Layout::of(&network);
        let is_new = network.name.is_empty() && !self.state().has_in_engine(network.number);
        let address = match optional(&request.address)? {
            fixed if is_gateway => fixed.unwrap_or(layout.gateway),
            // The Engine asks for those of `--aux-address` before it creates the network. A container
            // that asks for one is refused when it is connected.
            Some(address) if is_new || layout.is_reserved(address) => address,
            None if is_new => return Err(OTHER_DRIVER.to_owned()),
            fixed => self.take_address(&network, Family::Ipv4, fixed).await?,
        };
        Ok(granted(address, network.subnet.prefix_len()))
    }

    /// The last 32 bits of an IPv6 address that a user has chosen.
    fn end_of(
        &self,
        network: &NetworkRecord,
        prefix: Ipv6Net,
        address: Ipv6Addr,
    ) -> Result<Ipv4Addr, String> {
        let gateways = [Some(ipv6::gateway(prefix)), network.options().ipv6_gateway];
        if address == prefix.network() || gateways.contains(&Some(address)) {
            return Err(format!("{address} belongs to the network {prefix} itself"));
        }
        let end = ipv6::ipv4_of(prefix, address).ok_or_else(|| {
            let example = ipv6::address(prefix, Ipv4Addr::from_bits(0x10));
            format!("only the last 32 bits of an address can be chosen, as in {example}")
        })?;
        if !network.subnet.contains(&end) {
            self.directory().check_versions(&address.to_string()).map_err(|error| text(&error))?;
        }
        Ok(end)
    }

    pub(super) async fn release_address(&self, body: &[u8]) -> Outcome {
        let request: AddressRequest = parse(body)?;
        let address: Option<IpAddr> = request.address.parse().ok();
        match (request.pool.parse::<u32>(), request.pool.parse::<Ipv6Net>(), address) {
            (Ok(number), _, Some(IpAddr::V4(address))) => {
                // After a power failure, the Engine gives back what a container of another runtime may
                // have by now.
                let is_of_cni = self.state().endpoints.iter().any(|(id, it)| {
                    cni::is_attachment(id) && (it.network, it.address) == (number, address)
                });
                if !is_of_cni {
                    self.release(number, Family::Ipv4, address).await;
                }
            }
            (_, Ok(prefix), Some(IpAddr::V6(address))) => {
                let state = self.state();
                let network = state.all_networks().find(|network| network.ipv6 == Some(prefix));
                if let (Some(network), Some(address)) = (network, ipv6::ipv4_of(prefix, address)) {
                    self.release(network.number, Family::Ipv6, address).await;
                }
            }
            _ => {}
        }
        Ok(json!({}))
    }
}
