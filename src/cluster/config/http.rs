//! The section `http_config`: options of the HTTP API.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::interfaces::{Network, network};
use super::layer::{ConfigError, Layer};

/// Options of the HTTP API.
///
/// Source: Consul agent configuration, `http_config`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HttpOptions {
    /// Prefixes of paths that are answered with 403.
    pub block_endpoints: Vec<String>,
    /// Networks that may write: address and length of the prefix in bits. If the list is empty, all
    /// networks may write.
    pub allow_write_http_from: Vec<(IpAddr, u8)>,
    /// Headers that are added to every answer.
    pub response_headers: BTreeMap<String, String>,
    /// True to allow cached answers to requests with `?cached`.
    pub use_cache: bool,
    /// True to accept paths with unprintable characters.
    pub unprintable_paths: bool,
}

/// Reads the section.
///
/// # Errors
///
/// A network is invalid, or a header can't be sent in an HTTP message.
pub(super) fn read_http(layer: &Layer) -> Result<HttpOptions, ConfigError> {
    let networks = layer.list("http_config.allow_write_http_from");
    let response_headers = layer.map("http_config.response_headers");
    for (name, value) in &response_headers {
        if !is_token(name) || value.chars().any(|c| c.is_control() || !c.is_ascii()) {
            return Err(ConfigError::new(format!(
                "http_config.response_headers: {name:?} = {value:?} is not a valid HTTP header"
            )));
        }
    }
    Ok(HttpOptions {
        block_endpoints: layer.list("http_config.block_endpoints"),
        allow_write_http_from: networks
            .iter()
            .map(|it| parse_network(it))
            .collect::<Result<_, _>>()?,
        response_headers,
        use_cache: layer.switch("http_config.use_cache"),
        unprintable_paths: layer.switch("disable_http_unprintable_char_filter"),
    })
}

/// Reads `http_config.allowed_hosts`.
///
/// # Errors
///
/// An item is no host name, so that it would never match.
pub(super) fn read_allowed_hosts(layer: &Layer) -> Result<Vec<String>, ConfigError> {
    let is_allowed = |one: char| one.is_ascii_alphanumeric() || matches!(one, '-' | '_' | '.');
    let read = |item: &String| match item.trim_end_matches('.') {
        name if !name.is_empty() && name.chars().all(is_allowed) => Ok(name.to_owned()),
        _ => Err(ConfigError::new(format!(
            "http_config.allowed_hosts: {item:?} is not a host name without scheme and port"
        ))),
    };
    layer.list("http_config.allowed_hosts").iter().map(read).collect()
}

/// Whether a text can be the name of a header. Source: RFC 9110, "Tokens".
fn is_token(name: &str) -> bool {
    let marks = "!#$%&'*+-.^_`|~";
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c))
}

fn parse_network(text: &str) -> Result<Network, ConfigError> {
    let key = "http_config.allow_write_http_from";
    network(text).ok_or_else(|| ConfigError::new(format!("{key}: invalid CIDR address: {text}")))
}

#[cfg(test)]
mod tests {
    use crate::Config;

    fn load(hcl: &str) -> Result<Config, String> {
        Config::load(&["-dev", "-hcl", hcl].map(str::to_owned)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_section_is_read_with_consuls_defaults() {
        assert_eq!(
            load("").unwrap().http,
            crate::HttpOptions { use_cache: true, ..Default::default() }
        );
        let http = load(
            "disable_http_unprintable_char_filter = true\nhttp_config { use_cache = false\n\
             block_endpoints = [\"/v1/agent/self\"]\n\
             allow_write_http_from = [\"127.0.0.0/8\", \"fd00::/8\"]\n\
             response_headers { \"X-Sea\" = \"calm\" } }",
        );
        let http = http.unwrap().http;
        assert!(!http.use_cache && http.unprintable_paths);
        assert_eq!(http.block_endpoints, ["/v1/agent/self"]);
        let networks: Vec<_> =
            http.allow_write_http_from.iter().map(|(ip, bits)| format!("{ip}/{bits}")).collect();
        assert_eq!(networks, ["127.0.0.0/8", "fd00::/8"]);
        assert_eq!(http.response_headers["X-Sea"], "calm");
    }

    #[test]
    fn invalid_networks_and_headers_are_refused() {
        for network in ["10.0.0.1", "10.0.0.0/33", "x/8", "::/129", ""] {
            let error = load(&format!("http_config {{ allow_write_http_from = [\"{network}\"] }}"));
            let wanted =
                format!("http_config.allow_write_http_from: invalid CIDR address: {network}");
            assert_eq!(error.unwrap_err(), wanted.trim());
        }
        let header = "http_config { response_headers { \"a b\" = \"x\" } }";
        assert!(load(header).unwrap_err().ends_with("is not a valid HTTP header"));
    }
}
