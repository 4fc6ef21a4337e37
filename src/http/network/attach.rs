//! `/v1/internal/network-attach/`: gives a running container of this host one more interface. Consul
//! has no such endpoint.

use std::net::Ipv4Addr;

use axum::http::StatusCode;
use ipnet::Ipv4Net;
use serde_json::json;
use tokio::sync::oneshot;

use crate::agent::{ContainerError, RunningContainer};
use crate::overlay::kernel::{self, AttachError, Attachment, Uplink};
use crate::overlay::parse_mac;

use crate::http::call::{Call, Outcome};
use crate::http::caller::require_docker_user;
use crate::http::error::Failure;
use crate::http::json::{self, Fields};

/// Maximum length of the body of a request, in bytes.
const BODY_BYTES_MAX: usize = 16 * 1024;
/// Maximum length of an interface's name, in bytes. Source: Linux, `IFNAMSIZ`.
const INTERFACE_BYTES_MAX: usize = 15;

/// What the caller wants.
#[derive(Debug, PartialEq, Eq)]
enum Wanted {
    Network { name: String, address: Option<Ipv4Addr>, aliases: Vec<String> },
    Interface(Attachment),
}

/// `PUT /v1/internal/network-attach/<container>`: connects the container to a network, a bridge or an
/// interface of the host.
pub(in crate::http) async fn attach(mut call: Call) -> Outcome {
    call.required("Missing container name")?;
    require_docker_user(&call).await?;
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    let wanted = parse(&body).map_err(Failure::bad)?;
    let is_bridge =
        matches!(&wanted, Wanted::Interface(it) if matches!(it.uplink, Uplink::Bridge(_)));
    // The work goes on if the client hangs up, so that nothing is left half-done.
    let (sender, result) = oneshot::channel();
    let container = call.rest.clone();
    call.backends
        .tasks
        .spawn(async move { drop(sender.send(carry_out(&container, wanted).await)) });
    let stopped = |_closed| Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the agent stops");
    let interface = result.await.map_err(stopped)??;
    let is_filtered = is_bridge && kernel::filters_bridges();
    Ok(call.json(&json!({"Interface": interface, "Filtered": is_filtered})))
}

/// Returns the name of the new interface, if it is known.
async fn carry_out(container: &str, wanted: Wanted) -> Result<Option<String>, Failure> {
    let container =
        RunningContainer::find(container).await.map_err(|error| of_container(&error))?;
    match wanted {
        Wanted::Network { name, address, aliases } => {
            container
                .connect(&name, address, aliases)
                .await
                .map_err(|error| of_container(&error))?;
            Ok(None)
        }
        Wanted::Interface(attachment) => {
            let attached = kernel::attach(&container.namespace, &attachment).await;
            attached.map(Some).map_err(|error| match error {
                AttachError::Refused(why) => Failure::bad(why),
                AttachError::Kernel(_) => {
                    Failure::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
                }
            })
        }
    }
}

