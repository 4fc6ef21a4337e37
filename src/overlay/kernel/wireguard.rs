//! Reads and sets the key and the peers of the WireGuard interface. Source: `linux/wireguard.h`.
//!
//! All functions block, and concern the network namespace of their thread.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::io;
use std::net::Ipv4Addr;

use base::netlink::{Connection, DUMP, Subsystem, bytes_at, find, items, nest, put, request};

/// The name of the interface.
pub(super) const INTERFACE: &CStr = c"portolan-wg";
/// The UDP port of the encrypted packets.
pub(crate) const WIREGUARD_PORT: u16 = 4790;
/// With a keepalive, the kernel greets a new peer at once. That replaces the session which the peer may
/// still have with this host.
const KEEPALIVE_SECONDS: u16 = 25;
/// How many peers one request changes. Their list can have 64 KiB.
const PEERS_MAX: usize = 256;

const CONTROLLER: u16 = 16;
const GET_FAMILY: [u8; 4] = [3, 1, 0, 0];
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
const GET_DEVICE: [u8; 4] = [0, 1, 0, 0];
const SET_DEVICE: [u8; 4] = [1, 1, 0, 0];
const DEVICE_NAME: u16 = 2;
const DEVICE_PRIVATE_KEY: u16 = 3;
const DEVICE_PUBLIC_KEY: u16 = 4;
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

/// A private or a public key.
pub(crate) type Key = [u8; 32];
/// The address of each other host, by its public key.
pub(crate) type Peers = BTreeMap<Key, Ipv4Addr>;

/// What the kernel has of the interface.
#[derive(Default)]
pub(crate) struct Device {
    private_key: Key,
    port: u16,
    pub(crate) public_key: Key,
    pub(crate) peers: BTreeMap<Key, Peer>,
}

#[derive(Default)]
pub(crate) struct Peer {
    pub(crate) address: Option<Ipv4Addr>,
    /// The number of bytes that have come from it.
    pub(crate) received: u64,
}

/// Whether the kernel has WireGuard. It loads the module for this question.
pub fn has_wireguard() -> bool {
    WireGuard::open().is_ok()
}

pub(super) struct WireGuard {
    connection: Connection,
    family: u16,
}

impl WireGuard {
    pub(super) fn open() -> io::Result<Self> {
        let (mut connection, mut family) = (Connection::open(Subsystem::Generic)?, None);
        let question = request(CONTROLLER, 0, |message| {
            message.extend(GET_FAMILY);
            put(message, FAMILY_NAME, c"wireguard".to_bytes_with_nul());
        });
        match connection.exchange(&question, |answer| family = value(body(answer), &[FAMILY_ID])) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
        let missing = || io::Error::new(io::ErrorKind::Unsupported, "its kernel has no WireGuard");
        Ok(Self { connection, family: family.map(u16::from_ne_bytes).ok_or_else(missing)? })
    }

    /// Sets the key and the port, if they differ. Returns the interface as it is then.
    pub(super) fn keep_key(&mut self, mut key: Key) -> io::Result<Device> {
        // The kernel stores the key in this form. Source: RFC 7748, section 5.
        (key[0], key[31]) = (key[0] & 0xf8, key[31] & 0x7f | 0x40);
        let device = self.read()?;
        if (device.private_key, device.port) == (key, WIREGUARD_PORT) {
            return Ok(device);
        }
        self.set(|message| {
            put(message, DEVICE_PRIVATE_KEY, &key);
            put(message, DEVICE_PORT, &WIREGUARD_PORT.to_ne_bytes());
        })?;
        self.read()
    }

    /// Changes only the peers that differ, so that the others keep their sessions.
    pub(super) fn keep_peers(&mut self, device: &Device, wanted: &Peers) -> io::Result<()> {
        let present = |key| device.peers.get(key).and_then(|peer| peer.address);
        let gone = device.peers.keys().filter(|key| !wanted.contains_key(*key));
        let new = wanted.keys().filter(|key| present(*key) != wanted.get(*key).copied());
        let changed: Vec<_> = gone.chain(new).collect();
        for keys in changed.chunks(PEERS_MAX) {
            let fill = |list: &mut Vec<u8>| {
                for key in keys {
                    nest(list, 0, |peer| put_peer(peer, key, wanted.get(*key).copied()));
                }
            };
            self.set(|message| nest(message, DEVICE_PEERS, fill))?;
        }
        Ok(())
    }

    fn set(&mut self, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let change = request(self.family, 0, |message| {
            message.extend(SET_DEVICE);
            put(message, DEVICE_NAME, INTERFACE.to_bytes_with_nul());
            fill(message);
        });
        self.connection.exchange(&change, |_| {})
    }

    pub(super) fn read(&mut self) -> io::Result<Device> {
        let question = request(self.family, DUMP, |message| {
            message.extend(GET_DEVICE);
            put(message, DEVICE_NAME, INTERFACE.to_bytes_with_nul());
        });
        let mut device = Device::default();
        self.connection.exchange(&question, |answer| device.add(body(answer)))?;
        Ok(device)
    }
}

impl Device {
    /// Adds one part of the kernel's answer. Even a single peer can be divided between two parts.
    fn add(&mut self, part: &[u8]) {
        self.private_key = value(part, &[DEVICE_PRIVATE_KEY]).unwrap_or(self.private_key);
        self.public_key = value(part, &[DEVICE_PUBLIC_KEY]).unwrap_or(self.public_key);
        self.port = value(part, &[DEVICE_PORT]).map_or(self.port, u16::from_ne_bytes);
        for (_, found) in items(find(part, &[DEVICE_PEERS]).unwrap_or_default()) {
            let Some(key) = value(found, &[PEER_KEY]) else { continue };
            let peer = self.peers.entry(key).or_default();
            let address = value::<4>(found, &[PEER_ALLOWED, 0, ALLOWED_ADDRESS]);
            peer.address = address.map(Ipv4Addr::from).or(peer.address);
            peer.received =
                value(found, &[PEER_RECEIVED]).map_or(peer.received, u64::from_ne_bytes);
        }
    }
}

/// Without an address, the peer is removed. With one, it may send only from that address.
fn put_peer(peer: &mut Vec<u8>, key: &Key, address: Option<Ipv4Addr>) {
    put(peer, PEER_KEY, key);
    let Some(address) = address else { return put(peer, PEER_FLAGS, &REMOVE_PEER.to_ne_bytes()) };
    let (family, address) = (AF_INET.to_ne_bytes(), address.octets());
    let endpoint = [&family[..], &WIREGUARD_PORT.to_be_bytes(), &address, &[0; 8]].concat();
    put(peer, PEER_FLAGS, &REPLACE_ALLOWED.to_ne_bytes());
    put(peer, PEER_ENDPOINT, &endpoint);
    put(peer, PEER_KEEPALIVE, &KEEPALIVE_SECONDS.to_ne_bytes());
    nest(peer, PEER_ALLOWED, |list| {
        nest(list, 0, |allowed| {
            put(allowed, ALLOWED_FAMILY, &family);
            put(allowed, ALLOWED_ADDRESS, &address);
            put(allowed, ALLOWED_LENGTH, &[32]);
        });
    });
}

/// The attributes of an answer, which follow its command.
fn body(answer: &[u8]) -> &[u8] {
    answer.get(GET_DEVICE.len()..).unwrap_or_default()
}

fn value<const N: usize>(attributes: &[u8], path: &[u16]) -> Option<[u8; N]> {
    bytes_at(find(attributes, path)?, 0)
}
