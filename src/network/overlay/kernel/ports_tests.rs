//! A port that one host forwards to another, behind the firewall that Docker sets up.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::process::Command;
use std::sync::Arc;

use base::netns::Namespace;
use parking_lot::Mutex;

use super::balancer_tests::{LIMIT, PORT, assert_reset, connect};
use super::tests::{TestHost, address, new_namespace, path, run, two_hosts};
use super::{Forwarder, Forwards, HostPort, Primaries, PrimaryAt, Sharing, Transport};

/// The address of the first host for the client.
const ENTRANCE: [u8; 4] = [198, 51, 100, 1];

#[tokio::test]
async fn a_port_leads_to_another_host_and_back() {
    for program in ["iptables", "iptables-legacy"] {
        if Command::new(program).arg("--version").output().is_err() {
            super::tests::skip(&format!("there is no {program}"));
            continue;
        }
        forward_behind(program).await;
    }
}

/// A machine outside the cluster, which reaches the host at [`ENTRANCE`].
async fn add_client(home: &TestHost) -> Namespace {
    let client = new_namespace(&home.visitor).await.unwrap();
    let host = &home.namespace;
    run(host, &format!("ip link add out type veth peer name eth0 netns {}", path(&client))).await;
    for (namespace, name, last) in [(host, "out", 1), (&client, "eth0", 2)] {
        run(namespace, &format!("ip address add 198.51.100.{last}/24 dev {name}")).await;
        run(namespace, &format!("ip link set {name} up")).await;
    }
    host.run(|| std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")).await.unwrap();
    client
}

async fn forward_behind(iptables: &str) {
    let Some([home, other]) = two_hosts().await else { return };
    let client = add_client(&home).await;
    let host = &home.namespace;
    run(host, &format!("{iptables} -P FORWARD DROP")).await;
    let open_udp = || UdpSocket::bind(("0.0.0.0", PORT));
    let _listener = other.namespace.run(|| TcpListener::bind(("0.0.0.0", PORT))).await.unwrap();
    let (far, near) =
        (other.namespace.run(open_udp).await.unwrap(), host.run(open_udp).await.unwrap());
    let sender = client.run(open_udp).await.unwrap();
    let (forwarder, entrance) =
        (Arc::new(Mutex::new(Forwarder::default())), IpAddr::from(ENTRANCE));
    for is_forwarded in [false, true, false] {
        let hosts: BTreeSet<_> = is_forwarded.then(|| address(2)).into_iter().collect();
        let ports = [Transport::Tcp, Transport::Udp].map(|it| (HostPort(it, PORT), hosts.clone()));
        let forwarder = Arc::clone(&forwarder);
        host.run(move || {
            forwarder.lock().keep(&ports.into(), &Primaries::new(), &Sharing::default(), false)
        })
        .await
        .unwrap();
        for from in [&client, host] {
            let outcome = connect(from, entrance).await.map(drop).map_err(|error| error.kind());
            assert_eq!(
                outcome,
                if is_forwarded { Ok(()) } else { Err(ErrorKind::ConnectionRefused) }
            );
        }
        // The same flow of datagrams moves each time.
        let receiver = if is_forwarded { &far } else { &near };
        [receiver, &sender].iter().try_for_each(|it| it.set_read_timeout(Some(LIMIT))).unwrap();
        sender.send_to(b"?", (entrance, PORT)).unwrap();
        receiver.send_to(b"!", receiver.recv_from(&mut [0]).unwrap().1).unwrap();
        assert_eq!(sender.recv_from(&mut [0]).unwrap().1.ip(), entrance);
    }
    host.run(move || {
        forwarder.lock().keep(&Forwards::new(), &Primaries::new(), &Sharing::default(), false)
    })
    .await
    .unwrap();
    let program = iptables.to_owned();
    let rules = host.run(move || Command::new(program).args(["-S", "FORWARD"]).output()).await;
    assert_eq!(String::from_utf8_lossy(&rules.unwrap().stdout), "-P FORWARD DROP\n");
}

#[tokio::test]
async fn a_port_never_leads_to_the_replica_that_has_bound_it() {
    let Some([home, other]) = two_hosts().await else { return };
    let host = &home.namespace;
    run(host, "ip link set lo up").await;
    let listen = || TcpListener::bind(("0.0.0.0", PORT));
    let _listeners = [host.run(listen).await.unwrap(), other.namespace.run(listen).await.unwrap()];
    let lead = async |hosts: BTreeSet<_>, at: PrimaryAt| {
        let port = HostPort(Transport::Tcp, PORT);
        let keep = move || {
            Forwarder::default().keep(
                &[(port, hosts)].into(),
                &[(port, at)].into(),
                &Sharing::default(),
                false,
            )
        };
        host.run(keep).await.unwrap();
    };
    let entrance = IpAddr::from(address(1));
    lead([address(2)].into(), PrimaryAt::Host(address(2))).await;
    let waiting = connect(host, entrance).await.unwrap();
    let refusal = connect(host, [127, 0, 0, 1].into()).await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);
    lead([].into(), PrimaryAt::Nowhere([address(2)].into())).await;
    assert_reset(waiting);
    let refusal = connect(&other.namespace, entrance).await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);
    lead([].into(), PrimaryAt::Here).await;
    connect(&other.namespace, entrance).await.unwrap();
}

