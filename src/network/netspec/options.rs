//! What the creator of a network chooses besides its name and its subnets.
//!
//! An option of Docker's bridges has the same effect here, or it is refused with the reason. An option
//! that means nothing to Docker is only shown by `docker network inspect`, as with a bridge.
//!
//! A bridge option, `host_ipv4` or `host_ipv6` is accepted if its value is Docker's default. `--ipam-opt` is only
//! shown. These are refused: an MTU that a host can't carry, an IPv6 range or auxiliary address, and an IPv6 subnet
//! smaller than a /96.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use units::boolean::{FALSE, TRUE};

/// What the names of Docker's own options begin with.
const DOCKERS: &str = "com.docker.network.";
const MTU: &str = "com.docker.network.driver.mtu";
const INTERFACE_PREFIX: &str = "com.docker.network.container_iface_prefix";
/// The smallest MTU of IPv4 and of IPv6. Source: RFC 791, section 3.2; RFC 8200, section 5.
const MTU_MIN: [u32; 2] = [68, 1280];
/// Maximum length of the prefix of interfaces. A name has 15 bytes, and a number follows.
const PREFIX_BYTES_MAX: usize = 12;
/// The length of the smallest range in which services have addresses. A smaller one is all needed for
/// containers.
const SERVICES_LENGTH_MAX: u8 = 26;

const PUBLISHING: &str = "Docker's network docker_gwbridge leads outside and publishes the ports";
const NO_BRIDGE: &str = "the host has no bridge and no address in this network";

/// Options of bridges, each with the values that describe what happens here anyway, and the reason why
/// no other value is possible.
const UNCHANGEABLE: &[(&str, &[&str], &str)] = &[
    (
        "bridge.enable_icc",
        TRUE,
        "all containers in a network reach each other; use several networks",
    ),
    ("bridge.enable_ip_masquerade", TRUE, "use --internal to keep containers from the outside"),
    (
        "bridge.host_binding_ipv4",
        &["0.0.0.0"],
        "name the address of each port, as in -p 127.0.0.1:80:80",
    ),
    ("bridge.gateway_mode_ipv4", &["nat"], PUBLISHING),
    ("bridge.gateway_mode_ipv6", &["nat"], PUBLISHING),
    ("bridge.trusted_host_interfaces", &[], NO_BRIDGE),
    ("bridge.default_bridge", FALSE, NO_BRIDGE),
    ("bridge.inhibit_ipv4", FALSE, NO_BRIDGE),
    ("bridge.name", &[], NO_BRIDGE),
    ("host_ipv4", &[], PUBLISHING),
    ("host_ipv6", &[], PUBLISHING),
    ("enable_ipv4", TRUE, "each container has an IPv4 address"),
];
/// Options that the Engine carries out itself.
const OF_THE_ENGINE: [&str; 2] = ["advertise_addr_nmsgs", "advertise_addr_ms"];

/// The options of a network. The field names are part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkOptions {
    /// Whether the containers reach nothing but each other.
    pub internal: bool,
    /// The addresses for containers that choose none.
    pub range: Option<Ipv4Net>,
    /// The address that no container gets, if it is not the first one.
    pub gateway: Option<Ipv4Addr>,
    /// The same for IPv6.
    pub ipv6_gateway: Option<Ipv6Addr>,
    /// Further addresses that no container gets, by name (`--aux-address`).
    pub reserved: BTreeMap<String, Ipv4Addr>,
    /// Those of `--opt`.
    pub driver: BTreeMap<String, String>,
    /// Those of `--ipam-opt`.
    pub ipam: BTreeMap<String, String>,
    /// Docker's labels.
    pub labels: BTreeMap<String, String>,
    /// Docker's `--attachable`.
    pub attachable: bool,
    /// Whether `docker network create` has made it, so that `docker network rm` removes it.
    pub of_docker: bool,
    /// What a later version has added.
    #[serde(flatten)]
    pub later: Map<String, Value>,
}

/// An option of `--opt` that can't have its effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the sentences explain the variants")]
pub enum RefusedOption {
    #[error(
        "a network can't be encrypted alone; leave out --opt encrypted, and encrypt all with \
         \"portolan secure --traffic\""
    )]
    Encrypted,
    #[error("a network of the cluster can't have {name}={value}: {why}")]
    Unsupported { name: String, value: String, why: String },
}

/// Whether services get virtual addresses in a network whose containers get theirs from this range.
pub fn has_service_addresses(range: Ipv4Net) -> bool {
    range.prefix_len() <= SERVICES_LENGTH_MAX
}

impl NetworkOptions {
    /// The longest packet that the creator allows.
    pub fn mtu(&self) -> Option<u32> {
        self.driver.get(MTU).and_then(|mtu| mtu.parse().ok()).filter(|mtu| *mtu != 0)
    }

