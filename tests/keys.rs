//! Tests of encryption between agents: what a packet capture shows, and how peers without the key
//! are refused.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use portolan::seal::{Keyring, Streams};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use crate::harness::{Agent, Cluster, Role, free_address, is_consul, skip, until};

const KEY: &str = "encrypt = \"pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=\"";
const OTHER_KEY: &str = "encrypt = \"cg8StVXbQJ0gPvMd9o7yrg==\"";
/// The ports of the peer protocol and of gossip.
const PORTS: [u16; 2] = [8300, 8301];
/// The timeout of each step.
const LIMIT: Duration = Duration::from_mins(1);

/// `ETH_P_ALL`, which selects frames of all protocols.
const ALL_FRAMES: u16 = 3;

/// Captures the traffic of some addresses on the agents' ports.
struct Capture {
    stop: Arc<AtomicBool>,
    captured: JoinHandle<Vec<u8>>,
}

impl Capture {
    /// Starts the capture. Returns `None` if this user may not open packet sockets.
    fn start(addresses: &[Ipv4Addr]) -> Option<Self> {
        let frames = Protocol::from(i32::from(ALL_FRAMES.to_be()));
        let socket = Socket::new(Domain::from(17), Type::from(3), Some(frames)).ok()?;
        socket.set_read_timeout(Some(Duration::from_millis(50))).expect("the timeout can be set");
        socket.set_recv_buffer_size(16 * 1024 * 1024).expect("the buffer size can be set");
        // Without a filter, other traffic on this machine would overflow the buffer.
        socket.attach_filter(&bpf_filter(addresses[0])).expect("a filter");
        let (stop, watched) = (Arc::new(AtomicBool::new(false)), addresses.to_vec());
        let stopped = Arc::clone(&stop);
        let captured = std::thread::spawn(move || {
            let (mut captured, mut frame, mut socket) = (Vec::new(), vec![0; 70_000], socket);
            while !stopped.load(Ordering::Relaxed) {
                if let Ok(length) = socket.read(&mut frame) {
                    captured
                        .extend_from_slice(payload(&frame[..length], &watched).unwrap_or_default());
                }
            }
            captured
        });
        Some(Self { stop, captured })
    }

    /// Stops the capture and returns all payloads.
    fn end(self) -> Vec<u8> {
        self.stop.store(true, Ordering::Relaxed);
        self.captured.join().expect("the capture thread ends")
    }
}

/// Builds a BPF filter that accepts the agents' ports in one loopback network.
fn bpf_filter(network: Ipv4Addr) -> [SockFilter; 14] {
    let network = network.to_bits() & 0xffff_ff00;
    let [peers, gossip] = PORTS.map(u32::from);
    let (word, half, mask, equal, end) = (0x20, 0x28, 0x54, 0x15, 0x06);
    [
        SockFilter::new(word, 0, 0, 26), // source address
        SockFilter::new(mask, 0, 0, 0xffff_ff00),
        SockFilter::new(equal, 3, 0, network),
        SockFilter::new(word, 0, 0, 30), // destination address
        SockFilter::new(mask, 0, 0, 0xffff_ff00),
        SockFilter::new(equal, 0, 7, network),
        SockFilter::new(half, 0, 0, 34), // source port
        SockFilter::new(equal, 4, 0, peers),
        SockFilter::new(equal, 3, 0, gossip),
        SockFilter::new(half, 0, 0, 36), // destination port
        SockFilter::new(equal, 1, 0, peers),
        SockFilter::new(equal, 0, 1, gossip),
        SockFilter::new(end, 0, 0, 1 << 18), // accept the whole frame
        SockFilter::new(end, 0, 0, 0),       // drop the frame
    ]
}

/// Returns the payload of a frame to or from one of the addresses, on the agents' ports.
fn payload<'f>(frame: &'f [u8], addresses: &[Ipv4Addr]) -> Option<&'f [u8]> {
    let packet = frame.get(14..)?;
    let head = usize::from(packet.first()? & 15) * 4;
    let address = |at: usize| Some(Ipv4Addr::from(*packet.get(at..)?.first_chunk::<4>()?));
    // One match is enough, because the system chooses the source address of a connection.
    if !addresses.contains(&address(12)?) && !addresses.contains(&address(16)?) {
        return None;
    }
    let segment = packet.get(head..)?;
    let port = |at: usize| Some(u16::from_be_bytes(*segment.get(at..)?.first_chunk::<2>()?));
    if !PORTS.contains(&port(0)?) && !PORTS.contains(&port(2)?) {
        return None;
    }
    match packet.get(9)? {
        6 => segment.get(usize::from(segment.get(12)? >> 4) * 4..),
        17 => segment.get(8..),
        _ => None,
    }
}

/// Runs a cluster with this configuration. Returns the test's words that appear in its traffic, and
/// the number of captured bytes.
async fn capture_traffic(fragments: &[&str]) -> Option<(BTreeSet<&'static str>, usize)> {
    let words = ["plain-datacenter", "plain-key", "plain-value", "plain-service", "plain-meta"];
    let mut fragments = fragments.to_vec();
    fragments.push("datacenter = \"plain-datacenter\"\nnode_meta { a = \"plain-meta\" }");
    let addresses: Vec<Ipv4Addr> = (0..3).map(|_| free_address()).collect();
    let capture = Capture::start(&addresses)?;
    let cluster = Cluster::start_at(&addresses, &fragments).await;
    for server in &cluster.servers {
        let http = server.http();
        let path = format!("/v1/kv/plain-key/{}", server.name());
        assert_eq!(http.put_ok(&path, "plain-value").await, true);
        let service = r#"{"Name": "plain-service", "Port": 1}"#;
        assert_eq!(http.put("/v1/agent/service/register", service).await.status, 200);
    }
    cluster.wait_for_same_state(LIMIT).await;
    let captured = capture.end();
    let reads = |word: &&str| captured.windows(word.len()).any(|bytes| bytes == word.as_bytes());
    Some((words.into_iter().filter(reads).collect(), captured.len()))
}

