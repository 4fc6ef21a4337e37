//! The keys of an item of `x-ingress`, and the options among them.

use std::collections::BTreeMap;

use fleet_types::ingress::{
    Headers, OptionError, Route, RouteOptions, ServiceTls, Tls, Users, parse_range,
};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::draft::{Draft, Result};

/// An item of the list in its long form. A variable makes a text of a number or a switch.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Item {
    pub host: String,
    #[serde(default)]
    pub path: String,
    pub port: Option<Value>,
    pub tls: Option<Value>,
    pub redirect: Option<String>,
    #[serde(default, deserialize_with = "present")]
    pub basic_auth: Option<Value>,
    #[serde(default, deserialize_with = "present")]
    pub allow: Option<Value>,
    pub inherit: Option<Value>,
    pub sticky: Option<Value>,
    pub compress: Option<Value>,
    #[serde(default)]
    pub headers: BTreeMap<String, Value>,
    #[serde(default)]
    pub request_headers: BTreeMap<String, Value>,
    #[serde(default, deserialize_with = "present")]
    pub forward_auth: Option<Value>,
    pub strip_path: Option<Value>,
    pub scheme: Option<String>,
    pub verify: Option<Value>,
    pub ca_secret: Option<String>,
    pub server_name: Option<String>,
}

/// Keeps a key without a value, which must not leave a route open.
fn present<'de, D: Deserializer<'de>>(value: D) -> std::result::Result<Option<Value>, D::Error> {
    Value::deserialize(value).map(Some)
}