fn of_container(error: &ContainerError) -> Failure {
    let status = match error {
        ContainerError::Missing(_) => StatusCode::NOT_FOUND,
        ContainerError::Refused(_) => StatusCode::BAD_REQUEST,
        ContainerError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    Failure::new(status, error.to_string())
}

fn parse(body: &[u8]) -> Result<Wanted, String> {
    let value = json::parse(body)?;
    let mut fields = Fields::of(&value, "Attachment")?;
    let mut text = |name| fields.string(name);
    let [network, bridge, macvlan] = [text("Network")?, text("Bridge")?, text("Macvlan")?];
    let [address, gateway, mac, interface] =
        [text("Address")?, text("Gateway")?, text("Mac")?, text("Interface")?];
    let aliases = fields.strings("Aliases")?.unwrap_or_default();
    fields.finish()?;
    let uplink = match (network.as_str(), bridge.as_str(), macvlan.as_str()) {
        (_, "", "") if !network.is_empty() => {
            if !(gateway.is_empty() && mac.is_empty() && interface.is_empty()) {
                return Err(
                    "--gateway, --mac and --interface are only for --bridge and --macvlan: a \
                            network chooses them itself"
                        .to_owned(),
                );
            }
            let address =
                optional(&address, "an address without the length of a subnet, such as 10.1.2.3")?;
            return Ok(Wanted::Network { name: network, address, aliases });
        }
        ("", _, "") if !bridge.is_empty() => Uplink::Bridge(bridge),
        ("", "", _) if !macvlan.is_empty() => Uplink::Macvlan(macvlan),
        _ => return Err("choose one of --network, --bridge and --macvlan".to_owned()),
    };
    if !aliases.is_empty() {
        return Err("--alias is only for --network: a bridge has no names".to_owned());
    }
    let address: Option<Ipv4Net> =
        optional(&address, "an address with the length of its subnet, such as 10.1.2.3/24")?;
    if address.is_none() && matches!(uplink, Uplink::Bridge(_)) {
        return Err("--bridge needs --ip, such as --ip 10.1.2.3/24".to_owned());
    }
    if let Some(why) = address.and_then(unusable) {
        return Err(why);
    }
    let gateway: Option<Ipv4Addr> =
        optional(&gateway, "the address of a gateway, such as 10.1.2.1")?;
    if let Some(gateway) = gateway
        && !address.is_some_and(|address| address.contains(&gateway) && address.addr() != gateway)
    {
        return Err(format!("--gateway {gateway} must be another address in the subnet of --ip"));
    }
    if !interface.is_empty() && !is_interface(&interface) {
        return Err(format!(
            "{interface:?} can't be the name of an interface: use up to {INTERFACE_BYTES_MAX} letters, \
             digits, - and _"
        ));
    }
    let interface = Some(interface).filter(|name| !name.is_empty());
    let mac = if mac.is_empty() { None } else { Some(parse_mac(&mac)?) };
    Ok(Wanted::Interface(Attachment { uplink, interface, address, gateway, mac }))
}

fn optional<T: std::str::FromStr>(text: &str, wanted: &str) -> Result<Option<T>, String> {
    match text {
        "" => Ok(None),
        _ => text.parse().map(Some).map_err(|_error| format!("{text:?} is not {wanted}")),
    }
}

/// Why an interface can't have this address.
fn unusable(address: Ipv4Net) -> Option<String> {
    let ip = address.addr();
    let is_special =
        ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast();
    let is_edge =
        address.prefix_len() < 31 && (ip == address.network() || ip == address.broadcast());
    (is_special || is_edge || address.prefix_len() == 0)
        .then(|| format!("{address} can't be the address of one interface"))
}

fn is_interface(name: &str) -> bool {
    name.len() <= INTERFACE_BYTES_MAX
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_parsed() {
        let wanted = parse(br#"{"Network": "shop", "Address": "10.1.2.3", "Aliases": ["db"]}"#);
        let address = Some(Ipv4Addr::new(10, 1, 2, 3));
        let (name, aliases) = ("shop".to_owned(), vec!["db".to_owned()]);
        assert_eq!(wanted, Ok(Wanted::Network { name, address, aliases }));
        let wanted = parse(
            br#"{"Bridge": "br0", "Address": "10.1.2.3/24", "Gateway": "10.1.2.1",
                "Mac": "02:00:00:00:00:0A", "Interface": "lan"}"#,
        );
        let attachment = Attachment {
            uplink: Uplink::Bridge("br0".to_owned()),
            interface: Some("lan".to_owned()),
            address: Some("10.1.2.3/24".parse().unwrap()),
            gateway: Some(Ipv4Addr::new(10, 1, 2, 1)),
            mac: Some([2, 0, 0, 0, 0, 10]),
        };
        assert_eq!(wanted, Ok(Wanted::Interface(attachment)));
        assert!(parse(br#"{"Macvlan": "eth0"}"#).is_ok(), "the container may use DHCP");
    }

    #[test]
    fn errors_name_the_cure() {
        for (body, wanted) in [
            ("{}", "choose one of"),
            (r#"{"Network": "a", "Bridge": "b"}"#, "choose one of"),
            (r#"{"Network": "a", "Address": "10.1.2.3/24"}"#, "without the length"),
            (r#"{"Network": "a", "Mac": "02:00:00:00:00:01"}"#, "only for --bridge and --macvlan"),
            (r#"{"Bridge": "b"}"#, "needs --ip"),
            (r#"{"Bridge": "b", "Address": "10.1.2.3"}"#, "10.1.2.3/24"),
            (r#"{"Bridge": "b", "Address": "10.1.2.0/24"}"#, "can't be the address"),
            (r#"{"Bridge": "b", "Address": "127.0.0.1/8"}"#, "can't be the address"),
            (
                r#"{"Bridge": "b", "Address": "10.1.2.3/24", "Gateway": "10.1.3.1"}"#,
                "in the subnet",
            ),
            (
                r#"{"Bridge": "b", "Address": "10.1.2.3/24", "Aliases": ["a"]}"#,
                "--alias is only for",
            ),
            (r#"{"Macvlan": "eth0", "Gateway": "10.1.3.1"}"#, "in the subnet"),
            (r#"{"Macvlan": "eth0", "Interface": "eth%d"}"#, "can't be the name"),
            (r#"{"Macvlan": "eth0", "Interface": "0123456789abcdef"}"#, "can't be the name"),
            (r#"{"Macvlan": "eth0", "Mac": "01:00:00:00:00:01"}"#, "no hardware address"),
            (r#"{"Macvlan": "eth0", "Mac": "02:00:00:00:01"}"#, "no hardware address"),
        ] {
            let error = parse(body.as_bytes()).unwrap_err();
            assert!(error.contains(wanted), "{body}: {error}");
        }
    }
}