/// Each of two replicas gets none of so many connections with a chance of 2⁻⁴⁰.
const TRIES: u16 = 40;

/// What the first host is to the port that it forwards to the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Share {
    None,
    /// Its own replica gets a share.
    Equal,
    /// The same, and the client is a host of the cluster, which may have forwarded the connection.
    EqualBehindClient,
}

async fn share(
    host: &Namespace,
    forwarder: &Arc<Mutex<Forwarder>>,
    transport: Transport,
    share: Share,
) {
    let port = HostPort(transport, PORT);
    let forwards: Forwards = [(port, [address(2)].into())].into();
    let ports = if share == Share::None { [].into() } else { [port].into() };
    let plain_host = if share == Share::EqualBehindClient { 2 } else { 9 };
    let sharing = Sharing { ports, plain_hosts: [[198, 51, 100, plain_host].into()].into() };
    let forwarder = Arc::clone(forwarder);
    let keep = move || forwarder.lock().keep(&forwards, &Primaries::new(), &sharing, false);
    host.run(keep).await.unwrap();
}

#[tokio::test]
async fn a_shared_port_leads_to_both_hosts_but_passes_no_connection_on_twice() {
    let Some([home, other]) = two_hosts().await else { return };
    let client = add_client(&home).await;
    let listen = || TcpListener::bind(("0.0.0.0", PORT));
    let near = home.namespace.run(listen).await.unwrap();
    let far = other.namespace.run(listen).await.unwrap();
    let forwarder = Arc::default();

    let outside = IpAddr::from([198, 51, 100, 2]);
    for (kind, expected) in [
        (Share::Equal, [vec![outside], vec![address(1).into()]]),
        (Share::EqualBehindClient, [vec![outside], vec![]]),
    ] {
        share(&home.namespace, &forwarder, Transport::Tcp, kind).await;
        let mut open = Vec::new();
        for _ in 0..TRIES {
            open.push(connect(&client, ENTRANCE.into()).await.unwrap());
        }

        let sources = [&near, &far].map(|listener| {
            listener.set_nonblocking(true).unwrap();
            let accepted = std::iter::from_fn(|| listener.accept().ok());
            let mut sources: Vec<_> = accepted.map(|(_, source)| source.ip()).collect();
            sources.dedup();
            sources
        });
        assert_eq!(sources, expected, "{kind:?}");
    }
}

#[tokio::test]
async fn datagrams_leave_a_replica_that_loses_its_share() {
    let Some([home, other]) = two_hosts().await else { return };
    let client = add_client(&home).await;
    let open = || UdpSocket::bind(("0.0.0.0", PORT));
    let near = home.namespace.run(open).await.unwrap();
    let far = other.namespace.run(open).await.unwrap();
    let sender = client.run(open).await.unwrap();
    let forwarder = Arc::default();

    for (kind, receiver) in [(Share::EqualBehindClient, &near), (Share::None, &far)] {
        share(&home.namespace, &forwarder, Transport::Udp, kind).await;
        receiver.set_read_timeout(Some(LIMIT)).unwrap();
        sender.send_to(b"?", (IpAddr::from(ENTRANCE), PORT)).unwrap();
        receiver.recv_from(&mut [0]).unwrap();
    }
}
