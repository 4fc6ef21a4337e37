//! Paths that the operator has blocked, and networks that may write. Source: Consul agent
//! configuration, `http_config`.

use std::net::IpAddr;

use axum::http::{Method, StatusCode};

use crate::error::Failure;

/// A network: an address and the length of its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    bits: u8,
}

impl Network {
    /// Creates a network whose prefix has this many bits. If `bits` is larger than the length of
    /// the address, all bits of the address count.
    pub fn new(address: IpAddr, bits: u8) -> Self {
        Self { address, bits }
    }

    /// Whether an address is in this network. An IPv4 address that is mapped into IPv6 is treated
    /// as IPv4.
    fn contains(&self, address: IpAddr) -> bool {
        match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                let differ = own.to_bits() ^ other.to_bits();
                differ.leading_zeros() >= u32::from(self.bits.min(32))
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                let differ = own.to_bits() ^ other.to_bits();
                differ.leading_zeros() >= u32::from(self.bits.min(128))
            }
            _ => false,
        }
    }
}

/// The operator's restrictions on requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Requests to paths with these prefixes are refused.
    pub blocked: Vec<String>,
    /// The networks that may write. If the list is empty, every client may write.
    pub writers: Vec<Network>,
}

impl Access {
    /// Whether any other machine may write.
    pub fn has_remote_writers(&self) -> bool {
        let is_loopback = |Network { address, bits }: &Network| {
            address.is_loopback() && *bits >= if address.is_ipv4() { 8 } else { 128 }
        };
        self.writers.is_empty() || !self.writers.iter().all(is_loopback)
    }

    /// Whether the path is blocked.
    pub fn blocks(&self, path: &str) -> bool {
        self.blocked.iter().any(|blocked| path.starts_with(blocked.as_str()))
    }

    /// Fails if the path is blocked.
    pub(crate) fn path(&self, path: &str) -> Result<(), Failure> {
        if self.blocks(path) {
            let text = "Endpoint is blocked by agent configuration";
            return Err(Failure::new(StatusCode::FORBIDDEN, text));
        }
        Ok(())
    }

    /// Fails if the request is a write, and the address may not write.
    pub(crate) fn write(&self, method: &Method, from: IpAddr) -> Result<(), Failure> {
        let reads = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        if reads || self.writers.is_empty() || self.writers.iter().any(|it| it.contains(from)) {
            return Ok(());
        }
        Err(Failure::new(StatusCode::FORBIDDEN, "Access is restricted"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_addresses_with_its_prefix() {
        for (network, bits, address, want) in [
            ("127.0.0.0", 8, "127.4.5.6", true),
            ("127.0.0.0", 8, "128.0.0.1", false),
            ("10.1.2.3", 32, "10.1.2.3", true),
            ("10.1.2.3", 32, "10.1.2.2", false),
            ("0.0.0.0", 0, "9.9.9.9", true),
            ("0.0.0.0", 0, "::1", false),
            ("127.0.0.0", 8, "::ffff:127.0.0.1", true),
            ("fd00::", 8, "fd12::1", true),
            ("fd00::", 8, "fe80::1", false),
        ] {
            let network = Network::new(network.parse().unwrap(), bits);
            assert_eq!(network.contains(address.parse().unwrap()), want, "{network:?} {address}");
        }
    }

    #[test]
    fn blocked_paths_and_writes_from_other_networks_are_refused() {
        let access = Access {
            blocked: vec!["/v1/agent/m".to_owned()],
            writers: vec![Network::new("10.0.0.0".parse().unwrap(), 8)],
        };
        assert!(access.path("/v1/agent/self").is_ok());
        assert_eq!(access.path("/v1/agent/members").unwrap_err().status.as_u16(), 403);
        let at = |text: &str| text.parse().unwrap();
        assert!(access.write(&Method::GET, at("127.0.0.1")).is_ok());
        assert!(access.write(&Method::PUT, at("10.3.0.1")).is_ok());
        let failure = access.write(&Method::DELETE, at("127.0.0.1")).unwrap_err();
        assert_eq!((failure.status.as_u16(), &*failure.text), (403, "Access is restricted"));
        assert!(Access::default().write(&Method::PUT, at("127.0.0.1")).is_ok());
    }
}
