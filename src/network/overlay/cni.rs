//! Connects the containers of containerd and other runtimes that use CNI.
//!
//! Such a runtime starts this program as its plugin (`cli::cni`), which passes the request on over the
//! socket for the Docker Engine. Nobody else moves the interface into the container and gives it its
//! address, so this module does.
//!
//! A runtime may forget to disconnect a container, or the host may lose its power. The kernel removes
//! the interface of a container together with its network namespace, so [`Overlay::forget_lost`]
//! disconnects all containers whose interface is gone.
//!
//! After another plugin, the result doesn't list the overlay address, because the plugin `bridge` would then fail its
//! `CHECK`. A container of `nerdctl` is found by its host name and its id, because `--name` doesn't reach plugins.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use base::netns::Found;
use futures::future::join_all;
use ipnet::Ipv4Net;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::futures::Notified;

use super::addresses::Family;
use super::host::{Overlay, kernel_endpoint};
use super::journal::{LocalEndpoint, State};
use super::kernel::Kernel;
use super::layout::Layout;
use super::mac;
use super::plugin::parse;
use super::records::NetworkRecord;

/// What the names of the calls begin with.
const CALL_PREFIX: &str = "Portolan.Cni";
/// What the ids of these connections begin with. Those of the Docker Engine are hexadecimal.
const ID_PREFIX: &str = "cni/";

// Codes of errors. Source: CNI 1.1.0, "Error"; plugins choose the meaning of 100 and above.
const INVALID_ENVIRONMENT: u32 = 4;
const INVALID_CONFIGURATION: u32 = 7;
const FAILED: u32 = 100;

/// What the plugin sends. Most calls need only some of it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Request {
    /// The name of the runtime's configuration.
    configuration: String,
    /// The network of the cluster.
    network: String,
    #[serde(default)]
    container: String,
    /// The interface that the runtime asks for.
    #[serde(default)]
    interface: String,
    /// Whether another plugin has created that interface, so that this one needs another name.
    #[serde(default)]
    is_second: bool,
    /// Where the network namespace of the container is mounted.
    #[serde(default)]
    sandbox: PathBuf,
    /// The address that the user has chosen.
    address: Option<Ipv4Addr>,
    mac: Option<String>,
    /// The names under which other containers find this one.
    #[serde(default)]
    names: BTreeSet<String>,
    /// The containers that exist, each with its interface.
    #[serde(default)]
    valid: Vec<(String, String)>,
}

impl Request {
    /// What the ids of all connections of this configuration begin with. No part has a slash.
    fn prefix(&self) -> String {
        format!("{ID_PREFIX}{}/{}/", self.configuration, self.network)
    }

    fn id(&self) -> String {
        format!("{}{}/{}", self.prefix(), self.container, self.interface)
    }

    /// Where the container's network namespace is, without links such as `/var/run`.
    fn container(&self) -> Result<PathBuf, Refusal> {
        // The files in `/proc` are links that lead nowhere.
        let sandbox = fs::canonicalize(&self.sandbox).unwrap_or_else(|_| self.sandbox.clone());
        match Found::at(&sandbox) {
            Ok(Found::Container) => Ok(sandbox),
            Ok(Found::Host) => {
                Err(Refusal::environment("CNI_NETNS is the network of the host itself"))
            }
            Ok(Found::Nothing) | Err(_) => {
                let shown = sandbox.display();
                Err(Refusal::environment(format!("CNI_NETNS {shown} is no network namespace")))
            }
        }
    }
}

/// An answer that says why nothing was done.
#[derive(Debug)]
struct Refusal {
    code: u32,
    why: String,
}

impl Refusal {
    fn environment(why: impl Into<String>) -> Self {
        Self { code: INVALID_ENVIRONMENT, why: why.into() }
    }

    fn configuration(why: impl Into<String>) -> Self {
        Self { code: INVALID_CONFIGURATION, why: why.into() }
    }
}

impl From<String> for Refusal {
    fn from(why: String) -> Self {
        Self { code: FAILED, why }
    }
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        error.to_string().into()
    }
}

type Outcome = Result<Value, Refusal>;

/// Whether a connection was made for CNI.
pub(super) fn is_attachment(id: &str) -> bool {
    id.starts_with(ID_PREFIX)
}

