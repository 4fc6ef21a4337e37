//! Carries out the calls of the Engine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use ipnet::{Ipv4Net, Ipv6Net};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::overlay::addresses::Family;
use crate::overlay::directory::NewNetwork;
use crate::overlay::host::{Overlay, kernel_endpoint, text};
use crate::overlay::journal::LocalEndpoint;
use crate::overlay::records::NetworkRecord;
use crate::overlay::{cni, ipv6, mac, subnets};

/// The name of the driver, which is also the name of its socket.
pub const DRIVER: &str = "portolan";
/// The option with which an agent tells its own driver which network it means.
pub const NETWORK_OPTION: &str = "network";
/// The addresses that Docker chose itself, because the network has no driver for addresses.
const DOCKERS_ADDRESSES: &str = "LocalDefault";
const GATEWAY: &str = "com.docker.network.gateway";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PoolRequest {
    #[serde(default)]
    pool: String,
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

#[derive(Deserialize)]
struct NetworkRequest {
    #[serde(rename = "NetworkID")]
    network: String,
    #[serde(rename = "Options", default)]
    options: Value,
    #[serde(rename = "IPv4Data")]
    ipv4: Option<Vec<AddressData>>,
    #[serde(rename = "IPv6Data")]
    ipv6: Option<Vec<AddressData>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AddressData {
    address_space: String,
    pool: String,
}

#[derive(Deserialize)]
struct EndpointRequest {
    #[serde(rename = "NetworkID")]
    network: String,
    #[serde(rename = "EndpointID")]
    endpoint: String,
    #[serde(rename = "Interface")]
    interface: Option<Interface>,
    #[serde(rename = "SandboxKey", default)]
    sandbox: String,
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

type Outcome = Result<Value, String>;

/// What the Engine calls a pool: one kind of addresses of a network. Its id is the number of the
/// network, or the prefix of its IPv6 addresses.
struct Pool {
    network: NetworkRecord,
    /// `None` for the IPv4 addresses.
    prefix: Option<Ipv6Net>,
}

impl Pool {
    /// The address as the Engine names it. The user may have chosen it.
    fn parse(&self, text: &str) -> Result<Ipv4Addr, String> {
        let address: IpAddr = text.parse().map_err(|error| format!("{text}: {error}"))?;
        let subnet = self.network.subnet;
        match (address, self.prefix) {
            (IpAddr::V4(address), None) => Ok(address),
            (IpAddr::V6(address), Some(prefix)) => ipv6::ipv4_of(prefix, address)
                .filter(|it| subnet.contains(it))
                .ok_or_else(|| {
                    let example = Ipv4Addr::from_bits(subnet.network().to_bits() + 10);
                    let prefix = prefix.network();
                    format!("{address} doesn't end with an IPv4 address of {subnet}, as {prefix}{example} does")
                }),
            _ => Err(format!("{text} is no address of this kind")),
        }
    }
}

pub(in crate::overlay) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    if body.is_empty() {
        // The Engine repeats a request without its content.
        return Err("the agent has ended during the request; try again".to_owned());
    }
    serde_json::from_slice(body).map_err(|error| format!("the request can't be read: {error}"))
}

impl Overlay {
    /// Carries out a call. `None` if there is no such call.
    pub(super) async fn carry_out(&self, call: &str, body: &[u8]) -> Option<Outcome> {
        Some(match call {
            "Plugin.Activate" => Ok(json!({"Implements": ["NetworkDriver", "IpamDriver"]})),
            "NetworkDriver.GetCapabilities" => {
                Ok(json!({"Scope": "local", "ConnectivityScope": "global"}))
            }
            "IpamDriver.GetCapabilities" => Ok(json!({"RequiresMACAddress": false})),
            "IpamDriver.GetDefaultAddressSpaces" => Ok(json!({
                "LocalDefaultAddressSpace": DRIVER, "GlobalDefaultAddressSpace": DRIVER
            })),
            "IpamDriver.RequestPool" => self.request_pool(body).await,
            "IpamDriver.RequestAddress" => self.request_address(body).await,
            "IpamDriver.ReleaseAddress" => self.release_address(body).await,
            "NetworkDriver.CreateNetwork" => self.create_network(body).await,
            "NetworkDriver.DeleteNetwork" => self.delete_network(body),
            "NetworkDriver.CreateEndpoint" => self.create_endpoint(body),
            "NetworkDriver.DeleteEndpoint" => self.delete_endpoint(body),
            "NetworkDriver.Join" => self.join(body).await,
            "NetworkDriver.Leave" => self.leave(body).await,
            "NetworkDriver.EndpointOperInfo" => Ok(json!({"Value": {}})),
            "IpamDriver.ReleasePool" => self.release_pool(body).await,
            "NetworkDriver.ProgramExternalConnectivity"
            | "NetworkDriver.RevokeExternalConnectivity"
            | "NetworkDriver.DiscoverNew"
            | "NetworkDriver.DiscoverDelete" => Ok(json!({})),
            _ => return self.carry_out_cni(call, body).await,
        })
    }

    /// Finds the network that this host's agent names, or creates one. Its name is not known here;
    /// the agent adds it when the Engine has created the network.
    async fn request_pool(&self, body: &[u8]) -> Outcome {
        let request: PoolRequest = parse(body)?;
        if request.v6 {
            // The network gets these addresses when the Engine creates it.
            let prefix = match request.pool.as_str() {
                "" => ipv6::free_prefix(),
                pool => pool.parse().map_err(|error| format!("{pool}: {error}"))?,
            };
            let id = prefix.trunc().to_string();
            return Ok(json!({"PoolID": id, "Pool": id, "Data": {}}));
        }
        let number = request.options.unwrap_or_default().remove(NETWORK_OPTION);
        let network = if let Some(number) = number {
            self.pool(&number).await?.network
        } else {
            let subnet = match request.pool.as_str() {
                "" => None,
                pool => Some(pool.parse().map_err(|error| format!("{pool}: {error}"))?),
            };
            let host = self.host().to_owned();
            let new = NewNetwork { subnet, host, ..NewNetwork::default() };
            let network = self.directory().create(&new).await.map_err(|error| text(&error))?;
            self.add_network(&network)?;
            network
        };
        let id = network.number.to_string();
        Ok(json!({"PoolID": id, "Pool": network.subnet.to_string(), "Data": {}}))
    }

    /// A network stays in the cluster, because other hosts may use it. But one without a name was
    /// never created, because the Engine has refused it.
    async fn release_pool(&self, body: &[u8]) -> Outcome {
        let request: AddressRequest = parse(body)?;
        let network =
            self.state().networks.into_iter().find(|network| {
                network.name.is_empty() && network.number.to_string() == request.pool
            });
        if let Some(network) = network {
            self.directory().forget_unnamed(network.number).await.map_err(|error| text(&error))?;
        }
        Ok(json!({}))
    }

    async fn pool(&self, id: &str) -> Result<Pool, String> {
        let prefix: Option<Ipv6Net> = id.parse().ok();
        let is_it = |network: &NetworkRecord| match prefix {
            Some(_) => network.ipv6 == prefix,
            None => network.number.to_string() == id,
        };
        let network = self.find(is_it).await?.ok_or_else(|| format!("network {id} is gone"))?;
        Ok(Pool { network, prefix })
    }

    async fn request_address(&self, body: &[u8]) -> Outcome {
        let request: AddressRequest = parse(body)?;
        let options = request.options.unwrap_or_default();
        let is_gateway = options.get("RequestAddressType").is_some_and(|kind| kind == GATEWAY);
        if is_gateway && let Ok(prefix) = request.pool.parse::<Ipv6Net>() {
            let gateway = match request.address.as_str() {
                "" => ipv6::gateway(prefix).to_string(),
                address => address.to_owned(),
            };
            let address = format!("{gateway}/{}", prefix.prefix_len());
            return Ok(json!({"Address": address, "Data": {}}));
        }
        let pool = self.pool(&request.pool).await?;
        let network = &pool.network;
        let gateway = subnets::gateway(network.subnet);
        let fixed = match request.address.as_str() {
            "" => None,
            address => Some(pool.parse(address)?),
        };
        if let Some(prefix) = pool.prefix {
            let address = self.take_address(network, Family::Ipv6, fixed).await?;
            // All others are behind the gateway, so that it need not answer for each of them.
            let address = format!("{}/128", ipv6::address(prefix, address));
            return Ok(json!({"Address": address, "Data": {}}));
        }
        let address = if is_gateway {
            fixed.unwrap_or(gateway)
        } else if fixed == Some(gateway) {
            return Err(format!("{gateway} is the gateway of the network"));
        } else {
            let address = self.take_address(network, Family::Ipv4, fixed).await?;
            // The Engine reserves addresses before it creates the network.
            self.change(|state| {
                if !state.engine_networks.values().any(|number| *number == network.number) {
                    state.reserved.insert((network.number, address));
                }
            })?;
            address
        };
        Ok(json!({"Address": format!("{address}/{}", network.subnet.prefix_len()), "Data": {}}))
    }

    async fn release_address(&self, body: &[u8]) -> Outcome {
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
                    self.release(number, Family::Ipv4, address).await?;
                }
            }
            (_, Ok(prefix), Some(IpAddr::V6(address))) => {
                let state = self.state();
                let network = state.all_networks().find(|network| network.ipv6 == Some(prefix));
                if let (Some(network), Some(address)) = (network, ipv6::ipv4_of(prefix, address)) {
                    self.release(network.number, Family::Ipv6, address).await?;
                }
            }
            _ => {}
        }
        Ok(json!({}))
    }

    async fn create_network(&self, body: &[u8]) -> Outcome {
        let request: NetworkRequest = parse(body)?;
        let options = &request.options["com.docker.network.generic"];
        if options.get("encrypted").is_some() {
            return Err("networks can't be encrypted yet; leave out --opt encrypted".to_owned());
        }
        let data = request.ipv4.unwrap_or_default();
        let Some(data) = data.first().filter(|data| data.address_space != DOCKERS_ADDRESSES) else {
            return Err(
                "Docker would choose other addresses on each host. Use \"portolan network \
                        create NAME\", or \"docker network create -d portolan --ipam-driver \
                        portolan NAME\""
                    .to_owned(),
            );
        };
        let subnet: Ipv4Net =
            data.pool.parse().map_err(|error| format!("{}: {error}", data.pool))?;
        // The subnet may be that of an earlier network too.
        let number = options[NETWORK_OPTION].as_str();
        let network = match number {
            Some(number) => Some(self.pool(number).await?.network),
            None => self.find(|network| network.subnet == subnet).await?,
        };
        let network = network.ok_or_else(|| format!("no network has the subnet {subnet}"))?;
        if let Some(data) = request.ipv6.unwrap_or_default().first() {
            let prefix = data.pool.parse().map_err(|error| format!("{}: {error}", data.pool))?;
            if network.ipv6 != Some(prefix) {
                let added = self.directory().add_ipv6(network.number, prefix).await;
                added.map_err(|error| text(&error))?;
                self.change(|state| state.set_ipv6(network.number, prefix))?;
            }
        }
        self.change(|state| state.engine_networks.insert(request.network, network.number))?;
        self.inner.networks_changed.notify_waiters();
        Ok(json!({}))
    }

    /// The network stays in the cluster, because other hosts may use it.
    fn delete_network(&self, body: &[u8]) -> Outcome {
        let request: NetworkRequest = parse(body)?;
        self.change(|state| state.engine_networks.remove(&request.network))?;
        Ok(json!({}))
    }

    fn create_endpoint(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        let interface = request.interface.ok_or("the request has no address")?;
        let address = interface.address.split('/').next().unwrap_or_default();
        let address: Ipv4Addr = address.parse().map_err(|error| format!("{address}: {error}"))?;
        let ipv6 = interface.ipv6.split('/').next().unwrap_or_default();
        let ipv6: Option<Ipv6Addr> = match ipv6 {
            "" => None,
            text => Some(text.parse().map_err(|error| format!("{text}: {error}"))?),
        };
        let given = match interface.mac_address.as_str() {
            "" => None,
            text => Some(mac::parse(text)?),
        };
        let mac = given.unwrap_or_else(|| mac::of(address));
        self.change(|state| {
            let network = state.engine_networks.get(&request.network).copied();
            // The journal may have been lost.
            let of_address = || {
                let mut networks = state.networks.iter();
                networks.find(|it| it.subnet.contains(&address)).map(|it| it.number)
            };
            let network = network.or_else(of_address).ok_or("the network was not created here")?;
            state.engine_networks.insert(request.network, network);
            state.reserved.remove(&(network, address)); // without the journal, it looked like one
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

    fn delete_endpoint(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        self.change(|state| state.endpoints.remove(&request.endpoint))?;
        Ok(json!({}))
    }

    /// Without a gateway in the answer, the Engine itself connects the container to the outside and
    /// publishes its ports.
    async fn join(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        let sandbox = without_links(Path::new(&request.sandbox));
        let mtu = self.inner.kernel.mtu().await.map_err(|error| error.to_string())?;
        let _lock = self.inner.kernel_lock.lock().await;
        let endpoint = self.change(|state| {
            let endpoint = state.endpoints.get_mut(&request.endpoint)?;
            endpoint.sandbox = Some(sandbox);
            Some(endpoint.clone())
        })?;
        let endpoint = endpoint.ok_or("the container was not announced")?;
        let wanted = self.wanted(mtu);
        let network = wanted.iter().find(|network| network.number == endpoint.network);
        let network = network.ok_or("the network is gone")?;
        let routes = match (endpoint.ipv6, network.ipv6) {
            (Some(_), Some(prefix)) => routes(prefix),
            _ => json!([]),
        };
        let endpoint = kernel_endpoint(&request.endpoint, &endpoint);
        let connected = self.inner.kernel.connect(network, &endpoint).await;
        let interface =
            connected.map_err(|error| format!("cannot connect the container: {error}"))?;
        let name = json!({"SrcName": interface, "DstPrefix": "eth"});
        Ok(json!({"InterfaceName": name, "StaticRoutes": routes}))
    }

    async fn leave(&self, body: &[u8]) -> Outcome {
        let request: EndpointRequest = parse(body)?;
        let _lock = self.inner.kernel_lock.lock().await;
        let endpoint = self.change(|state| {
            let endpoint = state.endpoints.get_mut(&request.endpoint)?;
            endpoint.sandbox = None;
            Some(endpoint.clone())
        })?;
        if let Some(endpoint) = endpoint {
            let gone = self.inner.kernel.disconnect(endpoint.network, &request.endpoint).await;
            gone.map_err(|error| format!("cannot disconnect the container: {error}"))?;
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

/// Resolves links such as `/var/run` in the path of a network namespace. Engines before 28 connect a
/// container before this file exists.
fn without_links(path: &Path) -> PathBuf {
    match (fs::canonicalize(path), path.parent(), path.file_name()) {
        (Ok(found), _, _) => found,
        (Err(_), Some(folder), Some(name)) => without_links(folder).join(name),
        (Err(_), _, _) => path.to_owned(),
    }
}
