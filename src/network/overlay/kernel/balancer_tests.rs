//! The addresses of services, on two hosts in network namespaces.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use base::netns::Namespace;

use super::tests::{NUMBER, TestHost, endpoint, network, two_hosts};
use super::{Balancer, Copies, Network, Services};

pub(super) const PORT: u16 = 80;
/// How long a packet may take. The first one is lost if an interface is not quite up yet.
pub(super) const LIMIT: Duration = Duration::from_secs(5);
const SERVICE: [&str; 2] = ["10.0.15.253", "fd00::10.0.15.253"];

/// A container that listens.
pub(super) struct Server {
    pub(super) namespace: Namespace,
    /// Those of IPv4 and of IPv6.
    pub(super) addresses: [IpAddr; 2],
    pub(super) tcp: TcpListener,
    udp: UdpSocket,
}

impl Server {
    pub(super) async fn start(host: &TestHost, own: u8, number: u8) -> Self {
        let network = Network { ipv6: "fd00::/64".parse().ok(), ..network(own, number - 1) };
        let endpoint = endpoint(own, number);
        let namespace = host.start_container(&network, &endpoint).await;
        let open = || Ok((TcpListener::bind(("::", PORT))?, UdpSocket::bind(("::", PORT))?));
        let (tcp, udp) = namespace.run(open).await.unwrap();
        udp.set_read_timeout(Some(LIMIT)).unwrap();
        let addresses = [endpoint.address.into(), endpoint.ipv6.unwrap().into()];
        Self { namespace, addresses, tcp, udp }
    }

    /// The next connection, and the address of its client.
    fn accept(&self) -> (TcpStream, IpAddr) {
        let (stream, client) = self.tcp.accept().unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        (stream, client.ip().to_canonical())
    }
}

pub(super) async fn connect(from: &Namespace, to: IpAddr) -> io::Result<TcpStream> {
    from.run(move || TcpStream::connect_timeout(&SocketAddr::new(to, PORT), LIMIT)).await
}

fn service(version: usize) -> IpAddr {
    SERVICE[version].parse().unwrap()
}

fn leading_to(servers: &[&Server]) -> Services {
    let of_version = |version| {
        let targets: BTreeSet<_> = servers.iter().map(|it| it.addresses[version]).collect();
        (service(version), Copies { alive: targets.clone(), targets, ..Copies::default() })
    };
    [0, 1].map(of_version).into()
}

/// A client and a copy on the first host, a copy on the second one, and the client's balancer.
async fn setting() -> Option<([TestHost; 2], [Server; 3], Balancer)> {
    let hosts = two_hosts().await?;
    let servers = [
        Server::start(&hosts[0], 1, 1).await,
        Server::start(&hosts[0], 1, 2).await,
        Server::start(&hosts[1], 2, 1).await,
    ];
    let balancer = hosts[0].kernel.balancer(NUMBER, None).await.unwrap();
    Some((hosts, servers, balancer))
}

#[tokio::test]
async fn connections_spread_over_the_copies_which_see_the_client() {
    let Some((_hosts, [client, near, far], mut balancer)) = setting().await else { return };
    balancer.keep(leading_to(&[&near, &far])).await.unwrap();
    for version in [0, 1] {
        let mut open = Vec::new();
        for _ in 0..40 {
            open.push(connect(&client.namespace, service(version)).await.unwrap());
        }
        for copy in [&near, &far] {
            copy.tcp.set_nonblocking(true).unwrap();
            let clients = std::iter::from_fn(|| copy.tcp.accept().ok());
            let clients: BTreeSet<_> = clients.map(|(_, it)| it.ip().to_canonical()).collect();
            assert_eq!(clients, [client.addresses[version]].into());
        }
    }
}

#[tokio::test]
async fn a_copy_reaches_itself_and_a_service_without_copies_refuses() {
    let Some((_hosts, [own, ..], mut balancer)) = setting().await else { return };
    for version in [0, 1] {
        balancer.keep(leading_to(&[&own])).await.unwrap();
        connect(&own.namespace, service(version)).await.unwrap();
        assert_eq!(own.accept().1, service(version));
        balancer.keep(leading_to(&[])).await.unwrap();
        let refusal = connect(&own.namespace, service(version)).await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);
    }
}

