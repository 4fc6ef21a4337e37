//! What an administrator sees and changes of the ingress.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::advice::NameView;
use super::ownership::Conflict;
use super::records::Settings;
use super::zone::{ZoneChange, ZoneView};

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
    /// What DNS needs for each host name.
    pub names: BTreeMap<String, NameView>,
    /// The zones that the leader may change.
    pub zones: BTreeMap<String, ZoneView>,
    /// The servers that are no entry hosts although that is the default, each with the reason.
    pub passed_over: BTreeMap<String, String>,
    /// False in the answer of an earlier release, which would drop the commands for zones and entry hosts.
    pub knows_zones: bool,
    /// The id by which other clusters name this one. It is empty before the first route.
    pub cluster: String,
    /// The address records that the leader has made; `None` in the answer of an earlier release.
    pub records: Option<Vec<RecordView>>,
}

/// An address record that the leader has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordView {
    /// The host name.
    pub name: String,
    /// The address.
    pub address: IpAddr,
    /// The host that had this address when the record was made. It is empty if that is not known.
    pub host: String,
    /// Whether the record is still needed.
    pub state: RecordState,
}

/// Whether an address record is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordState {
    /// Its name has a route, or is the target of the CNAME of one.
    InUse,
    /// Its name has none. The leader deletes it when its host leaves the cluster.
    NoRoute,
    /// The leader no longer keeps the addresses of its zone.
    Unmanaged,
}

/// A command for address records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordChange {
    /// Makes the leader compare a name with its zone now.
    Check(String),
    /// Gives the visitors of a name to this cluster.
    Take {
        /// The host name.
        name: String,
        /// Who gets them now, as the administrator has seen it.
        from: Conflict,
    },
    /// Deletes the records of these names, which have no routes. It only forgets [unmanaged](RecordState::Unmanaged) ones.
    Prune(BTreeSet<String>),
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
    /// See [`Settings::servers_are_entries`]. `true` also tries the servers again whose ports were taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub servers_are_entries: Option<bool>,
    /// A former entry host that stops serving now, although DNS may still lead to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// A command for zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<ZoneChange>,
    /// A command for address records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<RecordChange>,
}
