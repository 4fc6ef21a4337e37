//! Gives each agent a loopback address that no other test uses, also in other processes.

use std::net::{Ipv4Addr, TcpListener};

use parking_lot::Mutex;

/// The tests use the networks /24 of 127.64.0.0/10.
const FIRST_NETWORK: u32 = 0x7f40_0000;
const NETWORK_COUNT: u32 = 1 << 14;
/// A process owns a network while it listens on this host number and port in it.
const OWNER: (u32, u16) = (254, 8299);

/// The networks of this process. It keeps all of them, because a stopped agent may start again.
struct Networks {
    reservations: Vec<TcpListener>,
    free: Vec<Ipv4Addr>,
}

static NETWORKS: Mutex<Networks> =
    Mutex::new(Networks { reservations: Vec::new(), free: Vec::new() });

/// Returns an unused loopback address.
pub(crate) fn free_address() -> Ipv4Addr {
    let mut networks = NETWORKS.lock();
    loop {
        match networks.free.pop() {
            Some(address) if has_free_ports(address) => return address,
            Some(_) => {}
            None => networks.reserve_another(),
        }
    }
}

/// Returns an unused network /24 on loopback, as its first three numbers.
pub(crate) fn free_network() -> String {
    let [a, b, c, _] = Ipv4Addr::from_bits(NETWORKS.lock().reserve()).octets();
    format!("{a}.{b}.{c}")
}

impl Networks {
    fn reserve_another(&mut self) {
        let network = self.reserve();
        self.free = (1..OWNER.0).rev().map(|host| Ipv4Addr::from_bits(network + host)).collect();
    }

    fn reserve(&mut self) -> u32 {
        // The process id spreads the processes, so that a network isn't reused at once.
        let first = std::process::id() % NETWORK_COUNT;
        let reserve = |step: u32| {
            let network = FIRST_NETWORK + (((first + step) % NETWORK_COUNT) << 8);
            let listener = TcpListener::bind((Ipv4Addr::from_bits(network + OWNER.0), OWNER.1));
            Some((network, listener.ok()?))
        };
        let (network, listener) = (0..NETWORK_COUNT).find_map(reserve).expect("a free network");
        self.reservations.push(listener);
        network
    }
}

/// An agent of a test that was killed may still run.
fn has_free_ports(address: Ipv4Addr) -> bool {
    [8300, 8500, 8600].iter().all(|port| TcpListener::bind((address, *port)).is_ok())
}
