//! `x-ingress`: the host names under which the entry hosts serve a service.
//!
//! Routes are in the service's record and not in its template, so a changed route replaces no container.
//!
//! A change takes effect at once. But if the same `up` replaces the replicas, the route keeps its old port and network until the
//! first new replica is ready. A service that is in no network of its own project is replaced when it gets its first route,
//! because it needs the alias `PROJECT-SERVICE`.
//!
//! A host name may be an international one. Certificate files may have a byte-order mark, CRLF or UTF-16, as saved on Windows. If
//! the routes of one name bring several certificates, the one that expires last is served.

use std::collections::BTreeSet;
use std::io::Read as _;

use fleet_types::ingress::{Bundle, Route, Tls, inspect, is_host, is_path};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::draft::{Draft, Result};
use super::route_options::{Item, text};

const KEY: &str = "x-ingress";
/// Maximum length of a file with a certificate, a key or users, in bytes.
const FILE_BYTES_MAX: u64 = 128 * 1024;
const TLS_FORMS: &str = "tls must be auto, off, or { cert_file, key_file }, where cert_secret and \
                         key_secret may name secrets in place of the files";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Own {
    cert_file: Option<String>,
    cert_secret: Option<String>,
    key_file: Option<String>,
    key_secret: Option<String>,
}

