//! Tests that the switch delays and drops packets as configured, and only on the configured links.

use std::net::UdpSocket;

use portolan_jepsen::lab::cuts::{Cut, Endpoint};
use portolan_jepsen::lab::network::Network;
use portolan_jepsen::lab::switch::LinkQuality;
use rustix::time::{ClockId, clock_gettime};

use crate::harness::{can_reach, skip, sleep_ms, socket};

/// The number of datagrams to send. They all fit into the receiver's socket buffer.
const DATAGRAMS: u16 = 200;

fn network(test: &str) -> Option<Network> {
    match Network::with_switch(2, 11) {
        Ok(network) => Some(network),
        Err(reason) => {
            skip(test, &reason.to_string());
            None
        }
    }
}

/// Sends numbered datagrams and returns the numbers that arrived, in order of arrival.
fn send_all(from: &UdpSocket, to: &UdpSocket) -> Vec<u16> {
    let address = to.local_addr().expect("bound");
    for number in 0..DATAGRAMS {
        from.send_to(&number.to_be_bytes(), address).expect("the datagram can be sent");
        if number % 20 == 0 {
            sleep_ms(1);
        }
    }
    let mut received = Vec::new();
    let mut bytes = [0; 2];
    while to.recv(&mut bytes).is_ok() {
        received.push(u16::from_be_bytes(bytes));
    }
    received
}

fn ms() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1000 + now.tv_nsec / 1_000_000
}

#[test]
fn link_quality_applies_to_one_direction() {
    let Some(network) = network("link_quality_applies_to_one_direction") else { return };
    let (a, b) = (socket(&network.hosts()[0]), socket(&network.hosts()[1]));
    // Resolve the addresses first. During ARP resolution, later datagrams can overtake queued ones.
    assert!(can_reach(&a, &b) && can_reach(&b, &a));
    assert_eq!(send_all(&a, &b), (0..DATAGRAMS).collect::<Vec<_>>());
    let link = [(Endpoint::Host(0), Endpoint::Host(1))];
    let set = |link_quality| network.set_link_quality_on(&link, &link_quality).unwrap();

    set(LinkQuality { loss: 300_000, ..LinkQuality::PERFECT });
    let received = send_all(&a, &b).len();
    assert!((110..170).contains(&received), "{received} of 200 arrived with 30 % loss");
    assert_eq!(send_all(&b, &a).len(), usize::from(DATAGRAMS), "the reverse link lost packets too");

    set(LinkQuality { duplicate: 500_000, ..LinkQuality::PERFECT });
    let received = send_all(&a, &b).len();
    assert!((265..335).contains(&received), "{received} of 200 arrived with 50 % duplication");

    set(LinkQuality { delay_us: 5_000, jitter_us: 5_000, ..LinkQuality::PERFECT });
    assert_eq!(
        send_all(&a, &b),
        (0..DATAGRAMS).collect::<Vec<_>>(),
        "jitter alone must not reorder"
    );
    set(LinkQuality { reorder: 200_000, ..LinkQuality::PERFECT });
    let mut received = send_all(&a, &b);
    assert_ne!(received, (0..DATAGRAMS).collect::<Vec<_>>());
    received.sort_unstable();
    assert_eq!(received, (0..DATAGRAMS).collect::<Vec<_>>(), "reordering loses nothing");

    set(LinkQuality { delay_us: 120_000, ..LinkQuality::PERFECT });
    let started = ms();
    assert!(can_reach(&a, &b));
    let took = ms() - started;
    assert!(took >= 120, "{took} ms");

    set(LinkQuality { rate_bits: 40_000, ..LinkQuality::PERFECT });
    // At 5,000 bytes per second, 200 frames of 44 bytes take 1.8 s. Frames that would wait more
    // than 0.5 s are dropped.
    let received = send_all(&a, &b).len();
    assert!((40..180).contains(&received), "{received}");
}

#[test]
fn switch_cuts_links_like_a_bridge() {
    let Some(network) = network("switch_cuts_links_like_a_bridge") else { return };
    let (a, b) = (socket(&network.hosts()[0]), socket(&network.hosts()[1]));
    let client = socket(network.client());
    assert!(can_reach(&a, &b) && can_reach(&b, &a) && can_reach(&client, &a));
    network.set_cut(&Cut::one_way(&[Endpoint::Host(0)], &[Endpoint::Host(1)])).unwrap();
    assert!(!can_reach(&a, &b));
    assert!(can_reach(&b, &a) && can_reach(&client, &a) && can_reach(&a, &client));
    assert!(network.dropped().unwrap() > 0);
    network.heal().unwrap();
    assert!(can_reach(&a, &b));
}
