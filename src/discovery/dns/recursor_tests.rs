//! Tests of questions about other domains, with recursors that answer, fail, forge or stay silent.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::lifecycle::Tasks;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use tokio::net::{TcpListener, UdpSocket};

use super::options::{Observer, Options, RecursorOrder};
use super::resolve::Resolver;
use super::server::{Server, SharedLimits, start};
use super::server_tests::{TestServer, answers, question, with_edns};
use super::test_catalog::TestCatalog;

#[tokio::test]
async fn first_recursor_that_knows_the_name_answers() {
    let upstream =
        TestServer::start(Options { domain: "example.com".into(), ..Options::default() }).await;
    let useless =
        TestServer::start(Options { domain: "else.where".into(), ..Options::default() }).await;
    let closed = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let recursors = vec![closed.local_addr().unwrap(), useless.udp, upstream.udp];
    drop(closed);
    let server = TestServer::start(Options { recursors, ..Options::default() }).await;

    let reply = server.ask("web.service.EXAMPLE.com.", RecordType::A).await;
    assert_eq!(answers(&reply), ["10.0.0.1", "10.9.9.9"]);
    assert_eq!((reply.metadata.id, reply.metadata.recursion_available), (4711, true));
    let reply = server.ask("none.service.example.com.", RecordType::A).await;
    assert_eq!(reply.metadata.response_code, ResponseCode::NXDomain);
    let reply = server.ask("www.example.org.", RecordType::A).await;
    assert_eq!(reply.metadata.response_code, ResponseCode::ServFail);
    assert!(reply.metadata.recursion_available);
    let reply = server.ask("1.1.1.1.in-addr.arpa.", RecordType::PTR).await;
    assert_eq!(
        reply.metadata.response_code,
        ResponseCode::NXDomain,
        "the recursors' response is forwarded"
    );
}

#[tokio::test]
async fn recursors_are_asked_in_the_configured_order() {
    let asked: Arc<[AtomicU64; 2]> = Arc::default();
    let mut upstream = Vec::new();
    for at in 0..2 {
        let asked = Arc::clone(&asked);
        let observe = Observer::new(move |_| {
            asked[at].fetch_add(1, Ordering::Relaxed);
        });
        let domain = "example.com".to_owned();
        let options = Options { domain, observe: Some(observe), ..Options::default() };
        upstream.push(TestServer::start(options).await);
    }
    let counts = || [asked[0].load(Ordering::Relaxed), asked[1].load(Ordering::Relaxed)];
    let recursors: Vec<SocketAddr> = upstream.iter().map(|server| server.udp).collect();
    let mut server =
        TestServer::start(Options { recursors: recursors.clone(), ..Options::default() }).await;
    for round in 1..=40 {
        let reply = server.ask("n1.node.example.com.", RecordType::A).await;
        assert_eq!(answers(&reply), ["10.0.0.1"]);
        assert_eq!(counts(), [round, 0]);
    }
    let recursor_order = RecursorOrder::Random;
    server = TestServer::start(Options { recursors, recursor_order, ..Options::default() }).await;
    for _ in 0..60 {
        server.ask("n1.node.example.com.", RecordType::A).await;
    }
    let [first, second] = counts();
    assert_eq!(first + second, 100, "only one recursor gets each question");
    assert!(first > 40 && second > 0, "this fails with a probability of 2^-60: {first} {second}");
}

#[tokio::test]
async fn truncated_response_of_a_recursor_is_fetched_over_tcp() {
    // Both sockets need the same port. If the port of the UDP socket is in use for TCP, try another
    // port.
    let options = || Options { domain: "example.com".into(), ..Options::default() };
    let (udp, tcp) = loop {
        let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()).await {
            break (udp, tcp);
        }
    };
    let at = udp.local_addr().unwrap();
    let tasks = Tasks::new();
    let resolver = Resolver::new(Arc::new(options()), TestCatalog::default());
    start(udp, tcp, &Arc::new(Server::new(resolver)), SharedLimits::new(), &tasks);

    let server = TestServer::start(Options { recursors: vec![at], ..Options::default() }).await;
    let request = with_edns(question("big.service.example.com.", RecordType::SRV), 1232);
    let reply = server.udp(&request).await;
    assert!(reply.metadata.truncation, "the client does not accept it either");
    assert!(reply.answers.is_empty());
    assert_eq!(reply.edns.map(|edns| edns.max_payload()), Some(1232));
    let reply = server.tcp(&request).await;
    assert_eq!((reply.answers.len(), reply.metadata.truncation), (200, false));
}

#[tokio::test]
async fn silent_recursor_and_forged_responses_are_ignored() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let forger = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let server = TestServer::start(Options {
        recursors: vec![silent.local_addr().unwrap(), forger.local_addr().unwrap()],
        recursor_timeout: Duration::from_millis(100),
        ..Options::default()
    })
    .await;
    let upstream = async {
        let mut buffer = [0; 512];
        let (length, from) = forger.recv_from(&mut buffer).await.unwrap();
        let mut reply = buffer[..length].to_vec();
        assert_ne!(reply[..2], 4711_u16.to_be_bytes(), "the forwarded request has a new id");
        reply[2] |= 0x80;
        let mut other_id = reply.clone();
        other_id[0] ^= 0xff;
        let mut other_name = reply.clone();
        other_name[14] ^= 1;
        let mut no_reply = reply.clone();
        no_reply[2] &= 0x7f;
        for bytes in [other_id, other_name, no_reply, vec![0; 3], reply] {
            forger.send_to(&bytes, from).await.unwrap();
        }
    };
    let (reply, ()) = tokio::join!(server.ask("www.example.com.", RecordType::A), upstream);
    assert_eq!(reply.metadata.response_code, ResponseCode::NoError);
    assert_eq!(reply.queries[0].name.to_ascii(), "www.example.com.");
    assert_eq!((reply.metadata.id, reply.metadata.recursion_available), (4711, true));
}

#[tokio::test]
async fn external_targets_are_looked_up() {
    let upstream =
        TestServer::start(Options { domain: "example.com".into(), ..Options::default() }).await;
    let server =
        TestServer::start(Options { recursors: vec![upstream.udp], ..Options::default() }).await;
    // The service `far` has the address far.example.com. The recursor has no records for this name,
    // so the answer is only the CNAME record.
    let reply = server.ask("far.service.consul.", RecordType::A).await;
    assert_eq!(answers(&reply), ["far.example.com."]);
    assert_eq!(reply.metadata.response_code, ResponseCode::NoError);
    let reply = server.ask("deep.service.consul.", RecordType::A).await;
    assert_eq!(answers(&reply), ["10.0.0.1", "n1.node.example.com."]);
    let reply = server.ask("deep.service.consul.", RecordType::SRV).await;
    assert_eq!(answers(&reply), ["1 1 80 n1.node.example.com."]);
    let beside: Vec<_> = reply.additionals.iter().map(|r| r.data.to_string()).collect();
    assert!(beside.contains(&"10.0.0.1".to_owned()), "{beside:?}");
}
