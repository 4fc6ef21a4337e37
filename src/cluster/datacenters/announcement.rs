//! What linked datacenters announce to each other, as JSON. All of it is untrusted.
//!
//! A [`Directory`] says what exists. It rarely changes and is stored, so that a datacenter that is down stays
//! listed. [`Reachability`] says what works at the moment. It stays in memory, so that routing needs no quorum.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use base::model::Member;
use serde::{Deserialize, Serialize};

use crate::limits::{
    ANNOUNCEMENT_BYTES_MAX, DATACENTERS_MAX, HOPS_MAX, NAME_BYTES_MAX, REQUEST_TIME_MAX,
    SERVERS_MAX,
};

/// Maximum number of tags of a server.
const TAGS_MAX: usize = 64;

/// One message, with the parts that have changed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Announcement {
    pub(crate) directory: Option<Directory>,
    pub(crate) reachability: Option<Reachability>,
}

/// The servers of the sender, and the other datacenters that it knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Directory {
    pub(crate) servers: Vec<Member>,
    pub(crate) sites: BTreeMap<String, Site>,
}

/// Another datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Site {
    pub(crate) key: String,
    /// The datacenters in between, the nearest first.
    pub(crate) via: Vec<String>,
    /// Whether all links on the way were made by `join -wan`.
    pub(crate) is_joined: bool,
    pub(crate) servers: Vec<Member>,
}

/// What the sending server reaches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reachability {
    /// Whether another server should take over, because this one stops or lacks contact with a majority.
    pub(crate) is_yielding: bool,
    pub(crate) paths: BTreeMap<String, Path>,
}

/// A way to a datacenter that works.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Path {
    /// The datacenters in between, the nearest first.
    pub(crate) via: Vec<String>,
    pub(crate) round_trip: Duration,
}

impl Reachability {
    /// Whether the two differ at most in their round trips.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.is_yielding == other.is_yielding
            && self.paths.keys().eq(other.paths.keys())
            && self.paths.values().zip(other.paths.values()).all(|(one, two)| one.via == two.via)
    }
}

impl Announcement {
    /// Reads an announcement of `sender`, without the parts that break a limit or can't be shown.
    pub(crate) fn parse(sender: &str, json: &[u8]) -> Option<Self> {
        if json.len() > ANNOUNCEMENT_BYTES_MAX {
            return None;
        }
        let mut parsed: Self = serde_json::from_slice(json).ok()?;
        if let Some(Directory { servers, sites }) = &mut parsed.directory {
            clean_servers(sender, servers);
            retain_named(sites, |name, site| {
                clean_servers(name, &mut site.servers);
                is_plain(&site.key) && is_trail(&site.via)
            });
        }
        if let Some(reachability) = &mut parsed.reachability {
            retain_named(&mut reachability.paths, |_, path| {
                path.round_trip = path.round_trip.min(REQUEST_TIME_MAX);
                is_trail(&path.via)
            });
        }
        Some(parsed)
    }
}

/// Whether these are the names of the datacenters between the two ends of a request.
pub(crate) fn is_trail(names: &[String]) -> bool {
    names.len() < HOPS_MAX && names.iter().all(|name| is_name(name))
}

pub(crate) fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|sign| matches!(sign, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
}

fn is_plain(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX && !text.contains(char::is_control)
}

fn retain_named<T>(all: &mut BTreeMap<String, T>, keep: impl Fn(&str, &mut T) -> bool) {
    all.retain(|name, value| is_name(name) && keep(name, value));
    *all = std::mem::take(all).into_iter().take(DATACENTERS_MAX).collect();
}

fn clean_servers(datacenter: &str, servers: &mut Vec<Member>) {
    servers.retain(|server| {
        server.datacenter == datacenter
            && server.tags.get("dc").is_none_or(|tag| tag == datacenter)
            && server.address.parse::<IpAddr>().is_ok()
            && is_plain(&server.name)
            && is_plain(&server.id)
            && server.tags.len() <= TAGS_MAX
    });
    servers.truncate(SERVERS_MAX);
    for server in servers {
        server.tags.retain(|name, value| is_plain(name) && is_plain(value));
    }
}
