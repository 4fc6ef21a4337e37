//! What a host publishes about names. All keys are below one prefix and belong to the host's lease:
//!
//! | key | value |
//! |---|---|
//! | `NETWORK/NAME/HOST/ENDPOINT` | the addresses of a container with this name |
//! | `address/NETWORK/ADDRESS/HOST` | the name of the container with this address |
//! | `silent/HOST/OBSERVER` | nothing; the observer gets no answer from the host |
//!
//! Hosts of earlier versions publish only the first kind.

use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::overlay::directory::json;
use crate::overlay::host::Overlay;
use crate::overlay::journal::{LocalEndpoint, State};
use crate::overlay::records::{name_prefix, names_prefix};

/// The container that has an address.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AddressRecord {
    pub(super) name: String,
}

pub(super) fn address_prefix(network: u32, address: IpAddr) -> String {
    format!("{}address/{network}/{address}/", names_prefix())
}

pub(super) fn silent_prefix() -> String {
    format!("{}silent/", names_prefix())
}

/// The host in a key that goes on with it after `prefix`.
pub(super) fn host_in<'a>(key: &'a str, prefix: &str) -> &'a str {
    let rest = key.strip_prefix(prefix).unwrap_or_default();
    rest.rsplit_once('/').map_or(rest, |(host, _)| host)
}

/// Whether others may find this connection by name.
pub(super) fn is_reachable(state: &State, endpoint: &LocalEndpoint) -> bool {
    let mut blocks = state.blocks.get(&endpoint.network).into_iter().flatten();
    // An address that this host has lost leads to a container of another host.
    endpoint.sandbox.is_some() && blocks.any(|block| block.contains(&endpoint.address))
}

/// Whether a name is the id of a container, or the beginning of it.
pub(in crate::overlay) fn is_short_id(name: &str) -> bool {
    name.len() >= 12 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Overlay {
    /// The keys that this host publishes about names, with their values.
    pub(in crate::overlay) fn name_records(&self, state: &State) -> Vec<(String, Bytes)> {
        let (host, mut records) = (self.host(), Vec::new());
        for (id, endpoint) in state.endpoints.iter().filter(|(_, it)| is_reachable(state, it)) {
            let (network, addresses) = (endpoint.network, endpoint.addresses());
            // Slashes separate the parts of a key.
            for name in endpoint.names.iter().filter(|name| !name.contains('/')) {
                let key = format!("{}{host}/{id}", name_prefix(network, name));
                records.push((key, json(&addresses)));
            }
            let name = self.inner.names.descriptions.lock().main_name(id, &endpoint.names);
            let Some(name) = name else { continue };
            let record = json(&AddressRecord { name });
            for address in addresses {
                records.push((address_prefix(network, address) + host, record.clone()));
            }
        }
        for silent in self.inner.names.silence.lock().to_report() {
            records.push((format!("{}{silent}/{host}", silent_prefix()), Bytes::new()));
        }
        records
    }
}
