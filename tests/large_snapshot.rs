//! Saves and restores a large store, and measures the memory that this takes. `make long NAME=large-snapshot` uses 3 GB.

use std::future::ready;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::harness::{Agent, Rng, Role, free_address, is_consul, setting, until};

const VALUE_BYTES: usize = 500_000;
/// The most memory that a server may take beyond its data, in bytes.
const EXTRA_BYTES_MAX: usize = 256 << 20;
const LIMIT: Duration = Duration::from_mins(3);

fn random_value() -> Vec<u8> {
    let mut random = Rng::new(1);
    (0..VALUE_BYTES).map(|_| u8::try_from(random.below(256)).unwrap()).collect()
}

async fn server() -> Agent {
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut server = Agent::new("n1", free_address(), &role, &[]);
    server.start();
    server.wait_until_ready().await;
    server
}

/// Runs `portolan snapshot`, and checks the server's peak of memory since its start.
async fn run(server: &Agent, args: [&str; 2], data_bytes: usize) {
    let peak_of_start = server.memory("VmHWM").expect("it runs");
    let began = Instant::now();
    let (code, text) = server.command(&["snapshot", args[0], args[1]]).await;
    assert_eq!(code, 0, "{text}");
    let took = began.elapsed();
    let mut peak = server.memory("VmHWM").expect("it runs");
    // Before it ends, the server writes all data to its database.
    server.terminate();
    let has_ended =
        || ready(server.memory("VmHWM").inspect(|now| peak = *now).is_none().then_some(()));
    until("the server has ended", LIMIT, has_ended).await;
    let extra = peak.saturating_sub(data_bytes);
    println!("{text}{}: {took:.1?}, {} MiB beyond the data", args[0], extra >> 20);
    // What the start has taken is not due to the snapshot.
    assert!(peak < data_bytes.max(peak_of_start) + EXTRA_BYTES_MAX);
}

async fn start_again(server: &mut Agent) {
    assert!(server.wait_for_exit().await.success());
    server.start();
    server.wait_until_ready().await;
}

#[tokio::test]
async fn a_large_store_is_saved_and_restored_with_little_more_memory() {
    if is_consul() {
        return;
    }
    let megabytes = setting("PORTOLAN_SNAPSHOT_MB").map_or(150, |text| text.parse().unwrap());
    let bytes = megabytes * 1_000_000;
    let keys = bytes / VALUE_BYTES;
    let value = random_value();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("large.snap").display().to_string();

    let mut first = server().await;
    let http = first.http();
    for number in 0..keys {
        let reply = http.send_bytes("PUT", &format!("/v1/kv/large/{number}"), value.clone()).await;
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    first.terminate();
    start_again(&mut first).await;
    run(&first, ["save", &file], bytes).await;
    start_again(&mut first).await;

    for mut server in [first, server().await] {
        server.http().put_ok("/v1/kv/large/0", "changed").await;
        server.http().put_ok("/v1/kv/large/late", "").await;
        run(&server, ["restore", &file], bytes).await;
        start_again(&mut server).await;
        let http = server.http();
        assert_eq!(http.get("/v1/kv/large/?keys").await.json().as_array().unwrap().len(), keys);
        for number in [0, keys - 1] {
            assert!(http.get(&format!("/v1/kv/large/{number}?raw")).await.body == value);
        }
    }
}

#[tokio::test]
async fn a_snapshot_beyond_the_memory_is_refused_before_it_is_sent() {
    if is_consul() {
        return;
    }
    let server = server().await;
    let head = "PUT /v1/snapshot HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n\
        Content-Length: 1000000000000000\r\n\r\n";
    let answer = server.http().raw(head.as_bytes()).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("all the memory"), "{answer}");
    assert_eq!(server.http().get("/v1/internal/restore").await.json(), serde_json::Value::Null);
}

#[tokio::test]
async fn a_restore_ends_when_its_client_hangs_up() {
    if is_consul() {
        return;
    }
    let server = server().await;
    let http = server.http();
    assert_eq!(http.send_bytes("PUT", "/v1/kv/a", random_value()).await.status, 200);
    let archive = http.get("/v1/snapshot").await.body;
    http.put_ok("/v1/kv/a", "changed").await;
    let head = format!(
        "PUT /v1/snapshot HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n",
        archive.len()
    );
    let (last, start) = archive.split_last().unwrap();
    let mut stream = TcpStream::connect(http.address()).await.unwrap();
    stream.write_all(&[head.as_bytes(), start].concat()).await.unwrap();
    let has_start = || async {
        (http.get("/v1/internal/restore").await.json()["Done"] == start.len()).then_some(())
    };
    until("all but the last byte has arrived", LIMIT, has_start).await;
    server.pause();
    stream.write_all(&[*last]).await.unwrap();
    drop(stream);
    server.resume();
    until("the restore has ended", LIMIT, || ready(server.logged("the client has hung up").pop()))
        .await;
    assert_eq!(http.get("/v1/kv/a?raw").await.text(), "changed");
}
