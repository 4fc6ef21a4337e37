//! Speaks to the kernel's WireGuard. Source: `linux/wireguard.h`.
//!
//! All functions block, and concern the network namespace of their thread.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use base::netlink::{Connection, DUMP, Subsystem, bytes_at, find, items, nest, put, request};

use super::wireguard::{
    Device, INTERFACE, KEEPALIVE_SECONDS, Key, PeerChange, WIREGUARD_PORT, WireGuard,
};

/// How many addresses one request gives to a peer. Their list can have 64 KiB.
const ADDRESSES_MAX: usize = 1024;

const CONTROLLER: u16 = 16;
const GET_FAMILY: [u8; 4] = [3, 1, 0, 0];
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
const GET_DEVICE: [u8; 4] = [0, 1, 0, 0];
const SET_DEVICE: [u8; 4] = [1, 1, 0, 0];
const DEVICE_NAME: u16 = 2;
const DEVICE_PRIVATE_KEY: u16 = 3;
const DEVICE_PORT: u16 = 6;
const DEVICE_PEERS: u16 = 8;
const PEER_KEY: u16 = 1;
const PEER_FLAGS: u16 = 3;
const PEER_ENDPOINT: u16 = 4;
const PEER_KEEPALIVE: u16 = 5;
const PEER_RECEIVED: u16 = 7;
const PEER_ALLOWED: u16 = 9;
const ALLOWED_FAMILY: u16 = 1;
const ALLOWED_ADDRESS: u16 = 2;
const ALLOWED_LENGTH: u16 = 3;
const REMOVE_PEER: u32 = 1;
const REPLACE_ALLOWED: u32 = 2;
const AF_INET: u16 = 2;
const AF_INET6: u16 = 10;

pub(super) struct InKernel {
    connection: Connection,
    family: u16,
}

impl InKernel {
    /// `None` if the kernel has no WireGuard. It loads the module for this question.
    pub(super) fn open() -> io::Result<Option<Self>> {
        let (mut connection, mut family) = (Connection::open(Subsystem::Generic)?, None);
        let question = request(CONTROLLER, 0, |message| {
            message.extend(GET_FAMILY);
            put(message, FAMILY_NAME, c"wireguard".to_bytes_with_nul());
        });
        match connection.exchange(&question, |answer| family = value(body(answer), &[FAMILY_ID])) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
        Ok(family.map(|family| Self { connection, family: u16::from_ne_bytes(family) }))
    }

    fn set(&mut self, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let change = request(self.family, 0, |message| {
            message.extend(SET_DEVICE);
            put(message, DEVICE_NAME, INTERFACE.to_bytes_with_nul());
            fill(message);
        });
        self.connection.exchange(&change, |_| {})
    }

    fn set_peer(&mut self, key: &Key, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let peer = |peer: &mut Vec<u8>| {
            put(peer, PEER_KEY, key);
            fill(peer);
        };
        self.set(|message| nest(message, DEVICE_PEERS, |list| nest(list, 0, peer)))
    }
}

impl WireGuard for InKernel {
    fn read(&mut self) -> io::Result<Device> {
        let question = request(self.family, DUMP, |message| {
            message.extend(GET_DEVICE);
            put(message, DEVICE_NAME, INTERFACE.to_bytes_with_nul());
        });
        let mut device = Device::default();
        self.connection.exchange(&question, |answer| add_part(&mut device, body(answer)))?;
        Ok(device)
    }

    fn set_key(&mut self, key: &Key) -> io::Result<()> {
        self.set(|message| {
            put(message, DEVICE_PRIVATE_KEY, key);
            put(message, DEVICE_PORT, &WIREGUARD_PORT.to_ne_bytes());
        })
    }

    fn change_peer(&mut self, key: &Key, change: &PeerChange) -> io::Result<()> {
        let PeerChange::Put { endpoint, allowed, replaces } = change else {
            return self.set_peer(key, |peer| put(peer, PEER_FLAGS, &REMOVE_PEER.to_ne_bytes()));
        };
        let mut flags = if *replaces { REPLACE_ALLOWED } else { 0 };
        for addresses in allowed.chunks(ADDRESSES_MAX) {
            self.set_peer(key, |peer| {
                put(peer, PEER_FLAGS, &flags.to_ne_bytes());
                if let Some(endpoint) = endpoint {
                    put(peer, PEER_ENDPOINT, &socket_address(*endpoint));
                    put(peer, PEER_KEEPALIVE, &KEEPALIVE_SECONDS.to_ne_bytes());
                }
                nest(peer, PEER_ALLOWED, |list| put_allowed(list, addresses));
            })?;
            flags = 0;
        }
        Ok(())
    }
}

/// Adds one part of the kernel's answer. Even a single peer can be divided between two parts.
fn add_part(device: &mut Device, part: &[u8]) {
    device.private_key = value(part, &[DEVICE_PRIVATE_KEY]).unwrap_or(device.private_key);
    device.port = value(part, &[DEVICE_PORT]).map_or(device.port, u16::from_ne_bytes);
    for (_, found) in items(find(part, &[DEVICE_PEERS]).unwrap_or_default()) {
        let Some(key) = value(found, &[PEER_KEY]) else { continue };
        let peer = device.peers.entry(key).or_default();
        for (_, allowed) in items(find(found, &[PEER_ALLOWED]).unwrap_or_default()) {
            peer.allowed.extend(value::<4>(allowed, &[ALLOWED_ADDRESS]).map(Ipv4Addr::from));
        }
        peer.received = value(found, &[PEER_RECEIVED]).map_or(peer.received, u64::from_ne_bytes);
    }
}

/// A `sockaddr_in` or a `sockaddr_in6` with WireGuard's port.
fn socket_address(address: IpAddr) -> Vec<u8> {
    let port = WIREGUARD_PORT.to_be_bytes();
    match address {
        IpAddr::V4(at) => [&AF_INET.to_ne_bytes()[..], &port, &at.octets(), &[0; 8]].concat(),
        IpAddr::V6(at) => {
            [&AF_INET6.to_ne_bytes()[..], &port, &[0; 4], &at.octets(), &[0; 4]].concat()
        }
    }
}

fn put_allowed(list: &mut Vec<u8>, addresses: &[Ipv4Addr]) {
    for address in addresses {
        nest(list, 0, |allowed| {
            put(allowed, ALLOWED_FAMILY, &AF_INET.to_ne_bytes());
            put(allowed, ALLOWED_ADDRESS, &address.octets());
            put(allowed, ALLOWED_LENGTH, &[32]);
        });
    }
}

/// The attributes of an answer, which follow its command.
fn body(answer: &[u8]) -> &[u8] {
    answer.get(GET_DEVICE.len()..).unwrap_or_default()
}

fn value<const N: usize>(attributes: &[u8], path: &[u16]) -> Option<[u8; N]> {
    bytes_at(find(attributes, path)?, 0)
}
