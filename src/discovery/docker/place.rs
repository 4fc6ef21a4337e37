//! Decides at which address others find a port of a container (pure).
//!
//! A published port is found at the address of the host. If the container is on a network of the
//! cluster, its other ports are found too: at the container's own address there, which only
//! containers on this network reach. `SERVICE_NETWORK` chooses this address for published ports as
//! well.
//!
//! DNS and prepared queries give other datacenters only published ports, because the same overlay address may belong to
//! another container there. The catalog and health endpoints show all instances. An instance on a network has the
//! tagged address `container`, and also `published` if its host publishes the port.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use base::container_naming::ContainerNaming;
use base::limits::CONTAINER_PORTS_MAX;
use base::model::ServiceAddress;
use client::{CONTAINER_TAG, PUBLISHED_TAG};

use super::container::{Container, ContainerPort, Published};
use super::settings::Settings;

/// Where others find a port of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// Unspecified means all addresses of the host.
    pub(super) address: String,
    pub(super) port: u16,
    /// The network namespace from which the agent reaches this address. `None` means that of the
    /// host.
    pub(super) namespace: Option<PathBuf>,
    /// What other datacenters need to know about an address of the container, which they don't reach.
    pub(super) tagged_addresses: BTreeMap<String, ServiceAddress>,
    /// Whether the name of the service must say which port of the container it is.
    pub(super) is_one_of_several: bool,
}

/// Why a port of a container is no service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NoService {
    pub(super) why: String,
    /// Whether the container's settings have a mistake. Otherwise the port is not meant to be found.
    pub(super) is_mistake: bool,
}

impl NoService {
    pub(super) fn mistake(why: String) -> Self {
        Self { why, is_mistake: true }
    }

    pub(super) fn intended(why: String) -> Self {
        Self { why, is_mistake: false }
    }
}

/// Finds the places of a container's ports.
pub(super) struct Places<'a> {
    container: &'a Container,
    /// Whether ports can be found at an address of the container.
    has_own_address: bool,
    /// How many ports are published.
    published: usize,
}

impl<'a> Places<'a> {
    pub(super) fn new(container: &'a Container, naming: ContainerNaming) -> Self {
        let is_published = |published: &&Vec<Published>| match naming {
            ContainerNaming::Compose => open(published).is_some(),
            ContainerNaming::Registrator => !published.is_empty(),
        };
        let published = container.ports.values().filter(is_published).count();
        // Registrator registers published ports only.
        let has_own_address = naming == ContainerNaming::Compose && !container.addresses.is_empty();
        Self { container, has_own_address, published }
    }

    /// The place of a port, or the reason why nobody finds it.
    pub(super) fn find(
        &self,
        port: &ContainerPort,
        published: &[Published],
    ) -> Result<Place, NoService> {
        let open = open(published);
        if open.is_some() && self.published > CONTAINER_PORTS_MAX {
            let why = format!("the container publishes more than {CONTAINER_PORTS_MAX} ports");
            return Err(NoService::mistake(why));
        }
        if self.has_own_address {
            // Some images expose ranges of thousands of ports.
            if open.is_none() && self.container.ports.len() > CONTAINER_PORTS_MAX {
                let why = format!("the container has more than {CONTAINER_PORTS_MAX} ports");
                return Err(NoService::intended(why));
            }
            if let Some(address) = self.own_address(port, open.is_some())? {
                return Ok(Place {
                    address: address.to_owned(),
                    port: port.number,
                    tagged_addresses: tagged_addresses(address, port.number, open),
                    namespace: self.container.sandbox.as_ref().map(|it| it.namespace.clone()),
                    is_one_of_several: self.container.ports.len() > 1,
                });
            }
        }
        match (open, published.first()) {
            (Some(Published { address, port }), _) => Ok(Place {
                address: address.clone(),
                port: *port,
                namespace: None,
                tagged_addresses: BTreeMap::new(),
                is_one_of_several: self.published > 1,
            }),
            (None, Some(local)) => Err(NoService::intended(format!(
                "published on {} only, where no other host reaches it",
                local.address
            ))),
            (None, None) => Err(NoService::intended("not published".to_owned())),
        }
    }

    /// The address of the container at which a port is found; `None` if it is found at that of the
    /// host.
    fn own_address(
        &self,
        port: &ContainerPort,
        is_published: bool,
    ) -> Result<Option<&str>, NoService> {
        let addresses = &self.container.addresses;
        let settings = Settings::new(&self.container.settings, port.number);
        let address = match settings.get("network") {
            Some(name) => Some(addresses.get(name).ok_or_else(|| {
                let why = format!("SERVICE_NETWORK is {name}, where the container has no address");
                NoService::mistake(why)
            })?),
            None if is_published => None,
            None => addresses.values().next(),
        };
        Ok(address.map(String::as_str))
    }
}

/// The tagged addresses of a port that is found at the container's own address.
fn tagged_addresses(
    address: &str,
    port: u16,
    open: Option<&Published>,
) -> BTreeMap<String, ServiceAddress> {
    let tagged = |tag: &str, address: &str, port| {
        let address = if is_unspecified(address) { "" } else { address }.to_owned();
        (tag.to_owned(), ServiceAddress { address, port })
    };
    let published = open.map(|open| tagged(PUBLISHED_TAG, &open.address, open.port));
    published.into_iter().chain([tagged(CONTAINER_TAG, address, port)]).collect()
}

pub(super) fn is_unspecified(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) || address.is_empty()
}

/// The first place on the host where other hosts reach a port.
fn open(published: &[Published]) -> Option<&Published> {
    let is_loopback =
        |address: &str| address.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    published.iter().find(|one| !is_loopback(&one.address))
}
