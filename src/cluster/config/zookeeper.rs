//! The options of ZooKeeper's API: `ports.zookeeper`, `addresses.zookeeper` and the section `zookeeper`.
//!
//! Like etcd's port, this one takes neither an outward `client_addr` nor `tls.defaults`.

use std::time::Duration;

use zookeeper_api::{AuthOptions, Options, WordOptions};
use zookeeper_tree::Policy;

use super::layer::{ConfigError, Layer};
use super::listen::{AddressList, read_private_list, read_protocol_port};
use super::tls::read_port_tls;

const ADDRESSES_KEY: &str = "addresses.zookeeper";
/// The words that name no path, session or client, and change nothing.
const HARMLESS_WORDS: [&str; 5] = ["ruok", "mntr", "isro", "conf", "envi"];

/// How a server serves ZooKeeper's API.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ZooKeeperOptions {
    /// Where it is served.
    pub addresses: AddressList,
    /// `None` if the port has no TLS.
    pub tls: Option<tls::Settings>,
    /// Whether clients need no user and no certificate, also if the cluster requires tokens.
    pub allow_anonymous: bool,
    /// The options of the API itself.
    pub api: Options,
}

/// `None` if the port is off.
pub(super) fn read_zookeeper(
    layer: &Layer,
    warnings: &mut Vec<String>,
) -> Result<Option<Box<ZooKeeperOptions>>, ConfigError> {
    let Some(port) = read_protocol_port(layer, "zookeeper", warnings) else { return Ok(None) };
    Ok(Some(Box::new(ZooKeeperOptions {
        addresses: read_private_list(layer, ADDRESSES_KEY, port, warnings)?,
        tls: read_port_tls(layer, "zookeeper.tls", warnings)?,
        allow_anonymous: layer.switch("zookeeper.allow_anonymous"),
        api: read_api(layer)?,
    })))
}

fn read_api(layer: &Layer) -> Result<Options, ConfigError> {
    let shortest = milliseconds(layer, "zookeeper.min_session_timeout")?;
    let longest = milliseconds(layer, "zookeeper.max_session_timeout")?;
    if shortest > longest {
        return Err(ConfigError::new(
            "zookeeper.min_session_timeout is above zookeeper.max_session_timeout",
        ));
    }
    Ok(Options {
        session_timeout_min: Duration::from_millis(shortest.into()),
        session_timeout_max: Duration::from_millis(longest.into()),
        frame_bytes_max: layer.count("zookeeper.max_request_bytes"),
        connections_max: layer.count("zookeeper.max_connections"),
        connections_per_address_max: layer.count("zookeeper.max_connections_per_client"),
        watches_max: layer.count("zookeeper.max_watches"),
        policy: Policy {
            quota_bytes: layer.count_or("zookeeper.quota_bytes", 0),
            enforce_quotas: layer.switch("zookeeper.enforce_quotas"),
            container_delay_ms: milliseconds(layer, "zookeeper.container_delay")?,
        },
        auth: read_auth(layer)?,
        words: WordOptions { allowed: read_words(layer)?, ..WordOptions::default() },
        ..Options::default()
    })
}

/// The protocol has signed milliseconds of 32 bits.
fn milliseconds(layer: &Layer, key: &str) -> Result<u32, ConfigError> {
    match i32::try_from(layer.duration(key).as_millis()) {
        Ok(count @ 1..) => Ok(count.unsigned_abs()),
        _ => Err(ConfigError::new(format!("{key} must be between 1ms and 596h"))),
    }
}

