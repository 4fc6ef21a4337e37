//! Tests of the whole server on real sockets, with a catalog of fixed data.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::limits::DNS_TCP_CONNECTIONS_A_CLIENT;
use futures::poll;
use hickory_proto::op::{Edns, Message, OpCode, Query as Question, ResponseCode};
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::timeout;

use super::frame;
use super::options::{ObservedResponse, Observer, Options};
use super::resolve::Resolver;
use super::response::Transport;
use super::server::{Server, SharedLimits, start};
use super::test_catalog::{LOCAL, TestCatalog};

/// A server on ports that the operating system chooses.
pub(super) struct TestServer {
    pub(super) udp: SocketAddr,
    tcp: SocketAddr,
    tasks: Tasks,
}

impl TestServer {
    pub(super) async fn start(options: Options) -> Self {
        let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (udp_at, tcp_at) = (udp.local_addr().unwrap(), tcp.local_addr().unwrap());
        let tasks = Tasks::new();
        let options = Arc::new(options);
        let resolver = Resolver::new(options, TestCatalog::default());
        start(udp, tcp, &Arc::new(Server::new(resolver)), SharedLimits::new(), &tasks);
        Self { udp: udp_at, tcp: tcp_at, tasks }
    }

    pub(super) async fn udp_bytes(&self, request: &[u8]) -> Vec<u8> {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.send_to(request, self.udp).await.unwrap();
        let mut buffer = vec![0; 65_535];
        let length = socket.recv(&mut buffer).await.unwrap();
        buffer.truncate(length);
        buffer
    }

    pub(super) async fn udp(&self, request: &Message) -> Message {
        Message::from_vec(&self.udp_bytes(&request.to_vec().unwrap()).await).unwrap()
    }

    pub(super) async fn tcp(&self, request: &Message) -> Message {
        let mut stream = TcpStream::connect(self.tcp).await.unwrap();
        frame::write(&mut stream, &request.to_vec().unwrap()).await.unwrap();
        let reply = frame::read(&mut stream, 65_535).await.unwrap().unwrap();
        Message::from_vec(&reply).unwrap()
    }

    pub(super) async fn ask(&self, name: &str, kind: RecordType) -> Message {
        self.udp(&question(name, kind)).await
    }
}

pub(super) fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.id = 4711;
    message.metadata.recursion_desired = true;
    message.add_query(Question::query(Name::from_ascii(name).unwrap(), kind));
    message
}

pub(super) fn with_edns(mut message: Message, bytes: u16) -> Message {
    let mut edns = Edns::new();
    edns.set_max_payload(bytes);
    message.set_edns(edns);
    message
}

pub(super) fn answers(message: &Message) -> Vec<String> {
    let mut lines: Vec<String> = message.answers.iter().map(|r| r.data.to_string()).collect();
    lines.sort();
    lines
}