impl Draft<'_> {
    pub(super) fn add_ingress(&mut self) -> Result {
        let service = self.service;
        if service.deploy.as_ref().is_some_and(|deploy| deploy.extensions.contains_key(KEY)) {
            return Err(
                self.refuse("deploy.x-ingress", "x-ingress belongs beside deploy, not below it")
            );
        }
        let items: Vec<_> = match service.extensions.get(KEY).filter(|_| !self.is_one_off()) {
            None | Some(Value::Null) => return Ok(()),
            Some(Value::Array(list)) => {
                list.iter().enumerate().map(|(at, item)| (format!("{KEY}.{at}"), item)).collect()
            }
            Some(one) => vec![(KEY.to_owned(), one)],
        };
        for (key, item) in items {
            let route = self.route(&key, item)?;
            let place = |route: &Route| format!("{}{}", route.host, route.path);
            let others =
                self.whole.deployment.services.values().map(|definition| &definition.service);
            let all = others.chain([&self.record]).flat_map(|service| &service.routes);
            if all.map(place).any(|other| other == place(&route)) {
                return Err(self.refuse(&key, &format!("the project has {} twice", place(&route))));
            }
            self.record.routes.push(route);
        }
        Ok(())
    }

    fn route(&mut self, key: &str, item: &Value) -> Result<Route> {
        let forms = "x-ingress takes host names, or { host, path, port, tls, ... }";
        let item = match item {
            Value::String(host) => Item { host: host.clone(), ..Item::default() },
            Value::Object(_) => Item::deserialize(item)
                .map_err(|error| self.refuse(key, &format!("{forms}: {error}")))?,
            _ => return Err(self.refuse(key, forms)),
        };
        let Item { host, path, .. } = &item;
        let (star, name) = host.strip_prefix("*.").map_or(("", host.as_str()), |rest| ("*.", rest));
        let host = ascii_name(name).map(|name| format!("{star}{name}")).ok_or_else(|| {
            let why =
                "write one such as shop.example.com or *.example.com, without a scheme or a port";
            self.refuse(&format!("{key}.host"), &format!("{host:?} is no host name; {why}"))
        })?;
        let path = path.strip_suffix('/').unwrap_or(path).to_owned();
        if !is_path(&path) {
            let why = "write up to 4 segments of letters, digits and ._~-, such as /api/v1. It \
                       covers all paths below it";
            return Err(self.refuse(&format!("{key}.path"), &format!("{path:?} is no path; {why}")));
        }
        // A redirect doesn't use its port.
        let port = if item.redirect.is_some() {
            80
        } else {
            self.route_port(&format!("{key}.port"), item.port.as_ref())?
        };
        let tls = self.tls(&format!("{key}.tls"), &host, item.tls.clone())?;
        let (network, target) = self.target(key)?;
        let mut route = Route { host, path, network, target, port, tls, ..Route::default() };
        route.inherits_nothing =
            self.route_switch(&format!("{key}.inherit"), item.inherit.as_ref())? == Some(false);
        route.options = self.route_options(key, &item, &route)?;
        if !route.is_valid() {
            let why = format!("{} is no name for DNS; shorten it", route.target);
            return Err(self.refuse(key, &why));
        }
        Ok(route)
    }

    fn route_port(&self, key: &str, given: Option<&Value>) -> Result<u16> {
        if let Some(given) = given {
            let text = text(given);
            let port = text.parse().ok().filter(|port| *port != 0);
            return port.ok_or_else(|| self.refuse(key, &format!("{text:?} is no port")));
        }
        let published =
            self.service.ports.iter().filter(|port| matches!(&*port.protocol, "" | "tcp"));
        let exposed = self.service.expose.iter().map(|port| port.trim_end_matches("/tcp").parse());
        let mut ports: BTreeSet<u16> =
            published.map(|port| port.target).chain(exposed.flatten()).collect();
        if ports.is_empty() {
            ports.clone_from(&self.record.image.ports);
        }
        match Vec::from_iter(ports)[..] {
            [only] => Ok(only),
            ref several if several.contains(&80) => Ok(80),
            // The files are checked once before the images are known, and a dry run may lack one.
            [] if self.record.image.id.is_empty() => Ok(80),
            ref others => {
                let has =
                    if others.is_empty() { "no port".to_owned() } else { format!("{others:?}") };
                let why = format!(
                    "x-ingress needs a port, because the service exposes {has}; write \
                     {{ host: NAME, port: NUMBER }}"
                );
                Err(self.refuse(key, &why))
            }
        }
    }

    /// The network in which the proxy reaches the service, and the service's name there.
    fn target(&mut self, key: &str) -> Result<(String, String)> {
        let prefix = format!("{}_", self.project.name);
        let endpoints = &mut self.template.endpoints;
        if let Some(own) = endpoints
            .iter()
            .find(|endpoint| !endpoint.is_external && endpoint.network.starts_with(&prefix))
        {
            return Ok((own.network.clone(), format!("{}.{}", self.name, own.network)));
        }
        let Some(shared) = endpoints.first_mut().filter(|_| self.service.network_mode.is_empty())
        else {
            let why = "x-ingress needs a network; with network_mode: service:NAME, give it to that service";
            return Err(self.refuse(key, why));
        };
        // Another project in this network may have a service with the same name.
        let alias = format!("{}-{}", self.project.name, self.name);
        if let Some(Value::Array(aliases)) = shared.settings.get_mut("Aliases")
            && !aliases.iter().any(|known| *known == alias)
        {
            aliases.push(alias.clone().into());
        }
        if let Some(presence) = self.record.reach.networks.get_mut(&shared.network) {
            presence.names.insert(alias.clone());
        }
        Ok((shared.network.clone(), format!("{alias}.{}", shared.network)))
    }

    fn tls(&mut self, key: &str, host: &str, given: Option<Value>) -> Result<Tls> {
        let given = given.unwrap_or(Value::Bool(true));
        match text(&given).as_str() {
            "auto" | "true" => return Ok(Tls::Acme),
            "off" | "false" => return Ok(Tls::Off),
            _ => {}
        }
        let own = Own::deserialize(&given).ok().filter(|_| given.is_object());
        let Own { cert_file, cert_secret, key_file, key_secret } =
            own.ok_or_else(|| self.refuse(key, TLS_FORMS))?;
        let chain = self.pem(key, cert_file, cert_secret)?;
        let bundle = Bundle { chain, key: self.pem(key, key_file, key_secret)? };
        let facts = inspect(&bundle, host).map_err(|error| self.refuse(key, &error.to_string()))?;
        if facts.not_after < base::time::wall_seconds() {
            self.warn(key, &format!("the certificate of {host} has ended"));
        }
        let id = hex::encode(Sha256::digest(&bundle.chain));
        self.whole.deployment.certificates.insert(id.clone(), bundle);
        Ok(Tls::Own { id, not_after: facts.not_after })
    }

    /// Reads a file or a secret.
    fn pem(&self, key: &str, file: Option<String>, secret: Option<String>) -> Result<String> {
        let bytes = match (file, secret) {
            (Some(file), None) => self.route_file(key, &file)?,
            (None, Some(name)) => self.route_secret(key, &name)?,
            _ => return Err(self.refuse(key, TLS_FORMS)),
        };
        Ok(base::encoding::decode_pem(&bytes))
    }

    pub(super) fn route_secret(&self, key: &str, name: &str) -> Result<Vec<u8>> {
        let missing = |what: &str| self.refuse(key, &format!("the secret {name} {what}"));
        let secret = self.project.secrets.get(name).ok_or_else(|| missing("doesn't exist"))?;
        if !secret.file.is_empty() {
            return self.route_file(key, &secret.file);
        }
        self.note_variable(&secret.environment);
        let value = self.project.environment.get(&secret.environment).cloned();
        value
            .map(String::into_bytes)
            .ok_or_else(|| missing("needs a file, or a variable that is set"))
    }

    fn route_file(&self, key: &str, file: &str) -> Result<Vec<u8>> {
        let (path, mut bytes) = (self.project.working_dir.join(file), Vec::new());
        let read = std::fs::File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        match read {
            Ok(length) if length as u64 <= FILE_BYTES_MAX => Ok(bytes),
            Ok(_) => Err(self.refuse(key, &format!("{file} may have {FILE_BYTES_MAX} bytes"))),
            Err(error) => Err(self.refuse(key, &format!("{file} can't be read: {error}"))),
        }
    }
}

/// A host name as DNS has it: in lower case, and an international one in Punycode.
fn ascii_name(text: &str) -> Option<String> {
    let is_plain =
        |sign: char| !sign.is_ascii() || sign.is_ascii_alphanumeric() || matches!(sign, '.' | '-');
    let text =
        Some(text.strip_suffix('.').unwrap_or(text)).filter(|name| name.chars().all(is_plain))?;
    let url = reqwest::Url::parse(&format!("http://{text}/")).ok()?;
    url.domain().filter(|name| is_host(name)).map(str::to_owned)
}
