//! Tests that hosts reach each other, and that a cut affects only its own links.

use portolan_jepsen::lab::cuts::{Cut, Endpoint};

use crate::harness::{can_reach, network, socket};

#[test]
fn cut_is_directional_and_can_be_healed() {
    let Some(network) = network("cut_is_directional_and_can_be_healed", 3) else { return };
    let hosts: Vec<_> = network.hosts().iter().map(socket).collect();
    let client = socket(network.client());
    let sockets = || hosts.iter().chain([&client]);
    for from in sockets() {
        for to in sockets() {
            assert!(can_reach(from, to), "{from:?} to {to:?} before any cut");
        }
    }
    network
        .set_cut(&Cut::one_way(&[Endpoint::Host(0)], &[Endpoint::Host(1), Endpoint::Client]))
        .unwrap();
    assert!(!can_reach(&hosts[0], &hosts[1]));
    assert!(!can_reach(&hosts[0], &client));
    assert!(can_reach(&hosts[1], &hosts[0]));
    assert!(can_reach(&client, &hosts[0]));
    assert!(can_reach(&hosts[0], &hosts[2]));
    // A new cut replaces the previous one.
    network.set_cut(&Cut::two_way(&[Endpoint::Host(2)], &[Endpoint::Host(1)])).unwrap();
    assert!(can_reach(&hosts[0], &hosts[1]));
    assert!(!can_reach(&hosts[1], &hosts[2]) && !can_reach(&hosts[2], &hosts[1]));
    network.heal().unwrap();
    assert!(can_reach(&hosts[1], &hosts[2]) && can_reach(&hosts[2], &hosts[1]));
}

#[test]
fn cut_with_unknown_host_is_an_error() {
    let name = "cut_with_unknown_host_is_an_error";
    let Some(network) = network(name, 1) else { return };
    let cut = Cut::two_way(&[Endpoint::Host(0)], &[Endpoint::Host(1)]);
    assert!(network.set_cut(&cut).unwrap_err().to_string().contains("no host 1"));
}
