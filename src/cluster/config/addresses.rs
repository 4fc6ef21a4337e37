//! The addresses for traffic between agents, and the recursors: where this agent listens, which
//! address it advertises, and which agents it joins. Each may be a template such as
//! `{{ GetPrivateIP }}`. The addresses for clients are in [`super::listen`].

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::address_template::expand;
use super::layer::{ConfigError, Layer};

/// The addresses that this agent advertises, as far as they are configured. An unspecified address
/// such as `0.0.0.0` is never among them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advertise {
    /// For this datacenter. Default: `bind_addr` or, if that is unspecified, an address of the
    /// host.
    pub lan: Option<IpAddr>,
    /// For other datacenters. Default: `lan`.
    pub wan: Option<IpAddr>,
    /// By the tags `lan_ipv4`, `lan_ipv6`, `wan_ipv4` and `wan_ipv6`. Default: `lan` and `wan`.
    pub by_family: BTreeMap<&'static str, IpAddr>,
}

/// Options for an address of one family, and the tag under which the catalog shows it.
const OF_FAMILY: [(&str, &str); 4] = [
    ("advertise_addr_ipv4", "lan_ipv4"),
    ("advertise_addr_ipv6", "lan_ipv6"),
    ("advertise_addr_wan_ipv4", "wan_ipv4"),
    ("advertise_addr_wan_ipv6", "wan_ipv6"),
];

pub(super) fn read_advertise(layer: &Layer) -> Result<Advertise, ConfigError> {
    let specified = |key: &str, name: &str| match read_address(layer, key)? {
        Some(any) if any.is_unspecified() => {
            Err(ConfigError::new(format!("{name} address cannot be 0.0.0.0, :: or [::]")))
        }
        address => Ok(address),
    };
    let mut by_family = BTreeMap::new();
    for (key, tag) in OF_FAMILY {
        let Some(address) = read_address(layer, key)? else { continue };
        let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
        if !key.ends_with(family) {
            let wanted = key.rsplit('_').next().unwrap_or_default();
            return Err(ConfigError::new(format!("{key} must be an {wanted} address")));
        }
        by_family.insert(tag, address);
    }
    Ok(Advertise {
        lan: specified("advertise_addr", "Advertise")?,
        wan: specified("advertise_addr_wan", "Advertise WAN")?,
        by_family,
    })
}

pub(super) fn read_bind_addr(layer: &Layer) -> Result<IpAddr, ConfigError> {
    read_address(layer, "bind_addr")?.ok_or_else(|| {
        ConfigError::new(match layer.text("bind_addr") {
            "" => "bind_addr cannot be empty".to_owned(),
            text => format!("bind_addr cannot be empty: {text:?} selects no address of this host"),
        })
    })
}

