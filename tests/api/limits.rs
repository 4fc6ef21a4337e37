//! Tests of the HTTP API's limits: the response to a client that exceeds them, raising them by a
//! reload, and that one client can't use up the resources of others.

use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use crate::harness::{Agent, Role, back_off, free_address, is_consul, program, within};

/// The timeout of each step.
const LIMIT: Duration = Duration::from_secs(10);

fn settings(connections: usize) -> String {
    format!("limits {{ http_max_conns_per_client = {connections} }}")
}

/// Opens a connection and sends a request. Returns the open connection on success, otherwise the
/// error or the response.
async fn open_connection(agent: &Agent) -> Result<TcpStream, String> {
    let at = (agent.address(), 8500);
    let mut stream = TcpStream::connect(at).await.map_err(|error| error.to_string())?;
    let sent = stream.write_all(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await;
    sent.map_err(|error| error.to_string())?;
    let mut text = Vec::new();
    while !text.ends_with(b"\"\n") && !text.ends_with(b"\"") {
        let mut part = [0; 1024];
        match stream.read(&mut part).await {
            Ok(0) => break,
            Ok(count) => text.extend_from_slice(&part[..count]),
            Err(error) => return Err(error.to_string()),
        }
    }
    let text = String::from_utf8_lossy(&text).into_owned();
    if text.starts_with("HTTP/1.1 200 ") { Ok(stream) } else { Err(text) }
}

/// Opens the maximum number of connections for one address. Retries until the harness's own
/// connections are closed.
async fn open_connections(agent: &Agent, most: usize) -> Vec<TcpStream> {
    let probe = || async {
        let mut streams = Vec::new();
        for _ in 0..most {
            streams.push(open_connection(agent).await.ok()?);
        }
        Some(streams)
    };
    within(LIMIT, probe).await.expect("all connections within the limit are served")
}

#[tokio::test]
async fn connections_per_client_are_limited_and_a_reload_raises_the_limit() {
    let folder = TempDir::with_prefix("portolan-test-").expect("a temporary folder");
    let file = folder.path().join("limits.hcl");
    std::fs::write(&file, settings(3)).expect("the file can be written");
    let mut agent = Agent::new("n1", free_address(), &Role::Dev, &[]).with_file(&file);
    agent.start();
    agent.wait_until_ready().await;
    let streams = open_connections(&agent, 3).await;
    let refused = open_connection(&agent).await.expect_err("the fourth is refused");
    // Consul 1.8.7 closes the connection without a response. Later versions respond as we do.
    if !is_consul() {
        assert!(refused.starts_with("HTTP/1.1 429 Too Many Requests\r\n"), "{refused}");
        assert!(refused.contains("\r\nRetry-After: 1\r\n"), "{refused}");
        let body = "Your IP is issuing too many concurrent connections, \
                    please rate limit your calls\n";
        assert!(refused.ends_with(body), "{refused}");
    }
    std::fs::write(&file, settings(4)).expect("the file can be written");
    agent.reload();
    let probe = || async { open_connection(&agent).await.ok() };
    within(LIMIT, probe).await.expect("the fourth is served after the reload");
    drop(streams);
}

#[tokio::test]
async fn oversized_headers_are_refused() {
    let agent = Agent::dev().await;
    let mut stream = TcpStream::connect((agent.address(), 8500)).await.expect("a connection");
    let head = b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nX-Long: ";
    let sent = async {
        stream.write_all(head).await?;
        // This exceeds Consul's limit, which is higher than ours.
        stream.write_all(&vec![b'a'; 1100 * 1024]).await
    };
    // The server may refuse the request and close the connection before everything is sent.
    drop(sent.await);
    let mut answer = Vec::new();
    drop(stream.read_to_end(&mut answer).await);
    let answer = String::from_utf8_lossy(&answer);
    let refused = answer.starts_with("HTTP/1.1 431 Request Header Fields Too Large\r\n");
    assert!(refused || answer.is_empty(), "{answer}");
}

/// A client that is still sending its body receives the refusal, not a connection reset.
#[tokio::test]
async fn a_refused_body_is_drained() {
    let agent = Agent::dev().await;
    let mut stream =
        TcpStream::connect((agent.address(), 8500)).await.expect("the agent accepts connections");
    let head = b"PUT /v1/kv/large HTTP/1.1\r\nHost: a\r\nContent-Length: 600000\r\n\r\n";
    stream.write_all(head).await.expect("the headers are sent");
    for _ in 0..60 {
        stream.write_all(&[b'x'; 10_000]).await.expect("the body is sent");
        back_off().await;
    }
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.expect("the server responds");
    assert!(answer.starts_with(b"HTTP/1.1 413 "), "{}", String::from_utf8_lossy(&answer));
}

/// Idle client connections don't use up the file descriptors that the store needs.
#[tokio::test]
async fn idle_connections_leave_file_descriptors_for_writes() {
    let folder = TempDir::with_prefix("portolan-test-").expect("a temporary folder");
    let limited = folder.path().join("limited");
    let script = format!("#!/bin/sh\nulimit -n 256\nexec '{}' \"$@\"\n", program().display());
    std::fs::write(&limited, script).expect("the file can be written");
    let executable = std::fs::Permissions::from_mode(0o700);
    std::fs::set_permissions(&limited, executable).expect("the script can be made executable");
    let agent = Agent::dev_of(limited, &[]).await;
    let mut idle = Vec::new();
    for number in 0..300 {
        let socket = TcpSocket::new_v4().expect("a socket");
        let from = Ipv4Addr::new(127, 0, 0, 10 + u8::try_from(number / 100).expect("a digit"));
        socket.bind((from, 0).into()).expect("every loopback address is local");
        idle.push(
            socket
                .connect((agent.address(), 8500).into())
                .await
                .expect("the agent accepts connections"),
        );
    }
    let http = agent.http();
    for number in 0..20 {
        http.put_ok(&format!("/v1/kv/large/{number}"), &"x".repeat(500_000)).await;
    }
    assert_eq!(http.get("/v1/kv/large/?keys").await.status, 200);
    drop(idle);
}

/// Large responses are complete: plain, compressed and raw.
#[tokio::test]
async fn large_responses_are_complete() {
    let agent = Agent::dev().await;
    let http = agent.http();
    for number in 0..3 {
        http.put_ok(&format!("/v1/kv/large/{number}"), &"x".repeat(500_000)).await;
    }
    let plain = http.get("/v1/kv/large/?recurse").await;
    assert_eq!(plain.text().matches('{').count(), 3);
    assert!(plain.body.len() > 2_000_000 && plain.body.ends_with(b"}]"), "{}", plain.body.len());
    let headers = [("accept-encoding", "gzip")];
    let packed =
        http.send("GET", "/v1/kv/large/?recurse", &headers, "").await.expect("the server responds");
    let mut unpacked = Vec::new();
    let mut reader = flate2::read::GzDecoder::new(packed.body.as_slice());
    std::io::Read::read_to_end(&mut reader, &mut unpacked).expect("gzip");
    assert!(unpacked == plain.body, "the same bytes");
    let raw = http.get("/v1/kv/large/1?raw").await;
    assert_eq!(raw.body.len(), 500_000);
}
