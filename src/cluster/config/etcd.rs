//! The options of etcd's API: `ports.etcd`, `addresses.etcd` and the section `etcd`.
//!
//! The port takes neither an outward `client_addr` nor `tls.defaults`. Those were chosen for clients that
//! Consul's tokens restrict, and would give them all of etcd's keys.

use std::time::Duration;

use etcd_api::{AuthSettings, AutoCompaction, Settings};

use super::layer::{ConfigError, Layer};
use super::listen::{AddressList, read_private_list, read_protocol_port};
use super::tls::read_port_tls;

/// How a server serves etcd's API.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct EtcdOptions {
    /// Where it is served.
    pub addresses: AddressList,
    /// The URLs that the list of members has for this server. If empty, they follow from the addresses.
    pub advertise_urls: Vec<String>,
    /// `None` if the port has no TLS.
    pub tls: Option<tls::Settings>,
    /// Whether clients need no user and no certificate, also if the cluster requires tokens.
    pub allow_anonymous: bool,
    /// The options of the API itself.
    pub api: Settings,
}

/// `None` if the port is off.
pub(super) fn read_etcd(
    layer: &Layer,
    warnings: &mut Vec<String>,
) -> Result<Option<Box<EtcdOptions>>, ConfigError> {
    let Some(port) = read_protocol_port(layer, "etcd", warnings) else { return Ok(None) };
    let advertise_urls = layer.list("etcd.advertise_urls");
    let is_url = |url: &str| {
        (url.starts_with("http://") || url.starts_with("https://")) && !url.contains([',', ' '])
    };
    if let Some(wrong) = advertise_urls.iter().find(|url| !is_url(url)) {
        return Err(ConfigError::new(format!(
            "etcd.advertise_urls: {wrong:?} is no URL of HTTP or HTTPS"
        )));
    }
    Ok(Some(Box::new(EtcdOptions {
        addresses: read_private_list(layer, "addresses.etcd", port, warnings)?,
        advertise_urls,
        tls: read_port_tls(layer, "etcd.tls", warnings)?,
        allow_anonymous: layer.switch("etcd.allow_anonymous"),
        api: read_api(layer)?,
    })))
}

fn read_api(layer: &Layer) -> Result<Settings, ConfigError> {
    let auto_compaction =
        match (layer.duration("etcd.history_time"), layer.number("etcd.history_revisions")) {
            (Duration::ZERO, 0) => AutoCompaction::Off,
            (time, 0) => AutoCompaction::Periodic(time),
            (Duration::ZERO, count) => AutoCompaction::Revision(count),
            _ => {
                return Err(ConfigError::new(
                    "etcd.history_time and etcd.history_revisions exclude each other",
                ));
            }
        };
    Ok(Settings {
        auto_compaction,
        quota_bytes: layer.count_or("etcd.quota_bytes", 0),
        max_request_bytes: layer.count("etcd.max_request_bytes"),
        max_txn_ops: layer.count("etcd.max_txn_ops"),
        watch_progress_interval: layer.positive_duration("etcd.watch_progress_interval")?,
        enable_v2: layer.switch("etcd.enable_v2"),
        enable_gateway: layer.switch("etcd.enable_gateway"),
        extensive_metrics: layer.switch("etcd.extensive_metrics"),
        client_cert_auth: layer.path("etcd.tls.ca_file").is_some(),
        cors: layer.list("etcd.cors"),
        refuse_other_origins: true,
        host_whitelist: read_hosts(layer),
        auth: AuthSettings {
            token_ttl: layer.positive_duration("etcd.token_ttl")?,
            ..AuthSettings::default()
        },
        ..Settings::default()
    })
}

/// By default only the names of loopback reach the default address, and not that of a foreign web page.
fn read_hosts(layer: &Layer) -> Vec<String> {
    let listed = layer.list("etcd.host_whitelist");
    if !listed.is_empty() || !layer.text("addresses.etcd").trim().is_empty() {
        return listed;
    }
    let own =
        layer.text("client_addr").split_whitespace().map(|word| word.trim_matches(['[', ']']));
    let own = own.filter(|word| word.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback()));
    ["localhost", "127.0.0.1"].into_iter().chain(own).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn load(hcl: &str) -> Result<Option<Box<EtcdOptions>>, String> {
        let args = ["-dev", "-etcd-port=2379", "-hcl", hcl].map(str::to_owned);
        Config::load(&args).map(|config| config.etcd).map_err(|error| error.to_string())
    }

    #[test]
    fn the_port_is_off_or_on_loopback_with_the_defaults_of_etcd() {
        assert_eq!(Config::load(&["-dev".to_owned()]).unwrap().etcd, None);
        let options = load(r#"client_addr = "0.0.0.0" ca_file = "a""#).unwrap().unwrap();
        assert_eq!(options.addresses.resolve().unwrap()[0].to_string(), "127.0.0.1:2379");
        let host_whitelist = vec!["localhost".into(), "127.0.0.1".into()];
        let want = Settings {
            host_whitelist,
            enable_v2: true,
            refuse_other_origins: true,
            ..Settings::default()
        };
        assert_eq!((options.api, options.tls), (want, None));
    }

    #[test]
    fn mistakes_are_refused_by_name() {
        for (hcl, why) in [
            (r#"addresses { etcd = "unix://" }"#, "addresses.etcd: unix:// needs a path"),
            ("ports { http = 2379 }", "port 2379 of etcd is already configured for HTTP"),
            (r#"etcd { tls { ca_file = "a" } }"#, "etcd.tls needs cert_file"),
            (r#"etcd { history_time = "1h" history_revisions = 5 }"#, "exclude each other"),
            (r#"etcd { advertise_urls = ["a:1"] }"#, "is no URL"),
        ] {
            assert!(load(hcl).is_err_and(|error| error.contains(why)), "{hcl}: {:?}", load(hcl));
        }
    }
}