/// A scalar as the user has written it.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl Draft<'_> {
    pub(super) fn route_options(
        &mut self,
        key: &str,
        item: &Item,
        route: &Route,
    ) -> Result<RouteOptions> {
        let at = |name: &str| format!("{key}.{name}");
        let users = item.basic_auth.as_ref().map(|name| self.route_users(&at("basic_auth"), name));
        let login =
            item.forward_auth.as_ref().map(|own| self.forward_auth(&at("forward_auth"), own));
        let refuse = |error: OptionError| self.refuse(key, &error.to_string());
        let options = RouteOptions {
            redirect: self.redirect(&at("redirect"), item, route)?,
            users: None,
            new_users: users.transpose()?,
            allow: item.allow.as_ref().map_or(Ok(Vec::new()), ranges).map_err(refuse)?,
            is_sticky: self.route_switch(&at("sticky"), item.sticky.as_ref())? == Some(true),
            compress: self.route_switch(&at("compress"), item.compress.as_ref())?,
            headers: headers(&item.headers).map_err(refuse)?,
            request_headers: headers(&item.request_headers).map_err(refuse)?,
            forward_auth: login.transpose()?,
            strips_path: self.route_switch(&at("strip_path"), item.strip_path.as_ref())?
                == Some(true),
            service_tls: self.service_tls(key, item)?,
        };
        options.check().map_err(refuse)?;
        if options.strips_path && route.path.is_empty() {
            return Err(self.refuse(&at("strip_path"), "the route has no path to strip"));
        }
        if options.new_users.is_some() && route.tls == Tls::Off {
            self.warn(
                &at("basic_auth"),
                "with tls: off, passwords reach the entry host unencrypted",
            );
        }
        Ok(options)
    }

    fn service_tls(&self, key: &str, item: &Item) -> Result<Option<ServiceTls>> {
        let at = |name: &str| format!("{key}.{name}");
        let verifies = self.route_switch(&at("verify"), item.verify.as_ref())?;
        match item.scheme.as_deref().map(str::to_ascii_lowercase).as_deref() {
            Some("https") => {}
            None | Some("http")
                if verifies.is_none() && item.ca_secret.is_none() && item.server_name.is_none() =>
            {
                return Ok(None);
            }
            None | Some("http") => {
                return Err(
                    self.refuse(key, "verify, ca_secret and server_name need scheme: https")
                );
            }
            Some(_) => return Err(self.refuse(&at("scheme"), "write http or https")),
        }

        let skips_verification = verifies == Some(false);
        if skips_verification && item.ca_secret.is_some() {
            return Err(self.refuse(&at("ca_secret"), "verify: false would not use it"));
        }
        let secret = item.ca_secret.as_ref().map(|name| self.route_secret(&at("ca_secret"), name));
        Ok(Some(ServiceTls {
            server_name: item.server_name.clone().unwrap_or_else(|| self.name.to_owned()),
            skips_verification,
            authorities: secret.transpose()?.map(|bytes| base::encoding::decode_pem(&bytes)),
        }))
    }

    pub(super) fn route_switch(&self, key: &str, given: Option<&Value>) -> Result<Option<bool>> {
        match given.map(text).as_deref() {
            None => Ok(None),
            Some("true" | "on" | "yes") => Ok(Some(true)),
            Some("false" | "off" | "no") => Ok(Some(false)),
            Some(_) => Err(self.refuse(key, "write true or false")),
        }
    }

    fn redirect(&self, key: &str, item: &Item, route: &Route) -> Result<Option<String>> {
        let Some(given) = &item.redirect else { return Ok(None) };
        let concerns_service = item.port.is_some()
            || item.sticky.is_some()
            || item.strip_path.is_some()
            || item.scheme.is_some()
            || !item.request_headers.is_empty();
        if concerns_service {
            let why = "a redirect reaches no container, so it takes no port, sticky, strip_path, scheme \
                       or request_headers";
            return Err(self.refuse(key, why));
        }
        let whole = if given.contains("://") {
            given.clone()
        } else {
            format!("{}://{given}", route.scheme())
        };
        let url = reqwest::Url::parse(&whole).ok().filter(|_| !given.starts_with('/'));
        let url = url.ok_or_else(|| self.refuse(key, &OptionError::Redirect.to_string()))?;
        let next = format!("{}{}/", url.path().trim_end_matches('/'), route.path);
        let is_here = url.domain() == Some(&route.host) && url.port().is_none();
        if is_here && next.starts_with(&format!("{}/", route.path)) {
            return Err(self.refuse(key, "the redirect leads back to its own route"));
        }
        Ok(Some(url.as_str().trim_end_matches('/').to_owned()))
    }

    /// Reads the users in a secret.
    fn route_users(&self, key: &str, name: &Value) -> Result<Users> {
        // The refusal doesn't repeat the value, which may be a password.
        let Some(name) = name.as_str().filter(|name| self.project.secrets.contains_key(*name))
        else {
            return Err(self.refuse(key, "basic_auth takes the name of an entry in secrets"));
        };
        let refuse = |why: String| self.refuse(key, &format!("in the secret {name}, {why}"));
        let text = base::encoding::decode_text(self.route_secret(key, name)?);
        let text = text.map_err(|error| refuse(error.to_string()))?;
        Users::parse(&text).map_err(|error| refuse(error.to_string()))
    }
}

/// Reads a list of ranges, or a text with several. An empty one is refused, because it would allow everybody.
fn ranges(given: &Value) -> std::result::Result<Vec<ipnet::IpNet>, OptionError> {
    let items = given.as_array().map_or(std::slice::from_ref(given), Vec::as_slice);
    let all = items.iter().map(text).collect::<Vec<_>>().join(",");
    all.split(',').map(str::trim).map(parse_range).collect()
}

fn headers(given: &BTreeMap<String, Value>) -> std::result::Result<Headers, OptionError> {
    let header = |(name, value): (&String, &Value)| match value {
        Value::Null => Ok((name.clone(), None)),
        Value::Array(_) | Value::Object(_) => Err(OptionError::HeaderValue(name.clone())),
        _ => Ok((name.clone(), Some(text(value).trim().to_owned()))),
    };
    given.iter().map(header).collect()
}
