//! The addresses on which a container publishes its ports (pure).
//!
//! A new container gets the Engine's default address in its request. The gateway bridge has that default too,
//! but it may be older than the setting, and can't be replaced while any container uses it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bollard::models::{ContainerCreateBody, ContainerInspectResponse, PortMap};
use overlay::Bindings;
use overlay::kernel::HostPort;

use super::observe::label;

/// The label with the address that the host has given to ports without one.
const DEFAULT_ADDRESS: &str = "portolan.default-address";
const ALL_ADDRESSES: &str = "0.0.0.0";

/// Gives this address to the ports that name none.
pub(super) fn set_default(body: &mut ContainerCreateBody, address: IpAddr) {
    let ports =
        body.host_config.iter_mut().flat_map(|host| host.port_bindings.iter_mut().flatten());
    let bindings = ports.flat_map(|(_, bindings)| bindings.iter_mut().flatten());
    for binding in bindings.filter(|binding| binding.host_ip.as_ref().is_none_or(String::is_empty))
    {
        binding.host_ip = Some(address.to_string());
        body.labels.get_or_insert_default().insert(DEFAULT_ADDRESS.to_owned(), address.to_string());
    }
}

/// The fixed ports that the container's service may have on other hosts too, and how they are bound here.
pub(super) fn read(found: &ContainerInspectResponse) -> (BTreeSet<HostPort>, Bindings) {
    let wanted = found.host_config.as_ref().and_then(|host| host.port_bindings.as_ref());
    let actual = found.network_settings.as_ref().and_then(|network| network.ports.as_ref());
    let default = label(found, DEFAULT_ADDRESS).unwrap_or_default();
    let ports = fixed(wanted, |address| ["", ALL_ADDRESSES, default].contains(&address));
    let is_all = |address: &str| address == ALL_ADDRESSES;
    let limited = &(&ports & &fixed(actual, |_| true)) - &fixed(actual, is_all);
    (ports, Bindings { public: fixed(wanted, is_all), limited })
}

fn fixed(ports: Option<&PortMap>, has_address: impl Fn(&str) -> bool) -> BTreeSet<HostPort> {
    let all = ports.into_iter().flatten();
    all.flat_map(|(inside, bindings)| {
        bindings.iter().flatten().map(move |binding| (inside, binding))
    })
    .filter(|(_, binding)| has_address(binding.host_ip.as_deref().unwrap_or_default()))
    .filter_map(|(inside, binding)| {
        HostPort::of_binding("", binding.host_port.as_ref()?, inside.split_once('/')?.1)
    })
    .collect()
}
