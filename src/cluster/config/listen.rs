//! Where the HTTP API and the DNS server listen.
//!
//! The addresses of a host change while the agent runs: Docker, for instance, creates its bridges
//! later. So the configuration keeps the text of each option, and [`AddressList::resolve`] returns
//! what this text means at the moment.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::path::PathBuf;

use nix::net::if_::if_nametoindex;

use super::addresses::{expand_templates, parse_ip};
use super::interfaces::host_addresses;
use super::layer::{ConfigError, Layer};
use super::values::Ports;

/// The only options that may name Unix sockets.
const HTTP_KEY: &str = "addresses.http";
const ETCD_KEY: &str = "addresses.etcd";

/// Where a server listens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListenAddress {
    /// An IP address and a port. A link-local address has its zone.
    Ip(SocketAddr),
    /// A Unix socket.
    Unix(PathBuf),
}

/// Where the servers for clients listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenAddresses {
    /// `client_addr`, the default for both servers. Its port is 0.
    pub client: AddressList,
    /// The HTTP API.
    pub http: AddressList,
    /// The DNS server.
    pub dns: AddressList,
    /// The owner and the permissions of Unix sockets.
    pub unix_sockets: UnixSockets,
}

/// The value of an option with addresses and templates, separated by spaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressList {
    key: &'static str,
    text: String,
    /// `None` if the server is switched off.
    port: Option<u16>,
}

/// The section `unix_sockets`. What is not set stays as the system creates it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnixSockets {
    /// The name or the id of the owner.
    pub user: Option<String>,
    /// The name or the id of the group.
    pub group: Option<String>,
    /// The permission bits.
    pub mode: Option<u32>,
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(out),
            Self::Unix(path) => write!(out, "unix://{}", path.display()),
        }
    }
}

impl AddressList {
    /// The addresses that the option selects at this moment, each once. There are none if the server
    /// is switched off.
    ///
    /// # Errors
    ///
    /// A template or an address is invalid, or the addresses of this host can't be read.
    pub fn resolve(&self) -> Result<Vec<ListenAddress>, ConfigError> {
        let mut all = Vec::new();
        for word in expand_templates(self.key, &self.text)?.split_whitespace() {
            for address in self.parse(word)? {
                if self.port.is_some() && !all.contains(&address) {
                    all.push(address);
                }
            }
        }
        Ok(all)
    }

    /// The port; `None` if the server is switched off.
    pub fn port(&self) -> Option<u16> {
        self.port
    }

    /// Whether the result of [`AddressList::resolve`] depends on the interfaces of this host.
    pub fn may_change(&self) -> bool {
        let has_zone = |word| match parse_zoned(self.key, word) {
            Ok((IpAddr::V6(ip), _)) => ip.is_unicast_link_local(),
            _ => false,
        };
        self.port.is_some()
            && (self.text.contains("{{") || self.text.split_whitespace().any(has_zone))
    }

    fn parse(&self, word: &str) -> Result<Vec<ListenAddress>, ConfigError> {
        let (key, port) = (self.key, self.port.unwrap_or_default());
        if let Some(path) = word.strip_prefix("unix://") {
            let why = match (key, path) {
                (HTTP_KEY | ETCD_KEY, "") => format!("{key}: unix:// needs a path"),
                (HTTP_KEY | ETCD_KEY, _) => return Ok(vec![ListenAddress::Unix(path.into())]),
                _ => format!("{key} cannot be a unix socket, only {HTTP_KEY} and {ETCD_KEY} can"),
            };
            return Err(ConfigError::new(why));
        }
        Ok(match parse_zoned(key, word)? {
            (IpAddr::V6(ip), zone) if ip.is_unicast_link_local() => {
                let at = |zone| ListenAddress::Ip(SocketAddrV6::new(ip, port, 0, zone).into());
                zones(ip, zone)?.into_iter().map(at).collect()
            }
            (ip, _) => vec![ListenAddress::Ip(SocketAddr::new(ip, port))],
        })
    }
}

