//! The variables from which the official image and those of Bitnami and Confluent write `zoo.cfg`.
//!
//! They count only without a file. With one, the image's script has read them already.

use std::collections::BTreeMap;

use super::error::ConfigError;
use super::properties::read_text;
use super::table::key_like;
use super::values::Values;

pub(super) const PROMETHEUS: &str =
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
/// Bitnami's image needs this variable, and it is often copied to the others.
const ANONYMOUS: &str = "ALLOW_ANONYMOUS_LOGIN";

/// What the variables say besides keys.
#[derive(Default)]
pub(super) struct Extras {
    /// This takes the place of the file `myid`.
    pub(super) id: Option<u64>,
    /// This takes the place of a JAAS file.
    pub(super) logins: Option<String>,
    pub(super) unknown: Vec<String>,
}

struct Image {
    /// The variables by which it is recognized, unless an earlier image is.
    marks: &'static [&'static str],
    prefix: &'static str,
    defaults: &'static str,
}

const IMAGES: [Image; 3] = [
    Image {
        marks: &["ZOOKEEPER_CLIENT_PORT", "ZOOKEEPER_SECURE_CLIENT_PORT"],
        prefix: "ZOOKEEPER_",
        defaults: "dataDir=/var/lib/zookeeper/data dataLogDir=/var/lib/zookeeper/log admin.enableServer=true",
    },
    Image {
        marks: &["ZOO_SERVER_ID", "ZOO_ENABLE_AUTH", "ZOO_PORT_NUMBER", ANONYMOUS],
        prefix: "ZOO_",
        defaults: "dataDir=/bitnami/zookeeper/data clientPort=2181 tickTime=2000 syncLimit=5 admin.enableServer=true \
            4lw.commands.whitelist=srvr,mntr",
    },
    Image {
        marks: &["ZOO_MY_ID", "ZOO_SERVERS", "ZOO_DATA_DIR", "ZOO_TICK_TIME"],
        prefix: "ZOO_",
        defaults: "dataDir=/data dataLogDir=/datalog tickTime=2000 syncLimit=2 admin.enableServer=true",
    },
];

/// The variables whose names differ from their keys, without the image's prefix.
const RENAMED: [(&str, &str); 19] = [
    ("PORT", "clientPort"),
    ("PORT_NUMBER", "clientPort"),
    ("ADMINSERVER_ENABLED", "admin.enableServer"),
    ("ENABLE_ADMIN_SERVER", "admin.enableServer"),
    ("ADMIN_SERVER_PORT_NUMBER", "admin.serverPort"),
    ("PROMETHEUS_METRICS_PORT_NUMBER", "metricsProvider.httpPort"),
    ("LISTEN_ALLIPS_ENABLED", "quorumListenOnAllIPs"),
    ("LOG_LEVEL", "root.logger"),
    ("LOG4J_PROP", "root.logger"),
    ("LOG4J_ROOT_LOGLEVEL", "root.logger"),
    ("ENABLE_QUORUM_AUTH", "quorum.auth.enableSasl"),
    ("TLS_QUORUM_ENABLE", "sslQuorum"),
    ("TLS_CLIENT_AUTH", "ssl.clientAuth"),
    ("TLS_CLIENT_KEYSTORE_FILE", "ssl.keyStore.location"),
    ("TLS_CLIENT_KEYSTORE_PASSWORD", "ssl.keyStore.password"),
    ("TLS_CLIENT_TRUSTSTORE_FILE", "ssl.trustStore.location"),
    ("TLS_CLIENT_TRUSTSTORE_PASSWORD", "ssl.trustStore.password"),
    ("TLS_QUORUM_KEYSTORE_FILE", "ssl.quorum.keyStore.location"),
    ("TLS_QUORUM_TRUSTSTORE_FILE", "ssl.quorum.trustStore.location"),
];

