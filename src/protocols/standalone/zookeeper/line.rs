//! The value of a `server.N` line.
//!
//! Its form is `HOST:PORT:PORT[:observer][;[HOST:]CLIENT_PORT]`, and `|` separates several addresses of one server. Servers use
//! only the first port. A host is a name, an IPv4 address, or an IPv6 address in brackets. A server's own line may have
//! `0.0.0.0`.
//!
//! Names are resolved for each connection. While that fails, the last addresses are used, even after a restart. A server whose
//! own name doesn't resolve yet waits until it does.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Maximum number of servers, as in ZooKeeper's manual.
pub const SERVERS_MAX: usize = 255;

/// The lines of one file, by the ids of their servers.
pub type Lines = BTreeMap<u64, Line>;

/// A name or an address, and a port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

/// One way to a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Address {
    quorum: Endpoint,
    /// This port is only shown, because Raft needs no second one.
    election: u16,
}

/// What a file says about one server. A standalone server has the default, without an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    addresses: Vec<Address>,
    pub is_observer: bool,
    pub client: Option<Endpoint>,
}

/// A text is no valid line.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected HOST:PORT:PORT[:participant|:observer][;[HOST:]CLIENT_PORT], with an IPv6 address in brackets"
)]
pub struct LineError;

impl Endpoint {
    /// The host that stands for all addresses.
    pub const ANY: &str = "0.0.0.0";

    /// Whether a text has only the characters of names and addresses.
    pub fn is_host(text: &str) -> bool {
        !text.is_empty()
            && text.chars().all(|letter| letter.is_ascii_alphanumeric() || ".-_:%".contains(letter))
    }

    pub fn is_wildcard(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
    }
}

impl Line {
    /// Where the server listens for the others.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.addresses.iter().map(|address| &address.quorum)
    }

    /// Whether only the server itself can use this line.
    pub(super) fn has_wildcard(&self) -> bool {
        self.endpoints().any(Endpoint::is_wildcard)
    }

    pub(super) fn replace_wildcards(&mut self, host: IpAddr) {
        for address in self.addresses.iter_mut().filter(|address| address.quorum.is_wildcard()) {
            address.quorum.host = host.to_string();
        }
    }

    pub(super) fn shares_endpoint(&self, other: &Self) -> bool {
        self.endpoints().any(|own| other.endpoints().any(|endpoint| endpoint == own))
    }
}

impl FromStr for Line {
    type Err = LineError;

    fn from_str(text: &str) -> Result<Self, LineError> {
        let (servers, client) = text.split_once(';').unwrap_or((text, ""));
        let (mut addresses, mut observes) = (Vec::new(), None);
        for server in servers.split('|') {
            let (host, rest) = split_host(server.trim())?;
            let mut parts = rest.splitn(3, ':');
            let quorum = Endpoint { host, port: port(parts.next().ok_or(LineError)?)? };
            addresses.push(Address { quorum, election: port(parts.next().ok_or(LineError)?)? });
            match parts.next().unwrap_or_default().trim().to_ascii_lowercase().as_str() {
                "" => {}
                "observer" if observes != Some(false) => observes = Some(true),
                "participant" if observes != Some(true) => observes = Some(false),
                _ => return Err(LineError),
            }
        }
        let client = match client.trim() {
            "" => None,
            both if both.contains(':') => {
                let (host, rest) = split_host(both)?;
                Some(Endpoint { host, port: port(rest)? })
            }
            number => Some(Endpoint { host: Endpoint::ANY.to_owned(), port: port(number)? }),
        };
        Ok(Self { addresses, is_observer: observes == Some(true), client })
    }
}

/// The lines as a file has them.
pub(super) fn text_of(lines: &Lines) -> String {
    lines.iter().map(|(id, line)| format!("server.{id}={line}\n")).collect::<Vec<_>>().concat()
}

fn split_host(text: &str) -> Result<(String, &str), LineError> {
    let parts =
        text.strip_prefix('[').map_or_else(|| text.split_once(':'), |rest| rest.split_once("]:"));
    let (host, rest) = parts.filter(|(host, _)| Endpoint::is_host(host)).ok_or(LineError)?;
    Ok((host.to_owned(), rest))
}

fn port(text: &str) -> Result<u16, LineError> {
    text.trim().parse().ok().filter(|port| *port != 0).ok_or(LineError)
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(out, "[{host}]:{port}")
        } else {
            write!(out, "{host}:{port}")
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses = self
            .addresses
            .iter()
            .map(|Address { quorum, election }| format!("{quorum}:{election}"));
        let role = if self.is_observer { "observer" } else { "participant" };
        write!(out, "{}:{role}", addresses.collect::<Vec<_>>().join("|"))?;
        self.client.iter().try_for_each(|client| write!(out, ";{client}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_of_a_line_are_read() {
        for (text, expected) in [
            ("zoo1:1:2", Some("zoo1:1:2:participant")),
            ("0.0.0.0:1:2;3", Some("0.0.0.0:1:2:participant;0.0.0.0:3")),
            ("[fd00::1]:1:2:Observer;[::]:3", Some("[fd00::1]:1:2:observer;[::]:3")),
            ("a:1:2|b:3:4:observer;", Some("a:1:2|b:3:4:observer")),
            ("a:1:2:observer|b:3:4:participant", None),
            ("fd00::1:1:2", None),
            ("a:1", None),
            ("a:1:2 # first", None),
            ("${HOST}:1:2", None),
            ("a:1:2;3;4", None),
        ] {
            assert_eq!(
                text.parse::<Line>().ok().map(|line| line.to_string()).as_deref(),
                expected,
                "{text}"
            );
        }
    }
}