/// Parses an address that may have a zone, such as `fe80::1%eth0`.
fn parse_zoned<'a>(key: &str, word: &'a str) -> Result<(IpAddr, Option<&'a str>), ConfigError> {
    match word.trim_end_matches(']').split_once('%') {
        Some((ip, zone)) if ip.contains(':') => Ok((parse_ip(key, ip)?, Some(zone))),
        _ => Ok((parse_ip(key, word)?, None)),
    }
}

/// The indexes of the interfaces that have a link-local address. `zone` is the name or the index of
/// the only interface that counts.
fn zones(ip: Ipv6Addr, zone: Option<&str>) -> Result<Vec<u32>, ConfigError> {
    let all = host_addresses().map_err(ConfigError::new)?;
    let indexes = all.iter().filter(|one| one.address == ip).filter_map(|one| {
        let index = if_nametoindex(one.interface.as_str()).ok()?;
        zone.is_none_or(|zone| zone == one.interface || zone.parse() == Ok(index)).then_some(index)
    });
    Ok(indexes.collect())
}

/// Reads where the HTTP API and the DNS server listen: at `client_addr` by default.
pub(super) fn read_listen_addresses(
    layer: &Layer,
    ports: &Ports,
    warnings: &mut Vec<String>,
) -> Result<ListenAddresses, ConfigError> {
    if layer.text("client_addr").trim().is_empty() {
        return Err(ConfigError::new("client_addr cannot be empty"));
    }
    let mut read = |key, port| read_list(layer, key, port, warnings);
    let (client, http) = (read("client_addr", Some(0))?, read(HTTP_KEY, ports.http)?);
    let has_socket =
        http.resolve()?.iter().any(|address| matches!(address, ListenAddress::Unix(_)))
            || layer.text(ETCD_KEY).contains("unix://");
    Ok(ListenAddresses {
        client,
        http,
        dns: read("addresses.dns", ports.dns)?,
        unix_sockets: read_unix_sockets(layer, has_socket)?,
    })
}

/// Reads an option with addresses, whose default is `client_addr`.
pub(super) fn read_list(
    layer: &Layer,
    key: &'static str,
    port: Option<u16>,
    warnings: &mut Vec<String>,
) -> Result<AddressList, ConfigError> {
    // The addresses of HTTPS may be anything as long as it is off.
    let is_unused = key == "addresses.https" && port.is_none();
    let key = if is_unused || layer.text(key).trim().is_empty() { "client_addr" } else { key };
    let list = AddressList { key, text: layer.text(key).to_owned(), port };
    let warning = format!(
        "{key} = {:?} selects no address of this host; the agent listens when one appears",
        list.text
    );
    if list.resolve()?.is_empty() && port.is_some() && !warnings.contains(&warning) {
        warnings.push(warning);
    }
    Ok(list)
}

/// Reads the port of etcd's or ZooKeeper's API. If it is off, this warns of the options that need it.
pub(super) fn read_protocol_port(
    layer: &Layer,
    protocol: &str,
    warnings: &mut Vec<String>,
) -> Option<u16> {
    let port = super::tls::optional_port(layer, &format!("ports.{protocol}"));
    if port.is_none() {
        let (defaults, section) = (Layer::defaults(), format!("{protocol}."));
        for (setting, value) in layer.iter() {
            let key = setting.key;
            let needs_port =
                key.starts_with(&section) || key.strip_prefix("addresses.") == Some(protocol);
            if needs_port && defaults.get(key) != Some(value) {
                warnings.push(format!("{key} has no effect without ports.{protocol}"));
            }
        }
    }
    port
}

/// Reads where etcd's or ZooKeeper's API listens. Only its own option opens it to other machines.
pub(super) fn read_private_list(
    layer: &Layer,
    key: &'static str,
    port: u16,
    warnings: &mut Vec<String>,
) -> Result<AddressList, ConfigError> {
    let list = read_list(layer, key, Some(port), warnings)?;
    let is_loopback = |word| parse_ip(list.key, word).is_ok_and(|ip| ip.is_loopback());
    if list.key == key || list.text.split_whitespace().all(is_loopback) {
        return Ok(list);
    }
    Ok(AddressList { text: "127.0.0.1".to_owned(), ..list })
}

