//! Passes each call of the Engine to what carries it out.

pub use netspec::DRIVER;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::host::Overlay;

/// The option with which an agent tells its own driver which network it means.
pub const NETWORK_OPTION: &str = "network";

/// The answer to a call, or the text of the error that the Engine shows to its user.
pub(super) type Outcome = Result<Value, String>;

pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    if body.is_empty() {
        // The Engine repeats a request without its content.
        return Err("the agent has ended during the request; try again".to_owned());
    }
    serde_json::from_slice(body).map_err(|error| format!("the request can't be read: {error}"))
}

/// Parses an address or a subnet of a request, which is empty if there is none.
pub(super) fn optional<T: std::str::FromStr>(text: &str) -> Result<Option<T>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_error| format!("{text} is no address or subnet of this kind"))
}

impl Overlay {
    /// Carries out a call. `None` if there is no such call.
    pub(super) async fn carry_out(&self, call: &str, body: &[u8]) -> Option<Outcome> {
        Some(match call {
            "IpamDriver.RequestPool" => self.request_pool(body).await,
            "IpamDriver.ReleasePool" => self.release_pool(body).await,
            "IpamDriver.RequestAddress" => self.request_address(body).await,
            "IpamDriver.ReleaseAddress" => self.release_address(body).await,
            "NetworkDriver.CreateNetwork" => self.create_network(body).await,
            "NetworkDriver.DeleteNetwork" => self.delete_network(body).await,
            "NetworkDriver.CreateEndpoint" => self.create_endpoint(body).await,
            "NetworkDriver.DeleteEndpoint" => self.delete_endpoint(body).await,
            "NetworkDriver.Join" => self.join(body).await,
            "NetworkDriver.Leave" => self.leave(body).await,
            "NetworkDriver.EndpointOperInfo" => Ok(json!({"Value": {}})),
            "NetworkDriver.ProgramExternalConnectivity"
            | "NetworkDriver.RevokeExternalConnectivity"
            | "NetworkDriver.DiscoverNew"
            | "NetworkDriver.DiscoverDelete" => Ok(json!({})),
            _ => return self.carry_out_cni(call, body).await,
        })
    }
}