    /// What the names of the interfaces in containers begin with.
    pub fn interface_prefix(&self) -> &str {
        self.driver.get(INTERFACE_PREFIX).filter(|it| !it.is_empty()).map_or("eth", String::as_str)
    }

    /// Whether containers see the same in networks with these options and with `other`.
    pub fn has_effect_of(&self, other: &Self) -> bool {
        (self.internal, self.range, self.mtu()) == (other.internal, other.range, other.mtu())
            && (self.gateway, self.ipv6_gateway) == (other.gateway, other.ipv6_gateway)
            && self.reserved == other.reserved
            && self.interface_prefix() == other.interface_prefix()
    }

    /// Refuses the options of `--opt` that can't have their effect. `link` is the longest packet that
    /// all hosts can carry.
    ///
    /// # Errors
    ///
    /// The first such option, with the reason.
    pub fn validate_driver(&self, has_ipv6: bool, link: u32) -> Result<(), RefusedOption> {
        for (name, value) in &self.driver {
            if name == "encrypted" {
                return Err(RefusedOption::Encrypted);
            }
            let Some(short) = name.strip_prefix(DOCKERS) else { continue };
            let why = match name.as_str() {
                MTU => check_mtu(value, MTU_MIN[usize::from(has_ipv6)], link),
                INTERFACE_PREFIX => check_prefix(value),
                _ => check_other(short, value, has_ipv6).map(str::to_owned),
            };
            if let Some(why) = why {
                return Err(RefusedOption::Unsupported {
                    name: name.clone(),
                    value: value.clone(),
                    why,
                });
            }
        }
        Ok(())
    }

    /// [`Self::validate_driver`] with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of that function's error.
    #[deprecated(note = "use `validate_driver`")]
    pub fn check_driver(&self, has_ipv6: bool, link: u32) -> Result<(), String> {
        self.validate_driver(has_ipv6, link).map_err(|error| error.to_string())
    }
}

fn check_mtu(value: &str, least: u32, most: u32) -> Option<String> {
    let is_valid = value.parse().is_ok_and(|mtu: u32| mtu == 0 || (least..=most).contains(&mtu));
    (!is_valid).then(|| {
        format!(
            "the MTU is {least} to {most}, which is the longest packet that all hosts can carry"
        )
    })
}

fn check_prefix(value: &str) -> Option<String> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (value.len() > PREFIX_BYTES_MAX || !value.bytes().all(is_valid))
        .then(|| format!("use up to {PREFIX_BYTES_MAX} letters and digits"))
}

fn check_other(name: &str, value: &str, has_ipv6: bool) -> Option<&'static str> {
    if name == "enable_ipv6" {
        let values = if has_ipv6 { TRUE } else { FALSE };
        return (!values.contains(&value)).then_some("--ipv6 decides this");
    }
    match UNCHANGEABLE.iter().find(|(known, ..)| *known == name) {
        Some((_, values, why)) => (!values.contains(&value)).then_some(*why),
        None => (!OF_THE_ENGINE.contains(&name)).then_some("this option is not known"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> NetworkOptions {
        let driver = [(name.to_owned(), value.to_owned())].into();
        NetworkOptions { driver, ..NetworkOptions::default() }
    }

    #[test]
    fn an_option_of_bridges_has_its_effect_or_is_refused() {
        for (name, value, refusal) in [
            ("driver.mtu", "1300", None),
            ("driver.mtu", "0", None),
            ("driver.mtu", "1500", Some("68 to 1450")),
            ("driver.mtu", "large", Some("68 to 1450")),
            ("container_iface_prefix", "net", None),
            ("container_iface_prefix", "a/b", Some("letters")),
            ("bridge.enable_icc", "true", None),
            ("bridge.enable_icc", "false", Some("reach each other")),
            ("bridge.enable_ip_masquerade", "0", Some("--internal")),
            ("bridge.host_binding_ipv4", "127.0.0.1", Some("-p 127.0.0.1")),
            ("bridge.name", "br0", Some("no bridge")),
            ("enable_ipv6", "true", Some("--ipv6")),
            ("advertise_addr_ms", "100", None),
            ("bridge.of_tomorrow", "1", Some("not known")),
        ] {
            let found = with(&format!("{DOCKERS}{name}"), value).validate_driver(false, 1450);
            let found = found.err().map(|error| error.to_string());
            assert_eq!(found.is_some(), refusal.is_some(), "{name}={value}: {found:?}");
            assert!(found.unwrap_or_default().contains(refusal.unwrap_or_default()), "{name}");
        }
        assert!(with(MTU, "1000").validate_driver(true, 1450).is_err(), "too short for IPv6");
        assert_eq!(with("team", "shop").validate_driver(false, 1450), Ok(()));
    }
}