fn read_unix_sockets(layer: &Layer, has_socket: bool) -> Result<UnixSockets, ConfigError> {
    let text = |key| Some(layer.text(key).to_owned()).filter(|text| !text.is_empty());
    let mode = text("unix_sockets.mode").map(|mode| {
        u32::from_str_radix(&mode, 8).ok().filter(|bits| *bits <= 0o7777).ok_or_else(|| {
            ConfigError::new(format!("unix_sockets.mode: {mode:?} is no octal mode like \"0660\""))
        })
    });
    // As in Consul, an invalid mode stops only an agent that has a socket.
    let mode = mode.filter(|mode| mode.is_ok() || has_socket);
    let (user, group) = (text("unix_sockets.user"), text("unix_sockets.group"));
    Ok(UnixSockets { user, group, mode: mode.transpose()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn load(hcl: &str) -> Result<Config, String> {
        let args = ["-data-dir=/x", "-node=n", "-hcl", hcl].map(str::to_owned);
        Config::load(&args).map_err(|error| error.to_string())
    }

    fn shown(list: &AddressList) -> String {
        list.resolve().unwrap().iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn addresses_fall_back_to_client_addr() {
        for (hcl, http, dns) in [
            ("", "127.0.0.1:8500", "127.0.0.1:8600"),
            (r#"client_addr = "[::1] ::1" ports { dns = -1 }"#, "[::1]:8500", ""),
            (
                r#"addresses { http = "unix:///run/x 10.0.0.1" }"#,
                "unix:///run/x 10.0.0.1:8500",
                "127.0.0.1:8600",
            ),
            (
                r#"client_addr = "::1" addresses { dns = "{{ GetAllInterfaces | include `address` `^127` | attr `address` }}" }"#,
                "[::1]:8500",
                "127.0.0.1:8600",
            ),
        ] {
            let found = load(hcl).unwrap().addresses;
            assert_eq!([shown(&found.http), shown(&found.dns)], [http, dns], "{hcl}");
            assert!(!found.http.may_change(), "{hcl}");
        }
    }

    #[test]
    fn an_address_that_may_appear_later_is_one_warning() {
        for text in ["{{ GetInterfaceIP `^none$` }}", "fe80::dead", "[FE80::dead%none]"] {
            let config = load(&format!("client_addr = {text:?}")).unwrap();
            assert!(config.addresses.http.may_change(), "{text}");
            assert_eq!(config.warnings.len(), 1, "{text}");
            assert!(config.warnings[0].contains("selects no address"), "{text}");
        }
    }

    #[test]
    fn an_invalid_mode_is_refused_only_with_a_socket() {
        let mode = r#"unix_sockets { mode = "rw" }"#;
        assert_eq!(load(mode).unwrap().addresses.unix_sockets.mode, None);
        let error = load(&format!(r#"{mode} addresses {{ http = "unix:///x" }}"#)).unwrap_err();
        assert!(error.starts_with("unix_sockets.mode: \"rw\" is no octal mode"), "{error}");
    }

    #[test]
    fn invalid_values_are_refused() {
        for (hcl, why) in [
            (r#"client_addr = " ""#, "client_addr cannot be empty"),
            (r#"client_addr = "10.0.0.1%lo""#, "client_addr: invalid ip address: 10.0.0.1%lo"),
            (r#"addresses { http = "unix://" }"#, "addresses.http: unix:// needs a path"),
            (r#"addresses { dns = "unix:///x" }"#, "addresses.dns cannot be a unix socket"),
        ] {
            let error = load(hcl).unwrap_err();
            assert!(error.starts_with(why), "{hcl}: {error}");
        }
    }
}