/// Files of variables for Docker keep their quotes.
pub(super) fn unquoted(text: &str) -> &str {
    let within =
        |quote| text.strip_prefix(quote)?.strip_suffix(quote).filter(|rest| !rest.contains(quote));
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

pub(super) fn read(
    variables: &BTreeMap<String, String>,
    values: &mut Values,
) -> Result<(), ConfigError> {
    let mut variables = with_files(variables)?;
    if variables.contains_key("ZOO_MY_ID") {
        variables.remove(ANONYMOUS);
    }
    let image =
        IMAGES.iter().find(|image| image.marks.iter().any(|name| variables.contains_key(*name)));
    let Image { prefix, defaults, .. } = image.ok_or(ConfigError::Usage)?;
    let named = variables
        .iter()
        .filter_map(|(name, text)| Some((name.strip_prefix(prefix)?, unquoted(text))));
    // Kubernetes sets such variables for a service with the name `zookeeper`.
    let mut named: BTreeMap<&str, &str> =
        named.filter(|(_, text)| !text.is_empty() && !text.starts_with("tcp://")).collect();
    for (key, text) in pairs(defaults) {
        values.set_default(key, text, "the image's default");
    }
    let extra = named.remove("CFG_EXTRA").unwrap_or_default();
    read_servers(&mut named, prefix, values)?;
    read_switches(&mut named, values)?;
    for (name, text) in named {
        let variable = [prefix, name].concat();
        let renamed =
            RENAMED.iter().find(|(known, _)| *known == name).map(|(_, key)| (*key).to_owned());
        let plain = name.trim_start_matches("CFG_").replacen("TLS_QUORUM_", "SSL_QUORUM_", 1);
        let Some(key) = renamed.or_else(|| key_like(&plain)) else {
            values.extras.unknown.push(variable);
            continue;
        };
        // Bitnami's switches are `yes` and `no`.
        let text = match text {
            "yes" if name.contains("ENABLE") => "true",
            "no" if name.contains("ENABLE") => "false",
            other => other,
        };
        values.set(&key, text, &variable);
    }
    pairs(extra).for_each(|(key, text)| values.set(key, text, "ZOO_CFG_EXTRA"));
    Ok(())
}

/// In Bitnami's image, `NAME_FILE` names a file with the value of `NAME`.
fn with_files(
    variables: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mut all = variables.clone();
    for (name, path) in
        variables.iter().filter(|(name, path)| name.starts_with("ZOO_") && !path.is_empty())
    {
        let is_path = |name: &&str| {
            ["STORE", "CONF", "CONFIG", "LOG", "PID"].iter().any(|end| name.ends_with(end))
        };
        if let Some(plain) = name.strip_suffix("_FILE").filter(|plain| !is_path(plain)) {
            all.remove(name);
            all.insert(plain.to_owned(), read_text(path.as_ref())?.trim_end().to_owned());
        }
    }
    Ok(all)
}

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split_whitespace().map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// The official image has whole lines. The others have addresses, whose ids count from 1 or follow `::`.
fn read_servers(
    named: &mut BTreeMap<&str, &str>,
    prefix: &str,
    values: &mut Values,
) -> Result<(), ConfigError> {
    values.extras.id = (prefix == "ZOO_").then_some(1);
    for name in ["MY_ID", "SERVER_ID"] {
        if let Some(text) = named.remove(name) {
            let invalid = |_| values.invalid(&[prefix, name].concat(), "expected a number");
            values.extras.id = Some(text.trim().parse().map_err(invalid)?);
        }
    }
    let origin = [prefix, "SERVERS"].concat();
    let servers = named.remove("SERVERS").unwrap_or_default();
    if prefix == "ZOO_" && !servers.contains(';') {
        values.set_default("clientPort", "2181", "the image's default");
    }
    if servers.contains('=') {
        pairs(servers).for_each(|(key, text)| values.set(key, text, &origin));
        return Ok(());
    }
    for (position, item) in
        (1_u64..).zip(servers.split([',', ';', ' ', '\n']).filter(|item| !item.is_empty()))
    {
        let numbered = item.rsplit_once("::").and_then(|(line, id)| Some((line, id.parse().ok()?)));
        let (line, id) = numbered.unwrap_or((item, position));
        values.set(&format!("server.{id}"), line, &origin);
    }
    Ok(())
}

/// Bitnami's variables that count only together.
fn read_switches(named: &mut BTreeMap<&str, &str>, values: &mut Values) -> Result<(), ConfigError> {
    let is_on =
        |text: &str| ["yes", "true", "1"].iter().any(|word| word.eq_ignore_ascii_case(text));
    if named.remove("ENABLE_PROMETHEUS_METRICS").is_some_and(is_on) {
        values.set("metricsProvider.className", PROMETHEUS, "ZOO_ENABLE_PROMETHEUS_METRICS");
    }
    let port = named.remove("TLS_PORT_NUMBER").unwrap_or("3181");
    if named.remove("TLS_CLIENT_ENABLE").is_some_and(is_on) {
        values.set("secureClientPort", port, "ZOO_TLS_PORT_NUMBER");
    }
    if !named.remove("ENABLE_AUTH").is_some_and(is_on) {
        return Ok(());
    }
    let [users, passwords] = ["SERVER_USERS", "SERVER_PASSWORDS"].map(|name| {
        let items = named.remove(name).unwrap_or_default().split([',', ';', ' ']);
        items.filter(|item| !item.is_empty()).collect::<Vec<_>>()
    });
    if users.len() != passwords.len() || users.is_empty() {
        return Err(
            values.invalid("ZOO_SERVER_PASSWORDS", "expected one for each of ZOO_SERVER_USERS")
        );
    }
    let logins =
        users.iter().zip(passwords).map(|(user, password)| format!("user_{user}={password:?}"));
    let logins = logins.collect::<Vec<_>>().join(" ");
    values.extras.logins = Some(format!(
        "Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required {logins}; }};"
    ));
    Ok(())
}
