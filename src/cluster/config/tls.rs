//! The options for TLS: the section `tls`, the older keys beside it, and `auto_encrypt`.
//!
//! For each protocol, the first of these counts: its own section, `verify_incoming_https` or
//! `verify_incoming_rpc`, `tls.defaults`, the older key. Source: Consul since 1.12.

use std::net::IpAddr;
use std::time::Duration;

use tls::{CipherSuites, Settings, Version};

use super::layer::{ConfigError, Layer};
use super::listen::{AddressList, read_list};

/// How this agent uses TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each mirrors one switch of the option table")]
pub struct TlsOptions {
    /// HTTPS, and DNS over TLS and HTTPS.
    pub https: Settings,
    /// The servers' port.
    pub internal_rpc: Settings,
    /// Whether connections to servers must use TLS.
    pub verify_outgoing: bool,
    /// Whether a server's certificate must have the name `server.DATACENTER.DOMAIN`.
    pub verify_server_hostname: bool,
    /// Whether this agent asks the servers for a certificate without having one.
    pub auto_encrypt: bool,
    /// Whether this server answers such agents.
    pub allow_auto_encrypt: bool,
    /// Further names and addresses for the certificate that the cluster gives to this host.
    pub own_names: Vec<String>,
    /// The option `server_name`.
    pub server_name: String,
    /// Whether health checks use the certificates of `internal_rpc`.
    pub for_checks: bool,
    /// How long a client of HTTPS may take for its handshake.
    pub handshake_timeout: Duration,
    /// Where HTTPS is served.
    pub https_addresses: AddressList,
    /// Where DNS over TLS is served.
    pub dns_tls_addresses: AddressList,
    /// Where DNS over HTTPS is served.
    pub dns_https_addresses: AddressList,
}

impl TlsOptions {
    /// The addresses of all three kinds of listeners.
    pub fn addresses(&self) -> [&AddressList; 3] {
        [&self.https_addresses, &self.dns_tls_addresses, &self.dns_https_addresses]
    }

    /// Whether any port for clients has TLS.
    pub fn serves_clients(&self) -> bool {
        self.addresses().iter().any(|list| list.port().is_some())
    }
}

/// A port that is off unless it is above 0.
pub(super) fn optional_port(layer: &Layer, key: &str) -> Option<u16> {
    u16::try_from(layer.number(key)).ok().filter(|port| *port > 0)
}

/// The key whose value counts for an option of a protocol.
fn key_of(layer: &Layer, protocol: &str, name: &str) -> String {
    let older = format!("{name}_{}", protocol.trim_start_matches("internal_"));
    let keys = [format!("tls.{protocol}.{name}"), older, format!("tls.defaults.{name}")];
    keys.into_iter().find(|key| layer.get(key).is_some()).unwrap_or_else(|| name.to_owned())
}

fn read_settings(
    layer: &Layer,
    protocol: &str,
    warnings: &mut Vec<String>,
) -> Result<Settings, ConfigError> {
    read_settings_at(layer, |name| key_of(layer, protocol, name), warnings)
}

