//! The line of an invitation, and the addresses that people type.

use std::net::{IpAddr, SocketAddr};

use base::codec;
use base::model::host_port;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use client::Secret;
use serde::{Deserialize, Serialize};

use crate::error::LinkError;
use crate::limits::{NAME_BYTES_MAX, SERVERS_MAX};

/// The beginning of a line, with the number of its format.
const PREFIX: &str = "link1-";
/// Consul's port for the WAN.
pub(crate) const DEFAULT_PORT: u16 = 8302;

/// What an invitation tells the other datacenter. The order of the fields is the format.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    /// The public key of the inviter.
    pub(crate) key: String,
    pub(crate) secret: Secret,
    pub(crate) addresses: Vec<String>,
}

impl Line {
    /// One word that needs no quotes in a shell.
    pub(crate) fn encode(&self) -> Secret {
        Secret(format!("{PREFIX}{}", BASE64.encode(codec::encode(self))))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, LinkError> {
        let bytes = text.trim().strip_prefix(PREFIX).and_then(|rest| BASE64.decode(rest).ok());
        let line = bytes.and_then(|bytes| codec::decode::<Self>(&bytes).ok());
        let is_valid = |line: &Self| {
            (1..=SERVERS_MAX).contains(&line.addresses.len())
                && line.addresses.iter().all(|address| with_port(address, DEFAULT_PORT).is_ok())
        };
        line.filter(is_valid).ok_or(LinkError::BadLine)
    }
}

/// Turns `HOST` or `HOST:PORT` into `HOST:PORT`.
pub(crate) fn with_port(text: &str, default: u16) -> Result<String, LinkError> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(SocketAddr::new(address, default).to_string());
    }
    if let Some(address) = text.parse::<SocketAddr>().ok().filter(|address| address.port() != 0) {
        return Ok(address.to_string());
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().unwrap_or(0)),
        None => (text, default),
    };
    let is_plain = host.bytes().all(|sign| sign.is_ascii_alphanumeric() || b"-_.".contains(&sign));
    if port == 0 || !is_plain || !(1..=NAME_BYTES_MAX).contains(&host.len()) {
        return Err(LinkError::BadAddress(text.to_owned()));
    }
    Ok(host_port(host, port))
}

/// What a join dials for a name with these addresses. They may belong to several datacenters, and the first to
/// this one. The name itself is dialled too, so that the link stores it.
pub(crate) fn join_targets(name: String, found: impl Iterator<Item = SocketAddr>) -> Vec<String> {
    let mut targets: Vec<_> = found.take(SERVERS_MAX).map(|address| address.to_string()).collect();
    if targets.len() == 1 {
        targets.clear();
    }
    targets.insert(0, name);
    targets
}