/// Reads addresses to join. A text without a template is used as it is.
pub(super) fn read_join_addresses(
    layer: &Layer,
    key: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<String>, ConfigError> {
    let mut all = Vec::new();
    for text in layer.list(key) {
        if let Some(provider) = text.split_whitespace().find(|word| word.starts_with("provider=")) {
            // Joining fails with this word. The others may hold a secret, and must not reach the log.
            all.push(provider.to_owned());
            warnings.push(format!(
                "{key}: finding agents with provider=… is not supported; name their addresses"
            ));
        } else if text.contains("{{") {
            all.extend(expand_templates(key, &text)?.split_whitespace().map(str::to_owned));
        } else if !text.is_empty() {
            all.push(text);
        }
    }
    Ok(all)
}

pub(super) fn read_recursors(layer: &Layer) -> Result<Vec<String>, ConfigError> {
    let mut all: Vec<String> = Vec::new();
    for text in layer.list("recursors") {
        for host in expand_templates("recursors", &text)?.split_whitespace() {
            if host.starts_with("unix://") {
                let why = format!("DNS Recursors cannot be unix sockets: {host}");
                return Err(ConfigError::new(why));
            }
            if parse_ip("recursors", host).is_ok_and(|address| address.is_unspecified()) {
                let why = "DNS recursor address cannot be 0.0.0.0, :: or [::]";
                return Err(ConfigError::new(why));
            }
            if !all.iter().any(|known| known == host) {
                all.push(host.to_owned());
            }
        }
    }
    Ok(all)
}

/// Reads the address under `key`; `None` if it is empty.
pub(super) fn read_address(layer: &Layer, key: &str) -> Result<Option<IpAddr>, ConfigError> {
    match read_addresses(layer, key)?.as_slice() {
        [] => Ok(None),
        [one] => Ok(Some(*one)),
        several => {
            let several: Vec<_> = several.iter().map(ToString::to_string).collect();
            let why = match key {
                "bind_addr" => {
                    "bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' \
                     instead."
                        .to_owned()
                }
                _ => format!("{key}: multiple addresses found: {}", several.join(" ")),
            };
            Err(ConfigError::new(why))
        }
    }
}

fn read_addresses(layer: &Layer, key: &str) -> Result<Vec<IpAddr>, ConfigError> {
    expand_templates(key, layer.text(key))?
        .split_whitespace()
        .map(|one| parse_ip(key, one))
        .collect()
}

/// Replaces the templates in a text by the addresses that they select.
pub(super) fn expand_templates(key: &str, text: &str) -> Result<String, ConfigError> {
    expand(text).map_err(|why| ConfigError::new(format!("{key}: error parsing {text:?}: {why}")))
}

pub(super) fn parse_ip(key: &str, text: &str) -> Result<IpAddr, ConfigError> {
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    bare.parse::<IpAddr>()
        .map_err(|_source| ConfigError::new(format!("{key}: invalid ip address: {text}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn load(hcl: &str) -> Result<Config, String> {
        let args = ["-data-dir=/x", "-node=n", "-hcl", hcl].map(str::to_owned);
        Config::load(&args).map_err(|error| error.to_string())
    }

    /// The errors are those of Consul 1.8.7.
    #[test]
    fn invalid_addresses_are_refused() {
        for (hcl, why) in [
            ("bind_addr = \"\"", "bind_addr cannot be empty"),
            ("bind_addr = \"foo\"", "bind_addr: invalid ip address: foo"),
            ("client_addr = \"127.0.0.1 foo\"", "client_addr: invalid ip address: foo"),
            ("advertise_addr = \"0.0.0.0\"", "Advertise address cannot be 0.0.0.0, :: or [::]"),
            (
                "advertise_addr_wan = \"[::]\"",
                "Advertise WAN address cannot be 0.0.0.0, :: or [::]",
            ),
            ("advertise_addr_ipv4 = \"::1\"", "advertise_addr_ipv4 must be an ipv4 address"),
            ("recursors = [\"::\"]", "DNS recursor address cannot be 0.0.0.0, :: or [::]"),
            ("recursors = [\"unix://x\"]", "DNS Recursors cannot be unix sockets: unix://x"),
        ] {
            assert_eq!(load(hcl).unwrap_err(), why, "{hcl}");
        }
        let error = load("bind_addr = \"{{ Bogus }}\"").unwrap_err();
        assert!(error.starts_with("bind_addr: error parsing \"{{ Bogus }}\": "), "{error}");
    }

    #[test]
    fn templates_are_expanded_in_every_address() {
        let own = r#"{{ GetInterfaceIPs \"^lo$\" }}"#;
        let first = r#"{{ GetAllInterfaces | include \"address\" \"^127\" | attr \"address\" }}"#;
        let config = load(&format!(
            "bind_addr = \"{first}\"\nadvertise_addr = \"{first}\"\nclient_addr = \"{own}\"\n\
             retry_join = [\"{first}:8301\", \"provider=x y\"]\nrecursors = [\"{first}\"]\n\
             addresses {{ http = \"{first}\" }}"
        ));
        let (config, own) = (config.unwrap(), "127.0.0.1".parse::<IpAddr>().unwrap());
        assert_eq!((config.bind_addr, config.advertise.lan), (own, Some(own)));
        assert_eq!(config.retry_join, ["127.0.0.1:8301", "provider=x"]);
        assert!(config.warnings[0].contains("provider=… is not supported"));
        assert_eq!(config.recursors, ["127.0.0.1"]);
    }

    #[test]
    fn each_recursor_is_listed_once() {
        let config =
            load(r#"recursors = ["1.1.1.1", "[::1]:5353 dns.example", "1.1.1.1"]"#).unwrap();
        assert_eq!(config.recursors, ["1.1.1.1", "[::1]:5353", "dns.example"]);
    }
}