/// Reads each option from the key that `key` returns for its name.
fn read_settings_at(
    layer: &Layer,
    key: impl Fn(&str) -> String,
    warnings: &mut Vec<String>,
) -> Result<Settings, ConfigError> {
    let (version, suites) = (key("tls_min_version"), key("tls_cipher_suites"));
    let min_version = Version::named(layer.text(&version)).ok_or_else(|| {
        ConfigError::new(format!(
            "{version}: value {} not supported, please specify one of [TLS_AUTO, TLSv1_2, TLSv1_3, \
             tls12, tls13]",
            layer.text(&version)
        ))
    })?;
    let names = Some(layer.text(&suites).trim()).filter(|names| !names.is_empty());
    let cipher_suites =
        names.map(CipherSuites::named).transpose().map_err(|tls::UnknownSuite(name)| {
            ConfigError::new(format!(
                "{suites}: invalid tls cipher suites: unsupported cipher {name:?}"
            ))
        })?;
    let incoming = key("verify_incoming");
    let is_weaker = incoming.starts_with("verify_incoming_") && !layer.switch(&incoming);
    let obsolete = cipher_suites.as_ref().map_or_default(|it| it.obsolete.join(", "));
    for (applies, warning) in [
        (
            is_weaker && layer.switch("verify_incoming"),
            format!("{incoming} = false overrides verify_incoming, unlike in Consul before 1.12"),
        ),
        (
            min_version == Version::Obsolete,
            format!("{version}: the oldest version here is TLS 1.2"),
        ),
        (!obsolete.is_empty(), format!("{suites}: these are too weak to be offered: {obsolete}")),
    ] {
        if applies && !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    Ok(Settings {
        ca_file: layer.path(&key("ca_file")),
        ca_path: layer.path(&key("ca_path")),
        cert_file: layer.path(&key("cert_file")),
        key_file: layer.path(&key("key_file")),
        verify_incoming: layer.switch(&incoming),
        min_version,
        cipher_suites,
        ..Settings::default()
    })
}

fn read_own_names(layer: &Layer) -> Result<Vec<String>, ConfigError> {
    let (names, addresses) =
        (layer.list("auto_encrypt.dns_san"), layer.list("auto_encrypt.ip_san"));
    if let Some(wrong) = addresses.iter().find(|it| it.parse::<IpAddr>().is_err()) {
        return Err(ConfigError::new(format!("auto_encrypt.ip_san: invalid ip address: {wrong}")));
    }
    if let Some(wrong) = names.iter().find(|name| !access::is_allowed_name(name)) {
        return Err(ConfigError::new(format!("auto_encrypt.dns_san: invalid name: {wrong:?}")));
    }
    if names.len() + addresses.len() > access::NAMES_MAX / 2 {
        let most = access::NAMES_MAX / 2;
        return Err(ConfigError::new(format!(
            "auto_encrypt has more than {most} names and addresses"
        )));
    }
    Ok([names, addresses].concat())
}

pub(super) fn read_tls(
    layer: &Layer,
    warnings: &mut Vec<String>,
) -> Result<TlsOptions, ConfigError> {
    let between = |name| layer.switch(&key_of(layer, "internal_rpc", name));
    let mut list = |key, port| read_list(layer, key, optional_port(layer, port), warnings);
    let options = TlsOptions {
        https_addresses: list("addresses.https", "ports.https")?,
        dns_tls_addresses: list("addresses.dns", "ports.dns_tls")?,
        dns_https_addresses: list("addresses.dns", "ports.dns_https")?,
        https: read_settings(layer, "https", warnings)?,
        internal_rpc: read_settings(layer, "internal_rpc", warnings)?,
        verify_outgoing: between("verify_outgoing") || between("verify_server_hostname"),
        verify_server_hostname: between("verify_server_hostname"),
        auto_encrypt: layer.switch("auto_encrypt.tls"),
        allow_auto_encrypt: layer.switch("auto_encrypt.allow_tls"),
        own_names: read_own_names(layer)?,
        server_name: layer.text("server_name").to_owned(),
        for_checks: layer.switch("enable_agent_tls_for_checks"),
        handshake_timeout: layer.positive_duration("limits.https_handshake_timeout")?,
    };
    match (layer.switch("server"), options.auto_encrypt, options.allow_auto_encrypt) {
        (true, true, _) => Err(ConfigError::new("auto_encrypt.tls can only be used on a client.")),
        (false, _, true) => {
            Err(ConfigError::new("auto_encrypt.allow_tls can only be used on a server."))
        }
        _ => Ok(options),
    }
}

/// Reads the TLS of a port that has a section of its own, such as `etcd.tls`. `None` if it is empty.
pub(super) fn read_port_tls(
    layer: &Layer,
    section: &str,
    warnings: &mut Vec<String>,
) -> Result<Option<Settings>, ConfigError> {
    let key = |name: &str| format!("{section}.{name}");
    let common = read_settings_at(layer, key, warnings)?;
    let settings = Settings {
        verify_incoming: common.has_authority(),
        crl_file: layer.path(&key("crl_file")),
        allowed_common_names: layer.list(&key("allowed_common_names")),
        allowed_hostnames: layer.list(&key("allowed_hostnames")),
        ..common
    };
    if settings == Settings::default() {
        return Ok(None);
    }
    if settings.cert_file.is_none() || settings.key_file.is_none() {
        return Err(ConfigError::new(format!("{section} needs cert_file and key_file")));
    }
    if settings.crl_file.is_some() && !settings.has_authority() {
        return Err(ConfigError::new(format!("{section}.crl_file needs {section}.ca_file")));
    }
    Ok(Some(settings))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn load(hcl: &str) -> Result<TlsOptions, String> {
        let args = ["-data-dir=/x", "-node=n", "-hcl", hcl].map(str::to_owned);
        Config::load(&args).map(|config| config.tls).map_err(|error| error.to_string())
    }

    #[test]
    fn the_most_specific_key_counts() {
        for (hcl, https, between) in [
            ("verify_incoming = true", true, true),
            ("verify_incoming_rpc = true verify_incoming = false", false, true),
            ("verify_incoming_https = false verify_incoming = true", false, true),
            ("verify_incoming = true tls { defaults { verify_incoming = false } }", false, false),
            ("verify_incoming_https = false tls { https { verify_incoming = true } }", true, false),
        ] {
            let tls = load(hcl).unwrap();
            let found = (tls.https.verify_incoming, tls.internal_rpc.verify_incoming);
            assert_eq!(found, (https, between), "{hcl}");
        }
        let tls = load(r#"ca_file = "a" tls { https { ca_file = "" } }"#).unwrap();
        assert_eq!((tls.https.ca_file, tls.internal_rpc.ca_file), (None, Some("a".into())));
        let tls = load("tls { internal_rpc { verify_server_hostname = true } }").unwrap();
        assert!(tls.verify_outgoing);
    }

    #[test]
    fn mistakes_are_refused_by_name() {
        for (hcl, why) in [
            (r#"tls_min_version = "1.2""#, "tls_min_version: value 1.2 not supported"),
            (
                r#"tls { https { tls_cipher_suites = "x" } }"#,
                "tls.https.tls_cipher_suites: invalid",
            ),
            ("tls { https { verify_server_hostname = true } }", "tls.https.verify_server_hostname"),
            ("server = true auto_encrypt { tls = true }", "only be used on a client"),
            ("auto_encrypt { allow_tls = true }", "only be used on a server"),
            (r#"auto_encrypt { dns_san = ["server.portolan"] }"#, "dns_san: invalid name"),
            ("ports { https = 8500 }", "port 8500 of HTTPS is already configured for HTTP"),
        ] {
            assert!(load(hcl).is_err_and(|error| error.contains(why)), "{hcl}: {:?}", load(hcl));
        }
    }
}
