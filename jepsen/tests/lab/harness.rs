//! Helpers for the lab's tests: creating networks where the machine allows it, and waiting.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use portolan_jepsen::lab::network::{Host, Network};

/// How long a receiver waits for a datagram.
const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(600);

/// Creates a network. If that is impossible here, it reports the test as skipped and returns
/// `None`.
pub(crate) fn network(test: &str, hosts: u8) -> Option<Network> {
    match Network::new(hosts) {
        Ok(network) => Some(network),
        Err(reason) => {
            skip(test, &reason.to_string());
            None
        }
    }
}

/// Reports a skipped test on stderr, bypassing the runner's capture, so that it isn't mistaken for
/// a pass.
pub(crate) fn skip(test: &str, reason: &str) {
    let text = format!("SKIPPED: {test}: {reason}\n");
    let written = std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes());
    written.expect("stderr is writable");
}

/// Opens a UDP socket with a short read timeout on a host.
pub(crate) fn socket(host: &Host) -> UdpSocket {
    let open = || {
        let socket = UdpSocket::bind((host.address, 0)).expect("a free port");
        socket.set_read_timeout(Some(DATAGRAM_TIMEOUT)).expect("a limit");
        socket
    };
    host.inside(open).expect("a host can be entered")
}

/// Whether a datagram gets from one socket to the other. It tries three times, because a busy
/// machine may lose one.
pub(crate) fn can_reach(from: &UdpSocket, to: &UdpSocket) -> bool {
    static SENT: AtomicU64 = AtomicU64::new(0);
    let to_address = to.local_addr().expect("bound");
    (0..3).any(|_| {
        let datagram = SENT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        from.send_to(&datagram, to_address).expect("the datagram can be sent");
        // On a busy machine, an earlier datagram may arrive late.
        let mut received = [0; 8];
        while to.recv(&mut received).is_ok() {
            if received == datagram {
                return true;
            }
        }
        false
    })
}

/// Polls `condition` every 10 ms, and panics if it is still false after 10 s.
pub(crate) fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..1000 {
        if condition() {
            return;
        }
        sleep_ms(10);
    }
    panic!("timed out after 10 s waiting until: {description}");
}

/// Sleeps for `ms` milliseconds.
pub(crate) fn sleep_ms(ms: u64) {
    std::thread::park_timeout(Duration::from_millis(ms));
}