/// A name, a record type, the expected response code and the expected answers.
type Row = (&'static str, RecordType, ResponseCode, &'static [&'static str]);

const NAMES: &[Row] = &[
    ("n1.node.consul.", RecordType::A, ResponseCode::NoError, &["10.0.0.1"]),
    ("n1.node.consul.", RecordType::AAAA, ResponseCode::NoError, &[]),
    ("n2.node.dc1.consul.", RecordType::AAAA, ResponseCode::NoError, &["fd00::2"]),
    ("n1.node.consul.", RecordType::TXT, ResponseCode::NoError, &["env=prod"]),
    ("n3.node.consul.", RecordType::A, ResponseCode::NXDomain, &[]),
    ("web.service.consul.", RecordType::A, ResponseCode::NoError, &["10.0.0.1", "10.9.9.9"]),
    ("web.service.consul.", RecordType::AAAA, ResponseCode::NoError, &[]),
    ("v1.0.web.service.consul.", RecordType::A, ResponseCode::NoError, &["10.0.0.1", "10.9.9.9"]),
    ("_web._udp.consul.", RecordType::SRV, ResponseCode::NXDomain, &[]),
    ("there.query.consul.", RecordType::AAAA, ResponseCode::NoError, &[]),
    (
        "_web._tcp.consul.",
        RecordType::SRV,
        ResponseCode::NoError,
        &["1 1 80 n1.node.dc1.consul.", "1 1 81 0a090909.addr.dc1.consul."],
    ),
    ("sick.service.consul.", RecordType::A, ResponseCode::NXDomain, &[]),
    ("none.service.consul.", RecordType::A, ResponseCode::NXDomain, &[]),
    ("gone.service.consul.", RecordType::A, ResponseCode::ServFail, &[]),
    ("0a090909.addr.dc1.consul.", RecordType::A, ResponseCode::NoError, &["10.9.9.9"]),
    (
        "alias.service.consul.",
        RecordType::A,
        ResponseCode::NoError,
        &["10.0.0.1", "10.9.9.9", "web.service.consul."],
    ),
    (
        "chain.service.consul.",
        RecordType::A,
        ResponseCode::NoError,
        &["10.0.0.1", "10.9.9.9", "alias.service.consul.", "web.service.consul."],
    ),
    ("far.service.consul.", RecordType::A, ResponseCode::NoError, &["far.example.com."]),
    ("1.0.0.10.in-addr.arpa.", RecordType::PTR, ResponseCode::NoError, &["n1.node.dc1.consul."]),
    (
        "9.9.9.10.in-addr.arpa.",
        RecordType::PTR,
        ResponseCode::NoError,
        &["web.service.dc1.consul."],
    ),
    ("8.9.9.10.in-addr.arpa.", RecordType::PTR, ResponseCode::NXDomain, &[]),
    ("1.0.0.10.in-addr.arpa.", RecordType::A, ResponseCode::NoError, &[]),
    ("own.service.consul.", RecordType::A, ResponseCode::NoError, &["10.0.0.1"]),
    (
        "own.service.consul.",
        RecordType::SRV,
        ResponseCode::NoError,
        &["1 1 80 n1.node.dc1.consul."],
    ),
    ("consul.", RecordType::NS, ResponseCode::NoError, &["n1.node.dc1.consul."]),
    ("www.example.com.", RecordType::A, ResponseCode::Refused, &[]),
    ("web.service.consul.", RecordType::AXFR, ResponseCode::NotImp, &[]),
];

#[tokio::test]
async fn all_kinds_of_names_are_answered() {
    let server = TestServer::start(Options::default()).await;
    for (name, kind, code, expected) in NAMES {
        let request = question(name, *kind);
        let over_udp = server.udp(&with_edns(request.clone(), 1232)).await;
        for reply in [over_udp, server.tcp(&request).await] {
            assert_eq!(reply.metadata.response_code, *code, "{name} {kind}");
            assert_eq!(answers(&reply), *expected, "{name} {kind}");
            assert_eq!(reply.metadata.id, 4711);
            assert!(reply.metadata.recursion_desired && !reply.metadata.recursion_available);
        }
    }
}

#[tokio::test]
async fn invalid_message_does_not_close_the_connection() {
    let server = TestServer::start(Options::default()).await;
    let request = question("n1.node.consul.", RecordType::A).to_vec().unwrap();
    let mut reply = request.clone();
    reply[2] |= 0x80;
    let mut stream = TcpStream::connect(server.tcp).await.unwrap();
    for message in [&[1, 2, 3][..], &[], &reply, &request] {
        frame::write(&mut stream, message).await.unwrap();
    }
    let answered = frame::read(&mut stream, 65_535).await.unwrap().unwrap();
    assert_eq!(answers(&Message::from_vec(&answered).unwrap()), ["10.0.0.1"]);
}

#[tokio::test]
async fn cname_loop_is_followed_only_a_few_times() {
    let server = TestServer::start(Options::default()).await;
    let reply = server.tcp(&question("loop.service.consul.", RecordType::A)).await;
    let (one, other) = ("loop.service.consul.", "pool.service.consul.");
    assert_eq!(answers(&reply), [one, one, other, other]);
}

#[tokio::test]
async fn response_has_the_spelling_of_the_question() {
    let server = TestServer::start(Options::default()).await;
    let reply = server.ask("WeB.serVice.CONSUL.", RecordType::A).await;
    assert_eq!(reply.queries[0].name.to_ascii(), "WeB.serVice.CONSUL.");
    assert!(reply.answers.iter().all(|r| r.name.to_ascii() == "WeB.serVice.CONSUL."));
    assert!(reply.metadata.authoritative);
}

#[tokio::test]
async fn response_is_truncated_over_udp_and_complete_over_tcp() {
    let server = TestServer::start(Options::default()).await;
    let plain = question("big.service.consul.", RecordType::SRV);
    // (size that the client accepts, minimum number of answers, whether the response is truncated)
    let table =
        [(None, 3, true), (Some(512), 3, true), (Some(1232), 10, true), (Some(4096), 50, true)];
    for (bytes, least, is_cut) in table {
        let request = bytes.map_or(plain.clone(), |bytes| with_edns(plain.clone(), bytes));
        let raw = server.udp_bytes(&request.to_vec().unwrap()).await;
        let reply = Message::from_vec(&raw).unwrap();
        assert!(raw.len() <= usize::from(bytes.unwrap_or(512)), "{bytes:?}: {}", raw.len());
        assert!(reply.answers.len() >= least, "{bytes:?}: {}", reply.answers.len());
        assert_eq!(reply.metadata.truncation, is_cut, "{bytes:?}");
        assert_eq!(reply.additionals.len(), reply.answers.len(), "{bytes:?}");
        assert_eq!(reply.edns.as_ref().map(Edns::max_payload), bytes);
    }
    let reply = server.tcp(&plain).await;
    assert_eq!((reply.answers.len(), reply.metadata.truncation), (200, false));
    let addresses = with_edns(question("big.service.consul.", RecordType::A), 4096);
    let reply = server.udp(&addresses).await;
    assert_eq!((reply.answers.len(), reply.metadata.truncation), (200, false));
}

#[tokio::test]
async fn tc_bit_can_be_disabled() {
    let server = TestServer::start(Options { enable_truncate: false, ..Options::default() }).await;
    let reply = server.ask("big.service.consul.", RecordType::A).await;
    assert_eq!((reply.answers.len(), reply.metadata.truncation), (3, false));
}

#[tokio::test]
async fn unsupported_requests_get_error_codes() {
    let server = TestServer::start(Options::default()).await;
    let good = question("web.service.consul.", RecordType::A);
    let mut update = good.clone();
    update.metadata.op_code = OpCode::Update;
    let mut none = good.clone();
    none.queries.clear();
    let mut two = good.clone();
    two.queries.push(good.queries[0].clone());
    let mut chaos = good.clone();
    chaos.queries[0].query_class = DNSClass::CH;
    let mut newer = with_edns(good.clone(), 1232);
    newer.edns.as_mut().unwrap().set_version(3);
    let table = [
        (update, ResponseCode::NotImp),
        (none, ResponseCode::FormErr),
        (two, ResponseCode::FormErr),
        (chaos, ResponseCode::Refused),
        (newer, ResponseCode::BADVERS),
        (good.clone(), ResponseCode::NoError),
    ];
    for (request, code) in table {
        let reply = server.udp(&request).await;
        // Compared as numbers, because code 16 has two names.
        let received = u16::from(reply.metadata.response_code);
        assert_eq!(received, u16::from(code));
    }
    let mut torn = good.to_vec().unwrap();
    torn.truncate(17);
    let reply = server.udp_bytes(&torn).await;
    assert_eq!(reply, [torn[0], torn[1], 0x81, 1, 0, 0, 0, 0, 0, 0, 0, 0]);
}

#[tokio::test]
async fn responses_and_fragments_get_no_response() {
    let server = TestServer::start(Options::default()).await;
    let mut reply = question("web.service.consul.", RecordType::A).to_vec().unwrap();
    reply[2] |= 0x80;
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for bytes in [reply.as_slice(), &[], &[1, 2, 3]] {
        socket.send_to(bytes, server.udp).await.unwrap();
    }
    // The messages above get no response, so the first message that arrives is the response to this
    // request.
    let request = question("n1.node.consul.", RecordType::A).to_vec().unwrap();
    socket.send_to(&request, server.udp).await.unwrap();
    let mut buffer = [0; 512];
    let length = socket.recv(&mut buffer).await.unwrap();
    let reply = Message::from_vec(&buffer[..length]).unwrap();
    assert_eq!(answers(&reply), ["10.0.0.1"]);
}

#[tokio::test]
async fn response_has_the_client_subnet_of_the_request() {
    let server = TestServer::start(Options::default()).await;
    let mut request = with_edns(question("web.service.consul.", RecordType::A), 1232);
    let subnet = ClientSubnet::new("10.1.0.0".parse().unwrap(), 16, 0);
    request.edns.as_mut().unwrap().options_mut().insert(EdnsOption::Subnet(subnet));
    let reply = server.udp(&request).await;
    let edns = reply.edns.unwrap();
    assert_eq!(edns.option(EdnsCode::Subnet), Some(&EdnsOption::Subnet(subnet)));
}

#[tokio::test]
async fn connection_serves_many_requests_until_shutdown() {
    let server = TestServer::start(Options::default()).await;
    let mut stream = TcpStream::connect(server.tcp).await.unwrap();
    let request = question("n1.node.consul.", RecordType::A).to_vec().unwrap();
    for _ in 0..3 {
        frame::write(&mut stream, &request).await.unwrap();
    }
    for _ in 0..3 {
        let reply = frame::read(&mut stream, 65_535).await.unwrap().unwrap();
        assert_eq!(answers(&Message::from_vec(&reply).unwrap()), ["10.0.0.1"]);
    }
    assert_eq!(server.tasks.stop(Duration::from_secs(5)).await, 0);
    assert!(!matches!(frame::read(&mut stream, 65_535).await, Ok(Some(_))));
}

#[tokio::test]
async fn too_long_request_closes_the_connection() {
    let server = TestServer::start(Options::default()).await;
    let mut stream = TcpStream::connect(server.tcp).await.unwrap();
    frame::write(&mut stream, &vec![0; 5000]).await.unwrap();
    assert!(!matches!(frame::read(&mut stream, 65_535).await, Ok(Some(_))));
}

#[tokio::test]
async fn each_response_is_observed() {
    let seen: Arc<Mutex<Vec<ObservedResponse>>> = Arc::default();
    let sink = Arc::clone(&seen);
    let observe = Some(Observer::new(move |observed| sink.lock().push(observed)));
    let server = TestServer::start(Options { observe, ..Options::default() }).await;
    server.ask("web.service.consul.", RecordType::A).await;
    server.tcp(&question("none.service.consul.", RecordType::A)).await;
    server.tcp(&question("web.service.consul.", RecordType::A)).await;
    server.ask("n1.node.consul.", RecordType::A).await;
    let seen: Vec<_> = seen.lock().iter().map(|o| (o.transport, o.code, o.cache)).collect();
    let expected = [
        ("udp", "noerror", Some("miss")),
        ("tcp", "nxdomain", None),
        ("tcp", "noerror", Some("hit")),
        ("udp", "noerror", None),
    ];
    assert_eq!(seen, expected);
}

/// Changes random bytes of requests, with a fixed seed. Nothing may panic, and each response must
/// belong to its request.
#[tokio::test]
async fn corrupted_requests_do_no_harm() {
    let options = Arc::new(Options::default());
    let resolver = Resolver::new(options, TestCatalog::default());
    let subnet = EdnsOption::Subnet(ClientSubnet::new("10.1.0.0".parse().unwrap(), 16, 0));
    let mut rich = with_edns(question("v1.0.web.service.dc1.consul.", RecordType::ANY), 1232);
    rich.edns.as_mut().unwrap().options_mut().insert(subnet);
    let seeds = [
        rich.to_vec().unwrap(),
        question("_web._tcp.consul.", RecordType::SRV).to_vec().unwrap(),
        question("1.0.0.10.in-addr.arpa.", RecordType::PTR).to_vec().unwrap(),
        question("0a090909.addr.consul.", RecordType::A).to_vec().unwrap(),
    ];
    let mut state = 0x5eed_u64;
    let mut random = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(state >> 33).unwrap()
    };
    for _ in 0..20_000 {
        let mut request = seeds[random() % seeds.len()].clone();
        for _ in 0..=random() % 4 {
            let at = random() % request.len();
            request[at] = u8::try_from(random() % 256).unwrap();
        }
        request.truncate(request.len() - (random() % 8) / 7 * (random() % request.len()));
        if let Some(reply) = resolver.respond(&request, Transport::Udp, LOCAL).await {
            assert_eq!(reply.bytes[..2], request[..2]);
            assert!(reply.bytes[2] & 0x80 != 0 && reply.bytes.len() <= 4096);
        }
    }
}

/// A request that waits continues in a task of its own, while the next requests are answered.
#[tokio::test]
async fn large_answer_does_not_delay_other_requests() {
    let resolver = Resolver::new(Arc::new(Options::default()), TestCatalog::default());
    for (name, waits) in [
        ("web.service.consul.", false),
        ("big.service.consul.", true),
        ("big.service.consul.", false), // the answer is cached now
    ] {
        let request = question(name, RecordType::SRV).to_vec().unwrap();
        let mut answering = pin!(resolver.respond(&request, Transport::Tcp, LOCAL));
        let first = poll!(answering.as_mut());
        assert_eq!(first.is_pending(), waits, "{name}");
        let said = match first {
            Poll::Ready(said) => said,
            Poll::Pending => answering.await,
        };
        let count = Message::from_vec(&said.unwrap().bytes).unwrap().answers.len();
        assert_eq!(count, if name.starts_with("big") { 200 } else { 2 });
    }
}

#[tokio::test]
async fn stalled_connection_is_closed_for_a_new_one() {
    let server = TestServer::start(Options::default()).await;
    let mut stalled = Vec::new();
    for _ in 0..DNS_TCP_CONNECTIONS_A_CLIENT {
        let mut stream = TcpStream::connect(server.tcp).await.unwrap();
        stream.write_u8(0).await.unwrap();
        stalled.push(stream);
    }
    let reply = server.tcp(&question("n1.node.consul.", RecordType::A)).await;
    assert_eq!(answers(&reply), ["10.0.0.1"]);
    let ended = timeout(Duration::from_secs(5), stalled[0].read(&mut [0])).await;
    assert!(!matches!(ended.expect("the first connection is closed"), Ok(1..)));
    let others = stalled.iter().skip(1);
    assert!(
        others.into_iter().all(|stream| stream.try_read(&mut [0]).is_err()),
        "the others stay open"
    );
}
