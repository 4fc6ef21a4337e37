//! `/v1/internal/network`: the networks that containers on all hosts share. Consul has no such
//! endpoint.

use std::str::FromStr;

use axum::http::StatusCode;
use base::reach::TUNNEL_ADDRESSES;
use overlay::{
    DirectoryError, HostRecord, NetworkOptions, NetworkRecord, NewNetwork, free_ipv6_prefix,
};
use serde_json::{Value, json};

use crate::call::{Call, Outcome};
use crate::error::Failure;
use crate::json;
use crate::json::Fields;

/// Maximum length of the body of a request, in bytes.
const BODY_BYTES_MAX: usize = 16 * 1024;

/// `GET /v1/internal/network/`: all networks. With a name, one network, and the hosts with its
/// containers.
pub(crate) async fn get(call: Call) -> Outcome {
    let directory = &call.backends.networks;
    let networks = directory.networks().await.map_err(failure)?;
    if call.rest.is_empty() {
        let named = networks.iter().filter(|network| !network.name.is_empty());
        return Ok(call.json(&named.map(show).collect::<Vec<_>>()));
    }
    let Some(network) = networks.iter().find(|network| network.name == call.rest) else {
        return Err(no_such_network(&call.rest));
    };
    let hosts = directory.hosts().await.map_err(failure)?;
    let members = call.backends.gossip.current_members();
    let hosts = hosts.iter().filter_map(|(name, host)| {
        let member = members.iter().find(|member| member.name == *name);
        show_host(name, host, member.map(|member| member.address.as_str()), network.number)
    });
    let mut shown = show(network);
    shown["Hosts"] = hosts.collect();
    Ok(call.json(&shown))
}

/// `PUT /v1/internal/network/<name>`: creates a network.
pub(crate) async fn put(mut call: Call) -> Outcome {
    call.required("Missing network name")?;
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    let value =
        if body.is_empty() { json!({}) } else { json::parse(&body).map_err(Failure::decode)? };
    let mut fields = Fields::of(&value, "Network").map_err(Failure::decode)?;
    let subnet = fields.string("Subnet").map_err(Failure::decode)?;
    let ipv6 = fields.string("IPv6Subnet").map_err(Failure::decode)?;
    let has_ipv6 = fields.boolean("EnableIPv6").map_err(Failure::decode)?;
    let internal = fields.boolean("Internal").map_err(Failure::decode)?;
    fields.finish().map_err(Failure::decode)?;
    let ipv6 = parse_subnet(&ipv6, "fd00:1::/64")?;
    let new = NewNetwork {
        name: call.rest.clone(),
        subnet: parse_subnet(&subnet, "10.1.0.0/16")?,
        ipv6: ipv6.or_else(|| has_ipv6.then(free_ipv6_prefix)),
        host: call.options.node_name.clone(),
    };
    let options = NetworkOptions { internal, ..NetworkOptions::default() };
    let created = call.backends.networks.create_with(&new, &options).await;
    let network = created.map_err(failure)?;
    Ok(call.json(&show(&network)))
}

/// `DELETE /v1/internal/network/<name>`: removes a network without containers.
pub(crate) async fn delete(call: Call) -> Outcome {
    call.required("Missing network name")?;
    call.backends.networks.remove(&call.rest).await.map_err(failure)?;
    Ok(call.json(&true))
}

fn parse_subnet<T: FromStr>(text: &str, example: &str) -> Result<Option<T>, Failure> {
    if text.is_empty() {
        return Ok(None);
    }
    let no_subnet = |_error| Failure::bad(format!("{text:?} is no subnet, such as {example}"));
    text.parse().map(Some).map_err(no_subnet)
}

fn show(network: &NetworkRecord) -> Value {
    let mut shown =
        json!({"Name": network.name, "Subnet": network.subnet, "Number": network.number});
    if let Some(prefix) = network.ipv6 {
        shown["IPv6Subnet"] = json!(prefix);
    }
    if network.options().internal {
        shown["Internal"] = json!(true);
    }
    shown
}

fn show_host(
    name: &str,
    host: &HostRecord,
    advertised: Option<&str>,
    network: u32,
) -> Option<Value> {
    // Users don't know a host by its tunnel address.
    let advertised = advertised.filter(|_| TUNNEL_ADDRESSES.contains(&host.address));
    let address = advertised.map_or_else(|| host.address.to_string(), str::to_owned);
    let blocks = host.blocks.iter().filter(|block| block.network == network);
    let blocks: Vec<_> = blocks.map(|block| block.subnet).collect();
    (!blocks.is_empty()).then(|| json!({"Name": name, "Address": address, "Blocks": blocks}))
}

fn no_such_network(name: &str) -> Failure {
    Failure::new(StatusCode::NOT_FOUND, format!("there is no network {name}"))
}

pub(super) fn failure(error: DirectoryError) -> Failure {
    match error {
        DirectoryError::Refused(why) => Failure::bad(why),
        DirectoryError::Unavailable(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_with_a_tunnel_address_is_shown_at_its_advertised_one() {
        for (recorded, advertised, expected) in
            [("247.1.2.3", Some("2001:db8::4"), "2001:db8::4"), ("192.0.2.1", None, "192.0.2.1")]
        {
            let blocks = json!([{"network": 1, "subnet": "10.1.0.0/26"}]);
            let host = json!({"address": recorded, "mtu": 1400, "blocks": blocks});
            let host = serde_json::from_value(host).unwrap();
            assert_eq!(show_host("h4", &host, advertised, 1).unwrap()["Address"], expected);
        }
    }
}
