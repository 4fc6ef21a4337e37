//! The options for other datacenters.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;

use super::addresses::{read_address, read_join_addresses};
use super::layer::{ConfigError, Layer};

/// The options for other datacenters. Their port is in [`super::Ports`], and the advertised address in
/// [`super::Advertise`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WanOptions {
    /// The datacenter that has the global tokens; this one if none is configured.
    pub primary_datacenter: String,
    /// True if an option names it. Only then does a former secondary adopt its copies.
    pub names_primary: bool,
    /// True if all its global tokens are copied, and not only those that are used here.
    pub copies_tokens: bool,
    /// True if nodes and services of other datacenters are shown with their address of the tag `wan`.
    pub translates_addresses: bool,
    /// Address at which a server listens for links, if it is not `bind_addr`.
    pub bind_addr: Option<IpAddr>,
    /// The networks of the servers with which links are allowed. If the list is empty, all are.
    pub allowed_networks: Vec<IpNet>,
    /// Servers of other datacenters to join, tried again until they answer.
    pub retry_join: Vec<String>,
    /// Servers of other datacenters that have to be joined at the start.
    pub start_join: Vec<String>,
    /// Pause between two attempts to join; above zero.
    pub retry_interval: Duration,
    /// Number of attempts to join; 0 is unlimited.
    pub retry_max: u64,
    /// How long a joined datacenter may be down before it is forgotten; `None` for no limit.
    pub reconnect_timeout: Option<Duration>,
}

pub(super) fn read_wan(
    layer: &Layer,
    datacenter: &str,
    warnings: &mut Vec<String>,
) -> Result<WanOptions, ConfigError> {
    let mut addresses = |key: &str| {
        if !layer.switch("server") && !layer.list(key).is_empty() {
            warnings.push(format!("{key} has an effect only while this agent is a server"));
        }
        read_join_addresses(layer, key, warnings)
    };
    let duration = |key: &str| Some(layer.duration(key)).filter(|time| !time.is_zero());
    let networks = layer.list("serf_wan_allowed_cidrs");
    let networks = networks.iter().filter(|text| !text.is_empty()).map(|text| {
        text.trim().parse().map_err(|_source| {
            ConfigError::new(format!("serf_wan_allowed_cidrs: invalid CIDR address: {text}"))
        })
    });
    Ok(WanOptions {
        primary_datacenter: read_primary(layer, datacenter)?,
        names_primary: primary_key(layer).is_some(),
        copies_tokens: super::acl::copies_tokens(layer),
        translates_addresses: layer.switch("translate_wan_addrs"),
        bind_addr: read_address(layer, "serf_wan")?,
        allowed_networks: networks.collect::<Result<_, _>>()?,
        retry_join: addresses("retry_join_wan")?,
        start_join: addresses("start_join_wan")?,
        retry_interval: duration("retry_interval_wan")
            .unwrap_or_else(|| Layer::defaults().duration("retry_interval_wan")),
        retry_max: layer.count_or("retry_max_wan", 0),
        reconnect_timeout: duration("reconnect_timeout_wan"),
    })
}

/// Reads `primary_datacenter`, or else its older name. The default is `datacenter`.
pub(super) fn read_primary(layer: &Layer, datacenter: &str) -> Result<String, ConfigError> {
    match primary_key(layer) {
        Some(key) => read_datacenter(layer, key),
        None => Ok(datacenter.to_owned()),
    }
}

fn primary_key(layer: &Layer) -> Option<&'static str> {
    ["primary_datacenter", "acl_datacenter"].into_iter().find(|key| !layer.text(key).is_empty())
}

pub(super) fn read_datacenter(layer: &Layer, key: &str) -> Result<String, ConfigError> {
    let name = layer.text(key).to_lowercase();
    if name.is_empty() {
        return Err(ConfigError::new(format!("{key} cannot be empty")));
    }
    if !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_') {
        return Err(ConfigError::new(format!(
            "{key} cannot be {name:?}. Please use only [a-z0-9-_]"
        )));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use crate::Config;

    fn load(hcl: &str) -> Result<Config, String> {
        Config::load(&["-dev", "-hcl", hcl].map(str::to_owned)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_primary_datacenter_has_two_names_and_a_default() {
        for (hcl, primary) in [
            (r#"datacenter = "own""#, "own"),
            (r#"acl_datacenter = "Old""#, "old"),
            (r#"acl_datacenter = "old" primary_datacenter = "NEW""#, "new"),
        ] {
            assert_eq!(load(hcl).unwrap().wan.primary_datacenter, primary);
        }
    }

    #[test]
    fn invalid_values_are_refused() {
        for (hcl, why) in [
            (
                r#"acl_datacenter = "%""#,
                r#"acl_datacenter cannot be "%". Please use only [a-z0-9-_]"#,
            ),
            (r#"serf_wan = "a""#, "serf_wan: invalid ip address: a"),
            (
                r#"serf_wan_allowed_cidrs = ["a"]"#,
                "serf_wan_allowed_cidrs: invalid CIDR address: a",
            ),
        ] {
            assert_eq!(load(hcl).unwrap_err(), why);
        }
    }
}