#[tokio::test]
async fn a_capture_shows_no_plain_words() {
    if is_consul() {
        return skip("keys", "Consul encrypts only gossip with this key");
    }
    let Some((read, _)) = capture_traffic(&[]).await else {
        return skip("keys", "this user may not capture packets on the loopback device");
    };
    assert_eq!(read.len(), 5, "without a key the capture contains all words: {read:?}");
    let (read, bytes) = capture_traffic(&[KEY]).await.expect("the second capture starts too");
    assert_eq!(read, BTreeSet::new());
    assert!(bytes > 10_000, "only {bytes} bytes were captured");
}

/// Connects from the given address to a server's peer port.
async fn connect(from: Ipv4Addr, to: Ipv4Addr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(SocketAddr::from((from, 0))).expect("a loopback address");
    socket.connect(SocketAddr::from((to, 8300))).await.expect("the port is open")
}

#[tokio::test]
async fn peers_without_the_key_are_refused_and_logged_once() {
    if is_consul() {
        return skip("keys", "Consul has a different peer protocol");
    }
    let mut server =
        Agent::new("n1", free_address(), &Role::Server { expect: 1, join: Vec::new() }, &[KEY]);
    server.start();
    server.wait_until_ready().await;
    let (plain, wrong_key) = (free_address(), free_address());
    let key = OTHER_KEY.trim_start_matches("encrypt = ").trim_matches('"');
    let streams = Streams::new(Keyring::load(Some(key), None).expect("a key"), "peers");
    for _ in 0..5 {
        let mut stream = connect(plain, server.address()).await;
        stream.write_all(&[0; 64]).await.expect("the bytes are sent");
        let mut nothing = Vec::new();
        // A connection reset counts as the end of the stream.
        drop(stream.read_to_end(&mut nothing).await);
        assert!(nothing.is_empty(), "a peer without the key gets no response: {nothing:?}");
        let stream = connect(wrong_key, server.address()).await;
        streams.connect(stream).await.expect_err("another key is refused");
    }
    let lines = |from: Ipv4Addr| {
        let log = server.log();
        let of = |line: &&str| line.contains("traffic refused") && line.contains(&from.to_string());
        log.lines().filter(of).map(str::to_owned).collect::<Vec<_>>()
    };
    for (from, cause) in [(plain, "plain text"), (wrong_key, "not in this keyring")] {
        until("the refusal is logged", LIMIT, || async { lines(from).first().cloned() }).await;
        assert_eq!(lines(from).len(), 1, "{:?}", lines(from));
        assert!(lines(from)[0].contains(cause), "{:?}", lines(from));
    }
    server.wait_until_ready().await;
}

#[tokio::test]
async fn a_server_with_another_key_cannot_join() {
    if is_consul() {
        return skip("keys", "Consul's servers trust every peer that reaches their port");
    }
    let cluster = Cluster::start_with(&[KEY]).await;
    let join = vec![cluster.servers[0].address()];
    let role = Role::Server { expect: 0, join };
    let mut other = Agent::new("other", free_address(), &role, &[OTHER_KEY]);
    other.start();
    let member = &cluster.servers[0];
    let refused = || async {
        let both = [member.log(), other.log()].iter().all(|log| log.contains("traffic refused"));
        both.then_some(())
    };
    until("both sides log the refusal", LIMIT, refused).await;
    let log = member.log();
    let lines = log.lines().filter_map(|line| line.split_once("traffic refused"));
    let causes: Vec<&str> = lines.map(|(_, cause)| cause).collect();
    assert!(causes.iter().all(|cause| cause.contains("not in this keyring")), "{causes:?}");
    assert_eq!(
        BTreeSet::from_iter(&causes).len(),
        causes.len(),
        "no cause is logged twice: {causes:?}"
    );
    for server in &cluster.servers {
        let members = server.http().get("/v1/agent/members").await.json();
        let names: Vec<_> = members.as_array().into_iter().flatten().map(|m| &m["Name"]).collect();
        assert_eq!(names.len(), 3, "{names:?}");
    }
    assert!(other.is_running());
    let folder = other.data_dir().join("serf/local.keyring");
    let stored = std::fs::read_to_string(folder).expect("the keyring is stored");
    assert_eq!(stored, "[\"cg8StVXbQJ0gPvMd9o7yrg==\"]");
    assert!(!other.log().contains("cg8StVXb"), "the log contains no key");
    cluster.wait_for_same_state(LIMIT).await;
}

#[tokio::test]
async fn an_invalid_key_fails_the_start() {
    let log_of_start = async |key: &str| {
        let fragment = format!("encrypt = \"{key}\"");
        let mut agent = Agent::new("n1", free_address(), &Role::Dev, &[&fragment]);
        agent.start();
        assert!(!agent.wait_for_exit().await.success());
        agent.log()
    };
    let log = log_of_start("nope!").await;
    assert!(log.contains("encrypt has invalid key: illegal base64 data at input byte 4"), "{log}");
    let log = log_of_start("AAAA").await;
    let size = "key size must be 16, 24 or 32 bytes";
    assert!(log.contains("Failed to configure keyring: ") && log.contains(size), "{log}");
}