#[tokio::test]
async fn open_connections_outlast_changes_and_a_new_agent() {
    let Some((hosts, [client, near, far], mut balancer)) = setting().await else { return };
    let direct = (connect(&client.namespace, far.addresses[0]).await.unwrap(), far.accept().0);
    balancer.keep(leading_to(&[&far])).await.unwrap();
    let balanced = (connect(&client.namespace, service(0)).await.unwrap(), far.accept().0);
    balancer.keep(leading_to(&[&near])).await.unwrap();
    balancer.release_flows().await.unwrap();
    let mut balancer = hosts[0].kernel.balancer(NUMBER, None).await.unwrap();
    balancer.keep(leading_to(&[&near])).await.unwrap();
    balancer.release_flows().await.unwrap();
    for (mut client, mut server) in [direct, balanced] {
        client.set_read_timeout(Some(LIMIT)).unwrap();
        server.write_all(b"?").unwrap();
        client.read_exact(&mut [0]).unwrap();
        client.write_all(b"!").unwrap();
        server.read_exact(&mut [0]).unwrap();
    }
    let setting = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established";
    hosts[0].run_in_network(&format!("grep -x 2000000 {setting}")).await;
}

#[tokio::test]
async fn a_flow_of_datagrams_follows_the_copies() {
    let Some((_hosts, [client, near, far], mut balancer)) = setting().await else { return };
    for version in [0, 1] {
        // After this, no first packet gets lost.
        balancer.keep(leading_to(&[&far])).await.unwrap();
        connect(&client.namespace, service(version)).await.unwrap();
        connect(&client.namespace, near.addresses[version]).await.unwrap();
        let socket = client.namespace.run(|| UdpSocket::bind(("::", 0))).await.unwrap();
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        for copy in [None, Some(&far), Some(&near)] {
            balancer.keep(leading_to(copy.as_slice())).await.unwrap();
            balancer.release_flows().await.unwrap();
            socket.send_to(b"?", (service(version), PORT)).unwrap();
            let Some(copy) = copy else { continue };
            copy.udp.send_to(b"!", copy.udp.recv_from(&mut [0]).unwrap().1).unwrap();
            assert_eq!(socket.recv_from(&mut [0]).unwrap().1.ip().to_canonical(), service(version));
        }
    }
}

#[tokio::test]
async fn what_another_program_removes_comes_back() {
    let Some((hosts, [client, near, _], mut balancer)) = setting().await else { return };
    balancer.keep(leading_to(&[&near])).await.unwrap();
    let mut other = hosts[0].kernel.balancer(NUMBER, None).await.unwrap();
    other.keep(Services::new()).await.unwrap();
    balancer.compare().await.unwrap();
    balancer.keep(leading_to(&[&near])).await.unwrap();
    connect(&client.namespace, service(0)).await.unwrap();
}

/// Waits for an answer, and expects a reset.
pub(super) fn assert_reset(mut stream: TcpStream) {
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let outcome = stream.read(&mut [0]).map_err(|error| error.kind());
    assert_eq!(outcome, Err(ErrorKind::ConnectionReset), "{stream:?}");
}

#[tokio::test]
async fn a_new_primary_resets_only_the_connections_through_the_service() {
    let Some((_hosts, [client, near, far], mut balancer)) = setting().await else { return };
    let mut promote = async |server: &Server| {
        let mut services = leading_to(&[server]);
        for copies in services.values_mut() {
            copies.has_primary = true;
        }
        balancer.keep(services).await.unwrap();
        balancer.release_flows().await.unwrap();
    };
    for version in [0, 1] {
        promote(&far).await;
        let waiting = connect(&client.namespace, service(version)).await.unwrap();
        let served = far.accept().0;
        let mut direct = connect(&client.namespace, far.addresses[version]).await.unwrap();
        promote(&near).await;
        assert_reset(waiting);
        assert_reset(served);
        direct.write_all(b"?").unwrap();
        far.accept().0.read_exact(&mut [0]).unwrap();
    }
    let waiting = connect(&client.namespace, service(0)).await.unwrap();
    super::tests::run(&near.namespace, "ip -4 address flush scope global").await;
    promote(&far).await;
    assert_reset(waiting);
}
