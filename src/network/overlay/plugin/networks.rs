//! The Engine's calls that create networks.

use std::collections::BTreeMap;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::Deserialize;
use serde_json::json;

use super::calls::{DRIVER, NETWORK_OPTION, Outcome, optional, parse};
use crate::host::{Overlay, text};
use crate::options::NetworkOptions;
use crate::records::NetworkRecord;
use crate::{ipv6, subnets};

#[derive(Deserialize)]
struct NetworkRequest {
    #[serde(rename = "NetworkID")]
    id: String,
    #[serde(rename = "Options")]
    options: Option<EngineOptions>,
    #[serde(rename = "IPv4Data")]
    ipv4: Option<Vec<AddressData>>,
    #[serde(rename = "IPv6Data")]
    ipv6: Option<Vec<AddressData>>,
}

#[derive(Clone, Default, Deserialize)]
struct EngineOptions {
    #[serde(default, rename = "com.docker.network.internal")]
    internal: bool,
    #[serde(rename = "com.docker.network.generic")]
    driver: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AddressData {
    address_space: String,
    pool: String,
    gateway: Option<String>,
    aux_addresses: Option<BTreeMap<String, Ipv4Net>>,
}

/// What a request says about a network.
struct Described {
    subnet: Ipv4Net,
    ipv6: Option<Ipv6Net>,
    options: NetworkOptions,
}

impl NetworkRequest {
    fn describe(&self) -> Result<Described, String> {
        let [ipv4, ipv6] = [&self.ipv4, &self.ipv6].map(|data| data.as_deref().unwrap_or_default());
        if ipv4.iter().chain(ipv6).any(|data| data.address_space != DRIVER) {
            return Err("Docker would choose other addresses on each host. Use \"portolan network \
                        create NAME\", or \"docker network create -d portolan --ipam-driver portolan \
                        NAME\"; in a Compose file, \"ipam: {driver: portolan}\""
                .to_owned());
        }
        let ([ipv4], [] | [_]) = (ipv4, ipv6) else {
            return Err("a network has one IPv4 subnet, and at most one IPv6 subnet".to_owned());
        };
        let subnet: Ipv4Net = optional(&ipv4.pool)?.ok_or("the request has no subnet")?;
        let prefix: Option<Ipv6Net> = ipv6.first().map_or(Ok(None), |data| optional(&data.pool))?;
        let EngineOptions { internal, driver } = self.options.clone().unwrap_or_default();
        let mut options = NetworkOptions { internal, ..NetworkOptions::default() };
        options.driver = driver.unwrap_or_default();
        let reserved = ipv4.aux_addresses.iter().flatten();
        options.reserved = reserved.map(|(name, it)| (name.clone(), it.addr())).collect();
        for data in std::iter::once(ipv4).chain(ipv6) {
            match optional(data.gateway.as_deref().unwrap_or_default())? {
                Some(IpNet::V4(it)) if it.addr() != subnets::gateway(subnet) => {
                    options.gateway = Some(it.addr());
                }
                Some(IpNet::V6(it)) if Some(it.addr()) != prefix.map(ipv6::gateway) => {
                    options.ipv6_gateway = Some(it.addr());
                }
                _ => {}
            }
        }
        Ok(Described { subnet, ipv6: prefix, options })
    }
}

/// The refusal to create a network anew that has stayed in the cluster.
pub(super) fn has_other_options(NetworkRecord { name, subnet, .. }: &NetworkRecord) -> String {
    format!(
        "the cluster still has the network {name} ({subnet}), with other options. Remove its containers \
         on all hosts, and then the network: portolan network rm {name}"
    )
}

impl Overlay {
    pub(super) async fn create_network(&self, body: &[u8]) -> Outcome {
        let request: NetworkRequest = parse(body)?;
        let mut described = request.describe()?;
        // The subnet may be that of an earlier network too.
        let number = described.options.driver.remove(NETWORK_OPTION);
        let network = match &number {
            Some(number) => self.network_of_pool(number).await?,
            None => self.network_of_user(described).await?,
        };
        let mut networks = self.state().networks;
        networks.push(network.clone());
        self.hold_subnets(&networks).await;
        self.change(|state| {
            if number.is_none() {
                state.update_network(&network);
                state.unconfirmed_networks.insert(request.id.clone());
            }
            state.engine_networks.insert(request.id, network.number);
        })?;
        self.compare_networks();
        Ok(json!({}))
    }

    /// Stores the options of a new network, or compares them with those that the network has.
    async fn network_of_user(&self, described: Described) -> Result<NetworkRecord, String> {
        let Described { subnet, ipv6, mut options } = described;
        let networks = self.directory().networks().await.map_err(|error| text(&error))?;
        let network = networks.into_iter().find(|network| network.subnet == subnet);
        let network = network.ok_or_else(|| format!("no network has the subnet {subnet}"))?;
        let own = self.inner.kernel.mtu().await.map_err(|error| error.to_string())?;
        let link =
            self.inner.hosts.borrow().iter().flatten().map(|it| it.1.mtu).fold(own, u32::min);
        options.validate_driver(ipv6.is_some(), link).map_err(|error| error.to_string())?;
        let stored = network.options();
        (options.range, options.ipam, options.of_docker) =
            (stored.range, stored.ipam.clone(), true);
        if network.name.is_empty() {
            let amended = self.directory().amend(network.number, |network| {
                network.ipv6 = ipv6;
                network.set_options(&options);
            });
            return amended.await.map_err(|error| text(&error));
        }
        if network.ipv6 != ipv6 || !stored.has_effect_of(&options) {
            return Err(has_other_options(&network));
        }
        Ok(network)
    }
}
