//! Decides which health check a container asks for with `SERVICE_CHECK_…` (pure).
//!
//! An image brings its own variables and labels, so these settings are untrusted input. The agent
//! runs the check as root, and shows its output to everybody. Therefore the settings choose only
//! what is asked, and never whom: the address and the port always are those of the container.

use serde_json::{Map, Value, json};
use thiserror::Error;

use crate::model::host_port;

use super::container::{Container, ContainerPort};
use super::place::Place;
use super::settings::Settings;

/// How often a check runs if the container sets no interval. Source: Registrator.
const INTERVAL: &str = "10s";

/// Why a check might reach something other than its container. The texts don't repeat the setting,
/// because everybody can read them.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(super) enum Refused {
    #[error("SERVICE_CHECK_{0} must be a path that begins with /")]
    NoPath(&'static str),
    #[error(
        "this check connects with TCP, but port {0} is not published for TCP. Choose the port to \
         check, as in SERVICE_80_CHECK_HTTP"
    )]
    NoTcp(ContainerPort),
}

/// The port of a container that is checked.
pub(super) struct Target<'a> {
    pub(super) container: &'a Container,
    pub(super) inside: &'a ContainerPort,
    pub(super) place: &'a Place,
    /// The address at which the agent reaches `place`.
    pub(super) host: &'a str,
}

impl Target<'_> {
    /// The definition of the check, as the agent's API takes it, but without an id.
    pub(super) fn check(&self, settings: &Settings) -> Result<Option<Map<String, Value>>, Refused> {
        let get = |name: &str| settings.get(&format!("check_{name}"));
        let mut check = Map::new();
        let mut set = |name: &str, value: Value| drop(check.insert(name.to_owned(), value));
        if let Some(path) = get("http") {
            set("HTTP", json!(self.url("HTTP", path)?));
            set("Method", json!(get("http_method").unwrap_or_default()));
        } else if let Some(path) = get("https") {
            set("HTTP", json!(self.url("HTTPS", path)?));
            set("Method", json!(get("https_method").unwrap_or_default()));
        } else if let Some(command) = get("cmd") {
            set("DockerContainerID", json!(self.container.id));
            set("Args", json!(["sh", "-c", command]));
        } else if let Some(script) = get("script") {
            let port = self.place.port.to_string();
            let script = script.replace("$SERVICE_IP", self.host).replace("$SERVICE_PORT", &port);
            set("Args", json!(["sh", "-c", script]));
        } else if let Some(ttl) = get("ttl") {
            set("TTL", json!(ttl));
        } else if get("tcp").is_some() {
            set("TCP", json!(self.tcp_address()?));
        } else if get("grpc").is_some() {
            set("GRPC", json!(self.tcp_address()?));
            set("GRPCUseTLS", json!(get("grpc_use_tls").is_some()));
        } else {
            return Ok(None);
        }
        if !check.contains_key("TTL") {
            check.insert("Interval".to_owned(), json!(get("interval").unwrap_or(INTERVAL)));
        }
        for (name, field) in [
            ("timeout", "Timeout"),
            ("initial_status", "Status"),
            ("deregister_after", "DeregisterCriticalServiceAfter"),
        ] {
            check.extend(get(name).map(|value| (field.to_owned(), json!(value))));
        }
        if get("tls_skip_verify").is_some() {
            check.insert("TLSSkipVerify".to_owned(), json!(true));
        }
        Ok(Some(check))
    }

    /// Any other beginning of the path would become a part of the address: `@host/` or `0/`.
    fn url(&self, scheme: &'static str, path: &str) -> Result<String, Refused> {
        if !path.starts_with('/') {
            return Err(Refused::NoPath(scheme));
        }
        Ok(format!("{}://{}{path}", scheme.to_ascii_lowercase(), self.tcp_address()?))
    }

    /// Where a connection reaches the container. If the host's port is published for UDP, the port of
    /// TCP with this number may belong to any other program.
    fn tcp_address(&self) -> Result<String, Refused> {
        let Place { address, port, namespace, .. } = self.place;
        if self.inside.protocol == "tcp" || namespace.is_some() {
            return Ok(host_port(self.host, *port));
        }
        let twin = ContainerPort { number: self.inside.number, protocol: "tcp".to_owned() };
        let mut published = self.container.ports.get(&twin).into_iter().flatten();
        match published.find(|published| published.address == *address) {
            Some(published) => Ok(host_port(self.host, published.port)),
            None => Err(Refused::NoTcp(self.inside.clone())),
        }
    }
}
