//! What an administrator sees and changes of the ingress.

use std::collections::BTreeSet;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::records::Settings;

/// The settings and all routes. It has no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IngressView {
    /// The settings.
    pub settings: Settings,
    /// The routes, by host name.
    pub routes: Vec<RouteView>,
    /// The hosts that have routes to serve.
    pub entry_hosts: BTreeSet<String>,
    /// What is wrong, each in a sentence.
    pub problems: Vec<String>,
}

/// A route with its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteView {
    /// The address for a browser.
    pub url: String,
    /// The project.
    pub project: String,
    /// The service.
    pub service: String,
    /// The port of its containers.
    pub port: u16,
    /// The URL to which it sends visitors, if it is a redirect.
    pub redirect: Option<String>,
    /// The entry hosts that serve it now.
    pub hosts: BTreeSet<String>,
    /// The state of its certificate, in words.
    pub certificate: String,
}

/// A command for the ingress. What is `None` stays as it is, and an empty text means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IngressChange {
    /// See [`Settings::image`].
    pub image: Option<String>,
    /// See [`Settings::directory`].
    pub directory: Option<String>,
    /// See [`Settings::root`].
    pub root: Option<String>,
    /// See [`Settings::email`].
    pub email: Option<String>,
    /// See [`Settings::probes`].
    pub probes: Option<bool>,
    /// See [`Settings::trusted_proxies`].
    pub trusted_proxies: Option<Vec<IpNet>>,
    /// See [`Settings::compression`].
    pub compression: Option<bool>,
    /// See [`Settings::access_log`].
    pub access_log: Option<bool>,
    /// A host name that gets a new certificate now.
    pub renew: Option<String>,
}
