//! The Engine's calls that connect containers to networks. It calls a connection an endpoint.
//!
//! The order is `CreateEndpoint`, `Join`, and at the end `Leave`, `DeleteEndpoint`. The Engine moves
//! the interface into the container after `Join`, and out of it after `Leave`.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::Ipv6Net;
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::{Outcome, optional, parse};
use super::hosts_file;
use crate::host::{Overlay, kernel_endpoint};
use crate::journal::{LocalEndpoint, without_links};
use crate::layout::Layout;
use crate::{cni, ipv6, mac};

/// The option that names the interface in the container. The Engine ignores it for other drivers than
/// its own, and gives them no way to carry it out.
const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";
/// How long a container waits until the cluster has accepted the name of a new network.
const CONFIRM_MAX: Duration = Duration::from_secs(15);

#[derive(Deserialize)]
struct EndpointRequest {
    #[serde(rename = "NetworkID")]
    network: String,
    #[serde(rename = "EndpointID")]
    endpoint: String,
    #[serde(rename = "Interface")]
    interface: Option<Interface>,
    #[serde(rename = "SandboxKey", default)]
    sandbox: PathBuf,
    #[serde(rename = "Options", default)]
    options: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Interface {
    #[serde(default)]
    address: String,
    #[serde(default, rename = "AddressIPv6")]
    ipv6: String,
    #[serde(default)]
    mac_address: String,
}

fn without_length(address: &str) -> &str {
    address.split('/').next().unwrap_or_default()
}

impl Overlay {
    pub(super) async fn create_endpoint(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        // Not in `join`: after an error there, Engine 29 takes the network out of the container's settings for good.
        self.await_admission().await?;
        if request.options.get(INTERFACE_NAME).is_some() {
            return Err(format!("Docker names the interfaces itself; leave out {INTERFACE_NAME}"));
        }
        let interface = request.interface.ok_or("the request has no interface")?;
        let address: Option<Ipv4Addr> = optional(without_length(&interface.address))?;
        let address = address.ok_or("the request has no address")?;
        let ipv6: Option<Ipv6Addr> = optional(without_length(&interface.ipv6))?;
        let given = match interface.mac_address.as_str() {
            "" => None,
            text => Some(mac::read_mac(text).map_err(|error| error.to_string())?),
        };
        let mac = given.unwrap_or_else(|| mac::of(address));
        self.wait_for_name(&request.network).await?;
        self.wait_for_gateway().await;
        self.change(|state| {
            let network = match state.engine_networks.get(&request.network) {
                Some(number) => state.network(*number),
                // The journal may have been lost.
                None => state.networks.iter().find(|it| it.subnet.contains(&address)),
            };
            let network = network.ok_or("the cluster has this network no longer")?;
            Layout::of(network).check(address)?;
            let network = network.number;
            state.engine_networks.insert(request.network, network);
            // The Engine gives no address twice, so an earlier connection with this one has ended.
            state.endpoints.retain(|id, it| {
                cni::is_attachment(id) || (it.network, it.address) != (network, address)
            });
            let names = BTreeSet::new();
            let endpoint = LocalEndpoint { network, address, ipv6, mac, sandbox: None, names };
            state.endpoints.insert(request.endpoint, endpoint);
            Ok::<_, String>(())
        })??;
        // The Engine refuses an answer with an address that it has given itself.
        let answer =
            if given.is_some() { json!({}) } else { json!({"MacAddress": mac::show(&mac)}) };
        Ok(json!({"Interface": answer}))
    }

    /// Waits until the cluster has accepted the name of a network that a user has just created.
    /// Otherwise a container would be alone in it, or among those of another network.
    async fn wait_for_name(&self, id: &str) -> Result<(), String> {
        let is_decided = || !self.is_unconfirmed(id) || self.why_dismissed(id).is_some();
        self.wait_until(CONFIRM_MAX, is_decided).await;
        if !self.is_unconfirmed(id) {
            return Ok(());
        }
        let why = self.why_dismissed(id);
        let why = why.as_deref().unwrap_or("the agent can't reach the store or the Engine");
        Err(format!("the cluster has not accepted this network: {why}"))
    }

    pub(super) async fn delete_endpoint(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        let _lock = self.inner.kernel_lock.lock().await;
        if let Some(endpoint) = self.note(|state| state.endpoints.remove(&request.endpoint)) {
            let gone = self.inner.kernel.disconnect(endpoint.network, &request.endpoint).await;
            gone.map_err(|error| format!("cannot disconnect the container: {error}"))?;
        }
        Ok(json!({}))
    }

    /// Without a gateway in the answer, the Engine itself connects the container to the outside and
    /// publishes its ports.
    pub(super) async fn join(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        let sandbox = without_links(&request.sandbox);
        self.prepare(sandbox.clone()).await;
        let mtu = self.inner.kernel.mtu().await.map_err(|error| error.to_string())?;
        let lock = self.inner.kernel_lock.lock().await;
        let found = self.change(|state| {
            let endpoint = state.endpoints.get_mut(&request.endpoint)?;
            endpoint.sandbox = Some(sandbox.clone());
            let endpoint = endpoint.clone();
            Some((state.network(endpoint.network)?.options(), endpoint))
        })?;
        let (options, endpoint) = found.ok_or("the container was not announced")?;
        let wanted = self.wanted(mtu);
        let network = wanted.iter().find(|network| network.number == endpoint.network);
        let network = network.ok_or("the network is gone")?;
        let routes = match (endpoint.ipv6, network.ipv6) {
            (Some(_), Some(prefix)) => routes(prefix),
            _ => json!([]),
        };
        let address = endpoint.address;
        let endpoint = kernel_endpoint(&request.endpoint, &endpoint);
        let connected = self.inner.kernel.connect(network, &endpoint).await;
        let interface =
            connected.map_err(|error| format!("cannot connect the container: {error}"))?;
        let options = self.with_defaults(options);
        if let Some(mtu) = options.mtu().filter(|mtu| *mtu < network.mtu) {
            let limited = self.inner.kernel.limit_mtu(network.number, &endpoint.id, mtu).await;
            limited.map_err(|error| format!("cannot set Docker's default MTU {mtu}: {error}"))?;
        }
        drop(lock);
        hosts_file::edit(sandbox, address, hosts_file::with_line).await;
        Ok(json!({
            "InterfaceName": {"SrcName": interface, "DstPrefix": options.interface_prefix()},
            "StaticRoutes": routes,
            // The Engine's own network may be from before the cluster knew that it is internal.
            "DisableGatewayService": options.internal,
        }))
    }

    /// Withdraws the names of a container. Its interface stays, because the Engine still needs it.
    pub(super) async fn leave(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        let left = self.note(|state| {
            let endpoint = state.endpoints.get_mut(&request.endpoint)?;
            Some((endpoint.sandbox.take()?, endpoint.address))
        });
        if let Some((sandbox, address)) = left {
            hosts_file::edit(sandbox, address, hosts_file::without_line).await;
        }
        Ok(json!({}))
    }
}

/// The way of a container to all others over IPv6: the gateway is on its link, and they are behind it.
fn routes(prefix: Ipv6Net) -> Value {
    const NEXT_HOP: u8 = 0;
    const CONNECTED: u8 = 1;
    let gateway = ipv6::gateway(prefix);
    json!([
        {"Destination": format!("{gateway}/128"), "RouteType": CONNECTED},
        {"Destination": prefix, "RouteType": NEXT_HOP, "NextHop": gateway},
    ])
}
