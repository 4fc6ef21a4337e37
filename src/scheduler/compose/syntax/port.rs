//! Parses the short form of a port: `[[ADDRESS:]HOST:]CONTAINER[/PROTOCOL]`.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use super::scalar::is_digits;
use crate::Port;

/// Why the short form of a port is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PortError {
    #[error("the address is no IP address")]
    Address,
    #[error("the protocol is none of tcp, udp and sctp")]
    Protocol,
    #[error("the container's port is no number up to 65535 and no range of such")]
    Target,
    #[error("the host's port is no number up to 65535 and no range of such")]
    Published,
    #[error("the two ranges differ in length")]
    Lengths,
}

/// Returns one port for each of the container's ports.
pub(crate) fn parse(text: &str) -> Result<Vec<Port>, PortError> {
    let mut parts = text.rsplitn(3, ':');
    let [target, published, address] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let bracketed = address.strip_prefix('[').and_then(|address| address.strip_suffix(']'));
    let address = bracketed.unwrap_or(address);
    if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err(PortError::Address);
    }
    let (target, protocol) = target.split_once('/').unwrap_or((target, ""));
    let protocol = if protocol.is_empty() { "tcp".to_owned() } else { protocol.to_lowercase() };
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err(PortError::Protocol);
    }
    let targets = range(target).ok_or(PortError::Target)?;
    let hosts = match published {
        "" => None,
        _ => Some(range(published).ok_or(PortError::Published)?),
    };
    if hosts.as_ref().is_some_and(|hosts| targets.len() > 1 && hosts.len() != targets.len()) {
        return Err(PortError::Lengths);
    }
    let port = |target: u16| Port {
        mode: "ingress".to_owned(),
        host_ip: address.to_owned(),
        target,
        published: match &hosts {
            None => String::new(),
            Some(hosts) if hosts.len() > targets.len() => {
                format!("{}-{}", hosts.start(), hosts.end())
            }
            Some(hosts) => (hosts.start() + (target - targets.start())).to_string(),
        },
        protocol: protocol.clone(),
        ..Port::default()
    };
    let mut ports: Vec<_> = targets.clone().map(port).collect();
    // Docker Compose sorts them as text, so 10 comes before 9.
    ports.sort_by_cached_key(|port| port.target.to_string());
    Ok(ports)
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let number = |text: &str| text.parse().ok().filter(|_| is_digits(text));
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(number(first)?..=number(last)?).filter(|range| !range.is_empty())
}