impl Overlay {
    /// The network namespaces of the containers that were connected for CNI.
    pub fn cni_sandboxes(&self) -> BTreeSet<PathBuf> {
        let endpoints = self.state().endpoints.into_iter();
        endpoints.filter(|(id, _)| is_attachment(id)).filter_map(|(_, it)| it.sandbox).collect()
    }

    /// Returns when anything of this host's networks changes after this call.
    pub fn changed(&self) -> Notified<'_> {
        self.inner.changed.notified()
    }

    /// Carries out a call of the plugin. `None` if there is no such call.
    pub(super) async fn carry_out_cni(
        &self,
        call: &str,
        body: &[u8],
    ) -> Option<Result<Value, String>> {
        let call = call.strip_prefix(CALL_PREFIX)?;
        let request: Request = match parse(body) {
            Ok(request) => request,
            Err(why) => return Some(Err(why)),
        };
        let outcome = match call {
            "Add" => self.add(request).await,
            "Del" => self.disconnect(&request.id()).await.map(|()| json!({})),
            "Check" => self.check(&request).await,
            "Gc" => self.collect_garbage(&request).await,
            "Status" => self.network(&request.network).await.map(|_| json!({})),
            _ => return None,
        };
        Some(outcome.or_else(|Refusal { code, why }| {
            tracing::info!(call, code, why, "refused what a container runtime asks");
            Ok(json!({"Code": code, "Err": why}))
        }))
    }

    async fn network(&self, name: &str) -> Result<NetworkRecord, Refusal> {
        let missing = || {
            Refusal::configuration(format!(
                "the cluster has no network {name}; create it with: portolan network create {name}"
            ))
        };
        self.find(|network| network.name == name).await?.ok_or_else(missing)
    }

    async fn add(&self, request: Request) -> Outcome {
        let network = self.network(&request.network).await?;
        if let Some(address) = request.address {
            Layout::of(&network).check(address).map_err(Refusal::configuration)?;
        }
        let mac = request.mac.as_deref().map(mac::read_mac).transpose();
        let mac = mac.map_err(|error| error.to_string());
        let mac = mac.map_err(Refusal::configuration)?;
        let (container, id) = (request.container()?, request.id());
        let kernel = &self.inner.kernel;
        let name = if request.is_second { Kernel::interface(&id) } else { request.interface };
        let is_complete = |it: &LocalEndpoint| it.sandbox.as_deref() == Some(&*container);
        let is_known = self.state().endpoints.get(&id).is_some_and(is_complete);
        if !(is_known && kernel.has_interface(&container, &name).await?) {
            // What an attempt has left that was interrupted, or the container before a power failure.
            self.disconnect(&id).await?;
            kernel.disconnect(network.number, &id).await?;
        }
        if kernel.has_interface(&container, &name).await? {
            return Err(format!("the container has an interface {name} already").into());
        }

        let mut unfinished = Unfinished { overlay: self, id: Some(&id) };
        let connect = |state: &mut State, address| {
            let mac = mac.unwrap_or_else(|| mac::of(address));
            let (network, names) = (network.number, request.names.clone());
            let endpoint =
                LocalEndpoint { network, address, ipv6: None, mac, sandbox: None, names };
            state.endpoints.insert(id.clone(), endpoint);
        };
        let address = self.take_address_and(&network, Family::Ipv4, request.address, connect);
        let address = net(&network, address.await?);
        let connected = self.connect(&id, &container, (&name, address)).await;
        if connected.is_err() {
            drop(self.disconnect(&id).await); // the first error says more
        }
        if connected.is_ok() {
            self.prepare(container).await;
        }
        unfinished.id = None;
        connected
    }

    /// Connects a container that has an address, and returns what the plugin has to know.
    async fn connect(&self, id: &str, container: &Path, interface: (&str, Ipv4Net)) -> Outcome {
        let kernel = &self.inner.kernel;
        let mtu = kernel.mtu().await?;
        let _lock = self.inner.kernel_lock.lock().await;
        let endpoint = self.state().endpoints.remove(id);
        let endpoint = endpoint.ok_or_else(|| "disconnected at the same time".to_owned())?;
        let wanted = self.wanted(mtu);
        let network = wanted.iter().find(|network| network.number == endpoint.network);
        let network = network.ok_or_else(|| "the network is gone".to_owned())?;
        kernel.connect(network, &kernel_endpoint(id, &endpoint)).await?;
        kernel.hand_over(id, container, interface).await?;
        self.change(|state| {
            if let Some(endpoint) = state.endpoints.get_mut(id) {
                endpoint.sandbox = Some(container.to_owned());
            }
        })?;
        let mut answer = describe(interface, &endpoint);
        answer["Mtu"] = json!(network.mtu);
        Ok(answer)
    }

    /// Disconnects a container and releases its address. Succeeds if there is nothing to do.
    async fn disconnect(&self, id: &str) -> Result<(), Refusal> {
        let lock = self.inner.kernel_lock.lock().await;
        let Some(endpoint) = self.state().endpoints.remove(id) else { return Ok(()) };
        self.inner.kernel.disconnect(endpoint.network, id).await?;
        self.note(|state| state.remove_endpoint(id));
        drop(lock); // the store may take a moment
        self.give_back_fixed(endpoint.network, endpoint.address).await;
        Ok(())
    }

    async fn check(&self, request: &Request) -> Outcome {
        let (container, id, state) = (request.container()?, request.id(), self.state());
        let endpoint = state.endpoints.get(&id);
        let endpoint = endpoint.filter(|it| it.sandbox.as_deref() == Some(&*container));
        let found = endpoint.and_then(|it| Some((it, state.network(it.network)?)));
        let (endpoint, network) = found.ok_or_else(|| {
            format!("the container is not connected to the network {}", request.network)
        })?;
        let kernel = &self.inner.kernel;
        let second = Kernel::interface(&id);
        let is_second = kernel.has_interface(&container, &second).await?;
        let name = if is_second { &second } else { &request.interface };
        let interface = (&**name, net(network, endpoint.address));
        match kernel.problem(&container, interface).await? {
            Some(problem) => Err(problem.into()),
            None => Ok(describe(interface, endpoint)),
        }
    }

    /// Disconnects the containers of a configuration that are not among the valid ones.
    async fn collect_garbage(&self, request: &Request) -> Outcome {
        let prefix = request.prefix();
        let valid =
            request.valid.iter().map(|(container, name)| format!("{prefix}{container}/{name}"));
        let valid: BTreeSet<String> = valid.collect();
        let mut result = Ok(json!({}));
        for id in self.state().endpoints.into_keys() {
            if id.starts_with(&prefix)
                && !valid.contains(&id)
                && let Err(refusal) = self.disconnect(&id).await
            {
                result = result.and(Err(refusal));
            }
        }
        result
    }

    /// Disconnects the containers whose interface is gone, because they have ended.
    pub(super) async fn forget_lost(&self) -> io::Result<()> {
        // Whoever connects a container holds this lock until its interface is complete.
        let lock = self.inner.kernel_lock.lock().await;
        let state = self.state();
        let mut connected = BTreeMap::<u32, Vec<String>>::new();
        for (id, endpoint) in &state.endpoints {
            if is_attachment(id) && endpoint.sandbox.is_some() {
                connected.entry(endpoint.network).or_default().push(id.clone());
            }
        }
        let mut lost = Vec::new();
        for (network, ids) in connected {
            lost.extend(self.inner.kernel.lost(network, ids).await?);
        }
        // A container may start again under the same id as soon as the lock is free.
        self.note(|state| lost.iter().for_each(|id| state.remove_endpoint(id)));
        drop(lock);
        let given_back =
            lost.iter().filter_map(|id| state.endpoints.get_key_value(id)).map(|(id, endpoint)| {
                tracing::info!(
                    id,
                    "a container has ended, and its runtime has not disconnected it"
                );
                self.give_back_fixed(endpoint.network, endpoint.address)
            });
        join_all(given_back).await;
        Ok(())
    }
}

/// The address of a container, as CNI writes it.
fn net(network: &NetworkRecord, address: Ipv4Addr) -> Ipv4Net {
    Ipv4Net::new(address, network.subnet.prefix_len()).unwrap_or_else(|_| address.into())
}

/// What the plugin reports of a connection.
fn describe((name, address): (&str, Ipv4Net), endpoint: &LocalEndpoint) -> Value {
    json!({"Interface": name, "Address": address, "Mac": mac::show(&endpoint.mac)})
}

/// A connection that is being made. If the runtime kills its plugin, the request ends in the middle:
/// then dropping this releases the address, and `Overlay::compare` removes the interface.
struct Unfinished<'a> {
    overlay: &'a Overlay,
    /// `None` when there is nothing more to release.
    id: Option<&'a str>,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        self.overlay.note(|state| state.remove_endpoint(id));
    }
}
