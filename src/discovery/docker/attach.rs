//! Gives a running container of this host one more interface: in a network, on a bridge, or on an
//! interface of the host.

use std::net::Ipv4Addr;

use agent::{ContainerError, RunningContainer};
use ipnet::Ipv4Net;
use overlay::kernel::{self, Attachment, Uplink};
use overlay::read_mac;

/// Maximum length of an interface's name, in bytes. Source: Linux, `IFNAMSIZ`.
const INTERFACE_BYTES_MAX: usize = 15;

/// What a user has typed. An empty text is a flag that is not set.
#[derive(Clone, Debug, Default)]
pub struct AttachRequest {
    /// `--network`.
    pub network: String,
    /// `--bridge`.
    pub bridge: String,
    /// `--macvlan`.
    pub macvlan: String,
    /// `--ip`.
    pub address: String,
    /// `--gateway`.
    pub gateway: String,
    /// `--mac`.
    pub mac: String,
    /// `--interface`.
    pub interface: String,
    /// `--alias`.
    pub aliases: Vec<String>,
}

/// The result of [`attach`].
#[derive(Debug)]
pub struct Attached {
    /// The name of the new interface, if it is known.
    pub interface: Option<String>,
    /// Whether the host's firewall sees the packets on the bridge.
    pub is_filtered: bool,
}

/// Why a container has no new interface.
#[derive(Debug, thiserror::Error)]
pub enum AttachFailure {
    /// The flags don't fit together, or one is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The Engine has no such container, or refuses.
    #[error(transparent)]
    Container(#[from] ContainerError),
    /// The kernel refuses.
    #[error(transparent)]
    Kernel(#[from] kernel::AttachError),
}

/// A valid request.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Network { name: String, address: Option<Ipv4Addr>, aliases: Vec<String> },
    Interface(Attachment),
}

/// Connects a container. If the future is dropped, the interface may be left half-made.
///
/// # Errors
///
/// [`AttachFailure`].
pub async fn attach(container: &str, request: AttachRequest) -> Result<Attached, AttachFailure> {
    let target = validate(request).map_err(AttachFailure::Invalid)?;
    let container = RunningContainer::find(container).await?;
    match target {
        Target::Network { name, address, aliases } => {
            container.connect(&name, address, aliases).await?;
            Ok(Attached { interface: None, is_filtered: false })
        }
        Target::Interface(attachment) => {
            let interface = Some(kernel::attach(&container.namespace, &attachment).await?);
            let is_bridge = matches!(attachment.uplink, Uplink::Bridge(_));
            Ok(Attached { interface, is_filtered: is_bridge && kernel::filters_bridges() })
        }
    }
}

fn validate(request: AttachRequest) -> Result<Target, String> {
    let AttachRequest { network, bridge, macvlan, address, gateway, mac, interface, aliases } =
        request;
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
            return Ok(Target::Network { name: network, address, aliases });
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
    let mac = if mac.is_empty() {
        None
    } else {
        Some(read_mac(&mac).map_err(|error| error.to_string())?)
    };
    Ok(Target::Interface(Attachment { uplink, interface, address, gateway, mac }))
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

    fn parse(body: &[u8]) -> Result<Target, String> {
        let value = serde_json::from_slice(body).unwrap();
        let mut fields = base::go_json::Fields::of(&value, "").unwrap();
        let [network, bridge, macvlan, address, gateway, mac, interface] =
            ["Network", "Bridge", "Macvlan", "Address", "Gateway", "Mac", "Interface"]
                .map(|name| fields.string(name).unwrap());
        let aliases = fields.strings("Aliases").unwrap().unwrap_or_default();
        validate(AttachRequest {
            network,
            bridge,
            macvlan,
            address,
            gateway,
            mac,
            interface,
            aliases,
        })
    }

    #[test]
    fn requests_are_parsed() {
        let wanted = parse(br#"{"Network": "shop", "Address": "10.1.2.3", "Aliases": ["db"]}"#);
        let address = Some(Ipv4Addr::new(10, 1, 2, 3));
        let (name, aliases) = ("shop".to_owned(), vec!["db".to_owned()]);
        assert_eq!(wanted, Ok(Target::Network { name, address, aliases }));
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
        assert_eq!(wanted, Ok(Target::Interface(attachment)));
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
