//! Decides which health check a container asks for with `SERVICE_CHECK_…` (pure).
//!
//! An image brings its own variables and labels, so these settings are untrusted input. The agent
//! runs the check as root, and shows its output to everybody. Therefore the settings choose only
//! what is asked, and never whom: the address and the port always are those of the container.
//!
//! With `--network host`, each exposed port counts as the container's own, except the port of the agent's HTTP API. A
//! path that doesn't begin with `/` makes the check critical, with the reason as its output.
//!
//! A port gets one such check. If several are set, the first of `HTTP`, `HTTPS`, `CMD`, `SCRIPT`, `TTL`, `TCP` and `GRPC` applies.

use base::go_format::{GoError, parse_duration_nanos};
use base::model::host_port;
use definitions::{CheckDraft, CheckNumbers};
use thiserror::Error;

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

/// The durations that the settings give to the check `draft`.
pub(super) fn numbers(settings: &Settings, draft: &CheckDraft) -> Result<CheckNumbers, GoError> {
    let duration = |name: &str, default: &str| {
        parse_duration_nanos(settings.get(&format!("check_{name}")).unwrap_or(default))
    };
    let (definition, how) = (&draft.spec.check.definition, &draft.spec.how);
    let has_target = [&definition.http, &definition.tcp, &how.grpc].iter().any(|it| !it.is_empty());
    let runs = has_target || !how.args.is_empty();
    Ok(CheckNumbers {
        interval: if runs { duration("interval", INTERVAL)? } else { 0 },
        timeout: duration("timeout", "0")?,
        ttl: if runs { 0 } else { duration("ttl", "0")? },
        deregister_after: duration("deregister_after", "0")?,
        output_max: 0,
    })
}

impl Target<'_> {
    /// What the check does. It has no id and no numbers yet.
    pub(super) fn check(&self, settings: &Settings) -> Result<Option<CheckDraft>, Refused> {
        let get = |name: &str| settings.get(&format!("check_{name}"));
        let text = |name: &str| get(name).unwrap_or_default().to_owned();
        let in_shell = |command: &str| ["sh", "-c", command].map(str::to_owned).into();
        let mut draft = CheckDraft { status: text("initial_status"), ..CheckDraft::default() };
        let (definition, how) = (&mut draft.spec.check.definition, &mut draft.spec.how);
        if let Some(path) = get("http") {
            (definition.http, definition.method) = (self.url("HTTP", path)?, text("http_method"));
        } else if let Some(path) = get("https") {
            (definition.http, definition.method) = (self.url("HTTPS", path)?, text("https_method"));
        } else if let Some(command) = get("cmd") {
            (how.container, how.args) = (self.container.id.clone(), in_shell(command));
        } else if let Some(script) = get("script") {
            let port = self.place.port.to_string();
            let script = script.replace("$SERVICE_IP", self.host).replace("$SERVICE_PORT", &port);
            how.args = in_shell(&script);
        } else if get("ttl").is_some() {
            // The container reports by itself.
        } else if get("tcp").is_some() {
            definition.tcp = self.tcp_address()?;
        } else if get("grpc").is_some() {
            (how.grpc, how.tls) = (self.tcp_address()?, get("grpc_use_tls").is_some());
        } else {
            return Ok(None);
        }
        definition.tls_skip_verify = get("tls_skip_verify").is_some();
        Ok(Some(draft))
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