fn read_auth(layer: &Layer) -> Result<AuthOptions, ConfigError> {
    let text = |key| Some(layer.text(key).to_owned()).filter(|text| !text.is_empty());
    let (users, requires_sasl) =
        (layer.map("zookeeper.sasl_users"), layer.switch("zookeeper.require_sasl"));
    if requires_sasl && users.is_empty() {
        return Err(ConfigError::new("zookeeper.require_sasl needs zookeeper.sasl_users"));
    }
    let options = AuthOptions {
        super_digest: text("zookeeper.super_digest"),
        x509_super_user: text("zookeeper.x509_super_user"),
        sasl_users: users.into_iter().collect(),
        sasl_super_users: layer.list("zookeeper.sasl_super_users"),
        required_schemes: Vec::from_iter(requires_sasl.then(|| "sasl".to_owned())),
        ..AuthOptions::default()
    };
    options.validate().map_err(|why| ConfigError::new(format!("zookeeper: {why}")))?;
    Ok(options)
}

/// The words need no login, so by default only loopback has all of them.
fn read_words(layer: &Layer) -> Result<Vec<String>, ConfigError> {
    let key = "zookeeper.words";
    if layer.get(key).is_none() {
        let is_local = layer.text(ADDRESSES_KEY).trim().is_empty();
        return Ok(if is_local {
            vec!["*".to_owned()]
        } else {
            HARMLESS_WORDS.map(str::to_owned).into()
        });
    }
    let words = layer.list(key);
    match words.iter().find(|word| !WordOptions::ALL.contains(&word.as_str()) && *word != "*") {
        Some(wrong) => Err(ConfigError::new(format!("{key}: {wrong:?} is no four-letter word"))),
        None => Ok(words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn load(hcl: &str) -> Result<Box<ZooKeeperOptions>, String> {
        let args = ["-dev", "-zookeeper-port=2181", "-hcl", hcl].map(str::to_owned);
        Config::load(&args)
            .map(|config| config.zookeeper.unwrap())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_port_is_off_or_on_loopback_with_the_defaults_of_the_api() {
        assert_eq!(Config::load(&["-dev".to_owned()]).unwrap().zookeeper, None);
        let options = load(r#"client_addr = "0.0.0.0" ca_file = "a""#).unwrap();
        assert_eq!(options.addresses.resolve().unwrap()[0].to_string(), "127.0.0.1:2181");
        assert_eq!((options.api, options.tls), (Options::default(), None));
        assert!(load("zookeeper { words = [] }").unwrap().api.words.allowed.is_empty());
    }

    #[test]
    fn options_without_their_port_are_named() {
        let warnings =
            |hcl: &str| Config::load(&["-dev", "-hcl", hcl].map(str::to_owned)).unwrap().warnings;
        let hcl = r#"zookeeper { quota_bytes = 9 } addresses { etcd = "127.0.0.1" }"#;
        for expected in [
            "zookeeper.quota_bytes has no effect without ports.zookeeper",
            "addresses.etcd has no effect without ports.etcd",
        ] {
            assert!(warnings(hcl).contains(&expected.to_owned()), "{:?}", warnings(hcl));
        }
        let with_ports = format!("{hcl} ports {{ etcd = 2379, zookeeper = 2181 }}");
        assert_eq!(warnings(&with_ports), warnings("ports { etcd = -1 }"));
    }

    #[test]
    fn mistakes_are_refused_by_name() {
        for (hcl, why) in [
            (
                r#"addresses { zookeeper = "unix:///a" }"#,
                "addresses.zookeeper cannot be a unix socket",
            ),
            ("ports { etcd = 2181 }", "port 2181 of zookeeper is already configured for etcd"),
            (r#"zookeeper { tls { ca_file = "a" } }"#, "zookeeper.tls needs cert_file"),
            (r#"zookeeper { min_session_timeout = "1m" }"#, "is above"),
            (r#"zookeeper { max_session_timeout = "600h" }"#, "must be between"),
            ("zookeeper { require_sasl = true }", "needs zookeeper.sasl_users"),
            (r#"zookeeper { words = ["ruok,mntr"] }"#, "is no four-letter word"),
        ] {
            assert!(load(hcl).is_err_and(|error| error.contains(why)), "{hcl}: {:?}", load(hcl));
        }
    }
}
