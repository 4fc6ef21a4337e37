//! Tests whether a host name leads to an entry host, as the leader sees it.
//!
//! A failed test only goes to `status`, and holds no order back: behind NAT, the authority may reach a
//! host that the leader can't reach by its public address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use engines::proxy::{ANSWER_MAX, Answer, ask};
use futures::future::join_all;
use tokio::time::timeout;

/// Maximum number of addresses of a name that are tested.
const ADDRESSES_MAX: usize = 8;

/// Returns what is wrong with a name. `hosts` has the address of each of its entry hosts, and `leader` is the
/// name of this host.
pub(super) async fn probe(
    name: &str,
    hosts: &BTreeMap<String, String>,
    leader: &str,
) -> Option<String> {
    let found = timeout(ANSWER_MAX * 3, tokio::net::lookup_host(format!("{name}.:80"))).await;
    let found: BTreeSet<_> =
        found.into_iter().flatten().flatten().map(|address| address.ip()).collect();
    // A leader that lacks one version of IP must not blame the name.
    let asked: Vec<_> = found.iter().copied().filter(|address| has_route(*address)).collect();
    if asked.is_empty() && !found.is_empty() {
        return None;
    }
    let has_ipv4 = asked.iter().any(IpAddr::is_ipv4);
    let own = hosts.get(leader).and_then(|address| address.parse::<IpAddr>().ok());
    let behind_nat = own.filter(|own| UdpSocket::bind((*own, 0)).is_err());
    let asks = asked.into_iter().take(ADDRESSES_MAX).map(|address| async move {
        match ask(address, name).await {
            // Not every NAT lets a host reach its own public address.
            Answer::Nothing if behind_nat == Some(address) => {
                (address, ask(Ipv4Addr::LOCALHOST.into(), name).await)
            }
            answer => (address, answer),
        }
    });
    let mut answers = join_all(asks).await;
    // Many hosts have a route for IPv6 that leads nowhere.
    answers
        .retain(|(address, answer)| address.is_ipv4() || !has_ipv4 || *answer != Answer::Nothing);
    finding(name, &answers, hosts)
}

/// Connecting a UDP socket selects the route, and sends nothing.
fn has_route(address: IpAddr) -> bool {
    let any: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    UdpSocket::bind((any, 0)).and_then(|socket| socket.connect((address, 80))).is_ok()
}

pub(super) fn finding(
    name: &str,
    answers: &[(IpAddr, Answer)],
    hosts: &BTreeMap<String, String>,
) -> Option<String> {
    let listed = hosts.iter().take(5).map(|(host, address)| format!("{host} ({address})"));
    let listed = listed.collect::<Vec<_>>().join(", ");
    if answers.is_empty() {
        return Some(format!("DNS has no address for {name}; point it at {listed}"));
    }
    let (address, answer) = answers.iter().find(|(_, answer)| *answer != Answer::EntryHost)?;
    let host = hosts.iter().find(|(_, own)| own.parse() == Ok(*address)).map(|(host, _)| host);
    Some(match (host, answer) {
        (Some(host), Answer::Nothing) => {
            format!("port 80 of {host} ({address}) is closed, and DNS points {name} at it")
        }
        (Some(host), _) => format!("another program answers for {name} on port 80 of {host}"),
        (None, Answer::Nothing) => format!(
            "DNS points {name} at {address}, where port 80 is closed; open it, or point the name at \
             {listed}"
        ),
        (None, _) => {
            format!("DNS points {name} at {address}, which is no entry host; point it at {listed}")
        }
    })
}
